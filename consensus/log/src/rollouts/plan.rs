//! The change set of a transition: the state, and every object that moves with it.

use serde_json::{Value as Json, json};
use verdict_config::definition::{
    AUTOMATION_ACCOUNT_NAME, ExperimentState, ObjectValue, RollbackStrategy, RolloutAction,
    RolloutDefinition, RolloutPhase, RolloutState, RolloutUndo,
};
use verdict_config::settings::JournalSettings;
use verdict_config::{Fault, ObjectId, ObjectKind};

use super::bases::rebase;
use super::challenger::edits_of;
use super::edits::Edits;
use super::start::check_rivals;
use super::{Rollout, changed_base, read_automation, require_rollout, state_fault, undo};
use crate::catalogue::Catalogue;
use crate::command::{Change, Op};
use crate::protections::keep_protections;

/// Returns the changes that bring a rollout into its next state. The first one puts that state.
///
/// # Errors
/// [`Code::RolloutState`](verdict_config::Code::RolloutState) if the plan would overwrite a person's
/// change, or if the budget or a cool-down stops an advance. A fault for a missing object.
pub fn plan(
    catalogue: &Catalogue,
    key: &str,
    mut next: RolloutState,
) -> Result<Vec<Change>, Fault> {
    let (objects, rollout) = (&catalogue.objects, require_rollout(catalogue, key)?);
    let definition = &rollout.definition;
    let before = rollout.state.as_ref().filter(|before| before.run == next.run);
    let phase = before.map(|before| before.phase);
    let automation = read_automation(catalogue);
    if next.last.action == RolloutAction::Advance
        && phase.is_some_and(RolloutPhase::advances_traffic)
        && let Some(obstacle) = automation.obstacle(definition, next.last.at)
    {
        return Err(state_fault(format!("{obstacle}: wait, or use `force`")));
    }
    let was_promoted = phase.is_some_and(RolloutPhase::is_promoted);
    let restores = was_promoted && next.last.action.is_withdrawal();
    let moves = next.epoch != before.map_or(0, |it| it.epoch) && !next.phase.is_terminal();
    let needs_bases = restores || (moves && !next.awaits_labels());
    if let Some(id) = changed_base(objects, &next).filter(|_| needs_bases) {
        return Err(state_fault(format!(
            "{id} was changed outside the rollout: put a new rollout, or restore a revision with \
             `verdict admin rollback`"
        )));
    }
    let has_left_flow =
        phase == Some(RolloutPhase::Completed) || before.is_some_and(RolloutState::yields);
    if moves && restores && has_left_flow {
        // A gradual or partial rollback splits the flow's traffic again.
        check_rivals(catalogue, definition, Rollout::is_waiting_or_live)?;
    }
    let mut edits = Edits::new(objects);
    if let Some(experiment) = &definition.experiment {
        ramp(&mut edits, experiment, definition, &next, moves);
    } else if restores {
        edits.changes = restore(catalogue, key)?;
    } else if next.phase.is_promoted() && !was_promoted {
        edits = promote(catalogue, definition)?;
    }
    if restores || before.is_none() {
        edits.set(ObjectKind::RolloutUndo, key, &Json::Null);
    }
    if next.phase == RolloutPhase::RolledBack {
        withdraw(&mut edits, definition, &next)?;
    }
    for change in &edits.changes {
        rebase(&mut next, change);
    }
    let mut account = automation.account.clone();
    account.record(definition, phase, &next);
    if account != automation.account {
        edits.set(ObjectKind::Automation, AUTOMATION_ACCOUNT_NAME, &json!(account));
    }
    edits.set(ObjectKind::RolloutState, key, &json!(next));
    edits.changes.rotate_right(1);
    Ok(edits.changes)
}

fn promote<'a>(catalogue: &'a Catalogue, rollout: &RolloutDefinition) -> Result<Edits<'a>, Fault> {
    let champion = Edits::new(&catalogue.objects);
    let mut edits = edits_of(&catalogue.objects, rollout)?;
    let replaced = |Change { kind, name, .. }: &Change| ObjectValue {
        kind: *kind,
        name: name.clone(),
        body: champion.get(*kind, name),
    };
    let undo = RolloutUndo { objects: edits.changes.iter().map(replaced).collect() };
    edits.set(ObjectKind::RolloutUndo, &rollout.rollout, &json!(undo));
    Ok(edits)
}

/// Returns the undo. A new object of the challenger stays if others have come to rely on it, because
/// its deletion would fail the whole rollback.
fn restore(catalogue: &Catalogue, key: &str) -> Result<Vec<Change>, Fault> {
    let lost = || state_fault("the previous champion is unknown: use `verdict admin rollback`");
    let mut changes = undo(&catalogue.objects, key).ok_or_else(lost)?;
    // Every node must compute the same plan, so no node's setting counts.
    keep_protections(catalogue, &mut changes, &[], JournalSettings::default().retention_days);

    for _ in 0..changes.len() {
        let own: Vec<ObjectId> = changes.iter().flat_map(Change::object).collect();
        let is_free = |id: ObjectId| catalogue.referrers_of(&id).all(|user| own.contains(user));
        changes.retain(|change| change.op == Op::Put || change.object().is_ok_and(is_free));
    }
    Ok(changes)
}

fn ramp(
    edits: &mut Edits<'_>,
    key: &str,
    rollout: &RolloutDefinition,
    next: &RolloutState,
    moves: bool,
) {
    if next.phase == RolloutPhase::RolledBack {
        edits.edit_experiment(key, |experiment| experiment.state = ExperimentState::Paused);
    } else if let Some(step) = rollout.steps().get(next.step as usize).filter(|_| moves) {
        edits.edit_experiment(key, |experiment| {
            experiment.allocation = step.share;
            experiment.open_allocation();
        });
    }
}

/// Adds what the rollout names for its rollback.
fn withdraw(
    edits: &mut Edits<'_>,
    rollout: &RolloutDefinition,
    next: &RolloutState,
) -> Result<(), Fault> {
    for (name, variant) in &rollout.rollback.flags {
        // A flag that is gone fails only the strategy `flag`: `immediate` must always work.
        let turned = edits.turn_flag(name, variant, &format!("rollback.flags.{name}"));
        if next.last.strategy == Some(RollbackStrategy::Flag) {
            turned?;
            edits.remove_selectors(name);
        }
    }
    if next.last.strategy == Some(RollbackStrategy::Fallback) {
        edits.fall_back(rollout)?;
    }
    for key in &rollout.rollback.stop_experiments {
        edits.edit_experiment(key, |experiment| {
            experiment.state = ExperimentState::Stopped;
            experiment.stopped_at = Some(next.last.at).max(experiment.started_at);
        });
    }
    Ok(())
}

/// Returns the deletions of the state and the undo for each rollout that the changes delete.
pub fn plan_deletions(catalogue: &Catalogue, changes: &[Change]) -> Vec<Change> {
    let mut edits = Edits::new(&catalogue.objects);
    for change in changes.iter().filter(|it| it.kind == ObjectKind::Rollout && it.op == Op::Delete)
    {
        edits.set(ObjectKind::RolloutState, &change.name, &Json::Null);
        edits.set(ObjectKind::RolloutUndo, &change.name, &Json::Null);
    }
    edits.changes
}

/// Returns a put for each object that a rollout can ever change, for the check of a key's scope. An
/// object that the rollout only edits has its present value, and one that does not exist has `{}`.
pub fn reach(catalogue: &Catalogue, rollout: &RolloutDefinition) -> Vec<Change> {
    let mut edits = Edits::new(&catalogue.objects);
    for change in rollout.changes.iter().filter(|change| !change.body.is_null()) {
        edits.set(change.kind, &change.name, &change.body);
    }
    let plan = &rollout.rollback;
    let flows = rollout.flow.iter().filter(|_| plan.fallback.is_some()).chain(&rollout.other_flows);
    let others = flows
        .map(|name| (ObjectKind::Flow, name.as_str()))
        .chain(plan.flags.keys().map(|name| (ObjectKind::Flag, name.as_str())))
        .chain(plan.stop_experiments.iter().map(|name| (ObjectKind::Experiment, name.as_str())));
    let put = |(kind, name)| Change::put(kind, name, edits.text(kind, name).unwrap_or(b"{}"));
    rollout.targets().into_iter().chain(others).map(put).collect()
}
