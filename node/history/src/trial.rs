//! Quick trees that learn from the earlier rows of a history, and are judged on later ones.

use std::collections::HashMap;
use std::ops::Range;

use rayon::prelude::*;
use verdict_stats::random::SeededRandom;
use verdict_trees::boosting::{BoostOptions, Booster};
use verdict_trees::{Column, Table};

/// Maximum negative and positive rows of a trial.
const ROWS_MAX: [usize; 2] = [30_000, 6_000];
/// Minimum rows of each label in each half.
const LABELS_MIN: usize = 20;
const ROUNDS_MAX: usize = 200;
const FRUITLESS_ROUNDS_MAX: usize = 20;
/// Maximum values of a category. Rarer ones count as missing.
const CATEGORIES_MAX: usize = 2_000;

/// By how much one model is better than another on the same rows.
#[derive(Debug, Clone, Copy, Default)]
pub struct Gain {
    /// The other's additional loss, as a share of this one's.
    pub share: f64,
    /// The same in standard errors.
    pub certainty: f64,
}

impl Gain {
    pub fn of(losses: &[f64], others: &[f64]) -> Self {
        let differences = others.iter().zip(losses).map(|(other, own)| other - own);
        let sum: f64 = differences.clone().sum();
        let error = differences.map(|it| it * it).sum::<f64>().sqrt();
        Self { share: sum / losses.iter().sum::<f64>().max(1e-9), certainty: sum / error.max(1e-9) }
    }
}

/// Returns how often each value occurs, by its bits.
pub fn count_values(values: impl Iterator<Item = f64>) -> HashMap<u64, usize> {
    let mut counts = HashMap::new();
    for value in values.filter(|value| !value.is_nan()) {
        *counts.entry(value.to_bits()).or_default() += 1;
    }
    counts
}

/// A sample of the labelled rows, in the order of time.
pub struct Trial {
    /// Their positions in the history.
    pub rows: Vec<usize>,
    pub labels: Vec<u32>,
}

impl Trial {
    pub fn new(labelled: &(impl Iterator<Item = (usize, bool)> + Clone)) -> Self {
        let count = |label| labelled.clone().filter(|row| row.1 == label).count();
        let counts = [count(false), count(true)];
        let mut random = SeededRandom::new(1, 0);
        let rows = labelled.clone().map(|(row, label)| (row, u32::from(label)));
        let drawn = rows
            .filter(|&(_, label)| random.below(counts[label as usize]) < ROWS_MAX[label as usize]);
        let (rows, labels) = drawn.unzip();
        Self { rows, labels }
    }

    /// Returns the number of rows with the rarer label.
    fn rarer(&self, rows: Range<usize>) -> usize {
        let positives = self.labels[rows.clone()].iter().sum::<u32>() as usize;
        positives.min(rows.len() - positives)
    }

    /// Returns the number of positives on which trees are judged; `None` if either half has too few.
    pub fn evidence(&self) -> Option<usize> {
        let half = self.rows.len() / 2;
        let later = self.rarer(half..self.rows.len());
        (later.min(self.rarer(0..half)) >= LABELS_MIN).then_some(later)
    }

    /// Returns the share of the loss on the judged rows that trees save, against knowing only the rate.
    pub fn skill(&self, losses: &[f64]) -> f64 {
        let rows = self.rows.len() - losses.len()..self.rows.len();
        let rate = self.rarer(rows) as f64 / losses.len() as f64;
        let entropy = -rate * rate.ln() - (1.0 - rate) * (1.0 - rate).ln();
        1.0 - losses.iter().sum::<f64>() / losses.len() as f64 / entropy
    }

    /// Returns the sample of a column of the history.
    pub fn column(&self, value_at: impl Fn(usize) -> f64, is_category: bool) -> Column {
        let values: Vec<f64> = self.rows.iter().map(|row| value_at(*row)).collect();
        if !is_category {
            return Column::numbers(values);
        }
        let mut counts = Vec::from_iter(count_values(values.iter().copied()));
        counts.sort_unstable_by_key(|(value, count)| (usize::MAX - count, *value));
        let codes: HashMap<u64, usize> =
            counts.iter().map(|it| it.0).zip(0..CATEGORIES_MAX).collect();
        let code = |value: &f64| codes.get(&value.to_bits()).map_or(f64::NAN, |code| *code as f64);
        let categories = Some(vec![String::new(); codes.len()]);
        Column { values: values.iter().map(code).collect(), categories, trend: None }
    }

    /// Returns the loss of each judged row, and the gain of each column. Trees learn from the sample's row
    /// `start` on. Each of the last two quarters of the rows after `judged_after` is judged by the trees of
    /// what precedes it.
    pub fn judge_from(
        &self,
        columns: Vec<Column>,
        start: usize,
        judged_after: usize,
    ) -> (Vec<f64>, Vec<Gain>) {
        let width = columns.len();
        let table = Table { columns, labels: self.labels.clone(), label_weights: vec![1.0; 2] };
        let rows: Vec<usize> = (0..self.rows.len()).collect();
        let quarter = |number: usize| judged_after + (rows.len() - judged_after) * number / 4;
        let fold = |number| {
            grow(&table, &rows[start..quarter(number)], &rows[quarter(number)..quarter(number + 1)])
        };
        let folds: Vec<_> = [2, 3].into_par_iter().filter_map(fold).collect();
        let losses: Vec<f64> = folds.iter().flat_map(|fold| fold.0.iter().copied()).collect();
        let gain = |column: usize| {
            let shuffled = folds.iter().flat_map(|fold| fold.1[column].iter().copied());
            let of_both = Gain::of(&losses, &shuffled.collect::<Vec<_>>());
            // The first trees may have seen a long window only cold.
            let of_last = folds.last().map(|fold| Gain::of(&fold.0, &fold.1[column]));
            of_last.filter(|it| it.certainty > 3.0 && of_both.certainty < 2.0).unwrap_or(of_both)
        };
        let gains = (0..width).map(gain).collect();
        (losses, gains)
    }

    /// Does what [`Self::judge_from`] does, with all rows.
    pub fn judge(&self, columns: Vec<Column>) -> (Vec<f64>, Vec<Gain>) {
        self.judge_from(columns, 0, 0)
    }
}

fn grow(table: &Table, earlier: &[usize], later: &[usize]) -> Option<(Vec<f64>, Vec<Vec<f64>>)> {
    let options = BoostOptions { learning_rate: 0.1, l2: 5.0, ..BoostOptions::default() };
    let mut booster = Booster::new(table, earlier, later, options).ok()?;
    let (mut best, mut lowest) = (0, f64::MAX);
    while booster.rounds().len() < ROUNDS_MAX.min(best + FRUITLESS_ROUNDS_MAX) {
        booster.add_round();
        let loss = booster.rounds().last()?.validation_loss;
        if loss < lowest {
            (best, lowest) = (booster.rounds().len(), loss);
        }
    }
    Some(booster.shuffled_losses(best))
}
