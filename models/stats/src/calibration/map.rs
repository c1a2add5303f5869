//! Maps from a model's probabilities to calibrated ones, and the choice among them.
//!
//! With two labels, Platt scaling and isotonic regression map the probability of the second label.
//! With more, they map the highest probability, and the other labels share the rest as before. A
//! map for each label would need far more validation rows than a task with 1,000 codes has.

use serde::{Deserialize, Serialize};

use super::fit::{fit_isotonic, fit_platt, sigmoid};
use super::{TEMPERATURE_MAX, TEMPERATURE_MIN, fit_temperature, softmax};

/// Number of parts in the cross-validation that compares methods.
const FOLDS: usize = 5;
/// Maximum number of probabilities in that comparison. It bounds the time for many labels.
const COMPARED_MAX: usize = 1 << 20;
/// Minimum number of wrong predictions for a choice. With fewer, every method learns only that the
/// model is always right.
const ERRORS_MIN: usize = 5;
/// Maximum number of points of an isotonic map.
const POINTS_MAX: usize = 1 << 16;
/// Maximum absolute value of a parameter.
const PARAMETER_MAX: f64 = 1e6;
/// Slope of an isotonic map beyond its points. It keeps the order of rows there.
const OUTER_SLOPE: f64 = 0.05;

/// Method of calibration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CalibrationMethod {
    /// No change.
    Identity,
    /// One divisor of all logits (Guo, Pleiss, Sun and Weinberger 2017).
    Temperature,
    /// A line in the log-odds (Platt 1999).
    Platt,
    /// Any rising curve (Zadrozny and Elkan 2002).
    Isotonic,
}

impl CalibrationMethod {
    /// Every method, the simplest first.
    pub const ALL: [Self; 4] = [Self::Identity, Self::Temperature, Self::Platt, Self::Isotonic];

    /// Returns the name in reports and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Identity => "none",
            Self::Temperature => "temperature",
            Self::Platt => "platt",
            Self::Isotonic => "isotonic",
        }
    }
}

/// Fitted map of probabilities. Check one from a file with [`Calibration::is_sound`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(tag = "method", rename_all = "snake_case", deny_unknown_fields)]
pub enum Calibration {
    /// No change.
    #[default]
    #[serde(rename = "none")]
    Identity,
    /// The softmax of `ln p / temperature`.
    Temperature {
        /// The divisor, 0.05 to 20.
        temperature: f64,
    },
    /// New log-odds of `slope * log-odds + intercept`.
    Platt {
        /// The factor, above 0.
        slope: f64,
        /// The shift.
        intercept: f64,
    },
    /// Straight lines between points.
    Isotonic {
        /// Pairs of log-odds before and after, in rising order.
        points: Vec<[f64; 2]>,
    },
}

/// Result of a comparison of methods.
#[derive(Debug, Clone, PartialEq)]
pub struct CalibrationChoice {
    /// The chosen method.
    pub method: CalibrationMethod,
    /// Cross-validated log loss of each method in nats; empty if the rows were too few.
    pub losses: Vec<(CalibrationMethod, f64)>,
}

impl Calibration {
    /// Fits the method that [`Calibration::compare`] chooses among all. `probabilities` is rows *
    /// `labels`, row-major, and `truth` has the label of each row.
    #[must_use]
    pub fn choose(probabilities: &[f32], labels: usize, truth: &[u32]) -> Self {
        let choice = Self::compare(&CalibrationMethod::ALL, probabilities, labels, truth);
        Self::fit(choice.method, probabilities, labels, truth)
    }

    /// Compares methods by their log loss in five-fold cross-validation. A method replaces an
    /// earlier one only if it gains more than one standard error. With fewer than five wrong
    /// predictions the choice is the identity.
    #[must_use]
    pub fn compare(
        methods: &[CalibrationMethod],
        probabilities: &[f32],
        labels: usize,
        truth: &[u32],
    ) -> CalibrationChoice {
        let mut choice =
            CalibrationChoice { method: CalibrationMethod::Identity, losses: Vec::new() };
        let stride = probabilities.len().div_ceil(COMPARED_MAX).max(1);
        let rows: Vec<Row<'_>> = usable(probabilities, labels, truth).step_by(stride).collect();
        if rows.iter().filter(|(row, label)| highest(row) != *label).count() < ERRORS_MIN {
            return choice;
        }
        let mut best: Option<Vec<f64>> = None;
        for &method in methods {
            let losses = cross_validate(method, &rows);
            choice.losses.push((method, losses.iter().sum::<f64>() / losses.len() as f64));
            if best.as_ref().is_none_or(|best| is_clearly_lower(&losses, best)) {
                (choice.method, best) = (method, Some(losses));
            }
        }
        choice
    }

    /// Fits one method. Rows with a label out of range or a probability that is not finite are
    /// ignored. The result is the identity without rows.
    #[must_use]
    pub fn fit(
        method: CalibrationMethod,
        probabilities: &[f32],
        labels: usize,
        truth: &[u32],
    ) -> Self {
        Self::fit_rows(method, &usable(probabilities, labels, truth).collect::<Vec<_>>())
    }

    fn fit_rows(method: CalibrationMethod, rows: &[Row<'_>]) -> Self {
        let Some((first, _)) = rows.first() else { return Self::Identity };
        let events = || -> Vec<(f64, bool)> {
            let event = |(row, label): &Row<'_>| {
                let mapped = mapped_label(row);
                (log_odds(row, mapped), mapped == *label)
            };
            rows.iter().map(event).collect()
        };
        let fitted = match method {
            CalibrationMethod::Identity => Self::Identity,
            CalibrationMethod::Temperature => {
                let values = rows.iter().flat_map(|(row, _)| *row);
                let logits: Vec<f32> = values.map(|value| floored(*value).ln() as f32).collect();
                let truth: Vec<u32> = rows.iter().map(|(_, label)| *label as u32).collect();
                Self::Temperature { temperature: fit_temperature(&logits, first.len(), &truth) }
            }
            CalibrationMethod::Platt => {
                let (slope, intercept) = fit_platt(&events());
                Self::Platt { slope, intercept }
            }
            CalibrationMethod::Isotonic => Self::Isotonic { points: fit_isotonic(&events()) },
        };
        if fitted.is_sound() { fitted } else { Self::Identity }
    }

    /// Returns the method.
    #[must_use]
    pub const fn method(&self) -> CalibrationMethod {
        match self {
            Self::Identity => CalibrationMethod::Identity,
            Self::Temperature { .. } => CalibrationMethod::Temperature,
            Self::Platt { .. } => CalibrationMethod::Platt,
            Self::Isotonic { .. } => CalibrationMethod::Isotonic,
        }
    }

    /// Returns whether all parameters are in range and the map never falls.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let is_bounded = |value: &f64| value.abs() <= PARAMETER_MAX;
        match self {
            Self::Identity => true,
            Self::Temperature { temperature } => {
                (TEMPERATURE_MIN..=TEMPERATURE_MAX).contains(temperature)
            }
            Self::Platt { slope, intercept } => {
                *slope > 0.0 && is_bounded(slope) && is_bounded(intercept)
            }
            Self::Isotonic { points } => {
                (1..=POINTS_MAX).contains(&points.len())
                    && points.iter().flatten().all(is_bounded)
                    && points.is_sorted_by(|low, high| low[0] < high[0] && low[1] <= high[1])
            }
        }
    }

    /// Calibrates the probabilities of one row in place. With two labels the order of rows stays
    /// the same; with more, the most likely label does. A row of fewer than two values is unchanged.
    pub fn apply(&self, probabilities: &mut [f32]) {
        if probabilities.len() < 2 {
            return;
        }
        match self {
            Self::Identity => {}
            Self::Temperature { temperature } => {
                for value in probabilities.iter_mut() {
                    *value = floored(*value).ln() as f32;
                }
                softmax(probabilities, *temperature);
            }
            Self::Platt { slope, intercept } => {
                map_log_odds(probabilities, |odds| slope * odds + intercept);
            }
            Self::Isotonic { points } => {
                map_log_odds(probabilities, |odds| interpolate(points, odds));
            }
        }
    }
}

/// Probabilities of a row, with its true label.
type Row<'a> = (&'a [f32], usize);

fn usable<'a>(values: &'a [f32], labels: usize, truth: &[u32]) -> impl Iterator<Item = Row<'a>> {
    let rows = values.chunks_exact(labels.max(1)).zip(truth.iter().map(|label| *label as usize));
    rows.filter(move |(row, label)| {
        labels >= 2 && *label < labels && row.iter().all(|value| value.is_finite())
    })
}

/// Returns the log loss of each row under a map that was fitted without the row's fold.
fn cross_validate(method: CalibrationMethod, rows: &[Row<'_>]) -> Vec<f64> {
    let mut losses = Vec::with_capacity(rows.len());
    for fold in 0..FOLDS {
        let others = rows.iter().enumerate().filter(|(index, _)| index % FOLDS != fold);
        let map = Calibration::fit_rows(method, &others.map(|(_, row)| *row).collect::<Vec<_>>());
        for (row, label) in rows.iter().skip(fold).step_by(FOLDS) {
            let mut row = row.to_vec();
            map.apply(&mut row);
            losses.push(-floored(row[*label]).ln());
        }
    }
    losses
}

fn is_clearly_lower(losses: &[f64], others: &[f64]) -> bool {
    let rows = losses.len() as f64;
    let gains = || others.iter().zip(losses).map(|(other, loss)| other - loss);
    let mean = gains().sum::<f64>() / rows;
    let variance = gains().map(|gain| (gain - mean).powi(2)).sum::<f64>() / rows;
    mean > (variance / rows).sqrt().max(1e-6)
}

/// Returns a probability whose logarithm is finite.
fn floored(probability: f32) -> f64 {
    f64::from(probability.max(f32::MIN_POSITIVE))
}

fn highest(row: &[f32]) -> usize {
    (1..row.len()).fold(0, |best, index| if row[index] > row[best] { index } else { best })
}

fn mapped_label(row: &[f32]) -> usize {
    if row.len() == 2 { 1 } else { highest(row) }
}

fn other_values(row: &[f32], label: usize) -> impl Iterator<Item = f64> {
    row.iter().enumerate().filter(move |(at, _)| *at != label).map(|(_, value)| floored(*value))
}

/// Divides by the sum of the other labels, because `1 - p` has no digits left when `p` is near 1.
fn log_odds(row: &[f32], label: usize) -> f64 {
    (floored(row[label]) / other_values(row, label).sum::<f64>()).ln()
}

fn map_log_odds(row: &mut [f32], map: impl Fn(f64) -> f64) {
    let label = mapped_label(row);
    let rest: f64 = other_values(row, label).sum();
    let mut odds = map(log_odds(row, label));
    if row.len() > 2 {
        // Below this limit the second label would pass the first.
        let second = other_values(row, label).fold(0.0, f64::max);
        odds = odds.max((second / rest).ln() + 1e-4);
    }
    let scale = sigmoid(-odds) / rest;
    for value in row.iter_mut() {
        *value = (floored(*value) * scale) as f32;
    }
    row[label] = sigmoid(odds) as f32;
}

fn interpolate(points: &[[f64; 2]], odds: f64) -> f64 {
    let (below, above) = points.split_at(points.partition_point(|point| point[0] <= odds));
    match (below.last(), above.first()) {
        (Some(low), Some(high)) => {
            low[1] + (high[1] - low[1]) * ((odds - low[0]) / (high[0] - low[0]))
        }
        (Some(end), None) | (None, Some(end)) => end[1] + OUTER_SLOPE * (odds - end[0]),
        (None, None) => odds,
    }
}
