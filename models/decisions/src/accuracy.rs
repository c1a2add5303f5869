//! The thresholds by which a classifier keeps a target accuracy, and their choice from a sample.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_stats::abstention::{AbstentionCurve, labels_min};
use verdict_stats::short_lists::{RankedRow, ShortLists};

/// The confidence of a row that the flow answers at no threshold.
const NEVER_ANSWERED: f64 = -1.0;
/// The most unknown codes that a report names.
const EXAMPLES_MAX: usize = 5;

/// What the sample has shown about one classifier.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AccuracyThresholds {
    /// The lowest confidence at which the model answers; `null` if the sample supports none.
    pub threshold: Option<f64>,
    /// The share of the sample that the model answers, 0 to 1.
    pub answered_share: f64,
    /// The lowest probability of a further label in a short list. If it is `null`, a list rests on
    /// the model's own probabilities, and promises nothing.
    pub list_threshold: Option<f64>,
    /// An estimate of the further labels that a threshold needs; `null` if more would not help.
    pub labels_missing: Option<usize>,
}

/// The part of a classification that says whether it has the flow's target accuracy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AccuracyReport {
    /// The target accuracy.
    pub target: f64,
    /// Whether the target holds for `label`. If not, let a person choose from `short_list`.
    pub answered: bool,
    /// The model's likeliest labels, best first.
    pub short_list: Vec<Arc<str>>,
    /// Whether the unit is in the random sample that reviewers check.
    pub sampled: bool,
    /// A hash of the model versions and the settings that the thresholds belong to.
    pub classifier: String,
    /// The thresholds at the time of the decision.
    #[serde(flatten)]
    pub thresholds: AccuracyThresholds,
}

impl AccuracyReport {
    /// Reads the report in a recorded response.
    #[must_use]
    pub fn read(response: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct Response {
            classification: Classification,
        }
        #[derive(Deserialize)]
        struct Classification {
            accuracy: AccuracyReport,
        }

        let response: Response = serde_json::from_slice(response).ok()?;
        Some(response.classification.accuracy)
    }
}

/// A classifier's result for one reviewed decision. It has no input, so it may leave its region.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CheckedRow {
    pub(crate) classifier: String,
    pub(crate) models: String,
    /// The target of the version that classified.
    pub(crate) target: f64,
    /// `None` if the flow doubts the label for another reason than the threshold.
    pub(crate) confidence: Option<f64>,
    /// The reviewer's code; empty if the reviewer could give none.
    pub(crate) code: String,
    pub(crate) is_right: bool,
    pub(crate) ranked: RankedRow,
}

impl CheckedRow {
    /// Returns the hash of the classifier.
    #[must_use]
    pub fn classifier(&self) -> &str {
        &self.classifier
    }
}

/// The results of one classifier on the sample.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClassifierAccuracy {
    /// A hash of the model versions and the settings.
    pub classifier: String,
    /// Its models, each as `NAME@VERSION`.
    pub models: String,
    /// The number of reviewed decisions that it has classified.
    pub labels: usize,
    /// Those whose code is none of its labels. They count as errors.
    pub unknown_codes: usize,
    /// Up to five of these codes.
    pub unknown_examples: Vec<String>,
    /// The decisions for which the reviewer gave no code. An answer to them counts as an error.
    pub without_code: usize,
    /// The share of its answers in the sample that are right.
    pub accuracy: Option<f64>,
    /// The mean length of its short lists.
    pub list_length: Option<f64>,
    /// Its thresholds.
    #[serde(flatten)]
    pub thresholds: AccuracyThresholds,
}

impl ClassifierAccuracy {
    fn measure(rows: &[&CheckedRow]) -> Option<Self> {
        let first = rows.first()?;
        let target = first.target;

        let (confidence, right): (Vec<f64>, Vec<bool>) = rows
            .iter()
            .map(|row| row.confidence.map_or((NEVER_ANSWERED, false), |it| (it, row.is_right)))
            .unzip();
        let curve = AbstentionCurve::new(&confidence, &right).above(NEVER_ANSWERED);
        let point = curve.threshold_for(target);

        // No list can hold a code that nobody knows.
        let coded = || rows.iter().filter(|row| !row.code.is_empty());
        let ranked: Vec<&RankedRow> = coded().map(|row| &row.ranked).collect();
        let lists = ShortLists::fit(&ranked, target);

        let unknown = || coded().filter(|row| row.ranked.right.is_none());
        let examples: BTreeSet<&String> = unknown().map(|row| &row.code).collect();

        Some(Self {
            classifier: first.classifier.clone(),
            models: first.models.clone(),
            labels: rows.len(),
            unknown_codes: unknown().count(),
            unknown_examples: examples.into_iter().take(EXAMPLES_MAX).cloned().collect(),
            without_code: rows.len() - ranked.len(),
            accuracy: point.map(|point| rounded(point.accuracy)),
            list_length: lists.map(|lists| rounded(lists.mean_length)),
            thresholds: AccuracyThresholds {
                threshold: point.map(|point| point.threshold),
                answered_share: point.map_or(0.0, |point| rounded(point.coverage)),
                list_threshold: lists.map(|lists| lists.threshold),
                labels_missing: curve.labels_missing(target),
            },
        })
    }
}

/// The sample of a flow with a target accuracy, and the thresholds that follow from it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FlowAccuracy {
    /// The flow.
    pub flow: String,
    /// Its target accuracy.
    pub target: f64,
    /// The number of resolved cases that count.
    pub labels: usize,
    /// The number of sampled cases without a resolution. They can hold back newer resolved cases.
    pub waiting: usize,
    /// The further labels that even a classifier without errors needs. Each classifier has its own estimate.
    pub labels_missing: usize,
    /// The classifiers in use, and that of a rollout.
    pub classifiers: Vec<ClassifierAccuracy>,
}

impl FlowAccuracy {
    /// Chooses the thresholds of each classifier among the rows of `labels` cases.
    #[must_use]
    pub fn measure(flow: &str, target: f64, labels: usize, rows: &[CheckedRow]) -> Self {
        let mut groups: BTreeMap<&str, Vec<&CheckedRow>> = BTreeMap::new();
        for row in rows {
            groups.entry(&row.classifier).or_default().push(row);
        }

        let measured = groups.values().filter_map(|rows| ClassifierAccuracy::measure(rows));
        Self {
            flow: flow.to_owned(),
            target,
            labels,
            waiting: 0,
            labels_missing: labels_min(target).saturating_sub(labels),
            classifiers: measured.collect(),
        }
    }

    /// Returns the thresholds of a classifier. An unmeasured classifier answers nothing.
    pub(crate) fn thresholds_of(&self, classifier: &str, target: f64) -> AccuracyThresholds {
        match self.classifiers.iter().find(|known| known.classifier == classifier) {
            Some(known) => known.thresholds,
            None => AccuracyThresholds {
                labels_missing: Some(labels_min(target).saturating_sub(self.labels)),
                ..AccuracyThresholds::default()
            },
        }
    }
}

/// Rounds to four decimals, which pass through JSON unchanged.
fn rounded(value: f64) -> f64 {
    (value * 1e4).round() / 1e4
}
