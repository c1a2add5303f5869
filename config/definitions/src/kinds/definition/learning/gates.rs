//! The gates of a challenger, and the report on them.

use serde::{Deserialize, Serialize};

use super::DecisionComparison;
use crate::definition::DetectionLimits;
use crate::{Code, Fault, Faults};

/// The lowest value of [`LearningGates::labels_min`].
const LABELS_MIN: u64 = 100;
/// The most slices, so that each has its line in the report.
const SLICES_MAX: usize = 16;

/// What a challenger must pass before its rollout. Brier scores range from 0 to 1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LearningGates {
    /// The fewest labelled recent rows; at least 100. For a classifier the default counts as 80.
    pub labels_min: u64,
    /// The fewest rows of each label: recent ones for two labels, else in the whole set. For a
    /// classifier the default counts as 0.
    pub class_labels_min: u64,
    /// The largest share of recent rows that repeat the unit and the inputs of another one.
    pub duplicates_max: f64,
    /// Columns that may predict the label alone, because they are known to be no leak.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub strong_columns: Vec<String>,
    /// The margin by which the challenger's Brier score must be below the champion's. A negative one
    /// accepts a challenger that is slightly worse. Without it the margin is 0, but a job that fits on
    /// all rows after the test only asks for no significant loss.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gain_min: Option<f64>,
    /// The one-sided confidence in gains over champion and base rate, 0.5 to 0.999.
    pub confidence: f64,
    /// The largest calibration error beyond chance, unless the champion's is larger.
    pub calibration_max: f64,
    /// The AUC of the champion below which the test labels count as inverted; 0 ends this gate.
    pub champion_auc_min: f64,
    /// Columns in whose groups the challenger must be no worse; at most 16.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub slices: Vec<String>,
    /// The rise of the Brier score that a group tolerates.
    pub slice_loss_max: f64,
    /// The largest rise of the Brier score on old rows. For a classifier it is the largest loss of
    /// accuracy on the champion's confident answers, and the default counts as 0.02.
    pub forgetting_max: f64,
    /// The margin by which the challenger's average precision must be above the champion's, -1 to 1.
    /// Without it a significant loss fails, if under 5 percent of the test rows are positive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub average_precision_gain_min: Option<f64>,
    /// Limits of the challenger's average precision, precision, recall and money on the test rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detection: Option<DetectionLimits>,
    /// The largest share of the champion's unlabelled declines that the challenger approves; default 0.1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declines_let_in_max: Option<f64>,
}

impl Default for LearningGates {
    fn default() -> Self {
        Self {
            labels_min: 500,
            class_labels_min: 30,
            duplicates_max: 0.5,
            strong_columns: Vec::new(),
            gain_min: None,
            confidence: 0.9,
            calibration_max: 0.05,
            champion_auc_min: 0.5,
            slices: Vec::new(),
            slice_loss_max: 0.005,
            forgetting_max: 0.2,
            average_precision_gain_min: None,
            detection: None,
            declines_let_in_max: None,
        }
    }
}

impl LearningGates {
    /// Returns the columns that the gates read, beside those of the model.
    pub fn columns(&self) -> impl Iterator<Item = &String> {
        self.slices.iter().chain(self.detection.iter().flat_map(|limits| &limits.amount))
    }

    /// Returns the values that are out of range.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        let mut refuse = |path: &str, message: String| {
            faults.push(Fault::new(Code::LearningInvalid, path, message));
        };
        if self.labels_min < LABELS_MIN {
            refuse("labels_min", format!("write {LABELS_MIN} or more: a test needs rows"));
        }
        for (path, value, low, high) in [
            ("duplicates_max", self.duplicates_max, 0.0, 1.0),
            ("gain_min", self.gain_min.unwrap_or(0.0), -0.1, 1.0),
            ("declines_let_in_max", self.declines_let_in_max.unwrap_or(0.0), 0.0, 1.0),
            ("confidence", self.confidence, 0.5, 0.999),
            ("calibration_max", self.calibration_max, 0.0, 1.0),
            ("champion_auc_min", self.champion_auc_min, 0.0, 0.5),
            ("slice_loss_max", self.slice_loss_max, 0.0, 1.0),
            ("forgetting_max", self.forgetting_max, 0.0, 1.0),
            (
                "average_precision_gain_min",
                self.average_precision_gain_min.unwrap_or(0.0),
                -1.0,
                1.0,
            ),
        ] {
            if !(low..=high).contains(&value) {
                refuse(path, format!("write a number from {low} to {high}"));
            }
        }
        for (key, advice) in self.detection.iter().flat_map(DetectionLimits::invalid_keys) {
            refuse(&format!("detection.{key}"), advice.to_owned());
        }
        if self.slices.len() > SLICES_MAX {
            refuse("slices", format!("name at most {SLICES_MAX} columns"));
        }
        for (index, name) in self.slices.iter().enumerate().take(SLICES_MAX) {
            if name.is_empty() || self.slices[..index].contains(name) {
                refuse(&format!("slices[{index}]"), "name a column, and each only once".to_owned());
            }
        }
        faults
    }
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
    /// The backtest of the decisions, if the model's score sets the flow's levels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparison: Option<DecisionComparison>,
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
