//! Reports as clients receive them. A measure without data is `null`, never 0.

mod inputs;
mod retraining;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_drift::{Baseline, DriftReport, Severity};
use verdict_labels::accuracy::AccuracyRange;

pub use inputs::InputCondition;
pub use retraining::*;

/// The reason in `dropped` for declines that matured without an outcome.
pub const DECLINED_WITHOUT_LABEL: &str = "declined_without_label";
/// The counter of the other declines, with a chargeback. Windows store it beside that reason, and
/// reports turn it into a note.
pub const DECLINED_WITH_CHARGEBACK: &str = "declined_with_chargeback";

/// The monitoring of one model version over the whole cluster.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ModelMonitoring {
    /// The model's own name, also if the request named an alias.
    pub model: String,
    /// The version.
    pub version: String,
    /// Content hash of the version.
    pub content_hash: String,
    /// The time and the nodes that the report covers.
    #[serde(flatten)]
    pub coverage: MonitoringCoverage,
    /// The sliding window from `from` to `until`.
    #[serde(flatten)]
    pub total: Measures,
    /// The same time by flow, arm, segment, region and version.
    pub by: Breakdown,
    /// The tumbling windows that have data, oldest first.
    pub windows: Vec<MonitoredWindow>,
    /// The sliding window against the version's profile; `null` without samples.
    pub drift: Option<DriftReport>,
    /// The drift of the newest rows; `null` if it is unknown, as with fewer than 100 rows.
    pub drift_alarm: Option<Severity>,
    /// The performance that the version's profile or its validation rows promise.
    pub baseline: Option<Baseline>,
    /// Rises of the error rate that stream detectors found in the labels, oldest first.
    pub detections: Vec<Detection>,
    /// The first use of the version that a node still remembers.
    pub first_seen: Option<TimestampMs>,
    /// Labels since then, also those of windows that have expired.
    pub labels_total: u64,
    /// The newest windows against the profile and the baseline.
    pub health: ModelHealth,
    /// The leader's recommendation; `null` before its first one, and in a report of a part.
    pub retraining: Option<Retraining>,
}

/// The monitoring of one flow over the whole cluster.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct FlowMonitoring {
    /// The flow.
    pub flow: String,
    /// The time and the nodes that the report covers.
    #[serde(flatten)]
    pub coverage: MonitoringCoverage,
    /// The sliding window. The score is the risk score divided by 1,000, and every outcome
    /// except `approve` predicts a positive label.
    #[serde(flatten)]
    pub total: Measures,
    /// The same time by arm, segment and region.
    pub by: Breakdown,
    /// The tumbling windows that have data, oldest first.
    pub windows: Vec<MonitoredWindow>,
    /// The rules by name.
    pub rules: BTreeMap<String, RuleMeasures>,
}

/// The main figures of all models, flows and flags.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct MonitoringOverview {
    /// The time and the nodes that the report covers.
    #[serde(flatten)]
    pub coverage: MonitoringCoverage,
    /// The models by `NAME@VERSION`.
    pub models: BTreeMap<String, Measures>,
    /// The flows by name.
    pub flows: BTreeMap<String, Measures>,
    /// The flags by key; empty for an API key that is limited to flows.
    pub flags: BTreeMap<String, FlagMeasures>,
    /// Rules that no longer fire and flags without evaluations; empty if a node is missing.
    pub unused: Vec<Unused>,
    /// The time since which every node has counted every use; `null` if a node is missing.
    pub watched_since: Option<TimestampMs>,
}

/// The time and the nodes that a report covers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct MonitoringCoverage {
    /// Start of the sliding window.
    pub from: TimestampMs,
    /// Its end: the time of the report.
    pub until: TimestampMs,
    /// Length of a tumbling window.
    pub window_ms: u64,
    /// The nodes whose data is in the report.
    pub nodes: Vec<u64>,
    /// The members whose data is not. The notes have the reasons.
    pub missing_nodes: Vec<u64>,
    /// What the nodes left out of any report in this time, by reason.
    pub dropped: BTreeMap<String, u64>,
    /// Limits of this report, in sentences.
    pub notes: Vec<String>,
}

/// Measures by dimension. Counts of arms and segments are estimates from the sample.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Breakdown {
    /// By flow; `:infer` has the direct calls of a model.
    pub flow: BTreeMap<String, Measures>,
    /// By `KEY/ARM` of an experiment or a rollout.
    pub arm: BTreeMap<String, Measures>,
    /// By the segments of `monitor` objects.
    pub segment: BTreeMap<String, Measures>,
    /// By the region of the node that decided.
    pub region: BTreeMap<String, Measures>,
    /// By `VERSION#HASH`, for every version that served under the model's name.
    pub version: BTreeMap<String, Measures>,
}

/// One tumbling window.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct MonitoredWindow {
    /// The start, a multiple of the window's length.
    pub from: TimestampMs,
    /// The end, which is not included.
    pub until: TimestampMs,
    /// Whether the window still takes decisions. A closed one still takes their labels.
    pub open: bool,
    /// The measures.
    #[serde(flatten)]
    pub measures: Measures,
    /// The window against the version's profile. Only the newest windows have it.
    pub drift: Option<DriftReport>,
}

/// The measures of a model or a flow in a span of time.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Measures {
    /// Calls of the model, or requests to the flow. Tests do not count.
    pub requests: u64,
    /// Requests a second.
    pub throughput: f64,
    /// Calls without a valid output, or requests without a decision.
    pub errors: u64,
    /// Outputs that were not a number. For a model they also count as errors.
    pub nan: u64,
    /// Outputs from the cache.
    pub cache_hits: u64,
    /// Decisions in which something deviated from the flow's definition.
    pub degraded: u64,
    /// Decisions by outcome.
    pub outcomes: BTreeMap<String, u64>,
    /// Requests in the sample, from which latency, scores, predictions and the estimate come.
    pub sampled: u64,
    /// The time of a call with its wait, or of a decision.
    pub latency_us: Option<Quantiles>,
    /// The probability of the risk label, else of the best label.
    pub scores: Option<ScoreDistribution>,
    /// Requests by the model's best label.
    pub predictions: BTreeMap<String, u64>,
    /// Performance by the labels that have arrived. A classifier has it only with a random sample.
    pub realised: Option<Performance>,
    /// The accuracy of a classifier with its range; absent for other models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuracy: Option<ClassAccuracy>,
    /// Performance that calibrated scores imply, without labels (CBPE).
    pub estimated: Option<Performance>,
    /// The labels that have arrived.
    pub labels: Option<LabelMeasures>,
}

/// The accuracy of a classifier. Its labels weigh by their origin.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClassAccuracy {
    /// The estimate; `null` if it is unknown, because no random sample has labels.
    pub range: Option<AccuracyRange>,
    /// All labels, also those that the estimate cannot use.
    pub labels: u64,
}

/// Quantiles from a sketch. Each is within 4.5 percent of a true one.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Quantiles {
    /// The median.
    pub p50: f64,
    /// The 90th percentile.
    pub p90: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The largest value.
    pub max: f64,
}

/// The distribution of scores.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ScoreDistribution {
    /// The mean, 0 to 1.
    pub mean: f64,
    /// Requests in ten bins of equal width. A bin includes its upper edge.
    pub histogram: Vec<u64>,
}

/// The quality of predictions. Each measure is between 0 and 1.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Performance {
    /// The labels, or the effective size of the sample (Kish 1965).
    pub n: u64,
    /// Share of right predictions.
    pub accuracy: f64,
    /// Precision for the positive label.
    pub precision: Option<f64>,
    /// Recall of the positive label.
    pub recall: Option<f64>,
    /// F1 of the positive label.
    pub f1: Option<f64>,
    /// Mean F1 of the labels that occur.
    pub macro_f1: Option<f64>,
    /// Area under the ROC curve, from scores in bins.
    pub auc: Option<f64>,
    /// The most by which the bins can have moved `auc`.
    pub auc_error_max: Option<f64>,
    /// Average precision of the positive label, from scores in bins.
    pub average_precision: Option<f64>,
    /// The most by which the bins can have moved `average_precision`.
    pub average_precision_error_max: Option<f64>,
    /// Mean squared difference between score and label.
    pub brier: Option<f64>,
}

/// The labels that have arrived.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct LabelMeasures {
    /// Decisions by label: `positive` and `negative`, or the classes of a classifier.
    pub counts: BTreeMap<String, u64>,
    /// The time from a decision to its first label.
    pub delay_ms: Option<Quantiles>,
    /// The bins of the score's histogram that have labels.
    pub calibration: Vec<CalibrationBin>,
    /// Expected calibration error over these bins.
    pub ece: Option<f64>,
    /// The cost of the labelled decisions; `null` without a cost matrix, or with several currencies.
    pub cost: Option<f64>,
    /// The money of the labelled decisions; `null` unless the flow's monitor has `costs.amount`, in one currency.
    pub amounts: Option<LabelAmounts>,
    /// Precision and recall of the 10, 100, 1,000 and 10,000 highest scores, if there are so many.
    #[serde(default)]
    pub at_k: Vec<PerformanceAtK>,
}

/// The money of labelled decisions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LabelAmounts {
    /// The decisions in these sums. Those without an amount are not.
    pub labelled: u64,
    /// The amount of the positives that were predicted.
    pub caught: f64,
    /// The amount of the other positives.
    pub missed: f64,
    /// The amount of the negatives that were predicted as positive.
    pub false_alarms: f64,
}

/// The quality of the labelled decisions with the highest scores.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PerformanceAtK {
    /// The number of decisions. The bin of scores at this limit counts in proportion.
    pub k: u32,
    /// The share of positives among them.
    pub precision: Option<f64>,
    /// Their share of all positives.
    pub recall: Option<f64>,
}

/// One point of a calibration curve.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CalibrationBin {
    /// Labelled decisions.
    pub n: u64,
    /// Their mean score.
    pub score: f64,
    /// The share of them for which the scored label was true.
    pub observed: f64,
}

/// A rise of the error rate in one node's stream of labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Detection {
    /// The time of the detection.
    pub at: TimestampMs,
    /// `adwin` or `hddm_a`.
    pub detector: String,
    /// The node.
    pub node: u64,
    /// The flow.
    pub flow: String,
}

/// The measures of one rule.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RuleMeasures {
    /// Decisions in which the rule hit, also if it was overridden.
    pub hits: u64,
    /// Hits without whose effects the outcome would have been another, from the sample.
    pub decisive_hits: u64,
    /// Hits that a snooze or an allow rule overrode.
    pub overrides: u64,
    /// Decisions in which the condition was unknown, from the sample.
    pub unknowns: u64,
    /// Hits that have a label.
    pub labelled: u64,
    /// The share of these with a positive label.
    pub precision: Option<f64>,
    /// The cost of these decisions; `null` without a cost matrix, or if the flow has several currencies.
    pub cost: Option<f64>,
    /// The cost of approving them all, minus `cost`. Rules that hit together each show the sum.
    pub saved: Option<f64>,
    /// The last hit, also before the report's time.
    pub last_hit: Option<TimestampMs>,
}

/// The evaluations of one flag.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct FlagMeasures {
    /// All evaluations. Those by flows and bulk requests are estimates from the sample.
    pub evaluations: u64,
    /// Evaluations by variant; `(none)` if there was none.
    pub variants: BTreeMap<String, u64>,
    /// Evaluations by caller and variant. A caller is `key:NAME`, `bulk:NAME` for an API key's
    /// requests for all flags, or `flow:NAME`.
    pub callers: BTreeMap<String, BTreeMap<String, u64>>,
    /// The last evaluation, also before the report's time.
    pub last_asked: Option<TimestampMs>,
}

/// A rule that no longer fires, or a flag without evaluations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Unused {
    /// The rule's flow; `null` for a flag.
    pub flow: Option<String>,
    /// Name of the rule, or key of the flag.
    pub name: String,
    /// The last use that a node knows.
    pub last_used: Option<TimestampMs>,
    /// The time since which every node has counted every use of it.
    pub watched_since: TimestampMs,
    /// The finding in a sentence.
    pub message: String,
}
