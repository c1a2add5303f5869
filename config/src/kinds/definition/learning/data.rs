//! The choice of rows for a training set.

use serde::{Deserialize, Serialize};

use crate::time::DurationMs;

/// The rows of a training set.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DataPlan {
    /// How far the set reaches back from the newest mature decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<DurationMs>,
    /// The most rows of the set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_max: Option<u64>,
    /// How many of the newest rows are recent. The others are old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recent_rows: Option<u64>,
    /// The share of old rows in the training part, 0.2 to 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<f64>,
}

/// What a flow allows for training sets: its key `training`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowTraining {
    /// Whether a set has only the newest labelled decision of each unit.
    #[serde(default)]
    pub one_row_per_unit: bool,
    /// The sensitive fields that a set may have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sensitive: Vec<String>,
    /// Whether the erasure of a unit asks for a retraining of the versions that learnt from it.
    #[serde(default)]
    pub retrain_on_erasure: bool,
    /// The share of declined units that the flow lets through, in percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control_group: Option<f64>,
}
