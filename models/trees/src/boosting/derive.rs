//! Search for derived columns.
//!
//! A tree compares one column with a constant, so it needs many splits to approach a ratio or a
//! trend. Columns such as `bill_1` to `bill_6` form a *series*, and get summaries and lags. Ratios and
//! differences of pairs are too many to add. They are ranked by how much they explain of the errors
//! of a small first model, as in OpenFE (Zhang and others 2023).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::histogram::{BinnedColumn, Sums};
use super::{BoostOptions, Booster};
use crate::error::TreeError;
use crate::forest::Node;
use crate::inputs::{Derived, Operation};
use crate::table::{Column, Table};

/// Maximum number of series.
const SERIES_MAX: usize = 32;
/// Number of columns, the most used by the first model, whose pairs are candidates.
const PAIRED_MAX: usize = 20;
/// Maximum number of ratios and differences that are added.
const PAIRS_MAX: usize = 12;
/// Number of bins that rate a candidate. Columns with fewer values are no amounts, and form no pairs.
const RATING_BINS: usize = 16;
/// Maximum factor between the spreads of the columns in a difference. `amount - age` would only copy
/// the amount, and explanations would blame the age for half of it.
const SPREAD_FACTOR_MAX: f64 = 3.0;
/// Maximum of rows times margins in the search.
const SEARCHED_CELLS_MAX: usize = 30_000;
/// Number of rounds of the first model.
const FIRST_ROUNDS: usize = 40;

/// Appends derived columns to a table, and returns their definitions. `names` are those of the
/// table's columns. Only the rows `train` decide. Columns with a monotone constraint take no part,
/// because a ratio could break the constraint.
///
/// # Errors
/// [`TreeError::Invalid`] if the table breaks the limits of its fields.
pub fn derive_columns(
    table: &mut Table,
    names: &[&str],
    train: &[usize],
    seed: u64,
) -> Result<Vec<Derived>, TreeError> {
    table.check(train)?;
    let mut derived = summarise_series(table, names);
    derived.iter().for_each(|derived| table.columns.push(derived.column(table)));
    let pairs = choose_pairs(&sample(table, train), seed)?;
    pairs.iter().for_each(|derived| table.columns.push(derived.column(table)));
    derived.extend(pairs);
    Ok(derived)
}

fn is_free_number(column: &Column) -> bool {
    let has_values = column.values.iter().any(|value| !value.is_nan());
    column.categories.is_none() && column.trend.is_none() && has_values
}

fn summarise_series(table: &Table, names: &[&str]) -> Vec<Derived> {
    let mut series = BTreeMap::<(&str, &str), Vec<(u64, usize)>>::new();
    for (index, (name, column)) in names.iter().zip(&table.columns).enumerate() {
        let numbered = name.trim_end_matches(|character: char| !character.is_ascii_digit());
        let prefix = numbered.trim_end_matches(|character: char| character.is_ascii_digit());
        if let (Ok(number), true) = (numbered[prefix.len()..].parse(), is_free_number(column)) {
            series.entry((prefix, &name[numbered.len()..])).or_default().push((number, index));
        }
    }
    let mut derived = Vec::new();
    for mut members in series.into_values().filter(|members| members.len() > 1).take(SERIES_MAX) {
        members.sort_unstable();
        let inputs: Vec<usize> = members.into_iter().map(|(_, index)| index).collect();
        let last = inputs.len() - 1;
        // Either end may be the latest one.
        let mut lags = vec![(0, 1), (0, last), (last - 1, last)];
        lags.dedup();
        derived.extend(lags.into_iter().map(|(first, second)| Derived {
            operation: Operation::Difference,
            inputs: vec![inputs[first], inputs[second]],
        }));
        let summaries = [Operation::Mean, Operation::Max, Operation::Min, Operation::Deviation];
        derived.extend(summaries.map(|operation| Derived { operation, inputs: inputs.clone() }));
    }
    derived
}

/// Returns evenly spaced training rows, so that the search takes seconds on any table.
fn sample(table: &Table, train: &[usize]) -> Table {
    let stride = (train.len() * (table.label_weights.len() - 1)).div_ceil(SEARCHED_CELLS_MAX);
    let rows = || train.iter().step_by(stride.max(1));
    let columns = table.columns.iter().map(|column| Column {
        values: rows().map(|row| column.values[*row]).collect(),
        categories: column.categories.clone(),
        trend: column.trend,
    });
    let labels = rows().map(|row| table.labels[*row]).collect();
    Table { columns: columns.collect(), labels, label_weights: table.label_weights.clone() }
}

fn choose_pairs(table: &Table, seed: u64) -> Result<Vec<Derived>, TreeError> {
    let rows: Vec<usize> = (0..table.labels.len()).collect();
    let options = BoostOptions { learning_rate: 0.15, leaves_max: 8, seed, ..Default::default() };
    let mut booster = Booster::new(table, &rows, &[], options)?;
    (0..FIRST_ROUNDS).for_each(|_| booster.add_round());
    let errors: Vec<Vec<(usize, Sums)>> = (0..booster.outputs())
        .map(|output| rows.iter().map(|row| (*row, booster.derivatives(*row, output))).collect())
        .collect();
    let rate = |derived: Derived| {
        let binned = BinnedColumn::with_bins(&derived.column(table), 0, &rows, RATING_BINS);
        let bins = errors.iter().flat_map(|errors| binned.histogram(errors));
        (bins.map(|sums| sums.gradient.powi(2) / (sums.hessian + 1.0)).sum::<f64>(), derived)
    };
    let amounts = most_used_amounts(&booster);
    let spreads: Vec<f64> = amounts.iter().map(|index| spread(&table.columns[*index])).collect();
    let mut rated = Vec::new();
    for (index, first) in amounts.iter().enumerate() {
        for (second, spread) in amounts[..index].iter().zip(&spreads) {
            let are_alike = (spread / spreads[index]).ln().abs() <= SPREAD_FACTOR_MAX.ln();
            let difference = are_alike.then_some(Operation::Difference);
            for operation in [Operation::Ratio].into_iter().chain(difference) {
                rated.push(rate(Derived { operation, inputs: vec![*first, *second] }));
            }
        }
    }
    rated.sort_by(|left, right| right.0.total_cmp(&left.0));
    Ok(rated.into_iter().take(PAIRS_MAX).map(|(_, derived)| derived).collect())
}

/// Returns the mean absolute deviation from the mean.
fn spread(column: &Column) -> f64 {
    let values = || column.values.iter().filter(|value| !value.is_nan());
    let count = values().count() as f64;
    let mean = values().sum::<f64>() / count;
    values().map(|value| (value - mean).abs()).sum::<f64>() / count
}

fn most_used_amounts(booster: &Booster<'_>) -> Vec<usize> {
    let mut uses = vec![0_u64; booster.table.columns.len()];
    for node in booster.parts.trees.iter().flat_map(|tree| &tree.nodes) {
        if let Node::Split { feature, cover, .. } = node {
            uses[*feature as usize] += *cover as u64;
        }
    }
    let varied = booster.binned.iter().filter(|column| column.missing >= RATING_BINS);
    let mut amounts: Vec<usize> = varied.map(|column| column.feature as usize).collect();
    amounts.retain(|feature| is_free_number(&booster.table.columns[*feature]));
    amounts.sort_by_key(|feature| Reverse(uses[*feature]));
    amounts.truncate(PAIRED_MAX);
    amounts
}
