//! The judgement of a model's recent windows against its baseline.

use verdict_drift::Baseline;
use verdict_stats::metrics::{accuracy_standard_error, auc_standard_error};
use verdict_stats::ranking::{Mass, RARE_SHARE};

use crate::report::{Loss, LossMeasure, Measures, ModelHealth, ModelMonitoring, Performance};

/// A loss uses the newest windows up to this many rows, so that old ones hide no change.
const ROWS_WANTED: f64 = 2_000.0;
/// The fewest rows of a loss.
const ROWS_MIN: f64 = 100.0;
/// The fewest labels of each class in a window whose AUC counts.
const CLASS_LABELS_MIN: u64 = 5;
/// The most by which the bins of scores may have moved an AUC or an average precision that counts.
const AUC_ERROR_MAX: f64 = 0.05;
/// The share of rows outside the reference from which the estimate gets a pessimistic variant.
const OUTSIDE_SHARE_MIN: f64 = 0.2;

/// A measure of one or more windows.
#[derive(Clone, Copy)]
struct Measured {
    rows: f64,
    value: f64,
    error: f64,
}

impl Measured {
    /// Two rows of each result keep the error of a perfect accuracy above 0 (Agresti and Coull 1998).
    fn accuracy(value: f64, rows: u64) -> Self {
        let moderated = (value * rows as f64 + 2.0) / (rows as f64 + 4.0);
        Self { rows: rows as f64, value, error: accuracy_standard_error(moderated, rows as usize) }
    }

    /// Its error is that of a share among the positives (Boyd, Eng and Page 2013).
    fn average_precision(value: f64, rows: u64, labels: Mass) -> Option<Self> {
        let positives = (labels.positives / labels.weight() * rows as f64).round() as u64;
        let measured = Self { rows: rows as f64, ..Self::accuracy(value, positives) };
        (positives >= CLASS_LABELS_MIN).then_some(measured)
    }

    fn auc(value: f64, rarer: u64, rows: u64) -> Option<Self> {
        let moderated = (value * rarer as f64 + 1.0) / (rarer as f64 + 2.0);
        let error =
            auc_standard_error(moderated, rarer as usize, rows.checked_sub(rarer)? as usize)?;
        Some(Self { rows: rows as f64, value, error })
    }
}

/// Returns the mean of a measure over the newest windows, weighted by their rows.
fn recent(
    newest_first: &[&Measures],
    rows_wanted: f64,
    measure: impl Fn(&Measures) -> Option<Measured>,
) -> Option<Measured> {
    let (mut rows, mut sum, mut variance) = (0.0, 0.0, 0.0);
    for window in newest_first.iter().copied().filter_map(measure) {
        rows += window.rows;
        sum += window.rows * window.value;
        variance += (window.rows * window.error).powi(2);
        if rows >= rows_wanted {
            break;
        }
    }
    (rows >= ROWS_MIN).then(|| Measured { rows, value: sum / rows, error: variance.sqrt() / rows })
}

fn label_counts(measures: &Measures) -> Option<Mass> {
    let counts = &measures.labels.as_ref()?.counts;
    let [positives, negatives] =
        [*counts.get("positive")?, *counts.get("negative")?].map(|it| it as f64);
    Some(Mass { positives, negatives, ..Mass::default() })
}

fn realised_average_precision(measures: &Measures) -> Option<Measured> {
    let realised = measures.realised?;
    let is_exact = realised.average_precision_error_max <= Some(AUC_ERROR_MAX);
    let value = realised.average_precision.filter(|_| is_exact)?;
    Measured::average_precision(value, realised.n, label_counts(measures)?)
}

fn realised_auc(measures: &Measures) -> Option<Measured> {
    let (realised, labels) = (measures.realised?, label_counts(measures)?);
    // The counts have the weights of sampling, and `n` has none.
    let rarer = (labels.positives.min(labels.negatives) / labels.weight() * realised.n as f64)
        .round() as u64;
    let value = realised.auc.filter(|_| realised.auc_error_max <= Some(AUC_ERROR_MAX))?;
    Measured::auc(value, rarer, realised.n).filter(|_| rarer >= CLASS_LABELS_MIN)
}

fn newest_first(report: &ModelMonitoring) -> Vec<&Measures> {
    report.windows.iter().rev().map(|window| &window.measures).collect()
}

fn losses(
    report: &ModelMonitoring,
    baseline: Baseline,
    spans: &[&Measures],
    unlabelled: f64,
) -> Vec<Loss> {
    // An anomaly model has no Brier score, and its accuracy depends on a threshold.
    let accuracy =
        baseline.brier.and(baseline.accuracy).map(|it| Measured::accuracy(it, baseline.rows));
    // A baseline lacks the size of its rarer class. A useful model makes fewer errors than that.
    let errors = (1.0 - baseline.accuracy.unwrap_or(1.0)).min(0.5) * baseline.rows as f64;
    let auc =
        baseline.auc.and_then(|auc| Measured::auc(auc, (errors as u64).max(1), baseline.rows));
    // The live share of positives stands in for that of the baseline.
    let rare = label_counts(&report.total).filter(|labels| labels.is_rare());
    let average_precision = (baseline.average_precision.zip(rare))
        .and_then(|(value, labels)| Measured::average_precision(value, baseline.rows, labels));
    let accuracy_of = |found: Performance| Measured::accuracy(found.accuracy, found.n);
    let with_declines = |found: Performance| {
        Measured::accuracy((found.accuracy + unlabelled) / (1.0 + unlabelled), found.n)
    };

    let windows = &newest_first(report);
    let pairs = [
        (
            LossMeasure::Accuracy,
            accuracy,
            recent(windows, ROWS_WANTED, |window| window.realised.map(with_declines)),
        ),
        (LossMeasure::Auc, auc, recent(spans, ROWS_WANTED, realised_auc)),
        (
            LossMeasure::EstimatedAccuracy,
            accuracy,
            recent(windows, ROWS_WANTED, |it| it.estimated.map(accuracy_of)),
        ),
        (
            LossMeasure::AveragePrecision,
            average_precision,
            recent(spans, ROWS_WANTED / RARE_SHARE, realised_average_precision),
        ),
    ];
    let losses = pairs.into_iter().filter_map(|(measure, before, now)| {
        let (before, now) = (before?, now?);
        let standard_error = before.error.hypot(now.error);
        Some(Loss {
            measure,
            baseline: before.value,
            value: now.value,
            standard_error,
            rows: now.rows as u64,
        })
    });
    losses.filter(|loss| (loss.value + loss.standard_error).is_finite()).collect()
}

impl ModelHealth {
    /// Judges the windows of a report, for a model with this number of labels. The state of the
    /// inputs stays that of the report.
    #[must_use]
    pub fn new(report: &ModelMonitoring, labels: usize) -> Self {
        Self::of_spans(report, labels, &newest_first(report), 0.0)
    }

    /// Like [`Self::new`], but ranks the labels of merged windows. `unlabelled` is the number of
    /// declines without a label for each labelled decision.
    pub(crate) fn of_spans(
        report: &ModelMonitoring,
        labels: usize,
        spans: &[&Measures],
        unlabelled: f64,
    ) -> Self {
        let inputs = report.health.clone();
        let losses = report
            .baseline
            .map(|baseline| losses(report, baseline, spans, unlabelled))
            .unwrap_or_default();
        let estimate = losses.iter().find(|loss| loss.measure == LossMeasure::EstimatedAccuracy);
        let outside = (inputs.outside_share)
            .filter(|share| *share >= OUTSIDE_SHARE_MIN && !inputs.drifted.is_empty());
        let pessimistic_accuracy = estimate.zip(outside).map(|(estimate, outside)| {
            (1.0 - outside) * estimate.value + outside / labels.max(2) as f64
        });
        Self { losses, pessimistic_accuracy, ..inputs }
    }
}
