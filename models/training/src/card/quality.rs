//! Figures of a classifier on labelled rows: confusion, curves and the worst errors.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use verdict_config::model::{Contribution, ModelRow, ModelScores, ModelValue};
use verdict_engines::model::{highest, label_positions};
use verdict_engines::{Dataset, Model};
use verdict_stats::abstention::{AbstentionCurve, AbstentionPoint};
use verdict_stats::calibration::{ReliabilityBin, reliability};

use super::chart::Series;
use super::explanations::is_long_text;
use super::summary;
use crate::trainers::ReportTable;

/// Maximum number of labels in the confusion matrix. The rest share one row and one column.
const MATRIX_LABELS_MAX: usize = 10;
/// Maximum number of labels with a ROC curve.
const CURVE_LABELS_MAX: usize = 3;
/// Maximum number of points of a curve.
const POINTS_MAX: usize = 100;
/// Number of bins of the reliability diagram.
const BINS: usize = 10;
/// Minimum number of rows behind a point of that diagram, except the last.
const BIN_ROWS_MIN: f64 = 15.0;
/// Maximum number of listed errors.
const ERRORS_MAX: usize = 10;
/// Maximum number of reasons of an error.
const REASONS_MAX: usize = 4;
/// Accuracies for which the card gives a threshold.
const WANTED_ACCURACIES: [f64; 5] = [0.8, 0.9, 0.95, 0.98, 0.99];

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Quality {
    /// Each true label with its number of rows per predicted label, in the same order.
    pub confusion: Vec<(String, Vec<u32>)>,
    pub reliability: Series,
    pub roc: Vec<Series>,
    pub lift: Vec<Series>,
    pub abstention: Vec<AbstentionPoint>,
    pub tables: Vec<ReportTable>,
    pub errors: Vec<WrongRow>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct WrongRow {
    pub line: u32,
    pub label: String,
    pub predicted: String,
    pub confidence: f32,
    /// The columns that contribute most to the predicted label.
    pub columns: Vec<String>,
    #[serde(skip)]
    pub details: Option<RowDetails>,
}

/// Content of a row. It never enters a model folder.
#[derive(Debug, Clone)]
pub(super) struct RowDetails {
    pub cells: String,
    row: ModelRow,
    predicted: usize,
}

impl RowDetails {
    /// Explains the row. Only a page with rows needs that, and an encoder takes seconds for it.
    pub fn describe_reasons(&self, model: &Model) -> String {
        let reasons = find_reasons(model, &self.row, self.predicted).into_iter();
        let texts = reasons
            .map(|reason| format!("{}: {} ({:+.2})", reason.column, reason.feature, reason.value));
        texts.collect::<Vec<_>>().join("; ")
    }
}

fn find_reasons(model: &Model, row: &ModelRow, label: usize) -> Vec<Contribution> {
    let mut reasons = model.explain(row, label, usize::MAX).unwrap_or_default();
    reasons.retain(|reason| reason.value > 0.0);
    reasons.truncate(REASONS_MAX);
    reasons
}

/// Rows with their true and predicted labels, as positions among the model's labels.
struct Predictions<'a> {
    model: &'a Model,
    dataset: &'a Dataset,
    outputs: &'a [ModelScores],
    truth: Vec<usize>,
    predicted: Vec<usize>,
}

impl Quality {
    /// Computes the figures from outputs that [`Model::measure`] has accepted.
    pub fn new(model: &Model, dataset: &Dataset, outputs: &[ModelScores]) -> Self {
        let manifest = model.manifest();
        let rows = Predictions {
            model,
            dataset,
            outputs,
            truth: label_positions(manifest, dataset).into_iter().map(|at| at as usize).collect(),
            predicted: outputs.iter().map(|output| highest(&output.scores)).collect(),
        };
        let (confidence, right) = model.confidences(dataset, outputs);
        let mut frequent: Vec<usize> = (0..manifest.labels.len()).collect();
        frequent.sort_by_cached_key(|label| Reverse(count(&rows.truth, *label)));
        let positive = manifest.labels.iter().position(|label| {
            manifest.labels.len() == 2 && Some(label) == manifest.positive_label.as_ref()
        });
        let (name, bins) = match positive {
            Some(label) => {
                let (scores, is_label) = rows.against_rest(label);
                (manifest.labels[label].as_str(), reliability(&scores, &is_label, BINS))
            }
            None => ("predicted label", reliability(&confidence, &right, BINS)),
        };
        let ranked = if positive.is_some() { positive.as_slice() } else { &frequent };
        let (roc, lift) = ranked
            .iter()
            .take(CURVE_LABELS_MAX)
            .filter_map(|label| rows.roc_and_lift(*label))
            .unzip();
        let abstention = AbstentionCurve::new(&confidence, &right);
        Self {
            confusion: rows.confusion(&frequent[..frequent.len().min(MATRIX_LABELS_MAX)]),
            reliability: Series::new(name, merge_sparse(&bins)),
            roc,
            lift,
            abstention: abstention.sample(POINTS_MAX),
            tables: vec![
                thresholds(&abstention),
                summary::weakest_slices(dataset, &right),
                rows.by_label(),
            ],
            errors: rows.worst_errors(&confidence),
        }
    }
}

fn count(labels: &[usize], label: usize) -> usize {
    labels.iter().filter(|other| **other == label).count()
}

/// Returns the points of a reliability diagram. A bin of a few rows joins the next, because its
/// share would jump between 0 and 1.
fn merge_sparse(bins: &[ReliabilityBin]) -> impl Iterator<Item = [f64; 2]> {
    let mut sums: Vec<[f64; 3]> = Vec::new();
    for bin in bins.iter().filter(|bin| bin.rows > 0) {
        let [rows, confidence, hits] = sums.pop_if(|sum| sum[0] < BIN_ROWS_MIN).unwrap_or_default();
        let added = bin.rows as f64;
        sums.push([rows + added, confidence + added * bin.confidence, hits + added * bin.accuracy]);
    }
    sums.into_iter().map(|[rows, confidence, hits]| [confidence / rows, hits / rows])
}

fn thresholds(curve: &AbstentionCurve) -> ReportTable {
    let row = |wanted: f64| match curve.threshold_for(wanted) {
        Some(point) => vec![
            wanted.to_string(),
            (point.threshold as f32).to_string(),
            format!("{:.1} %", 100.0 * point.coverage),
            format!("{:.3}", point.accuracy_low),
        ],
        None => vec![wanted.to_string(), "not reached".to_owned(), String::new(), String::new()],
    };
    let header = ["accuracy", "confidence from", "rows decided", "95 % lower bound"];
    ReportTable::new("Threshold for a wanted accuracy", &header, WANTED_ACCURACIES.map(row).into())
}

impl Predictions<'_> {
    fn name(&self, label: usize) -> String {
        self.model.manifest().labels[label].clone()
    }

    /// Returns each row's probability of a label, and whether the row has that label.
    fn against_rest(&self, label: usize) -> (Vec<f64>, Vec<bool>) {
        let rows = self.outputs.iter().zip(&self.truth);
        rows.map(|(output, truth)| (f64::from(output.scores[label]), *truth == label)).unzip()
    }

    /// Returns the curves of a label, or `None` if no row or every row has it.
    fn roc_and_lift(&self, label: usize) -> Option<(Series, Series)> {
        let (positives, rows) = (count(&self.truth, label) as f64, self.truth.len() as f64);
        if positives == 0.0 || positives == rows {
            return None;
        }
        // Both curves follow from the share of the label among the rows above each threshold.
        let (scores, is_label) = self.against_rest(label);
        let points = AbstentionCurve::new(&scores, &is_label)
            .sample(usize::min(scores.len(), 4 * POINTS_MAX));
        let roc = points.iter().map(|point| {
            let hits = point.accuracy * point.rows as f64;
            [(point.rows as f64 - hits) / (rows - positives), hits / positives]
        });
        let lift = points.iter().map(|point| [point.coverage, point.accuracy * rows / positives]);
        let name = self.name(label);
        Some((Series::new(&name, [[0.0; 2]].into_iter().chain(roc)), Series::new(&name, lift)))
    }

    fn confusion(&self, shown: &[usize]) -> Vec<(String, Vec<u32>)> {
        let place =
            |label: &usize| shown.iter().position(|one| one == label).unwrap_or(shown.len());
        let mut names: Vec<String> = shown.iter().map(|label| self.name(*label)).collect();
        if self.truth.iter().chain(&self.predicted).any(|label| !shown.contains(label)) {
            names.push("(all others)".to_owned());
        }
        let mut counts = vec![vec![0; names.len()]; names.len()];
        for (truth, predicted) in self.truth.iter().zip(&self.predicted) {
            counts[place(truth)][place(predicted)] += 1;
        }
        names.into_iter().zip(counts).collect()
    }

    fn by_label(&self) -> ReportTable {
        let ratio = |hits: usize, rows: usize| match rows {
            0 => "-".to_owned(),
            rows => format!("{:.3}", hits as f64 / rows as f64),
        };
        let row = |label: usize| {
            let pairs = self.truth.iter().zip(&self.predicted);
            let hits = pairs.filter(|pair| *pair == (&label, &label)).count();
            let (rows, predicted) = (count(&self.truth, label), count(&self.predicted, label));
            (
                rows - hits,
                vec![self.name(label), rows.to_string(), ratio(hits, predicted), ratio(hits, rows)],
            )
        };
        let mut rows: Vec<_> = (0..self.model.manifest().labels.len()).map(row).collect();
        rows.sort_by_key(|(missed, _)| Reverse(*missed));
        let rows = rows.into_iter().map(|(_, cells)| cells).collect();
        ReportTable::new(
            "Labels, most errors first",
            &["label", "rows", "precision", "recall"],
            rows,
        )
    }

    fn worst_errors(&self, confidence: &[f64]) -> Vec<WrongRow> {
        let mut wrong: Vec<usize> =
            (0..self.truth.len()).filter(|row| self.truth[*row] != self.predicted[*row]).collect();
        wrong.sort_by(|left, right| confidence[*right].total_cmp(&confidence[*left]));
        wrong.into_iter().take(ERRORS_MAX).map(|row| self.describe_error(row)).collect()
    }

    fn describe_error(&self, index: usize) -> WrongRow {
        let (row, predicted) = (&self.dataset.rows[index], self.predicted[index]);
        let columns: indexmap::IndexSet<String> = if is_long_text(self.model, row) {
            self.dataset.columns.iter().map(|column| column.name.clone()).collect()
        } else {
            find_reasons(self.model, row, predicted)
                .into_iter()
                .map(|reason| reason.column)
                .collect()
        };
        let cells = self.dataset.columns.iter().zip(row).filter_map(|(column, cell)| match cell {
            ModelValue::Text(text) => Some(format!("{}: {text}", column.name)),
            ModelValue::Number(number) => Some(format!("{}: {number}", column.name)),
            ModelValue::Missing => None,
        });
        WrongRow {
            line: self.dataset.line(index),
            label: self.dataset.label_names[self.dataset.labels[index] as usize].clone(),
            predicted: self.name(predicted),
            confidence: self.outputs[index].scores[predicted],
            columns: columns.into_iter().collect(),
            details: Some(RowDetails {
                cells: cells.collect::<Vec<_>>().join("; "),
                row: row.clone(),
                predicted,
            }),
        }
    }
}
