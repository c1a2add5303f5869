//! Metrics: one number for each unit, from its outcomes or its decisions.

mod kind;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::Outcome;
use crate::Date;
use crate::time::DurationMs;

/// A metric; the file is `metrics/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MetricDefinition {
    /// Name of the metric.
    pub metric: String,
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
    /// The aggregation of a unit's values.
    pub r#type: MetricType,
    /// The values.
    pub source: MetricSource,
    /// The values below the line of a ratio.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denominator: Option<MetricSource>,
    /// The level of a quantile, between 0 and 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quantile: Option<f64>,
    /// The direction that is better.
    #[serde(default)]
    pub direction: Direction,
    /// The time after the first exposure in which values count. A unit is mature after it. If
    /// absent, all later values count and the unit is mature at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<DurationMs>,
    /// The largest value of a unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cap: Option<f64>,
    /// The quantile of all arms together at which values of units are capped, 0.5 to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub winsorize: Option<f64>,
    /// The number of values that a unit needs to count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events_min: Option<u32>,
    /// A value from before the exposure that reduces the variance (CUPED).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub covariate: Option<Covariate>,
}

/// The aggregation of a unit's values in its window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MetricType {
    /// 1 if any value is not zero, else 0.
    Binary,
    /// The number of values that are not zero.
    Count,
    /// The sum; 0 without values.
    Sum,
    /// The mean. Units without values do not count.
    Mean,
    /// The sum over all units, divided by the sum of their denominators.
    Ratio,
    /// Seconds until the first value that is not zero; the whole window without one.
    Duration,
    /// A quantile over the means of the units. Units without values do not count.
    Quantile,
}

/// The direction in which a metric is better.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Higher is better.
    #[default]
    Increase,
    /// Lower is better.
    Decrease,
}

/// The origin of values: exactly one of `outcome`, `label` and `decision`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MetricSource {
    /// The `metric` of reported outcomes. True is 1, and false is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
    /// With `outcome`: these values give 1, and all others 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<Json>,
    /// A label. Each decision gives 1 if it is positive, and 0 if it is negative. With a label that
    /// names classes, the metric is the share of units whose class was right.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// A value of each decision that has an exposure to the experiment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decision: Option<DecisionValue>,
    /// With `decision`: a decision with another outcome gives 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outcomes: Vec<Outcome>,
    /// With `decision: amount`: a numeric field that is not sensitive; `amount` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

/// A value of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DecisionValue {
    /// 1, if `outcomes` is empty or has the decision's outcome.
    Outcome,
    /// The value of a field.
    Amount,
    /// The time of the decision in milliseconds.
    Latency,
    /// 1 if anything was degraded, else 0.
    Degraded,
}

/// A value from before the exposure: `window`, or `field`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Covariate {
    /// The time before the first exposure whose outcomes are aggregated as the metric's values are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<DurationMs>,
    /// With `window`: the outcomes to sum up, in place of the metric's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
    /// A numeric input field of the first exposure that is not sensitive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}
