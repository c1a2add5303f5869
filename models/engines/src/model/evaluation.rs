//! Metrics of a model on labelled rows.

use std::collections::BTreeMap;

use verdict_config::model::{ModelManifest, ModelScores, ModelTask};
use verdict_stats::calibration::{CALIBRATION_BINS, expected_calibration_error};
use verdict_stats::metrics::{Confusion, auc, brier_binary, brier_multiclass};
use verdict_stats::ranking::{Mass, Ranking};

use crate::{Dataset, NeuralError};

/// Metrics of a model on labelled rows.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct EvaluationReport {
    /// Number of rows.
    pub n: usize,
    /// Share of rows whose true label has the highest score.
    pub accuracy: f64,
    /// Mean F1 (harmonic mean of precision and recall) over the labels that occur as truth or
    /// prediction. A label that the model does not know counts as 0.
    pub macro_f1: f64,
    /// The same mean over the labels that the model knows.
    #[serde(default)]
    pub macro_f1_known: f64,
    /// Area under the ROC curve. For more than two labels it is the mean of one against the rest
    /// over the labels that occur. `None` if only one label occurs.
    pub auc: Option<f64>,
    /// Average precision of the positive label. `None` without such a label, or without its rows.
    #[serde(default)]
    pub average_precision: Option<f64>,
    /// Share of positive rows among those with a risk above 0.5. `None` if there is none above it.
    #[serde(default)]
    pub precision: Option<f64>,
    /// Share of the positive rows that have a risk above 0.5.
    #[serde(default)]
    pub recall: Option<f64>,
    /// Mean squared error of the probability of the positive label (two labels), or squared errors
    /// summed over labels (more). `None` for anomaly models, whose scores are not probabilities.
    pub brier: Option<f64>,
    /// Expected calibration error of the highest probability, 15 equal-width bins; `None` for
    /// anomaly models.
    pub ece: Option<f64>,
    /// Labels in the data that the model does not know, with their number of rows. All these rows
    /// count as wrong.
    #[serde(default)]
    pub unknown_labels: BTreeMap<String, usize>,
}

impl EvaluationReport {
    /// Returns the metrics by name, for a manifest.
    pub fn metrics(&self) -> Vec<(&'static str, f64)> {
        let mut metrics =
            vec![("n", self.n as f64), ("accuracy", self.accuracy), ("macro_f1", self.macro_f1)];
        let optional = [
            ("auc", self.auc),
            ("average_precision", self.average_precision),
            ("precision", self.precision),
            ("recall", self.recall),
            ("brier", self.brier),
            ("ece", self.ece),
        ];
        metrics.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
        metrics
    }
}

/// Labels of a data set, mapped to those of a model.
struct MappedLabels {
    /// Position of each row's label among the model's labels. Unknown labels follow after them.
    positions: Vec<u32>,
    /// The labels that the model does not know, with their number of rows.
    unknown: BTreeMap<String, usize>,
}

impl MappedLabels {
    fn new(manifest: &ModelManifest, dataset: &Dataset) -> Self {
        let mut behind = manifest.labels.len();
        let known = |name: &String| manifest.labels.iter().position(|label| label == name);
        let of_label: Vec<u32> = dataset
            .label_names
            .iter()
            .map(|name| {
                let position = known(name).unwrap_or_else(|| {
                    behind += 1;
                    behind - 1
                });
                u32::try_from(position).unwrap_or(u32::MAX)
            })
            .collect();
        let mut truth = Self { positions: Vec::new(), unknown: BTreeMap::new() };
        for label in &dataset.labels {
            let position = of_label.get(*label as usize).copied().unwrap_or(u32::MAX);
            truth.positions.push(position);
            let name = dataset.label_names.get(*label as usize);
            if let Some(name) = name.filter(|_| position as usize >= manifest.labels.len()) {
                *truth.unknown.entry(name.clone()).or_default() += 1;
            }
        }
        truth
    }
}

/// Returns the position of each row's label among the model's labels. Unknown labels follow them.
pub fn label_positions(manifest: &ModelManifest, dataset: &Dataset) -> Vec<u32> {
    MappedLabels::new(manifest, dataset).positions
}

/// Returns the position of the label whose probability is the risk.
fn positive_label(manifest: &ModelManifest) -> Option<usize> {
    let is_positive = |label| Some(label) == manifest.positive_label.as_ref();
    manifest.labels.iter().position(is_positive).or((manifest.labels.len() == 2).then_some(1))
}

/// Returns the position of the label of anomalies among the labels of the data.
fn anomaly_label(manifest: &ModelManifest, dataset: &Dataset) -> usize {
    let is_positive = |label| Some(label) == manifest.positive_label.as_ref();
    dataset.label_names.iter().position(is_positive).unwrap_or_else(|| rarer_label(dataset))
}

/// Orders labelled rows by their risk, or returns `None` if the model has no positive label.
/// `amounts` has the money of each row, or is empty.
pub fn risk_ranking(
    manifest: &ModelManifest,
    outputs: &[ModelScores],
    dataset: &Dataset,
    amounts: &[f64],
) -> Option<Ranking> {
    let (score, positive, truth) = if manifest.task == ModelTask::Anomaly {
        (0, anomaly_label(manifest, dataset), dataset.labels.clone())
    } else {
        let positive = positive_label(manifest)?;
        (positive, positive, label_positions(manifest, dataset))
    };
    let rows = outputs.iter().zip(truth).enumerate().map(|(row, (output, truth))| {
        let risk = output.scores.get(score).copied().map_or(0.0, f64::from);
        let amount = amounts.get(row).copied().unwrap_or(0.0);
        (risk, Mass::row(truth as usize == positive, 1.0, amount))
    });
    Some(Ranking::new(rows))
}

/// Computes the metrics of a classifier.
pub fn classification(
    manifest: &ModelManifest,
    outputs: &[ModelScores],
    dataset: &Dataset,
) -> EvaluationReport {
    let labels = manifest.labels.len();
    let MappedLabels { positions: truth, unknown } = MappedLabels::new(manifest, dataset);
    let predicted: Vec<u32> = outputs.iter().map(|o| highest(&o.scores) as u32).collect();
    let confusion = Confusion::new(labels + unknown.len(), &truth, &predicted);
    let right: Vec<bool> = truth.iter().zip(&predicted).map(|(a, b)| a == b).collect();
    let confidence: Vec<f64> =
        outputs.iter().map(|output| f64::from(output.scores[highest(&output.scores)])).collect();
    let score_of =
        |label: usize| outputs.iter().map(move |o| f64::from(o.scores[label])).collect::<Vec<_>>();
    let is_label = |label: usize| truth.iter().map(|t| *t as usize == label).collect::<Vec<bool>>();
    let (auc, brier) = if labels == 2 {
        let positive = positive_label(manifest).unwrap_or(1);
        let (scores, positives) = (score_of(positive), is_label(positive));
        (auc(&scores, &positives), brier_binary(&scores, &positives))
    } else {
        let areas: Vec<f64> =
            (0..labels).filter_map(|label| auc(&score_of(label), &is_label(label))).collect();
        let mean = areas.iter().sum::<f64>() / areas.len().max(1) as f64;
        let scores: Vec<f32> = outputs.iter().flat_map(|o| o.scores.iter().copied()).collect();
        ((!areas.is_empty()).then_some(mean), brier_multiclass(&scores, labels, &truth))
    };
    let ranking = risk_ranking(manifest, outputs, dataset, &[]).unwrap_or_default();
    EvaluationReport {
        n: outputs.len(),
        accuracy: confusion.accuracy(),
        macro_f1: confusion.macro_f1(),
        macro_f1_known: confusion.macro_f1_over(labels),
        auc,
        average_precision: ranking.average_precision(),
        precision: ranking.above(0.5).precision(),
        recall: ranking.above(0.5).recall(),
        brier,
        ece: expected_calibration_error(&confidence, &right, CALIBRATION_BINS),
        unknown_labels: unknown,
    }
}

/// Computes the metrics of an anomaly model on two labels. The positive label is the manifest's, or
/// else the rarer one. A score above 0.5, the paper's limit for anomalies, predicts it.
pub fn anomaly(
    manifest: &ModelManifest,
    outputs: &[ModelScores],
    dataset: &Dataset,
) -> Result<EvaluationReport, NeuralError> {
    if dataset.label_names.len() > 2 {
        return Err(NeuralError::training("an anomaly model is measured on two labels"));
    }
    let positive = anomaly_label(manifest, dataset) as u32;
    let truth: Vec<u32> = dataset.labels.iter().map(|l| u32::from(*l == positive)).collect();
    let scores: Vec<f64> =
        outputs.iter().map(|o| o.scores.first().map_or(0.0, |score| f64::from(*score))).collect();
    let predicted: Vec<u32> = scores.iter().map(|score| u32::from(*score > 0.5)).collect();
    let confusion = Confusion::new(2, &truth, &predicted);
    let positives: Vec<bool> = truth.iter().map(|label| *label == 1).collect();
    let ranking = Ranking::of_rows(&scores, &positives);
    Ok(EvaluationReport {
        n: outputs.len(),
        accuracy: confusion.accuracy(),
        macro_f1: confusion.macro_f1(),
        macro_f1_known: confusion.macro_f1(),
        auc: auc(&scores, &positives),
        average_precision: ranking.average_precision(),
        precision: ranking.above(0.5).precision(),
        recall: ranking.above(0.5).recall(),
        brier: None,
        ece: None,
        unknown_labels: BTreeMap::new(),
    })
}

/// Returns the less frequent of two labels, or the second if both are equally frequent.
pub fn rarer_label(dataset: &Dataset) -> usize {
    let first = dataset.labels.iter().filter(|label| **label == 0).count();
    usize::from(dataset.labels.len() <= 2 * first)
}

/// Returns the position of the highest value, or the first of several equal ones.
pub fn highest(values: &[f32]) -> usize {
    let mut best = 0;
    for (index, value) in values.iter().enumerate() {
        if *value > values[best] {
            best = index;
        }
    }
    best
}
