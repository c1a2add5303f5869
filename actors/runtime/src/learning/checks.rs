//! The checks of a learning object that need the champion and the flow: a job would fail on them
//! only when the model has already got worse.

use verdict_compiler::ObjectFault;
use verdict_config::definition::LearningDefinition;
use verdict_config::{Code, Fault, ObjectKind};
use verdict_consensus::learning::champion;
use verdict_consensus::{Author, Catalogue, ChangeSet, Command, NoValidation, Propose, apply};
use verdict_training::resolve_method;

use super::query::plan_query;

/// Returns the faults of the learning objects that a change set puts.
pub fn check(catalogue: &Catalogue, set: &ChangeSet) -> Vec<ObjectFault> {
    let changes = set.changes.iter().filter(|change| change.kind == ObjectKind::Learning);
    let ids: Vec<_> = changes.filter_map(|change| change.object().ok()).collect();
    if ids.is_empty() {
        return Vec::new();
    }
    let propose =
        Propose { change_set: set.clone(), author: Author::default(), at: catalogue.at() };
    // The log reports a change set that cannot be applied.
    let Ok(next) = apply(catalogue, &Command::Propose(propose), 0, &NoValidation) else {
        return Vec::new();
    };
    let fault_of = |object| {
        let fault = find_fault(&next.catalogue, &next.catalogue.get(&object)?.parse().ok()?)?;
        Some(ObjectFault { object, fault })
    };
    ids.into_iter().filter_map(fault_of).collect()
}

fn find_fault(catalogue: &Catalogue, definition: &LearningDefinition) -> Option<Fault> {
    let manifest = champion(catalogue, &definition.learning)?.1.manifest;
    if let Err(message) = resolve_method(&manifest, definition.method, &definition.options) {
        return Some(Fault::new(Code::LearningInvalid, "method", message));
    }
    let error = plan_query(catalogue, definition, &manifest, catalogue.at()).err()?;
    Some(Fault::new(Code::LearningInvalid, "", error.0))
}
