//! The life cycle of experiments in the catalogue. Pure.
//!
//! ```text
//!  request ──plan──> change set ──permission──> leader: rules ──> log
//! ```
//!
//! The node that takes a request *plans* it: it turns a verb into puts, converts inline experiments
//! and fills in slices and times. The log holds the result, so the state machine has no code for
//! experiments. The leader checks each step on the exact catalogue, and trusts no plan.

pub(crate) mod inline;
mod plan;
mod restore;
mod rights;
pub(crate) mod rule_sets;
mod rules;
mod ship;
mod start;

use std::sync::Arc;

use serde_json::Value as Json;
use verdict_config::definition::{EXPERIMENT_POLICY_NAME, ExperimentDefinition, ExperimentPolicy};
use verdict_config::{Code, Fault, FromText, ObjectId, ObjectKind, ObjectName};

use crate::catalogue::{Catalogue, Object};
use crate::command::ChangeSet;

pub use plan::{Intent, PlanTime, StateChange};
pub(crate) use restore::restored_value;
pub(crate) use rights::{find_release, sets_variants};
pub(crate) use rules::check_rules;

/// The objects that a change set replaced.
#[derive(Debug, Clone, Copy)]
pub struct Replaced<'a> {
    /// The changed objects, in the order of the change set.
    pub touched: &'a [ObjectId],
    /// Each of them before the change, or `None` if it is new.
    pub before: &'a [Option<Arc<Object>>],
    /// Whether the change set is a rollback.
    pub is_rollback: bool,
    /// The change set.
    pub set: &'a ChangeSet,
    /// The name of its author.
    pub author: &'a str,
}

impl<'a> Replaced<'a> {
    /// Iterates over the changed objects with their former values.
    pub fn iter(&self) -> impl Iterator<Item = (&'a ObjectId, Option<&'a Object>)> + use<'a> {
        self.touched.iter().zip(self.before.iter().map(Option::as_deref))
    }

    /// Returns an object as it was before the change set, which need not touch it.
    fn former(&self, next: &'a Catalogue, id: &ObjectId) -> Option<&'a Object> {
        let replaced = self.iter().find(|(touched, _)| *touched == id);
        replaced.map_or_else(|| next.get(id).map(|object| &**object), |(_, before)| before)
    }
}

/// Reads an object of the kind `experiment`.
#[must_use]
pub fn read_experiment(object: &Object) -> ExperimentDefinition {
    ExperimentDefinition::from_stored(object.id.name.as_str(), &object.json().unwrap_or_default()).0
}

/// Returns the experiment of a key.
#[must_use]
pub fn find_experiment(catalogue: &Catalogue, key: &str) -> Option<ExperimentDefinition> {
    find(catalogue, ObjectKind::Experiment, key).map(read_experiment)
}

fn find<'a>(catalogue: &'a Catalogue, kind: ObjectKind, name: &str) -> Option<&'a Object> {
    let name = ObjectName::new(kind, name).ok()?;
    catalogue.get(&ObjectId { kind, name }).map(|object| &**object)
}

fn find_value<T: FromText>(catalogue: &Catalogue, kind: ObjectKind, name: &str) -> Option<T> {
    find(catalogue, kind, name)?.parse().ok()
}

fn read_policy(catalogue: &Catalogue) -> ExperimentPolicy {
    find_value(catalogue, ObjectKind::Setting, EXPERIMENT_POLICY_NAME).unwrap_or_default()
}

/// Returns the flags that name an experiment by its key.
pub(crate) fn flags_of<'a>(
    catalogue: &'a Catalogue,
    key: &str,
) -> impl Iterator<Item = &'a ObjectId> + use<'a> {
    let experiment = find(catalogue, ObjectKind::Experiment, key);
    let referrers = experiment.into_iter().flat_map(|object| catalogue.referrers_of(&object.id));
    referrers.filter(|id| id.kind == ObjectKind::Flag)
}

/// Parses a flag if it can have an experiment, and returns `null` otherwise. Most changes put flags
/// without one, and they skip the parser.
pub(crate) fn read_flag(text: &[u8]) -> Json {
    let text = std::str::from_utf8(text).unwrap_or_default();
    // JSON can write each letter of a key as an escape.
    let can_have_one = text.contains("\"experiment\"") || text.contains("\\u");
    if can_have_one { serde_json::from_str(text).unwrap_or_default() } else { Json::Null }
}

fn state_fault(path: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::ExperimentState, path, message)
}

fn under_change(position: usize, fault: Fault) -> Fault {
    fault.under(&format!("changes[{position}].body"))
}
