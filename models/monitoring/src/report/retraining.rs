//! The health of a model, and the records of its retraining triggers.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::TriggerKind;
use verdict_drift::{Finding, InputProblems};

/// The standard errors that prove a loss. The test repeats for months, hence so many.
pub(crate) const ERRORS_MIN: f64 = 5.0;

/// The recent state of a model version. Alerts and triggers follow from it.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ModelHealth {
    /// The inputs that drift in the newest rows, by drift times importance.
    pub drifted: Vec<String>,
    /// The problems of the newest rows: serious findings of data quality, and new kinds of text.
    pub quality: Vec<Finding>,
    /// The problems that keep an alert firing, although they would not begin it.
    #[serde(skip)]
    pub lingering: InputProblems,
    /// The share of the newest rows with a new category or a number outside the reference's range.
    #[serde(skip)]
    pub outside_share: Option<f64>,
    /// The number of the newest rows, if they may show too little to end an alert of an earlier version.
    #[serde(skip)]
    pub rows: Option<u64>,
    /// Each measure that has a baseline and enough recent rows, whether it fell or not.
    pub losses: Vec<Loss>,
    /// The estimated accuracy if the model only guesses on rows outside its reference. It is present
    /// if a fifth of the rows are, because the usual estimate has no basis then.
    pub pessimistic_accuracy: Option<f64>,
}

/// A recent measure against its baseline.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PerformanceLoss")]
pub struct Loss {
    /// The measure.
    pub measure: LossMeasure,
    /// The expected value, 0 to 1.
    pub baseline: f64,
    /// The recent value.
    pub value: f64,
    /// The standard error of the difference, from both samples. For a classifier it has an allowance
    /// for wrong labels.
    pub standard_error: f64,
    /// The recent rows.
    pub rows: u64,
}

/// A measure of performance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LossMeasure {
    /// The accuracy on labels.
    Accuracy,
    /// The AUC on labels.
    Auc,
    /// The accuracy that the scores imply (CBPE).
    EstimatedAccuracy,
    /// The average precision on labels, if under 5 percent of them are positive.
    AveragePrecision,
    /// The share of positive labels that the scores predicted, also of decisions that are not mature.
    /// It is present only while low scores have too many positive labels.
    ExplainedPositives,
}

impl Loss {
    /// Returns whether the loss is significant and reaches a limit. For a loss that is known
    /// already, half of each bound suffices, so that it does not flap.
    #[must_use]
    pub fn exceeds(&self, limit: f64, is_known: bool) -> bool {
        let bound = limit.max(ERRORS_MIN * self.standard_error);
        self.baseline - self.value >= if is_known { bound / 2.0 } else { bound }
    }

    /// Returns whether labels gave the value.
    #[must_use]
    pub fn is_realised(&self) -> bool {
        self.measure != LossMeasure::EstimatedAccuracy
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { baseline, value, rows, .. } = self;
        let name = match self.measure {
            LossMeasure::Accuracy => "accuracy",
            LossMeasure::Auc => "AUC",
            LossMeasure::AveragePrecision => "average precision",
            LossMeasure::EstimatedAccuracy => "estimated accuracy",
            LossMeasure::ExplainedPositives => "share of positive labels that the scores explain",
        };
        write!(
            formatter,
            "the {name} is {value:.3} on {rows} rows, against a baseline of {baseline:.3}"
        )
    }
}

/// The state of a model's retraining triggers.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Retraining {
    /// Content hash of the version that the leader judged last.
    pub content_hash: String,
    /// Whether this version has a record whose reason has not passed.
    pub recommended: bool,
    /// The triggers that are due and not recorded yet.
    pub waiting: Vec<TriggerKind>,
    /// The obstacle for these.
    pub held_by: Option<TriggerObstacle>,
    /// The newest 32 records of all versions, oldest first.
    pub records: Vec<TriggerRecord>,
}

/// The reason that a due trigger has no record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TriggerObstacle {
    /// All automatic actions are frozen.
    Freeze,
    /// The last record is too recent.
    CoolDown,
    /// The last 7 days have too many records.
    Budget,
}

/// One recommendation to retrain.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TriggerRecord {
    /// The position among the model's records, from 1.
    pub number: u64,
    /// The time.
    pub at: TimestampMs,
    /// Content hash of the version.
    pub content_hash: String,
    /// The triggers that fired.
    pub reasons: Vec<TriggerReason>,
    /// The measures at that time.
    pub losses: Vec<Loss>,
    /// The inputs that drifted.
    pub drifted: Vec<String>,
    /// The members whose data was missing.
    pub missing_nodes: Vec<u64>,
}

/// A trigger that fired.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TriggerReason {
    /// The trigger.
    pub trigger: TriggerKind,
    /// The figures, for people.
    pub message: String,
}

impl fmt::Display for TriggerRecord {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reasons =
            self.reasons.iter().map(|it| format!("{}: {}", it.trigger.as_str(), it.message));
        formatter.write_str(&reasons.collect::<Vec<_>>().join("; "))
    }
}
