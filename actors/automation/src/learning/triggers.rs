//! The stored state of retraining triggers: one checkpoint for each model.

use std::collections::BTreeMap;

use verdict_cluster::ClusterError;
use verdict_config::definition::{AliasDefinition, TriggerDefinition};
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Catalogue, Checkpoints};
use verdict_monitoring::report::Retraining;
use verdict_monitoring::triggers::TriggerState;

/// The beginning of the checkpoints' names. The model's name follows.
pub(crate) const PREFIX: &str = "triggers/";

/// Parses a checkpoint. An unreadable one must stay as it is, because it holds records.
pub(crate) fn parse(bytes: &[u8]) -> Result<TriggerState, ClusterError> {
    serde_json::from_slice(bytes).map_err(|error| {
        let detail =
            format!("The records of triggers cannot be read ({error}): upgrade this node.");
        ClusterError::new(Code::StateVersion, detail, false)
    })
}

/// Returns the state of a model, or `None` before its first evaluation.
///
/// # Errors
/// [`Code::StateVersion`] if this program cannot read it.
pub fn read(checkpoints: &Checkpoints, model: &str) -> Result<Option<Retraining>, ClusterError> {
    let stored = checkpoints.get(&format!("{PREFIX}{model}"));
    stored.map(|bytes| Ok(parse(bytes)?.retraining)).transpose()
}

/// Returns the `trigger` object of each model that has one, and the names of objects without effect.
/// A model's own object outranks those of its aliases.
#[must_use]
pub fn definitions(catalogue: &Catalogue) -> (BTreeMap<String, TriggerDefinition>, Vec<String>) {
    let find = |kind, name: &str| {
        catalogue.get(&ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
    };
    let (mut definitions, mut unused) = (BTreeMap::new(), Vec::new());
    for object in catalogue.of_kind(ObjectKind::Trigger) {
        let name = object.id.name.as_str();
        let model = find(ObjectKind::Model, name).map(|_| name.to_owned()).or_else(|| {
            let model = find(ObjectKind::Alias, name)?.parse::<AliasDefinition>().ok()?.model;
            let is_taken =
                find(ObjectKind::Trigger, &model).is_some() || definitions.contains_key(&model);
            (!is_taken).then_some(model)
        });
        match model.zip(object.parse().ok()) {
            Some(entry) => definitions.extend([entry]),
            None => unused.push(name.to_owned()),
        }
    }
    (definitions, unused)
}
