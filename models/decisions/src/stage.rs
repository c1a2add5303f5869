//! Stages of a flow that ask models, the roles of these models, and the ways in which a stage fails.
//!
//! Flows, sessions, responses and records all use these terms.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A stage of a flow that asks models.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The classification.
    Classify,
    /// One model of the score, by its position in the flow's `models`.
    Risk(usize),
}

/// Use of a model's output, from the most important to the least.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ModelRole {
    /// The output affects the decision, alone.
    Primary,
    /// The output affects the decision, together with others.
    Ensemble,
    /// The output replaces that of a failed model.
    Fallback,
    /// The output does not affect the decision.
    Shadow,
}

impl ModelRole {
    /// Returns the role as a stable word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Ensemble => "ensemble",
            Self::Fallback => "fallback",
            Self::Shadow => "shadow",
        }
    }
}

/// Reason why a model has no output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ModelFailure {
    /// The model does not exist here.
    Absent,
    /// The inputs or labels of the model do not fit the flow.
    Unfit,
    /// The model's queue is full or its breaker is open.
    Overloaded,
    /// The model exceeded its timeout.
    TimedOut,
    /// The model failed or returned an invalid output.
    Failed,
    /// The cost budget was exhausted before the call.
    Skipped,
    /// The output was NaN or infinite. Below version 8 of the cluster this is `failed`.
    NonFinite,
}

impl ModelFailure {
    /// Returns the failure as a stable word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Absent => "absent",
            Self::Unfit => "unfit",
            Self::Overloaded => "overloaded",
            Self::TimedOut => "timed_out",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
            Self::NonFinite => "non_finite",
        }
    }
}

/// Reason why the rules did not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RulesFailure {
    /// A worker panicked.
    Failed,
    /// The pool's queue is full.
    Overloaded,
}

impl RulesFailure {
    /// Returns the entry for a response's `degraded`.
    pub(crate) const fn degraded(self) -> &'static str {
        match self {
            Self::Failed => "rules_failed",
            Self::Overloaded => "rules_overloaded",
        }
    }
}
