//! Compilation of a flow's named windows. They come first, because rule sets read them.

use std::sync::Arc;

use verdict_config::definition::{FlowDefinition, LabelValue, WindowDefinition, allows_region};
use verdict_config::{ChangeRejection, Code, Fault, Faults, Schema};
use verdict_rules::{CounterContext, FlowMoney, WindowCounter, WindowRead, WindowStorage};

use super::Compiler;
use crate::dependencies::FlowDependencies;
use crate::flow::FlowFinding;

impl Compiler<'_> {
    /// Compiles the named windows, and returns whether all are valid.
    pub(super) fn named_windows(&mut self) -> bool {
        let definition = self.definition;
        if definition.fields.contains_key("exact") {
            let message = "exact is a word of windows, as in window_count(\"1h\", key, exact): \
                           rename the field";
            let refusal = Some(ChangeRejection::new(Code::InvalidName));
            self.findings
                .push(FlowFinding { refusal, ..FlowFinding::new("fields.exact", message) });
        }
        for (name, window) in &definition.windows {
            let path = format!("windows.{name}");
            match self.compile_window(name, window) {
                Ok(counter) => {
                    self.add_window_findings(&path, window, &counter);
                    if definition.fields.contains_key(name) {
                        let message = format!(
                            "{name} is also a field, so a model's column {name} reads the field: \
                             rename the window"
                        );
                        self.finding(path.as_str(), message);
                    }
                    self.windows.push(Arc::clone(counter.read()));
                    self.counters.push(counter);
                }
                Err(faults) => self.faults.extend(faults.into_iter().map(|it| it.under(&path))),
            }
        }
        self.counters.len() == definition.windows.len()
    }

    /// Returns the window of a call in a rule or a feature, in this flow's store.
    pub(super) fn stored_call(&self, window: &WindowRead) -> Arc<WindowRead> {
        let unit = self.definition.unit.as_deref().and_then(|name| self.schema.slot(name));
        let unit_position = window.grouping.unit_position(unit);
        let storage = WindowStorage { in_valkey: self.definition.uses_valkey(), unit_position };
        Arc::new(WindowRead { storage, ..window.clone() })
    }

    fn compile_window(
        &self,
        name: &str,
        window: &WindowDefinition,
    ) -> Result<WindowCounter, Faults> {
        let FlowDependencies { flows, labels, lists, tables, limits, .. } = *self.dependencies;
        let other_flow = window.flow.as_deref().filter(|flow| *flow != self.definition.flow);
        let counted = match other_flow {
            None => self.definition,
            Some(flow) => flows.get(flow).ok_or_else(|| {
                let message = format!(
                    "there is no flow {flow}: correct the name, or remove this window together \
                     with that flow"
                );
                vec![Fault::new(Code::UnknownReference, "flow", message)]
            })?,
        };
        self.check_regions(counted)?;
        let counted_schema = Schema::new(&counted.all_fields()).evaluated_by(limits.evaluation);
        let counted_money = Arc::new(FlowMoney::new(counted, &counted_schema));
        let context = CounterContext {
            money: self.money.as_ref().map(|own| [own, &counted_money]),
            schema: &self.schema,
            other_flow,
            in_valkey: self.definition.uses_valkey(),
            units: [self.definition.unit.as_deref(), counted.unit.as_deref()],
            counted: &counted_schema,
            label: counted.label.as_ref().and_then(|label| labels.get(label)).map(Arc::as_ref),
            lists,
            tables,
            limits,
        };
        WindowCounter::compile(name, window, &context)
    }

    /// Checks that the counted flow's windows reach every node that serves this flow.
    fn check_regions(&self, counted: &FlowDefinition) -> Result<(), Faults> {
        let (own, allowed) = (&self.definition.regions, &counted.regions);
        let is_within = !own.is_empty() && own.iter().all(|region| allows_region(allowed, region));
        if allowed.is_empty() || is_within {
            return Ok(());
        }
        let message = format!(
            "the windows of flow {} stay in its regions ({}): limit this flow to them with `regions`",
            counted.flow,
            allowed.join(", ")
        );
        Err(vec![Fault::new(Code::InvalidValue, "flow", message)])
    }

    fn add_window_findings(
        &mut self,
        path: &str,
        window: &WindowDefinition,
        counter: &WindowCounter,
    ) {
        if !counter.read().function.has_value() && window.value.is_some() {
            let message = "a count has no value, nor has since_last, so this has no effect";
            self.finding(format!("{path}.value"), message);
        }
        if counter.mixes_currencies() {
            let message = "the counted flow has several currencies, and this flow names none to read: \
                           give the counted flow `record.reporting_currency`, or this one `record.currency`";
            let refusal = Some(ChangeRejection::new(Code::InvalidValue));
            let finding = FlowFinding::new(format!("{path}.value"), message);
            self.findings.push(FlowFinding { refusal, ..finding });
        }
        if let Some(label) = counter.label()
            && self.definition.named_queue().is_none()
            && label.outcomes.iter().all(|rule| rule.means == LabelValue::Positive)
            && window.condition.as_ref().is_some_and(|text| text.contains("negative"))
        {
            let message = format!(
                "no outcome of label {} means negative, and silence is no event: windows see only \
                 its positive labels",
                label.label
            );
            self.finding(format!("{path}.where"), message);
        }
    }

    /// Makes a blank text absent in the unit and in the keys of all windows.
    pub(super) fn mark_keys(&mut self) {
        let unit = self.definition.unit.as_deref().and_then(|name| self.schema.slot(name));
        let keys = self.windows.iter().flat_map(|read| read.grouping.plain_fields());
        for slot in keys.chain(unit) {
            self.schema.mark_key(slot);
        }
    }

    /// Returns the flows that the windows count, sorted.
    pub(super) fn counted_flows(&self) -> Vec<Arc<str>> {
        let names = self.windows.iter().map(|read| read.counted_flow(&self.definition.flow));
        let names: std::collections::BTreeSet<&str> = names.collect();
        names.into_iter().map(Arc::from).collect()
    }
}
