//! The segments, costs and drift references of one revision, compiled on first use.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_compiler::ServingState;
use verdict_config::definition::{
    CostMatrix, Currencies, MembershipAudit, MembershipState, MonitorDefinition, ProfileValue,
    currency_code,
};
use verdict_config::flags::Logic;
use verdict_config::model::ModelObject;
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::Object;
use verdict_decisions::{Decision, ModelInterface};
use verdict_drift::Reference;
use verdict_monitoring::{Amount, Dimension, ModelKey, Name, ReportedModel, Slice};

use super::intake::key_of_model;

/// The compiled `monitor` object of a flow.
#[derive(Default)]
pub(super) struct FlowPlan {
    segments: Vec<(Name, Logic)>,
    pub costs: Option<CostMatrix>,
    /// The conversion of `costs.amount`. It converts nothing unless that field is money of the flow.
    currencies: Currencies,
    /// The parts of the object that have no effect, in sentences.
    pub notes: Vec<String>,
}

impl FlowPlan {
    fn compile(state: &ServingState, flow: &str) -> Option<Self> {
        let monitor: MonitorDefinition = object(state, ObjectKind::Monitor, flow)?.parse().ok()?;
        let compiled = &state.flows.get(flow)?.flow;
        let schema = compiled.schema();
        let amount = monitor.costs.as_ref().and_then(|costs| costs.amount.as_deref());
        let is_money = compiled.definition().money_fields().any(|name| Some(name) == amount);
        let money = amount.filter(|_| is_money);
        let currencies = money.map(|name| compiled.definition().currencies().of_field(name));

        let mut hidden = monitor.fields();
        hidden.retain(|(_, read)| {
            schema.fields().any(|(name, field)| name == *read && field.is_sensitive())
        });
        let is_usable = |path: &str| hidden.iter().all(|(hidden, _)| hidden != path);
        let segments =
            monitor.conditions().filter(|(name, _)| is_usable(&format!("segments.{name}")));
        let describe = |(path, field): &(String, &str)| {
            format!(
                "The monitor {flow} ignores {path}, because {field} is sensitive: use another field."
            )
        };
        Some(Self {
            segments: segments.map(|(name, condition)| (name.into(), condition)).collect(),
            costs: monitor.costs.clone().filter(|_| is_usable("costs.amount")),
            currencies: currencies.unwrap_or_default(),
            notes: hidden.iter().map(describe).collect(),
        })
    }

    /// Parses the input that is not sensitive, if the plan reads it.
    pub fn read_input(&self, open_input: &[u8]) -> Json {
        if self.segments.is_empty() && self.costs.is_none() {
            return Json::Null;
        }
        serde_json::from_slice(open_input).unwrap_or_default()
    }

    /// Returns the amount of a decision in the reporting currency, or else in its own; `None` without a rate.
    pub fn amount(&self, input: &Json) -> Option<Amount> {
        let value = input.get(self.costs.as_ref()?.amount.as_ref()?)?;
        // A decimal may be a text.
        let amount = value.as_f64().or_else(|| value.as_str()?.parse().ok())?;

        let code = self.currencies.field.as_ref().and_then(|field| input.get(field));
        let code = code.map(currency_code).unwrap_or_default();
        let money = self.currencies.convert(amount, &code);
        (!money.lacks_rate && money.amount.is_finite())
            .then(|| Amount::new(money.amount, money.currency))
    }

    /// Returns the segments and arms of a decision.
    pub fn slices(&self, decision: &Decision, input: &Json) -> Vec<Slice> {
        let holds = |condition: &Logic| matches!(condition.apply(input), Ok(Json::Bool(true)));
        let segments = self.segments.iter().filter(|(_, condition)| holds(condition));
        let arms = decision.exposures.iter().map(|found| format!("{}/{}", found.key, found.arm));
        let mut slices: Vec<Slice> = arms.map(|arm| (Dimension::Arm, arm.into())).collect();
        // One experiment can expose a unit through several flags.
        slices.sort_unstable();
        slices.dedup();
        slices.extend(segments.map(|(name, _)| (Dimension::Segment, Arc::clone(name))));
        slices
    }
}

/// The plans of one revision.
pub(super) struct Plans {
    pub state: Arc<ServingState>,
    flows: BTreeMap<Name, Arc<FlowPlan>>,
    models: BTreeMap<Name, Arc<ReportedModel>>,
}

impl Plans {
    pub fn new(state: Arc<ServingState>) -> Self {
        Self { state, flows: BTreeMap::new(), models: BTreeMap::new() }
    }

    /// Moves to another revision. It keeps the references that have not changed.
    pub fn follow(&mut self, state: Arc<ServingState>) {
        self.models.retain(|name, model| {
            let sources =
                [(ObjectKind::Model, name), (ObjectKind::Profile, &model.key.content_hash)];
            let hashes = |state| sources.map(|(kind, name)| Some(object(state, kind, name)?.hash));
            hashes(&self.state) == hashes(&state)
                && state
                    .models
                    .get(&**name)
                    .is_some_and(|now| hidden_columns(&state, now) == model.hidden)
        });
        self.flows.clear();
        self.state = state;
    }

    pub fn flow(&mut self, flow: &Name) -> Arc<FlowPlan> {
        let compile = || Arc::new(FlowPlan::compile(&self.state, flow).unwrap_or_default());
        Arc::clone(self.flows.entry(Arc::clone(flow)).or_insert_with(compile))
    }

    /// Returns a version, if the catalogue still has it.
    pub fn model(&mut self, key: &ModelKey) -> Option<Arc<ReportedModel>> {
        self.model_named(key.split().0).filter(|model| model.key == *key)
    }

    pub fn model_named(&mut self, name: &str) -> Option<Arc<ReportedModel>> {
        let interface = self.state.models.get(name)?;
        if let Some(model) = self.models.get(interface.name.as_str()) {
            return Some(Arc::clone(model));
        }
        let stored: ModelObject =
            object(&self.state, ObjectKind::Model, &interface.name)?.parse().ok()?;
        let profile = object(&self.state, ObjectKind::Profile, &interface.content_hash);
        let profile = profile.and_then(|profile| profile.parse::<ProfileValue>().ok());
        let hidden = hidden_columns(&self.state, interface);
        let names: Vec<&str> = hidden.iter().map(|at| &*interface.columns[*at].name).collect();
        let reference =
            Reference::of_model(&stored.manifest, profile.as_ref()).with_hidden_columns(&names);
        let (key, classes) = (key_of_model(interface), interface.labels.clone());
        let model = Arc::new(ReportedModel { key, classes, reference, hidden });
        self.models.insert(interface.name.as_str().into(), Arc::clone(&model));
        Some(model)
    }

    /// Returns the revision at which a member was last removed, or 0.
    pub fn last_removal(&self) -> u64 {
        let from_members = self.state.objects.range_by(|id| id.kind < ObjectKind::Member);
        let members = from_members.take_while(|(id, _)| id.kind == ObjectKind::Member);
        let removed = members.filter(|(_, object)| {
            object
                .parse()
                .is_ok_and(|audit: MembershipAudit| audit.standing == MembershipState::Removed)
        });
        removed.map(|(_, object)| object.revision).max().unwrap_or(0)
    }
}

fn object<'a>(state: &'a ServingState, kind: ObjectKind, name: &str) -> Option<&'a Arc<Object>> {
    state.objects.get(&ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
}

/// Returns the columns that are sensitive in any flow that has all columns of the model.
fn hidden_columns(state: &ServingState, model: &ModelInterface) -> Vec<usize> {
    let names = model.columns.iter().map(|column| &column.name);
    let flows = state.flows.values().map(|served| &served.flow);
    let fitting: Vec<_> =
        flows.filter(|flow| names.clone().all(|name| flow.column(name).is_some())).collect();
    let is_hidden = |name: &str| {
        fitting.iter().any(|flow| flow.column(name).is_some_and(|column| column.is_sensitive))
    };
    names.enumerate().filter(|(_, name)| is_hidden(name)).map(|(at, _)| at).collect()
}
