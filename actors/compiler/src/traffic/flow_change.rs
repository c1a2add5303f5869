//! The change of one flow, in the form in which every member gets it for a trial.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_config::ObjectKind;
use verdict_config::schema::is_supplied;
use verdict_consensus::Object;
use verdict_decisions::ColumnSource;

use crate::ServingState;

/// A flow before and after a change.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FlowChange {
    /// The name of the flow.
    pub flow: String,
    /// Its value before the change, as JSON.
    pub before: String,
    /// Its value after the change; `None` if the change deletes it.
    pub after: Option<String>,
    /// The fields that its models need only after the change.
    pub model_inputs: Vec<String>,
    /// The time whose requests are tried.
    pub period: TrialPeriod,
}

/// The time before now whose requests a trial reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrialPeriod {
    /// The usual period. Older requests may come from an application that has changed since.
    Hour,
    /// The period of a flow that had no request in the last hour.
    Day,
}

impl TrialPeriod {
    /// Returns the length in milliseconds.
    #[must_use]
    pub const fn millis(self) -> i64 {
        match self {
            Self::Hour => 3_600_000,
            Self::Day => 86_400_000,
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Hour => "hour",
            Self::Day => "day",
        }
    }
}

impl FlowChange {
    /// Returns the change of a stored flow to another value, without regard to its models.
    #[must_use]
    pub fn new(before: &Object, after: Option<&[u8]>) -> Self {
        let to_text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
        Self {
            flow: before.id.name.to_string(),
            before: to_text(&before.body),
            after: after.map(to_text),
            model_inputs: Vec::new(),
            period: TrialPeriod::Hour,
        }
    }

    /// Returns the flows of one state that differ in another, or whose models need more there.
    #[must_use]
    pub fn between(before: &ServingState, after: &ServingState) -> Vec<Self> {
        let mut changes = Vec::new();
        for old in before.objects_of(ObjectKind::Flow) {
            let name = old.id.name.as_str();
            let new = after.objects.get(&old.id);
            let added = &needed_inputs(after, name) - &needed_inputs(before, name);
            if added.is_empty() && new.is_some_and(|new| new.hash == old.hash) {
                continue;
            }

            let change = Self::new(old, new.map(|new| &*new.body));
            changes.push(Self { model_inputs: added.into_iter().collect(), ..change });
        }
        changes
    }
}

/// Returns the fields of requests that the deciding models of a live flow always had in training.
fn needed_inputs(state: &ServingState, name: &str) -> BTreeSet<String> {
    let live = state.flows.get(name).filter(|served| !served.flow.definition().is_shadow());
    let Some(flow) = live.map(|served| &served.flow) else { return BTreeSet::new() };

    let mut slots = BTreeSet::new();
    for model in flow.deciding_models(&state.flags) {
        let interface = &model.interface;
        for position in &interface.complete_columns {
            let column = interface.columns.get(*position).and_then(|read| flow.column(&read.name));
            // A feature may have a value without its fields, by `has()`.
            if let Some(column) = column
                && !matches!(column.source, ColumnSource::Feature(_))
            {
                slots.extend(flow.column_fields(column));
            }
        }
    }

    let is_needed = |field: &&String| {
        !is_supplied(field) && flow.schema().slot(field).is_some_and(|slot| slots.contains(&slot))
    };
    flow.definition().fields.keys().filter(is_needed).cloned().collect()
}
