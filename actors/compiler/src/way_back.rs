//! The trial of a rollout's rollback, so that it does not fail when it is needed.
//!
//! The previous champion and the fallback are in no index of references. Only a trial shows that a
//! change removes what they need, or relies on what only the challenger has.

use std::sync::Arc;

use verdict_config::definition::{RollbackStrategy, RolloutAction, RolloutPhase, Transition};
use verdict_config::{Code, Fault, ObjectId, ObjectKind};
use verdict_consensus::rollouts::{begin, changed_base, plan, read};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeSet, Command, NoValidation, Propose, Validator, apply,
    interface_hash,
};

use super::{
    CompilingValidator, LastCompiled, ObjectFault, ServingState, is_compiled, starts_rollout,
};

/// The author and the reason of trials, which never reach the log.
const TRIAL: &str = "trial";

/// Returns a fault for each fallback that cannot be applied, and for each watched promotion that the
/// changes would make irreversible.
pub fn check_ways_back(
    catalogue: &Catalogue,
    serving: &Arc<ServingState>,
    changes: &[Change],
) -> Vec<ObjectFault> {
    // A long watch would refuse changes for weeks. The controller ends it instead.
    let promoted = || {
        serving.rollouts.live.iter().filter(|rollout| {
            rollout.is_promoted() && !rollout.definition.has_long_watch(&rollout.state)
        })
    };
    let starting = || changes.iter().filter(|change| starts_rollout(change));
    let mut faults = Vec::new();
    if promoted().next().is_none() && starting().next().is_none() {
        return faults;
    }
    let Ok(next) = try_changes(catalogue, changes.to_vec(), &NoValidation) else { return faults };
    for ObjectId { name, .. } in starting().flat_map(Change::object) {
        let has_fallback = read(&next, name.as_str()).is_some_and(|it| {
            it.definition.rollback.fallback.is_some()
                && (it.is_waiting() || it.live_state().is_some_and(|run| run.phase.is_preparing()))
        });
        if has_fallback
            && let Err(cause) = try_abort(&next, name.as_str(), RollbackStrategy::Fallback, serving)
        {
            let message = format!("name a fallback that fits the flow: {cause}");
            let fault = Fault::new(Code::RolloutInvalid, "rollback.fallback", message);
            faults
                .push(ObjectFault { object: ObjectId { kind: ObjectKind::Rollout, name }, fault });
        }
    }
    let mut ids = changes.iter().flat_map(Change::object);
    let Some(object) = ids.find(|id| can_obstruct(id, catalogue, &next)) else { return faults };
    for rollout in promoted().filter(|rollout| is_watched(&next, &rollout.key)) {
        let (key, previous) = (&rollout.key, rollout.last_compiled.load_full());
        let previous = previous.as_ref().unwrap_or(serving);
        let abort = |side| try_abort(side, key, RollbackStrategy::Immediate, previous);
        // A way back that is closed already must not block its own repair.
        if let Some(cause) = abort(&next).err().filter(|_| abort(catalogue).is_ok()) {
            let message = format!(
                "the rollout {key} could no longer roll back ({cause}): wait for its end, or end \
                 it with `force` or `abort`"
            );
            let fault = Fault::new(Code::RolloutState, "", message);
            faults.push(ObjectFault { object: object.clone(), fault });
        }
    }
    faults
}

fn is_watched(catalogue: &Catalogue, key: &str) -> bool {
    read(catalogue, key).and_then(|rollout| rollout.state).is_some_and(|state| {
        state.phase == RolloutPhase::Champion
            && changed_base(catalogue.objects_by_id(), &state).is_none()
    })
}

/// Returns whether a change needs a trial. A switch or an entry of a list must not wait for one.
fn can_obstruct(id: &ObjectId, before: &Catalogue, next: &Catalogue) -> bool {
    let parts = |text| id.object_type().parts_in_text(text);
    match (id.kind, before.get(id).zip(next.get(id))) {
        (ObjectKind::Flag, Some((old, new))) => parts(&old.body) != parts(&new.body),
        (ObjectKind::List, Some((old, new))) => interface_hash(old) != interface_hash(new),
        _ => is_compiled(id) || !id.object_type().properties().refers_to.is_empty(),
    }
}

/// Checks an abort as the leader would. The compilation reuses the parts of `similar`.
fn try_abort(
    catalogue: &Catalogue,
    key: &str,
    strategy: RollbackStrategy,
    similar: &Arc<ServingState>,
) -> Result<(), String> {
    let Some(rollout) = read(catalogue, key) else { return Ok(()) };
    let abort = Transition {
        by: TRIAL.to_owned(),
        strategy: Some(strategy),
        ..Transition::automatic(RolloutAction::Abort, TRIAL, catalogue.at())
    };
    let changes = (rollout.state.map_or_else(|| begin(catalogue, key, abort.at), Ok))
        .and_then(|state| plan(catalogue, key, state.after(&rollout.definition, abort)?))
        .map_err(|fault| fault.message)?;
    let last = LastCompiled::default();
    last.put(Arc::clone(similar));
    try_changes(catalogue, changes, &CompilingValidator::new(similar.limits, last)).map(drop)
}

fn try_changes(
    catalogue: &Catalogue,
    changes: Vec<Change>,
    validator: &dyn Validator,
) -> Result<Catalogue, String> {
    let request_id = ulid::Ulid::generate().to_string();
    let change_set = ChangeSet::new(request_id, TRIAL, changes).with_large_values_as_blobs();
    let propose = Propose { change_set, author: Author::named(TRIAL), at: catalogue.at() };
    let applied = apply(catalogue, &Command::Propose(propose), 0, validator);
    applied.map(|applied| applied.catalogue).map_err(|rejected| rejected.to_string())
}
