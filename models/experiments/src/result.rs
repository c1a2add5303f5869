//! The result of an experiment, as the HTTP interface and the reports show it.
//!
//! A member that does not apply is null, never absent. Differences are arm minus control, in the
//! metric's unit. Only [`PlannedTest`] decides; the other numbers describe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{
    AnalysisMethod, Correction, Direction, ExperimentState, MetricType,
};
use verdict_labels::accuracy::AccuracyRange;

use crate::coverage::Coverage;

/// The result of an experiment at one time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExperimentResult {
    /// Key of the experiment.
    pub experiment: String,
    /// Its description.
    pub description: Option<String>,
    /// Its state in the life cycle.
    pub state: ExperimentState,
    /// Time of its first start.
    pub started_at: Option<TimestampMs>,
    /// The arm that was shipped.
    pub shipped_arm: Option<String>,
    /// Time of the analysis. For an archived experiment, that of its last checkpoint.
    pub computed_at: TimestampMs,
    /// Time of the last checkpoint that changed anything.
    pub checkpoint_at: Option<TimestampMs>,
    /// The advice, with its reason.
    pub recommendation: Recommendation,
    /// Name of the control.
    pub control: String,
    /// The planned test of the metrics.
    pub method: AnalysisMethod,
    /// The two-sided rate of false positives. Intervals have the level `1 - alpha`.
    pub alpha: f64,
    /// The correction over metrics, guardrails and arms.
    pub correction: Correction,
    /// Whether slices have unlike weights, so that estimates use inverse propensities.
    pub weighted: bool,
    /// Exposed units that count, mature or not.
    pub units: u64,
    /// The units of each arm, the control first.
    pub arms: Vec<ArmUnits>,
    /// The test of the sample ratio.
    pub srm: SampleRatio,
    /// The progress of the primary metric towards the plan.
    pub progress: PlanProgress,
    /// The primary metric, the secondary metrics, then the guardrails.
    pub metrics: Vec<MetricResult>,
    /// The segments. They never decide.
    pub segments: Vec<SegmentResult>,
    /// The health checks.
    pub health: Vec<HealthCheck>,
    /// Units and events that were left out, cut or erased.
    pub excluded: Vec<ExcludedCount>,
    /// The nodes and shards that the data came from.
    pub coverage: Coverage,
    /// The always-valid intervals of the primary metric over time, ascending.
    pub timeline: Vec<TimelinePoint>,
    /// Limits of this result, one sentence each.
    pub notes: Vec<String>,
}

impl ExperimentResult {
    /// Returns a guardrail that has proven that an arm does harm.
    #[must_use]
    pub fn failed_guardrail(&self, arm: &str) -> Option<&MetricResult> {
        let is_harm = |comparison: &ArmComparison| {
            let finding = comparison.test.as_ref().map(|test| test.finding);
            comparison.arm == arm && finding == Some(TestFinding::Worse)
        };
        let mut guardrails =
            self.metrics.iter().filter(|metric| metric.role == MetricRole::Guardrail);
        guardrails.find(|metric| metric.comparisons.iter().any(is_harm))
    }
}

/// The advice that follows from the planned tests and the health checks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Recommendation {
    /// The advice for programs.
    pub action: RecommendedAction,
    /// The arm to ship.
    pub arm: Option<String>,
    /// The advice and its reason in one sentence.
    pub sentence: String,
}

/// The kinds of advice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecommendedAction {
    /// An arm passed the primary test and all guardrails.
    Ship,
    /// Every other arm is worse on the primary metric or on a guardrail.
    KeepControl,
    /// More data can still decide.
    Continue,
    /// The experiment ended without proof.
    Inconclusive,
    /// A health check failed.
    Blocked,
    /// There is nothing to judge, as in a draft.
    None,
}

/// The exposed units of one arm.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ArmUnits {
    /// Name of the arm.
    pub arm: String,
    /// Its units, mature or not.
    pub units: u64,
    /// The number that the weights of the slices predict.
    pub expected: f64,
}

/// The comparison of the arms' units with their weights, slice by slice.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct SampleRatio {
    /// Pearson's chi-square, summed over the distinct sets of weights.
    pub statistic: Option<f64>,
    /// Its p-value, valid for one look.
    pub p_value: Option<f64>,
    /// A p-value that is valid at any time. Below 0.001 the health check fails.
    pub anytime_p_value: Option<f64>,
}

/// The progress of a test towards its planned size.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PlanProgress {
    /// Mature units in all arms.
    pub units_mature: u64,
    /// The planned units, or those that the planned effect needs.
    pub units_planned: Option<u64>,
    /// Whether `units_planned` follows the data. It then differs from the number at the start.
    #[serde(default)]
    pub from_observed_variance: bool,
    /// The power of the weakest comparison for the planned effect, never for the observed one.
    pub power_reached: Option<f64>,
    /// Days until the planned units are exposed and mature, at the recent rate.
    pub days_to_go: Option<f64>,
    /// The cause of members that are null.
    pub reason: Option<String>,
}

/// The purpose of a metric in an experiment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MetricRole {
    /// It selects the arm.
    Primary,
    /// It is tested, and selects nothing.
    Secondary,
    /// It can rule an arm out.
    Guardrail,
}

/// One metric in all arms.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MetricResult {
    /// Name of the metric.
    pub metric: String,
    /// Its purpose. A metric that is also a guardrail appears twice.
    pub role: MetricRole,
    /// Its type.
    pub r#type: MetricType,
    /// The direction that is better.
    pub direction: Direction,
    /// Its planned test.
    pub method: AnalysisMethod,
    /// The largest acceptable loss, in a test of non-inferiority.
    pub margin: Option<f64>,
    /// The slope by which CUPED adjusted the values.
    pub cuped_theta: Option<f64>,
    /// The value at which winsorisation capped the units.
    pub winsorized_at: Option<f64>,
    /// The looks that a group-sequential or fixed test took.
    pub looks: Vec<PlannedLook>,
    /// Each arm, the control first.
    pub arms: Vec<ArmValue>,
    /// Each other arm against the control.
    pub comparisons: Vec<ArmComparison>,
}

/// A look that a checkpoint fixed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedLook {
    /// Time of the checkpoint.
    pub at: TimestampMs,
    /// Mature units in all arms.
    pub units: u64,
    /// These units over the planned units. The last look can be above 1.
    pub fraction: f64,
    /// The size of z that is significant before the correction; null if no size is.
    pub bound: Option<f64>,
}

/// One metric in one arm.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ArmValue {
    /// Name of the arm.
    pub arm: String,
    /// The sums over all slices, without weights.
    #[serde(flatten)]
    pub sums: UnitSums,
    /// The sums of each slice, in a weighted result. Null in segments and after archiving.
    pub slices: Option<Vec<UnitSums>>,
    /// The mean, ratio or quantile, after weights and CUPED.
    pub value: Option<f64>,
    /// Its standard error.
    pub standard_error: Option<f64>,
    /// The accuracy, if the metric means "the class was right". `value` then weighs the labels.
    #[serde(default)]
    pub accuracy: Option<ArmAccuracy>,
    /// The posterior probability that no arm is better.
    pub probability_best: Option<f64>,
    /// The posterior mean of the distance to the best arm.
    pub expected_loss: Option<f64>,
}

/// The share of an arm's units whose class was right.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ArmAccuracy {
    /// The estimate; `null` if it is unknown, because no random sample has labels.
    pub range: Option<AccuracyRange>,
}

/// Sums over mature units, from which anybody can compute the tests again.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct UnitSums {
    /// The units that count.
    pub n: u64,
    /// The sum of their values.
    pub sum: f64,
    /// The sum of the squares.
    pub sum_squares: f64,
    /// The sum of their denominators or covariates.
    pub x_sum: Option<f64>,
    /// The sum of the squares of these.
    pub x_sum_squares: Option<f64>,
    /// The sum of the products of both.
    pub sum_products: Option<f64>,
}

/// One arm against the control.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ArmComparison {
    /// Name of the arm.
    pub arm: String,
    /// Units of the control in the slices that have both arms.
    pub n_control: u64,
    /// Units of the arm in these slices.
    pub n_arm: u64,
    /// Arm minus control.
    pub estimate: Option<f64>,
    /// The lift: the estimate over the control's value.
    pub relative: Option<f64>,
    /// Its interval by the delta method, valid for one look.
    pub relative_ci: Option<[f64; 2]>,
    /// The unpooled standard error of the estimate.
    pub standard_error: Option<f64>,
    /// The pooled z of a plain binary metric, else Welch's t.
    pub statistic: Option<f64>,
    /// Its two-sided p-value, valid for one look.
    pub p_value: Option<f64>,
    /// That p-value after the correction.
    pub p_adjusted: Option<f64>,
    /// Newcombe's or Welch's interval, valid for one look.
    pub ci: Option<[f64; 2]>,
    /// The always-valid test of no difference, without a correction.
    pub anytime: Option<AnytimeInterval>,
    /// The posterior of this arm against the control.
    pub bayes: Option<PosteriorOdds>,
    /// The test that decides; null in segments.
    pub test: Option<PlannedTest>,
    /// The power for the planned effect or the margin, if the metric has one.
    pub power_reached: Option<f64>,
    /// Days until the planned units are mature for this metric.
    pub days_to_go: Option<f64>,
    /// The cause of numbers that are null.
    pub reason: Option<String>,
}

/// A p-value and an interval that are valid at any time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AnytimeInterval {
    /// The two-sided p-value.
    pub p_value: f64,
    /// The interval of the confidence sequence.
    pub ci: [f64; 2],
}

/// The posterior of one arm against the control, in the metric's direction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PosteriorOdds {
    /// The probability that the arm is better.
    pub chance_to_win: f64,
    /// The mean loss from choosing the arm.
    pub expected_loss: f64,
}

/// The planned test of one comparison. A team may act on it at any time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedTest {
    /// The conclusion, after the correction.
    pub finding: TestFinding,
    /// The look that the numbers are from, counted from 1; null in an always-valid test.
    pub look: Option<usize>,
    /// Arm minus control.
    pub estimate: Option<f64>,
    /// An interval that holds for all looks, metrics and arms together, by Bonferroni's method. Until
    /// a look decides, it is the always-valid one of the present data.
    pub ci: Option<[f64; 2]>,
    /// The two-sided p-value against zero or the margin. It allows for all looks.
    pub p_value: Option<f64>,
    /// That p-value after the correction. At most `alpha` is significant.
    pub p_adjusted: Option<f64>,
    /// The cause of a test that is pending.
    pub reason: Option<String>,
}

/// The conclusions of a planned test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TestFinding {
    /// The arm is better than the control.
    Better,
    /// The arm loses less than the margin.
    NonInferior,
    /// The arm is worse, by more than the margin if there is one.
    Worse,
    /// The data prove nothing.
    Undecided,
    /// The test could not run yet.
    Pending,
}

/// The metrics among the units of one segment. One correction spans all segments.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SegmentResult {
    /// Name of the segment.
    pub segment: String,
    /// Each metric once.
    pub metrics: Vec<MetricResult>,
}

/// One check of the data.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HealthCheck {
    /// The subject.
    pub check: HealthCheckKind,
    /// The conclusion.
    pub status: HealthCheckStatus,
    /// The evidence.
    pub detail: String,
}

/// The subjects of health checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HealthCheckKind {
    /// The arms have the shares that their weights predict.
    SampleRatio,
    /// Each unit saw one arm.
    MultipleArms,
    /// Exposures equal the assignment.
    Assignment,
    /// The arms were alike before the exposure.
    PrePeriod,
    /// The values of every metric still arrive.
    MetricArrival,
    /// All nodes and shards report.
    Nodes,
}

/// The conclusions of a health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HealthCheckStatus {
    /// The check found nothing.
    Passed,
    /// There is nothing to check.
    Skipped,
    /// The finding deserves attention and blocks nothing.
    Warning,
    /// The finding blocks the recommendation and all looks.
    Failed,
}

/// A number of units or events that were left out, cut or erased.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExcludedCount {
    /// The cause, as a stable name.
    pub cause: String,
    /// The metric, if the cause applies to one.
    pub metric: Option<String>,
    /// The number, above 0.
    pub count: u64,
}

/// The primary metric at one time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TimelinePoint {
    /// The time.
    pub at: TimestampMs,
    /// Exposed units in all arms.
    pub units: u64,
    /// The interval of the planned test for each arm after the control. The estimate is its middle.
    pub intervals: Vec<Option<[f32; 2]>>,
}
