//! Boosting on tables whose true rule is known.

use verdict_stats::random::SeededRandom;
use verdict_trees::boosting::{BoostOptions, Booster, derive_columns};
use verdict_trees::inputs::{Encoding, Inputs};
use verdict_trees::{Column, Forest, Table, Trend};

use crate::foreign::assert_close;

pub const ROWS: usize = 4_000;

/// Returns three columns between 0 and 1. The rule may change them, and gets a fourth number as noise.
pub fn table(rule: impl Fn(&mut [f64; 3], f64) -> u32) -> Table {
    let mut random = SeededRandom::new(3, 0);
    let (mut columns, mut labels) = (vec![Column::numbers(Vec::new()); 3], Vec::new());
    for _ in 0..ROWS {
        let mut row = [(); 3].map(|()| random.unit());
        labels.push(rule(&mut row, random.unit()));
        columns.iter_mut().zip(row).for_each(|(column, value)| column.values.push(value));
    }
    let label_weights = vec![1.0; *labels.iter().max().unwrap() as usize + 1];
    Table { columns, labels, label_weights }
}

pub fn all_rows() -> Vec<usize> {
    (0..ROWS).collect()
}

fn train(table: &Table) -> Forest {
    let (rows, options) = (all_rows(), BoostOptions { learning_rate: 0.2, ..Default::default() });
    let mut booster = Booster::new(table, &rows, &[], options).unwrap();
    (0..60).for_each(|_| booster.add_round());
    let forest = booster.forest(60).unwrap();
    let (mut loss, mut weights) = (0.0, 0.0);
    for (row, label) in table.labels.iter().map(|label| *label as usize).enumerate() {
        let row: Vec<f64> = table.columns.iter().map(|column| column.values[row]).collect();
        loss -= table.label_weights[label] * forest.probabilities(&row).unwrap()[label].ln();
        weights += table.label_weights[label];
    }
    assert_close(&[loss / weights], &[booster.rounds()[59].train_loss], "the loss of the forest");
    forest
}

#[test]
fn three_labels_are_learnt_from_missing_values_and_sets_of_categories() {
    let mut table = table(|row, noise| {
        row[1] = (row[1] * 40.0).floor();
        if noise < 0.2 {
            row[0] = f64::NAN;
        }
        if row[0].is_nan() { 2 } else { u32::from(row[1] % 3.0 == 0.0) }
    });
    table.columns[1].categories = Some(vec![String::new(); 40]);
    let forest = train(&table);
    for code in 0..40 {
        let predict = |first: f64| forest.probabilities(&[first, f64::from(code), 0.5]).unwrap();
        assert!(predict(0.5)[usize::from(code % 3 == 0)] > 0.95, "{code}");
        assert!(predict(f64::NAN)[2] > 0.95 && predict(1e300)[2] < 0.05, "{code}");
    }
}

#[test]
fn monotone_constraints_hold_against_the_data() {
    let mut table = table(|row, noise| {
        let risk = 0.5 + 0.4 * (row[0] - row[1]) + 0.3 * (15.0 * row[0] * row[2]).sin();
        if row[2] > 0.9 {
            row[0] = f64::NAN;
        }
        u32::from(noise < risk)
    });
    let grid = || (0..=30).map(|step| f64::from(step) / 30.0);
    let is_monotone = |forest: &Forest| {
        let margin = |row: [f64; 3]| forest.margins(&[&row]).unwrap()[0];
        assert!(margin([1.0, 0.0, 0.5]) > margin([0.0, 1.0, 0.5]) + 1.0);
        grid().chain([f64::NAN]).all(|other| {
            grid().all(|third| {
                grid().map(|value| margin([value, other, third])).is_sorted()
                    && grid().map(|value| -margin([other, value, third])).is_sorted()
            })
        })
    };
    assert!(!is_monotone(&train(&table)));
    table.columns[0].trend = Some(Trend::Rising);
    table.columns[1].trend = Some(Trend::Falling);
    assert!(is_monotone(&train(&table)));
}

#[test]
fn a_class_weight_multiplies_the_odds() {
    let mut table = table(|row, noise| {
        *row = [row[0].round(), 0.0, f64::NAN];
        u32::from(noise < 0.1 + 0.4 * row[0])
    });
    let margin = |table: &Table| train(table).margins(&[&[1.0, 0.0, 0.0]]).unwrap()[0];
    let plain = margin(&table);
    table.label_weights[1] = 5.0;
    assert!(((margin(&table) - plain).exp() - 5.0).abs() < 0.1);
}

#[test]
fn a_ratio_is_derived_and_explained_by_its_columns() {
    let plain = table(|row, _| u32::from(row[0] / row[2] > 0.4));
    let names = ["debt", "age", "income"];
    let mut table = plain.clone();
    let derived = derive_columns(&mut table, &names, &all_rows(), 1).unwrap();
    let formula = derived[0].formula(&names.map(str::to_owned));
    assert!(formula == "(debt / income)" || formula == "(income / debt)", "{formula}");
    let inputs = Inputs { columns: vec![Encoding::Number; 3], derived, ..Inputs::default() };
    let mut row = vec![0.1, 0.5, 0.3];
    inputs.complete(&mut row);
    let values = train(&table).shap_values(&row, 0).unwrap();
    let columns = inputs.attribute(values.clone());
    assert_close(&[columns.iter().sum()], &[values.iter().sum()], "the sum");
    assert!(columns[0] < -2.0 && columns[1].abs() < 1.0 && columns[2] < -2.0, "{columns:?}");

    let mut table = plain.clone();
    table.columns[1].values.iter_mut().for_each(|age| *age *= 100.0);
    for derived in derive_columns(&mut table, &names, &all_rows(), 1).unwrap() {
        let formula = derived.formula(&names.map(str::to_owned));
        assert!(!(formula.contains("age") && formula.contains('-')), "{formula}");
    }

    let mut table = plain;
    table.columns[0].trend = Some(Trend::Rising);
    let names = ["bill1", "bill10", "bill2"];
    let derived = derive_columns(&mut table, &names, &all_rows(), 1).unwrap();
    let mut names = names.map(str::to_owned).to_vec();
    derived.iter().for_each(|derived| names.push(derived.formula(&names)));
    assert_eq!(names[3..5], ["(bill2 - bill10)", "mean(bill2 .. bill10)"]);
    assert!(names[3..].iter().all(|name| !name.replace("bill10", "").contains("bill1")));
}
