//! Tests of behaviour that need no labels: golden rows, invariance and direction. These are the
//! three types of test in CheckList (Ribeiro and others 2020).

use serde_json::Value as Json;
use verdict_config::definition::{
    DirectionTest, GoldenTest, InvarianceTest, RiskDirection, TextChange,
};
use verdict_config::model::{ModelRow, ModelValue};
use verdict_stats::random::SeededRandom;

use crate::check::{Check, Checks};
use crate::data::{Scored, spread};
use crate::scorer::{Subject, distance};

/// The most rows that one test changes.
const CHANGED_ROWS_MAX: usize = 2_000;
/// The rounding error of a score of 32 bits.
const ROUNDING: f64 = 1e-6;

pub fn golden(model: Subject<'_>, tests: &[GoldenTest]) -> Checks {
    let rows = tests.iter().enumerate().map(|(position, test)| {
        golden_row(model, test).map_err(|error| format!("row {}: {error}", position + 1))
    });
    let scores = model.scores(&rows.collect::<Result<Vec<_>, _>>()?)?;
    let output = |row: usize| (model.label(model.class(&scores[row])), model.risk(&scores[row]));
    let fails = |row: &usize| {
        let (test, (label, score)) = (&tests[*row], output(*row));
        test.label.as_ref().is_some_and(|expected| expected != label)
            || test.score_min.is_some_and(|least| score < least - ROUNDING)
            || test.score_max.is_some_and(|most| score > most + ROUNDING)
    };
    let failed: Vec<usize> = (0..tests.len()).filter(fails).collect();
    let check = Check::failures("", tests.len(), &failed, 0.0);
    Ok(vec![match failed.first().map(|row| output(*row)) {
        Some((label, score)) => check.note(&format!("it gives {label:?} and the score {score:.6}")),
        None => check,
    }])
}

fn golden_row(model: Subject<'_>, test: &GoldenTest) -> Result<ModelRow, String> {
    let columns = &model.manifest().columns;
    let mut row = vec![ModelValue::Missing; columns.len()];
    for (name, value) in &test.given {
        let position = model.column(name)?;
        row[position] = match value {
            Json::Null => ModelValue::Missing,
            Json::String(text) => model.scorer.read_cell(text, columns[position].kind)?,
            other => model.scorer.read_cell(&other.to_string(), columns[position].kind)?,
        };
    }
    Ok(row)
}

pub fn invariance(data: &Scored<'_>, test: &InvarianceTest) -> Checks {
    let mut random = SeededRandom::new(0, 1);
    let change = |cell: &ModelValue| {
        let ModelValue::Text(text) = cell else { return None };
        Some(ModelValue::Text(match test.change {
            TextChange::Typos => add_typo(text, &mut random),
            TextChange::Case if text.chars().any(char::is_lowercase) => text.to_uppercase(),
            TextChange::Case => text.to_lowercase(),
            TextChange::Names => swap_names(text, &test.names),
        }))
    };
    perturb(data, &test.column, test.failures_max, change, |before, after| {
        data.model.class(before) != data.model.class(after)
            || test.tolerance.is_some_and(|most| distance(before, after) > most + ROUNDING)
    })
}

pub fn direction(data: &Scored<'_>, test: &DirectionTest) -> Checks {
    data.model.positive()?;
    let change = |cell: &ModelValue| match cell {
        ModelValue::Number(number) => Some(ModelValue::Number(number + test.add)),
        _ => None,
    };
    let sign = if test.risk == RiskDirection::NotLower { 1.0 } else { -1.0 };
    perturb(data, &test.column, test.failures_max, change, |before, after| {
        sign * (data.model.risk(before) - data.model.risk(after)) > test.tolerance + ROUNDING
    })
}

/// Changes one cell of each row and compares the scores. Rows that stay equal do not count, because
/// they would hide the failures of the others.
fn perturb(
    data: &Scored<'_>,
    column: &str,
    failures_max: f64,
    mut change: impl FnMut(&ModelValue) -> Option<ModelValue>,
    fails: impl Fn(&[f32], &[f32]) -> bool,
) -> Checks {
    let column = data.model.column(column)?;
    let cells = data.rows.iter().enumerate().filter_map(|(position, row)| {
        Some((position, change(&row[column]).filter(|cell| *cell != row[column])?))
    });
    let cells: Vec<(usize, ModelValue)> = cells.collect();
    if cells.is_empty() {
        return Err("the change affects no row: check the column's type and its cells".into());
    }
    let changed = spread(&cells, CHANGED_ROWS_MAX).map(|(position, cell)| {
        let mut row = data.rows[*position].clone();
        row[column] = cell.clone();
        (*position, row)
    });
    let (positions, rows): (Vec<usize>, Vec<ModelRow>) = changed.unzip();
    let outputs = positions.into_iter().zip(data.model.scores(&rows)?);
    let failed = outputs.filter(|(position, after)| fails(&data.scores[*position], after));
    let failed: Vec<usize> = failed.map(|(position, _)| position).collect();
    Ok(vec![Check::failures("", rows.len(), &failed, failures_max)])
}

fn add_typo(text: &str, random: &mut SeededRandom) -> String {
    let mut letters: Vec<char> = text.chars().collect();
    let can_swap = |second: &usize| {
        let (left, right) = (letters[second - 1], letters[*second]);
        left != right && left.is_alphabetic() && right.is_alphabetic()
    };
    let places: Vec<usize> = (1..letters.len()).filter(can_swap).collect();
    if let Some(&second) = places.get(random.below(places.len())) {
        letters.swap(second - 1, second);
    }
    letters.into_iter().collect()
}

fn swap_names(text: &str, names: &[String]) -> String {
    let is_boundary = |character: char| !character.is_alphanumeric();
    let pieces = text.split_inclusive(is_boundary).flat_map(|piece| {
        let word = piece.trim_end_matches(is_boundary);
        let found = names.iter().position(|name| name.eq_ignore_ascii_case(word));
        [found.map_or(word, |found| &names[(found + 1) % names.len()]), &piece[word.len()..]]
    });
    pieces.collect()
}
