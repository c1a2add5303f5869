//! The versions from learning jobs that nothing uses.
//!
//! Each promotion leaves one for good, so that a rollback or a request can name it. Such a version
//! stays on disk and is loaded on its first use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_compiler::ServingState;
use verdict_config::ObjectKind;

use super::overlays::models_of_rollouts;

/// Returns the content hashes of the versions without an alias, a flow and a live rollout.
pub(crate) fn retired_models(state: &ServingState) -> BTreeSet<Arc<str>> {
    let lineages = state.objects_of(ObjectKind::Lineage);
    let trained: BTreeSet<&str> = lineages.map(|lineage| lineage.id.name.as_str()).collect();

    let mut names: BTreeMap<&Arc<str>, Vec<&str>> = BTreeMap::new();
    for (name, model) in state.models.iter() {
        if trained.contains(&*model.content_hash) {
            names.entry(&model.content_hash).or_default().push(name);
        }
    }
    if names.is_empty() {
        return BTreeSet::new();
    }

    let mut called = models_of_rollouts(state);
    called.extend(state.flows.keys().flat_map(|flow| state.called_models(flow)));

    // A job gives its name to its version and to its rollout. A second name is an alias or a promotion.
    names.retain(|hash, names| {
        matches!(names.as_slice(), [name] if state.rollouts.get(name).is_none())
            && !called.contains(*hash)
    });
    names.into_keys().cloned().collect()
}
