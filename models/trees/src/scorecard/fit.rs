//! Training of a scorecard: bins, a logistic regression on their weights of evidence, and rounding.

use super::bins::{Counts, Group, Sample};
use super::{Bin, Scale};
use crate::error::{TreeError, ensure};
use crate::table::Table;

/// Information value below which a column counts as useless, by the usual rule.
const INFORMATION_MIN: f64 = 0.02;
/// L2 penalty on the coefficients. It keeps them finite if a column separates the labels.
const PENALTY: f64 = 1.0;
/// Maximum number of passes over the coefficients.
const PASSES_MAX: usize = 200;
/// The regression ends when a pass moves no log-odds by more. That is far below one point.
const TOLERANCE: f64 = 1e-4;

/// Options of a scorecard.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ScorecardOptions {
    /// Maximum number of bins of a column, without `other` and `missing`; 2 to 32.
    pub bins_max: usize,
    /// Relation between points and odds.
    pub scale: Scale,
}

impl Default for ScorecardOptions {
    fn default() -> Self {
        Self { bins_max: 6, scale: Scale::default() }
    }
}

impl ScorecardOptions {
    /// Checks the ranges of the fields.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] with the first field out of its range.
    pub fn check(&self) -> Result<(), TreeError> {
        let fits = (2..=32).contains(&self.bins_max);
        ensure!(fits, "the number of bins is out of its range: give 2 to 32");
        self.scale.check()
    }
}

/// Line of a trained scorecard, with the evidence for it.
#[derive(Debug, Clone, PartialEq)]
pub struct FittedBin {
    /// The condition.
    pub bin: Bin,
    /// The points. The worst bin of a column has 0.
    pub points: i32,
    /// Number of training rows.
    pub rows: usize,
    /// Number of them with the risky label.
    pub risky_rows: usize,
    /// Smoothed `ln(share of good rows / share of risky rows)`. Grouped categories share it.
    pub weight_of_evidence: f64,
}

/// Column of a trained scorecard.
#[derive(Debug, Clone, PartialEq)]
pub struct FittedColumn {
    /// The lines; none if the column earned no points.
    pub bins: Vec<FittedBin>,
    /// Sum over the bins of (share of good rows - share of risky rows) times weight of evidence.
    pub information_value: f64,
    /// Factor of the weights of evidence in the log-odds, 0 or more.
    pub coefficient: f64,
}

/// Trained scorecard.
#[derive(Debug, Clone, PartialEq)]
pub struct FittedCard {
    /// Points of every row.
    pub base: i32,
    /// One for each column of the table.
    pub columns: Vec<FittedColumn>,
}

/// Input of the regression.
struct Term {
    /// Value of each group.
    values: Vec<f64>,
    /// Group of each row.
    groups: Vec<u8>,
    coefficient: f64,
}

/// Trains a scorecard on `rows` for the risk of the label `risky`. Coefficients are never negative,
/// so the points of a column always follow its observed risk. Rare categories and one with the empty
/// name share the bin `other`.
///
/// # Errors
/// [`TreeError::Invalid`] unless the rows have exactly two labels, and table and options are valid.
pub fn fit(
    table: &Table,
    rows: &[usize],
    risky: u32,
    options: &ScorecardOptions,
) -> Result<FittedCard, TreeError> {
    options.check()?;
    table.check(rows)?;
    let is_risky: Vec<bool> = rows.iter().map(|row| table.labels[*row] == risky).collect();
    let total = Counts { rows: rows.len(), risky: is_risky.iter().filter(|risky| **risky).count() };
    ensure!(
        table.label_weights.len() == 2 && total.risky > 0 && total.good() > 0,
        "a scorecard needs training rows of exactly two labels"
    );
    let sample = Sample { rows, is_risky, total };
    let mut terms = vec![Term { values: vec![1.0], groups: vec![0; rows.len()], coefficient: 0.0 }];
    let mut binned = Vec::new();
    for column in &table.columns {
        let trend = column.trend.map(|trend| if risky == 1 { trend } else { trend.reversed() });
        let (groups, row_groups) = sample.group(column, trend, options.bins_max);
        let information: f64 = groups.iter().map(|group| information(group, total)).sum();
        let useful = groups.iter().filter(|_| information >= INFORMATION_MIN);
        let values = useful.map(|group| group.evidence(total)).collect();
        terms.push(Term { values, groups: row_groups, coefficient: 0.0 });
        binned.push((groups, information));
    }
    regress(&mut terms, &sample, table);
    let scale = options.scale;
    let mut base = scale.points + scale.factor() * (terms[0].coefficient - scale.odds.ln());
    let mut columns = Vec::new();
    for ((groups, information_value), term) in binned.into_iter().zip(&terms[1..]) {
        let factor = scale.factor() * term.coefficient;
        let lowest = term.values.iter().copied().fold(f64::MAX, f64::min);
        let mut bins = Vec::new();
        for (group, evidence) in groups.into_iter().zip(&term.values) {
            let points = (factor * (evidence - lowest)).round();
            // The base takes the shift and the mean rounding error.
            base += (factor * evidence - points) * group.counts.rows as f64 / total.rows as f64;
            bins.extend(group.lines.into_iter().map(|(bin, counts)| FittedBin {
                bin,
                points: points as i32,
                rows: counts.rows,
                risky_rows: counts.risky,
                weight_of_evidence: *evidence,
            }));
        }
        if bins.iter().all(|bin| bin.points == 0) {
            bins.clear();
        }
        columns.push(FittedColumn { bins, information_value, coefficient: term.coefficient });
    }
    Ok(FittedCard { base: base.round() as i32, columns })
}

fn information(group: &Group, total: Counts) -> f64 {
    let bin = group.counts;
    let good = bin.good() as f64 / total.good() as f64;
    (good - bin.risky as f64 / total.risky as f64) * group.evidence(total)
}

/// Fits the log-odds of the good label by projected coordinate descent. The first term is the
/// intercept, which has no penalty and no bound.
fn regress(terms: &mut [Term], sample: &Sample<'_>, table: &Table) {
    let weights: Vec<f64> = sample.rows.iter().map(|row| table.weight(*row)).collect();
    let mut odds = vec![1.0; weights.len()];
    for _ in 0..PASSES_MAX {
        let mut largest_move = 0.0_f64;
        for (index, term) in
            terms.iter_mut().enumerate().filter(|(_, term)| !term.values.is_empty())
        {
            let (penalty, least) = if index == 0 { (0.0, f64::MIN) } else { (PENALTY, 0.0) };
            let (mut gradient, mut hessian) = (penalty * term.coefficient, penalty + f64::EPSILON);
            for (row, group) in term.groups.iter().enumerate() {
                let (value, risk) = (term.values[usize::from(*group)], 1.0 / (1.0 + odds[row]));
                gradient += weights[row] * value * (f64::from(sample.is_risky[row]) - risk);
                hessian += weights[row] * value * value * risk * (1.0 - risk);
            }
            // Newton's method is safe while no log-odds move by more than 1.
            let reach = term.values.iter().fold(1.0_f64, |reach, value| reach.max(value.abs()));
            let step = (-gradient / hessian).clamp(-1.0 / reach, 1.0 / reach);
            let step = step.max(least - term.coefficient);
            term.coefficient += step;
            largest_move = largest_move.max(step.abs() * reach);
            let factors: Vec<f64> = term.values.iter().map(|value| (step * value).exp()).collect();
            for (odds, group) in odds.iter_mut().zip(&term.groups) {
                *odds *= factors[usize::from(*group)];
            }
        }
        if largest_move < TOLERANCE {
            break;
        }
    }
}
