//! The parts of permissions that depend on the state of experiments.

use serde_json::Value as Json;
use verdict_config::definition::{ExperimentDefinition, ExperimentState, inline_experiment};
use verdict_config::{FromText, ObjectKind};

use super::{find, find_experiment, read_flag};
use crate::catalogue::Catalogue;
use crate::command::{Change, ChangeSet, Op};

/// Describes the first change that needs a releaser, because it goes beyond drafts.
pub fn find_release(set: &ChangeSet, catalogue: &Catalogue) -> Option<String> {
    // The leader checks a large value when it has fetched it.
    let mut readable = set.changes.iter().filter(|it| it.op == Op::Delete || it.body.is_some());
    readable.find_map(|change| {
        let name = &change.name;
        match change.kind {
            ObjectKind::Experiment => {
                let versions = [find_experiment(catalogue, name), parse(change)];
                let is_draft =
                    versions.iter().flatten().all(|it| it.state == ExperimentState::Draft);
                (!is_draft).then(|| {
                    format!("To start experiment/{name}, or to change it after its start,")
                })
            }
            ObjectKind::Flag => changes_experiment(change, catalogue)
                .then(|| format!("To add, change or remove the experiment of flag/{name}")),
            _ => None,
        }
    })
}

fn parse(change: &Change) -> Option<ExperimentDefinition> {
    FromText::from_text(change.body.as_deref()?).ok()
}

/// Returns a flag before and after its change.
fn read_versions(change: &Change, catalogue: &Catalogue) -> [Json; 2] {
    let before = find(catalogue, ObjectKind::Flag, &change.name).map(|object| &*object.body);
    [before, change.body.as_deref()].map(|text| read_flag(text.unwrap_or_default()))
}

/// Returns whether a flag gains or loses an experiment that can assign units.
fn changes_experiment(change: &Change, catalogue: &Catalogue) -> bool {
    let [before, after] = read_versions(change, catalogue);
    match (inline_experiment(&before), inline_experiment(&after)) {
        (None, None) => {
            let keys = [&before, &after].map(|flag| flag["experiment"].as_str());
            let mut named = keys.iter().flatten().filter_map(|key| find_experiment(catalogue, key));
            keys[0] != keys[1] && named.any(|experiment| experiment.state.is_active())
        }
        (before, after) => before != after,
    }
}

/// Returns whether the arms of an experiment set variants. Flags belong to no flow.
pub fn sets_variants(text: &[u8]) -> bool {
    let experiment = ExperimentDefinition::from_text(text);
    experiment.is_ok_and(|experiment| experiment.arms.iter().any(|arm| arm.variant.is_some()))
}
