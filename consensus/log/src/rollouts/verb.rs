//! The plan of a person's verb, and the next state for any transition.

use verdict_config::definition::{RolloutAction, RolloutState, Transition};
use verdict_config::{Code, Fault, ObjectKind, TimestampMs};

use super::gates::check_signature;
use super::start::{check_current, start};
use super::{begin, plan, require_rollout, revision_of, state_fault, written_state};
use crate::catalogue::Catalogue;
use crate::command::ChangeSet;
use crate::error::ChangeRejected;

/// A verb of a rollout, or an answer to one of its gates.
#[derive(Debug, Clone)]
pub struct RolloutChange {
    /// Identifies retries.
    pub request_id: String,
    /// The rollout.
    pub key: String,
    /// The revision of the state that the sender has read, or `None` for any.
    pub expected_revision: Option<u64>,
    /// The transition. The plan sets its time.
    pub transition: Transition,
}

impl RolloutChange {
    /// Returns the change set of the request. A retry gets the recorded one.
    pub(crate) fn plan(
        &self,
        catalogue: &Catalogue,
        at: TimestampMs,
    ) -> Result<ChangeSet, ChangeRejected> {
        let request_id = self.request_id.clone();
        let set = |changes| ChangeSet::new(&self.request_id, &self.transition.reason, changes);
        if let Some(revision) = catalogue.revision_of_request(&request_id) {
            let done = Some(set(catalogue.changes_of_request(&request_id)));
            let done = done.filter(|done| catalogue.is_repeat(done) && self.led_to(done));
            return done.ok_or(ChangeRejected::RequestIdConflict { request_id, revision });
        }
        let found = revision_of(&catalogue.objects, ObjectKind::RolloutState, &self.key);
        if self.expected_revision.is_some_and(|expected| expected != found) {
            let message =
                format!("the state of {} is of revision {found}: read it again", self.key);
            return Err(ChangeRejected::Invalid(vec![state_fault(message)]));
        }
        let next = successor(catalogue, &self.key, Transition { at, ..self.transition.clone() });
        if self.transition.action == RolloutAction::Start && next.is_ok() {
            check_current(catalogue, &self.key).map_err(|it| ChangeRejected::Invalid(vec![it]))?;
        }
        let changes = next.and_then(|next| plan(catalogue, &self.key, next));
        changes.map(set).map_err(|fault| ChangeRejected::Invalid(vec![fault]))
    }

    fn led_to(&self, done: &ChangeSet) -> bool {
        let request = |transition: Transition| {
            let Transition { action, by, segment, region, answer, .. } = transition;
            (action, by, segment, region, answer.map(|it| (it.gate, it.value, it.signature)))
        };
        written_state(&done.changes).is_some_and(|(key, state)| {
            key == self.key
                && self.transition.strategy.is_none_or(|it| state.last.strategy == Some(it))
                && request(state.last) == request(self.transition.clone())
        })
    }
}

/// Returns the state of a rollout after a transition.
pub(super) fn successor(
    catalogue: &Catalogue,
    key: &str,
    transition: Transition,
) -> Result<RolloutState, Fault> {
    let rollout = require_rollout(catalogue, key)?;
    let Transition { action, strategy, segment, region, answer, .. } = &transition;
    let names_way = strategy.is_some() || segment.is_some() || region.is_some();
    if (names_way && !action.is_withdrawal() && !transition.is_automatic())
        || (answer.is_some() && *action != RolloutAction::Answer)
    {
        let message = format!("`{action}` takes no strategy, segment, region or answer: remove it");
        return Err(Fault::new(Code::UnknownKey, "", message));
    }
    let is_start = transition.action == RolloutAction::Start && transition.evidence.is_none();
    if is_start && !transition.is_automatic() && rollout.live_state().is_none() {
        let first = start(catalogue, &rollout, transition.at)?;
        return Ok(RolloutState { last: transition, ..first });
    }
    let state = match rollout.state {
        Some(state) => state,
        None if transition.is_automatic() => return begin(catalogue, key, transition.at),
        // A verb may come before the controller has seen the put.
        None => begin(catalogue, key, transition.at)?,
    };
    let next = state.after(&rollout.definition, transition)?;
    // Only the gate decides who may answer, so a key of any role gets this far.
    check_signature(&rollout.definition, &next)?;
    Ok(next)
}
