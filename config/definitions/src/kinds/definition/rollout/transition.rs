//! Transitions of a rollout. Each holds all that is needed to compute the next state again.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{ExternalGate, RollbackStrategy};
use crate::TimestampMs;

/// The author of the controller's entries.
pub const ROLLOUT_AUTHOR: &str = "duty:rollout";

/// A change of the state, with its cause.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Transition {
    /// The verdict or the verb.
    pub action: RolloutAction,
    /// The cause, in a sentence.
    pub reason: String,
    /// The author of the entry.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
    /// The destination of an advance, if it is not the next step or phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<AdvanceTo>,
    /// The strategy of a rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy: Option<RollbackStrategy>,
    /// The segment that returns to the champion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub segment: Option<String>,
    /// The region that returns to the champion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The answer to a gate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<GateAnswer>,
    /// The evidence, from which the verdict can be computed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<Json>,
}

/// A destination that the controller chooses by the traffic and the labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AdvanceTo {
    /// The default step at this position. The traffic cannot fill the steps before it.
    Step(u32),
    /// The last part of the watch, which only waits for the labels of the compared decisions.
    Labels,
}

impl Transition {
    /// Creates a transition of the controller.
    pub fn automatic(action: RolloutAction, reason: impl Into<String>, at: TimestampMs) -> Self {
        Self { action, reason: reason.into(), by: ROLLOUT_AUTHOR.to_owned(), at, ..Self::default() }
    }

    /// Returns whether the controller is the author.
    #[must_use]
    pub fn is_automatic(&self) -> bool {
        self.by == ROLLOUT_AUTHOR
    }
}

/// A verdict of the controller, or a verb of a person.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RolloutAction {
    /// A run begins.
    #[default]
    Start,
    /// The controller takes the next phase or step.
    Advance,
    /// The controller returns to the next lower share.
    StepDown,
    /// The controller withdraws the challenger.
    Rollback,
    /// The controller ends a run that cannot go on. No other object changes.
    Fail,
    /// The controller takes no further step, but rolls back.
    Pause,
    /// The controller does nothing.
    Freeze,
    /// A person ends a pause or a freeze.
    Resume,
    /// A person takes the next step without its gates.
    Force,
    /// A second releaser permits the next step.
    Approve,
    /// A person withdraws the challenger.
    Abort,
    /// A system outside answers a gate.
    Answer,
}

impl RolloutAction {
    /// Returns the action as a value writes it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Advance => "advance",
            Self::StepDown => "step_down",
            Self::Rollback => "rollback",
            Self::Fail => "fail",
            Self::Pause => "pause",
            Self::Freeze => "freeze",
            Self::Resume => "resume",
            Self::Force => "force",
            Self::Approve => "approve",
            Self::Abort => "abort",
            Self::Answer => "answer",
        }
    }

    /// Returns whether the action returns traffic to the champion.
    #[must_use]
    pub const fn is_withdrawal(self) -> bool {
        matches!(self, Self::StepDown | Self::Rollback | Self::Abort)
    }
}

impl fmt::Display for RolloutAction {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// An answer from outside.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GateAnswer {
    /// Name of the gate.
    pub gate: String,
    /// Whether the gate passes.
    pub passed: bool,
    /// The pushed metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<f64>,
    /// The id of the cluster that the signature names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The Ed25519 signature, as 128 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// The time of the answer.
    pub at: TimestampMs,
}

impl ExternalGate {
    /// Returns whether a pushed metric is within the bounds.
    #[must_use]
    pub fn accepts(&self, value: f64) -> bool {
        self.min.is_none_or(|min| value >= min) && self.max.is_none_or(|max| value <= max)
    }
}
