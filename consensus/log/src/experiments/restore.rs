//! Experiments in a rollback.
//!
//! A rollback cannot undo a stop, bring back deleted rows or close a slice. It must not fail for
//! that either, because an emergency can require it. So it restores everything else of a value.

use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_config::{FromText, ObjectKind};

use crate::catalogue::{Catalogue, Object};

/// Returns what a rollback to a revision puts for an object of that revision, or `None` if it puts
/// the object's own value.
pub fn restored_value(catalogue: &Catalogue, then: &Object, revision: u64) -> Option<Vec<u8>> {
    if then.id.kind != ObjectKind::Experiment {
        return None;
    }
    let (original, fault) =
        ExperimentDefinition::from_stored(then.id.name.as_str(), &then.json().ok()?);
    let mut restored = original.clone();
    let entries = catalogue.history.of_object_after(&then.id, revision);
    let texts = entries.filter_map(|entry| entry.after.as_ref()?.body.as_deref());
    let versions = texts.filter_map(|text| ExperimentDefinition::from_text(text).ok());
    for later in versions.filter(|later| later.started_at == original.started_at) {
        if is_final(later.state, restored.state) {
            (restored.state, restored.stopped_at) = (later.state, later.stopped_at);
        }
        if restored.started_at.is_some() {
            restored.rule_bases = later.rule_bases;
        }
        if later.slices.starts_with(&restored.slices) {
            restored.slices = later.slices;
        }
    }
    (restored != original || fault.is_some()).then(|| restored.to_json().to_string().into_bytes())
}

/// Returns whether a run cannot return from a state to an earlier one.
pub(super) fn is_final(state: ExperimentState, earlier: ExperimentState) -> bool {
    match state {
        ExperimentState::Stopped => earlier.is_active(),
        ExperimentState::Archived => earlier != state,
        _ => false,
    }
}
