//! The leader's check at the commit. It trusts no plan, not even that of its own duty.

use verdict_config::definition::{
    ROLLOUT_AUTHOR, RolloutAction, RolloutDefinition, RolloutPhase, RolloutState, Transition,
};
use verdict_config::{Fault, Faults, ObjectKind, TimestampMs};

use super::challenger::named_models;
use super::edits::Edits;
use super::start::{check_not_withdrawn, check_start};
use super::verb::successor;
use super::{
    Rollout, find, is_frozen, is_planned, plan, read, read_all, state_fault, undo, written_state,
};
use crate::catalogue::Catalogue;
use crate::command::{Change, ChangeSet, Op};

/// The beginning of the request id with which the leader removes a silent member.
pub const SILENT_MEMBER_REQUEST: &str = "silent-member-";
/// The duties that go on in a freeze. They complete what a person began: a join, a replacement, or the
/// rotation that locks a removed voter out.
const MAINTENANCE: [&str; 2] = ["duty:members", "duty:authority"];
/// The most that the clock of a planning node or a signer may be ahead, in milliseconds.
const CLOCK_AHEAD_MS_MAX: i64 = 120_000;
/// The highest age of a plan, in milliseconds. A promotion waits for the nodes to load its models.
const PLAN_AGE_MS_MAX: i64 = 900_000;

/// Returns whether the time of a plan can be right when the leader's clock shows `now`.
pub fn is_timely(at: TimestampMs, now: TimestampMs) -> bool {
    (-PLAN_AGE_MS_MAX..=CLOCK_AHEAD_MS_MAX).contains(&at.0.saturating_sub(now.0))
}

/// Rejects an automatic action in a freeze. A duty is frozen unless it is listed as maintenance.
pub fn check_freeze(catalogue: &Catalogue, set: &ChangeSet, author: &str) -> Option<Fault> {
    let is_action = author.starts_with("duty:")
        && (!MAINTENANCE.contains(&author) || set.request_id.starts_with(SILENT_MEMBER_REQUEST));
    let message =
        "all automatic actions are frozen: end that with `verdict admin freeze --release`";
    (is_action && is_frozen(catalogue)).then(|| state_fault(message))
}

/// A change set with the catalogues around it.
pub struct Commit<'a> {
    pub before: &'a Catalogue,
    pub next: &'a Catalogue,
    pub set: &'a ChangeSet,
    pub author: &'a str,
}

impl Commit<'_> {
    /// Returns the faults of a change set whose values and references are valid.
    pub fn check(&self) -> Faults {
        if let Some((key, state)) = written_state(&self.set.changes) {
            return Faults::from_iter(self.check_transition(key, &state).err());
        }
        if self.author == ROLLOUT_AUTHOR {
            return vec![state_fault("the controller only takes steps of rollouts")];
        }
        let check = |(position, change): (usize, &Change)| {
            Some(self.check_change(change).err()?.under(&format!("changes[{position}].body")))
        };
        self.set.changes.iter().enumerate().filter_map(check).collect()
    }

    fn check_transition(&self, key: &str, state: &RolloutState) -> Result<(), Fault> {
        let (last, now) = (&state.last, self.next.at());
        let lead = |at: TimestampMs| at.0.saturating_sub(now.0);
        let is_timely = is_timely(last.at, now)
            && last.answer.iter().all(|answer| lead(answer.at) <= CLOCK_AHEAD_MS_MAX);
        // A wrong clock must not keep traffic on a bad challenger.
        if !is_timely && !last.action.is_withdrawal() {
            return Err(state_fault(format!(
                "its time cannot be right at {now}: check the clocks"
            )));
        }
        if matches!(last.action, RolloutAction::Advance | RolloutAction::Force) {
            // Approvals, answers and windows end by the leader's clock.
            successor(self.before, key, Transition { at: now, ..last.clone() })?;
        }
        let planned = plan(self.before, key, successor(self.before, key, last.clone())?)?;
        let sent = self.set.changes.iter().map(|change| Change { blob: None, ..change.clone() });
        let is_authors =
            last.by == self.author && (last.is_automatic() || last.reason == self.set.why);
        if is_authors && self.set.restores.is_none() && sent.eq(planned) {
            return Ok(());
        }
        Err(state_fault(format!(
            "these changes are not the plan of `{}`: send it again",
            last.action
        )))
    }

    fn check_change(&self, change: &Change) -> Result<(), Fault> {
        let exists = |kind| find(&self.next.objects, kind, &change.name).is_some();
        match (change.kind, change.op) {
            (ObjectKind::Rollout, Op::Put) => self.check_put(&change.name),
            (ObjectKind::Rollout, Op::Delete)
                if exists(ObjectKind::RolloutState) || exists(ObjectKind::RolloutUndo) =>
            {
                Err(state_fault("the rollout has just taken a step: send the deletion again"))
            }
            (ObjectKind::RolloutState | ObjectKind::RolloutUndo, Op::Delete)
                if !exists(ObjectKind::Rollout) =>
            {
                Ok(())
            }
            (ObjectKind::Model, _) if self.set.restores.is_none() => self.check_model(&change.name),
            _ if is_planned(change.object_type()) => {
                Err(state_fault("the cluster writes this object: use the verbs of the rollout"))
            }
            _ => Ok(()),
        }
    }

    fn check_put(&self, key: &str) -> Result<(), Fault> {
        let Some(put) = read(self.next, key) else { return Ok(()) };
        if let Some(stored) = read(self.before, key) {
            if stored.live_state().is_some_and(|it| it.definition_hash != put.definition.hash()) {
                let message = "the rollout is live, so only its notes can change: abort it first";
                return Err(state_fault(message));
            }
            // The last run counts, also if the definition has changed since.
            let last_run = find(&self.before.objects, ObjectKind::RolloutState, key);
            let last_run = last_run.and_then(|object| object.parse::<RolloutState>().ok());
            if last_run.is_some_and(|run| run.author == self.author)
                && unapproved_share(&put.definition) > unapproved_share(&stored.definition)
            {
                let message = "the edit gives more traffic without an approval, and you are the \
                               author: ask another releaser to put it";
                return Err(state_fault(message).under("steps"));
            }
        }
        if !put.is_waiting() {
            return Ok(());
        }
        check_start(self.next, &put.definition, Rollout::is_waiting_or_live)?;
        check_not_withdrawn(self.next, &put.definition)
    }

    /// Checks that a live rollout keeps the models of its way back.
    fn check_model(&self, name: &str) -> Result<(), Fault> {
        let [old, new] = [self.before, self.next]
            .map(|side| find(&side.objects, ObjectKind::Model, name).map(|model| model.hash));
        if old.is_none() || old == new {
            return Ok(());
        }
        for rollout in read_all(self.next) {
            let (Some(state), definition) = (rollout.live_state(), &rollout.definition) else {
                continue;
            };
            let mut previous = Edits::new(&self.before.objects);
            previous.changes = undo(&self.before.objects, &definition.rollout).unwrap_or_default();
            let is_replaced =
                state.is_paced && definition.targets().contains(&(ObjectKind::Model, name));
            let is_previous = state.phase == RolloutPhase::Champion
                && !is_replaced
                && !definition.has_long_watch(state)
                && state.bases.contains_key(&format!("model/{name}"))
                && named_models(&previous, definition).contains(name);
            let is_fallback = definition.rollback.fallback.as_deref() == Some(name);
            if is_previous || (is_fallback && new.is_none()) {
                return Err(state_fault(format!(
                    "the rollout {} needs this model for a rollback: end or delete the rollout first",
                    definition.rollout
                )));
            }
        }
        Ok(())
    }
}

/// Returns the most positions for which the challenger decides before any approval.
fn unapproved_share(rollout: &RolloutDefinition) -> u32 {
    let Some(first) = rollout.steps.iter().position(|step| step.approval.is_some()) else {
        return u32::MAX;
    };
    let canaries = rollout.steps.iter().take(first).filter(|step| !step.shadow);
    canaries.map(|step| step.share.positions()).max().unwrap_or(0)
}
