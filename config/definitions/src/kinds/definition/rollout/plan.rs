//! The definition of a rollout: the challenger, its steps and its guardrails.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::flags::Percent;
use crate::kinds::definition::FlowLevels;
use crate::time::{DurationMs, HOUR_MS};
use crate::{Date, ObjectKind};

/// A rollout; the file is `rollouts/KEY.yaml`. The cluster never changes it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutDefinition {
    /// Key of the rollout.
    pub rollout: String,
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
    /// Whether the rollout waits for the verb `start`.
    #[serde(default)]
    pub draft: bool,
    /// The flow whose decisions are split and judged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<String>,
    /// Other flows that the challenger changes. They get it with the promotion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_flows: Vec<String>,
    /// The challenger's model for each alias.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub aliases: IndexMap<String, String>,
    /// The challenger's default variant for each flag.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub flags: IndexMap<String, String>,
    /// The challenger's thresholds, as scores or as probabilities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub levels: Option<FlowLevels>,
    /// The rates of a backtest. The default guardrails of a model compare the live rates with them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predicted: Option<PredictedRates>,
    /// The challenger's other objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<ObjectValue>,
    /// An experiment whose allocation the steps raise, in place of a challenger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub experiment: Option<String>,
    /// The regions in which the steps split; all if empty. The promotion applies everywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// The steps. If empty: shadow, then those of 1, 5, 25 and 50 percent that the traffic fills.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<RolloutStep>,
    /// Measures that must not get worse, beside the defaults. Each replaces the default of its measure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guardrails: Vec<RolloutGuardrail>,
    /// The measures whose default guardrails do not apply.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_guardrails: Vec<Measure>,
    /// JsonLogic conditions by name. Guardrails also apply within each segment.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub segments: IndexMap<String, Json>,
    /// The highest probability that the tests withdraw a good challenger, over all of them.
    #[serde(default = "alpha_default")]
    pub alpha: f64,
    /// The times at which steps may advance; always if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<TimeWindow>,
    /// The time for which guardrails still apply after the promotion. The default, 24 hours, grows
    /// until the labels have matured.
    #[serde(default = "watch_for_default")]
    pub watch_for: DurationMs,
    /// The way back.
    #[serde(default)]
    pub rollback: RollbackPlan,
}

fn alpha_default() -> f64 {
    0.01
}

pub(super) fn watch_for_default() -> DurationMs {
    DurationMs(24 * HOUR_MS)
}

/// The rates of both sides in a backtest on the same decisions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PredictedRates {
    /// The champion's rates.
    pub champion: OutcomeRates,
    /// The challenger's rates.
    pub challenger: OutcomeRates,
}

/// The shares of all decisions that are not approved.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OutcomeRates {
    /// Reviews and challenges, 0 to 1.
    pub review_rate: f64,
    /// Declines and blocks, 0 to 1.
    pub decline_rate: f64,
}

/// The value of one object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ObjectValue {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// The value; null if the object does not exist.
    pub body: Json,
}

/// One step of a rollout.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutStep {
    /// The share of units in the canary: at most 50, because the control is as large. For an
    /// experiment, its allocation.
    pub share: Percent,
    /// Whether the challenger only runs beside the champion, for a share of up to 100.
    #[serde(default)]
    pub shadow: bool,
    /// The regions of this step; those of the rollout if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// The fewest decisions of each arm in this step.
    #[serde(default = "samples_min_default")]
    pub samples_min: u64,
    /// The shortest time of the step.
    #[serde(default = "duration_min_default")]
    pub duration_min: DurationMs,
    /// The time after which an inconclusive step ends the rollout.
    #[serde(default = "duration_max_default")]
    pub duration_max: DurationMs,
    /// If set, the step begins only with an approval of at most this age.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<DurationMs>,
    /// Answers from outside without which the step does not end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<ExternalGate>,
}

pub(super) fn samples_min_default() -> u64 {
    1_000
}

pub(super) fn duration_min_default() -> DurationMs {
    DurationMs(HOUR_MS / 6)
}

pub(super) fn duration_max_default() -> DurationMs {
    DurationMs(7 * 24 * HOUR_MS)
}

/// A gate that waits for an answer from outside.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExternalGate {
    /// Name of the gate.
    pub name: String,
    /// The Ed25519 key that signs the answer, as 64 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// The API key that pushes the metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The lowest value that passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    /// The highest value that passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// The age from which an answer no longer counts.
    #[serde(default = "valid_for_default")]
    pub valid_for: DurationMs,
}

fn valid_for_default() -> DurationMs {
    DurationMs(HOUR_MS)
}

/// A measure that must not be worse in the canary than in the control.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutGuardrail {
    /// The measure.
    pub measure: Measure,
    /// The loss that is accepted. A proven larger loss withdraws the challenger.
    #[serde(default)]
    pub tolerance: f64,
    /// If set, the promotion needs proof that the loss is below this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub margin: Option<f64>,
    /// The direction that is a loss, if it is not the measure's usual one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub harm: Option<Harm>,
}

/// One number for each decision.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// 1 if a model or the rules failed.
    ErrorRate,
    /// The time of the decision.
    Latency,
    /// 1 for a decline.
    DeclineRate,
    /// 1 for a review.
    ReviewRate,
    /// In shadow: 1 if the outcomes of champion and challenger differ.
    Disagreement,
    /// The squared difference between the model's score and the label.
    Brier,
    /// 1 if the model's best label is wrong.
    Misclassification,
    /// The probability that the model's best label is wrong, by its own score.
    EstimatedMisclassification,
    /// 1 for an approval whose label is positive.
    MissedRate,
    /// 1 for a review or decline whose label is negative.
    FalseAlarmRate,
    /// The sum of the decision's reported outcomes of this name.
    Outcome(String),
    /// In shadow, for a decline of the champion without a negative label: 1 for the canary if the
    /// challenger approves it, and otherwise 1 for the control.
    LostDeclines,
}

/// The direction in which a measure gets worse.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    /// A higher value is worse.
    #[default]
    Increase,
    /// A lower value is worse.
    Decrease,
    /// Both are.
    Change,
}

/// A weekly range of time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TimeWindow {
    /// Days from `mon` to `sun`; all if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub days: Vec<String>,
    /// The start, such as `09:00`.
    pub from: String,
    /// The end, which is not included.
    pub until: String,
    /// An IANA time zone; UTC if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// What a rollback does.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollbackPlan {
    /// The strategy of automatic rollbacks.
    #[serde(default)]
    pub strategy: RollbackStrategy,
    /// Default variants that flags get with a rollback.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub flags: IndexMap<String, String>,
    /// For `fallback`: a model, or `none` for rules only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback: Option<String>,
    /// Experiments that the same entry stops.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stop_experiments: Vec<String>,
    /// For `gradual`: the time between two steps down. For `circuit_breaker`: the time for which
    /// a breaker may stay open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval: Option<DurationMs>,
}

/// A way to withdraw a challenger.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RollbackStrategy {
    /// The champion gets all traffic in one entry.
    #[default]
    Immediate,
    /// The same entry also removes the targeting of `rollback.flags`, so they turn for all units.
    Flag,
    /// A fallback model, or the rules alone, take the champion's place.
    Fallback,
    /// The canary shrinks step by step.
    Gradual,
    /// Each node protects itself and probes. The cluster withdraws the challenger if that lasts.
    CircuitBreaker,
    /// Only the harmed segment returns to the champion.
    Segment,
    /// Only the harmed region returns to the champion.
    Region,
}
