//! Labels: one definition of what became of a decision.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::Date;
use crate::time::DurationMs;

/// A label; the file is `labels/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelDefinition {
    /// Name of the label.
    pub label: String,
    /// A description for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// The outcomes that decide the label. An earlier entry outranks a later one.
    pub outcomes: Vec<LabelRule>,
    /// The time after a decision from which its label counts.
    pub mature_after: DurationMs,
    /// The label of a mature decision without any of the outcomes.
    #[serde(default)]
    pub silence: Silence,
}

/// An outcome that decides a label.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelRule {
    /// The `metric` of reported outcomes.
    pub outcome: String,
    /// The values that match. If empty, every value except false and 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<Json>,
    /// The label.
    pub means: LabelValue,
}

/// The value of a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LabelValue {
    /// The event happened, such as fraud.
    Positive,
    /// The event did not happen.
    Negative,
}

/// The meaning of silence.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Silence {
    /// The decision is negative.
    #[default]
    Negative,
    /// The decision has no label and does not count.
    Unknown,
}
