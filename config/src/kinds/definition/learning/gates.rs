//! The gates of a challenger, and the report on them.

use serde::{Deserialize, Serialize};

/// What a challenger must pass before its rollout.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LearningGates {
    /// The fewest labelled recent rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels_min: Option<u64>,
    /// Columns in whose groups the challenger must be no worse.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slices: Vec<String>,
    /// The largest rise of the Brier score on old rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forgetting_max: Option<f64>,
}

/// What a job found out about its set and its challenger; at most 16 KiB.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LearningReport {
    /// The checks of the set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<GateResult>,
    /// The gates of the challenger.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<GateResult>,
    /// What a reader must know, such as the bias from declined units.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The result of a check or a gate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GateResult {
    /// The name, such as `champion`.
    pub name: String,
    /// Whether the job may go on.
    pub passed: bool,
    /// The result, in a sentence without values of rows.
    pub detail: String,
    /// The measure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<f64>,
    /// Its limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<f64>,
}
