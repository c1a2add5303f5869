//! The controller's result, and the state that follows from it.

use std::fmt;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{
    AdvanceTo, RollbackStrategy, RolloutAction, RolloutState, Transition,
};

use crate::guardrails::Scope;
use crate::proof::Proof;
use crate::rollout::Rollout;

const REASON_CHARS_MAX: usize = 480;

/// The next action of the controller.
#[derive(Debug, Clone, PartialEq)]
pub enum StepVerdict {
    /// Take the next phase or step.
    Advance(Cause),
    /// Change nothing.
    Hold {
        /// Each condition that is not met. It is empty only after the rollout's end.
        waits: Vec<Wait>,
    },
    /// Keep the traffic until a person decides, because the arms cannot be compared.
    Freeze(Cause),
    /// Go on with a gradual rollback, to the next lower share.
    StepDown(Cause),
    /// Withdraw the challenger.
    Rollback {
        /// The strategy.
        strategy: RollbackStrategy,
        /// The decisions that return to the champion.
        scope: Scope,
        /// The cause.
        cause: Cause,
    },
    /// End the rollout without proof of harm.
    Fail(Cause),
}

/// The cause of an action.
#[derive(Debug, Clone, PartialEq)]
pub struct Cause {
    /// A sentence for people.
    pub reason: String,
    /// The numbers, if numbers decided.
    pub proof: Option<Box<Proof>>,
    /// The destination of an advance, if it is not the next step or phase.
    pub to: Option<AdvanceTo>,
}

impl Cause {
    pub(crate) fn new(reason: impl AsRef<str>) -> Self {
        Self {
            reason: reason.as_ref().chars().take(REASON_CHARS_MAX).collect(),
            proof: None,
            to: None,
        }
    }

    /// Adds the proof. One that is too large must not keep a rollback out of the log.
    pub(crate) fn with_proof(self, proof: Proof) -> Self {
        if proof.fits() {
            return Self { proof: Some(Box::new(proof)), ..self };
        }
        Self::new(format!("{}; the sums are too large for this entry", self.reason))
    }
}

/// A condition for which a rollout waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "RolloutWait")]
pub struct Wait {
    /// The kind of condition.
    pub kind: WaitKind,
    /// The condition with its numbers.
    pub detail: String,
}

impl fmt::Display for Wait {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.detail)
    }
}

/// The kinds of conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RolloutWaitKind")]
pub enum WaitKind {
    /// The end of a freeze of the rollout or the cluster.
    Frozen,
    /// The verb `resume`.
    Paused,
    /// The shortest time of a step, or the end of the watch.
    Time,
    /// An allowed time window.
    Window,
    /// The next day's budget.
    Budget,
    /// The end of a cool-down.
    CoolDown,
    /// A quorum that has the challenger ready.
    Readiness,
    /// The result of a test suite.
    Suite,
    /// Complete reports of all nodes.
    Nodes,
    /// The closing of a circuit breaker.
    Breaker,
    /// More decisions or units.
    Samples,
    /// More labels.
    Labels,
    /// Data that prove or clear a suspected harm.
    Suspicion,
    /// Proof that a loss is below its margin.
    Margin,
    /// An approval, an answer to a gate, or a person's decision on a partial rollback.
    Gate,
}

impl WaitKind {
    /// Returns whether this wait ends the rollout at the step's maximum time. The others end by
    /// themselves, or an operator has asked for them.
    #[must_use]
    pub const fn times_out(self) -> bool {
        use WaitKind::{Budget, CoolDown, Frozen, Paused, Time, Window};
        !matches!(self, Frozen | Paused | Time | Window | Budget | CoolDown)
    }
}

impl StepVerdict {
    pub(crate) fn hold(kind: WaitKind, detail: impl Into<String>) -> Self {
        Self::Hold { waits: vec![Wait { kind, detail: detail.into() }] }
    }

    /// Returns the conditions of a hold, and none for an action.
    #[must_use]
    pub fn waits(&self) -> &[Wait] {
        if let Self::Hold { waits } = self { waits } else { &[] }
    }

    /// Returns the next call's [`crate::evidence::Evidence::was_clear`].
    #[must_use]
    pub fn clears_suspicion(&self) -> bool {
        !self.waits().iter().any(|wait| matches!(wait.kind, WaitKind::Suspicion | WaitKind::Frozen))
    }

    /// Returns the transition with its evidence, or `None` for a hold.
    #[must_use]
    pub fn transition(&self, now: TimestampMs) -> Option<Transition> {
        let (action, cause) = match self {
            Self::Hold { .. } => return None,
            Self::Advance(cause) => (RolloutAction::Advance, cause),
            Self::Freeze(cause) => (RolloutAction::Freeze, cause),
            Self::StepDown(cause) => (RolloutAction::StepDown, cause),
            Self::Rollback { cause, .. } => (RolloutAction::Rollback, cause),
            Self::Fail(cause) => (RolloutAction::Fail, cause),
        };
        let mut transition = Transition::automatic(action, cause.reason.clone(), now);
        transition.to = cause.to;
        transition.evidence =
            cause.proof.as_ref().and_then(|proof| serde_json::to_value(proof).ok());
        if let Self::Rollback { strategy, scope, .. } = self {
            transition.strategy = Some(*strategy);
            match scope {
                Scope::Segment { name, .. } => transition.segment = Some(name.clone()),
                Scope::Region(name) => transition.region = Some(name.clone()),
                Scope::All | Scope::Voters => {}
            }
        }
        Some(transition)
    }

    /// Returns the state that follows, or `None` for a hold.
    ///
    /// `rollout` and `now` must be those that [`crate::step`] got. It returns no action that
    /// [`RolloutState::after`] refuses for them.
    #[must_use]
    pub fn next_state(&self, rollout: &Rollout, now: TimestampMs) -> Option<RolloutState> {
        rollout.state.after(rollout.definition, self.transition(now)?).ok()
    }
}
