//! The inputs of a flow's named windows: the other flows that they count, and labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use verdict_config::ObjectKind;
use verdict_config::definition::{FlowDefinition, LabelDefinition};
use verdict_consensus::Object;
use verdict_decisions::CompiledFlow;

use super::{Compiler, id_of};
use crate::objects::TypedValue;

/// The objects that named windows are compiled against.
#[derive(Default)]
pub(super) struct WindowInputs {
    pub flows: BTreeMap<String, Arc<FlowDefinition>>,
    pub labels: BTreeMap<String, Arc<LabelDefinition>>,
}

impl WindowInputs {
    /// Adds what the compiler reads of these objects to a hash. Debug prints all of each part.
    pub fn hash(&self, hasher: &mut Sha256) {
        for (name, flow) in &self.flows {
            hasher.update(format!("{:?}", (name, flow.all_fields(), &flow.label, &flow.regions)));
            hasher.update(describe_money(flow));
        }
        for (name, label) in &self.labels {
            hasher.update(format!("{:?}", (name, &label.outcomes)));
        }
    }
}

/// Returns what windows read of a flow's money, for a hash.
pub(super) fn describe_money(flow: &FlowDefinition) -> String {
    format!("{:?}", (flow.currencies(), &flow.record.0.amount))
}

impl Compiler<'_> {
    pub(super) fn window_inputs(&self, definition: &FlowDefinition) -> WindowInputs {
        let mut inputs = WindowInputs::default();
        let value = |kind, name: &str| self.object(kind, name).map(|object| &object.value);
        for name in definition.other_counted_flows() {
            if let Some(TypedValue::Flow(flow)) = value(ObjectKind::Flow, name) {
                inputs.flows.insert(name.clone(), Arc::clone(flow));
            }
        }
        let own = definition.label.iter().filter(|_| !definition.windows.is_empty());
        for name in own.chain(inputs.flows.values().filter_map(|flow| flow.label.as_ref())) {
            if let Some(TypedValue::Label(label)) = value(ObjectKind::Label, name) {
                inputs.labels.insert(name.clone(), Arc::clone(label));
            }
        }
        inputs
    }

    /// Returns the objects that a stored flow needs for its windows. A counted flow is reduced to
    /// the fields that windows read. It then compiles without its own rules, and a rollout of it
    /// does not count as a change of its readers.
    pub(super) fn window_sources(
        &self,
        flow: &CompiledFlow,
        inputs: &WindowInputs,
    ) -> Vec<Arc<Object>> {
        let reduced = inputs.flows.values().filter_map(|other| {
            let body = flow.counted_part(other).to_string().into_bytes();
            Some(Arc::new(Object::new(id_of(ObjectKind::Flow, &other.flow)?, body.into(), 0)))
        });
        let is_counted = |name: &&String| {
            let mut labels = flow.counted_flows().iter().filter_map(|it| flow.counted_label(it));
            labels.any(|label| label.label == **name)
        };
        let labels = inputs.labels.keys().filter(is_counted);
        let labels =
            labels.filter_map(|name| self.objects.objects.get(&id_of(ObjectKind::Label, name)?));
        reduced.chain(labels.cloned()).collect()
    }
}
