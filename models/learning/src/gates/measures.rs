//! Weighted measures of probabilities.

use std::cmp::Reverse;
use std::f64::consts::FRAC_2_PI;

use verdict_suites::paired::{NormalEstimate, delong_auc};

use crate::rows::{Row, Scores, total_weight};

/// The number of bins of the calibration error. They have equally many rows.
const BINS: usize = 10;
/// The most classes in the mean AUC.
const RANKED_CLASSES_MAX: usize = 20;

/// Returns half the squared distance from the truth, 0 to 1 (Brier 1950). For two labels this is
/// the usual `(p - y)^2`.
pub fn brier_loss(scores: &[f32], class: usize) -> f64 {
    let error = |(index, score): (usize, &f32)| f64::from(*score) - f64::from(index == class);
    scores.iter().enumerate().map(|score| error(score).powi(2)).sum::<f64>() / 2.0
}

pub fn brier_losses(scores: &Scores, rows: &[Row<'_>]) -> Vec<f64> {
    scores.iter().zip(rows).map(|(scores, row)| brier_loss(scores, row.class)).collect()
}

/// Returns the mean of `(value, weight)` pairs, with the linearised variance of a ratio (Cochran
/// 1977). The variance is not finite below two pairs.
pub fn weighted_mean(pairs: impl Iterator<Item = (f64, f64)> + Clone) -> NormalEstimate {
    let total: f64 = pairs.clone().map(|(_, weight)| weight).sum();
    let value = pairs.clone().map(|(value, weight)| value * weight).sum::<f64>() / total;
    let count = pairs.clone().count() as f64;
    let squares: f64 = pairs.map(|(own, weight)| (weight * (own - value) / total).powi(2)).sum();
    NormalEstimate { value, variance: squares * count / (count - 1.0) }
}

/// Returns the expected calibration error (Naeini et al. 2015), minus the error that calibrated
/// scores have by chance. It judges the positive class, or else each row's most probable one.
pub fn excess_calibration_error(scores: &Scores, rows: &[Row<'_>], positive: Option<usize>) -> f64 {
    let forecast = |(scores, row): (&Vec<f32>, &Row<'_>)| {
        let highest = || (0..scores.len()).max_by(|a, b| scores[*a].total_cmp(&scores[*b]));
        let class = positive.or_else(highest).unwrap_or(0);
        (f64::from(scores[class]), f64::from(row.class == class), row.weight)
    };
    let mut forecasts: Vec<(f64, f64, f64)> = scores.iter().zip(rows).map(forecast).collect();
    forecasts.sort_by(|left, right| left.0.total_cmp(&right.0));
    let excess = |bin: &[(f64, f64, f64)]| {
        let error: f64 = bin.iter().map(|(p, truth, weight)| weight * (truth - p)).sum();
        let variance: f64 = bin.iter().map(|(p, _, weight)| weight * weight * p * (1.0 - p)).sum();
        error.abs() - (FRAC_2_PI * variance).sqrt()
    };
    let bins = forecasts.chunks(rows.len().div_ceil(BINS).max(1));
    (bins.map(excess).sum::<f64>() / total_weight(rows)).max(0.0)
}

/// Returns the mean AUC of the most frequent classes, each against the rest, without weights.
/// `counts` has the rows of each class. The variance treats the classes as independent.
pub fn mean_auc(scores: &Scores, rows: &[Row<'_>], counts: &[u64]) -> Option<NormalEstimate> {
    let mut classes: Vec<usize> = (0..counts.len()).collect();
    classes.sort_by_key(|class| Reverse(counts[*class]));
    // Two classes have the same AUC.
    classes.truncate(if counts.len() == 2 { 1 } else { RANKED_CLASSES_MAX });
    let auc = |class: usize| {
        let scores: Vec<f64> = scores.iter().map(|scores| f64::from(scores[class])).collect();
        delong_auc(&scores, &rows.iter().map(|row| row.class == class).collect::<Vec<_>>())
    };
    let aucs: Vec<NormalEstimate> = classes.into_iter().filter_map(auc).collect();
    let count = aucs.len() as f64;
    (count > 0.0).then(|| NormalEstimate {
        value: aucs.iter().map(|auc| auc.value).sum::<f64>() / count,
        variance: aucs.iter().map(|auc| auc.variance).sum::<f64>() / count.powi(2),
    })
}
