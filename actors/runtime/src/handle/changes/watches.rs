//! The warnings about changes that end the watch of a promotion.

use verdict_compiler::ObjectFinding;
use verdict_config::definition::{RolloutAction, RolloutPhase, RolloutState};
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::rollouts::{changed_base, read, written_state};
use verdict_consensus::{Catalogue, ChangeSet};

use super::plans::preview;

pub(super) fn is_promoted(catalogue: &Catalogue, key: &str) -> bool {
    let state = read(catalogue, key).and_then(|rollout| rollout.state);
    state.is_some_and(|state| state.phase.is_promoted())
}

/// Returns a warning for each watch whose model or thresholds a change set replaces.
pub(super) fn ended_watches(
    catalogue: &Catalogue,
    set: &ChangeSet,
    put: &[ObjectId],
) -> Vec<ObjectFinding> {
    use ObjectKind::{Alias, Flow, Model};

    let can_end = put.iter().any(|id| matches!(id.kind, Alias | Flow | Model));
    if !can_end || written_state(&set.changes).is_some() {
        return Vec::new();
    }

    let states = catalogue.of_kind(ObjectKind::RolloutState);
    let ended = states.filter_map(|object| {
        let state = object.parse().ok().filter(RolloutState::yields)?;
        describe_end(catalogue, set, put, object.id.name.as_str(), &state)
    });
    ended.collect()
}

/// Returns a warning if a change set is the verb `force` in a watch.
pub(super) fn forced_watch(set: &ChangeSet) -> Option<ObjectFinding> {
    let (key, state) = written_state(&set.changes)?;
    if state.last.action != RolloutAction::Force || state.phase != RolloutPhase::Completed {
        return None;
    }

    let object = set.changes.first()?.object().ok()?;
    let message = format!(
        "`force` ends the watch of the rollout {key} and discards its evidence, so neither harm \
         nor late labels can roll that promotion back. To go back, run `verdict admin rollout \
         abort {key}`"
    );
    Some(ObjectFinding::new(object, "ends_watch", String::new(), message))
}

fn describe_end(
    catalogue: &Catalogue,
    set: &ChangeSet,
    put: &[ObjectId],
    key: &str,
    state: &RolloutState,
) -> Option<ObjectFinding> {
    if changed_base(catalogue.objects_by_id(), state).is_some() {
        return None;
    }

    let base = changed_base(preview(catalogue, set)?.objects_by_id(), state)?;
    let (_, name) = base.split_once('/')?;
    let object = put.iter().find(|id| id.name.as_str() == name)?;

    let message = format!(
        "this change of {base} ends the watch of the rollout {key}, so late labels can no longer \
         roll that promotion back"
    );
    Some(ObjectFinding::new(object.clone(), "ends_watch", String::new(), message))
}
