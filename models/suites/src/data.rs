//! Test rows, as one model reads and scores them.

use std::collections::BTreeMap;

use verdict_config::cell::other_spellings;
use verdict_config::definition::TableDefinition;
use verdict_config::model::ModelRow;

use crate::scorer::Subject;

/// The most test rows.
pub const ROWS_MAX: usize = 100_000;
/// The most scores of one model over all rows: 64 MB.
const SCORES_MAX: usize = 16_000_000;
/// The most distinct labels. The confusion matrix has their square.
const CLASSES_MAX: usize = 4_096;

/// Returns the cells of a column.
pub(crate) fn cells<'a>(table: &'a TableDefinition, name: &str) -> Result<Vec<&'a str>, String> {
    let position = table.columns.iter().position(|column| column == name);
    let position = position.ok_or_else(|| format!("the table has no column {name:?}: add it"))?;
    Ok(table.rows.iter().map(|row| row.get(position).map_or("", String::as_str)).collect())
}

/// Reads the columns of a model from a table.
pub(crate) fn read_rows(
    model: Subject<'_>,
    table: &TableDefinition,
) -> Result<Vec<ModelRow>, String> {
    let most = ROWS_MAX.min(SCORES_MAX / model.manifest().labels.len().max(1));
    if !(1..=most).contains(&table.rows.len()) {
        return Err(format!("the table has {} rows: give 1 to {most}", table.rows.len()));
    }
    let mut rows = vec![ModelRow::new(); table.rows.len()];
    for column in &model.manifest().columns {
        for (position, cell) in cells(table, &column.name)?.into_iter().enumerate() {
            let locate = |error| format!("row {}, column {:?}: {error}", position + 1, column.name);
            rows[position].push(model.scorer.read_cell(cell, column.kind).map_err(locate)?);
        }
    }
    Ok(rows)
}

/// Rows with the outputs of one model. All lists have the table's length.
pub(crate) struct Scored<'a> {
    pub model: Subject<'a>,
    pub table: &'a TableDefinition,
    pub rows: &'a [ModelRow],
    pub scores: Vec<Vec<f32>>,
    pub risks: Vec<f64>,
    pub predicted: Vec<u32>,
    /// The true classes. Labels that the model lacks follow its own.
    pub truth: Result<Vec<u32>, String>,
}

impl<'a> Scored<'a> {
    pub fn new(
        model: Subject<'a>,
        table: &'a TableDefinition,
        rows: &'a [ModelRow],
        label: Option<&str>,
    ) -> Result<Self, String> {
        let scores = model.scores(rows)?;
        let label = label.ok_or_else(|| "name the column of labels".to_owned());
        Ok(Self {
            risks: scores.iter().map(|scores| model.risk(scores)).collect(),
            predicted: scores.iter().map(|scores| model.class(scores) as u32).collect(),
            truth: label.and_then(|label| read_truth(model, &cells(table, label)?)),
            model,
            table,
            rows,
            scores,
        })
    }

    /// Returns whether each row is truly positive.
    pub fn positives(&self) -> Result<Vec<bool>, String> {
        let positive = self.model.positive()? as u32;
        Ok(self.truth.as_ref()?.iter().map(|class| *class == positive).collect())
    }

    /// Returns a number above every true and every predicted class.
    pub fn classes(&self) -> usize {
        let all = self.truth.iter().flatten().chain(&self.predicted);
        all.max().map_or(0, |class| *class as usize + 1)
    }
}

fn read_truth(model: Subject<'_>, labels: &[&str]) -> Result<Vec<u32>, String> {
    if model.is_anomaly() {
        return read_anomalies(model.manifest().positive_label.as_deref(), labels);
    }
    let known = &model.manifest().labels;
    let mut classes: BTreeMap<&str, u32> = known.iter().map(String::as_str).zip(0..).collect();
    // With two labels, a third one would count as negative without notice.
    let most = if known.len() == 2 { 2 } else { CLASSES_MAX };
    let mut truth = Vec::new();
    for (row, label) in labels.iter().map(|label| label.trim()).enumerate() {
        let next = classes.len() as u32;
        let learnt = |text: &str| known.iter().find(|known| *known == text).map(String::as_str);
        let spelt = learnt(label).or_else(|| other_spellings(label).find_map(|it| learnt(&it)));
        truth.push(*classes.entry(spelt.unwrap_or(label)).or_insert(next));
        if label.is_empty() || classes.len() > most {
            return Err(format!("row {}: {label:?} is no label of the model", row + 1));
        }
    }
    Ok(truth)
}

/// Reads two labels. The positive one is the model's, or else the rarer one.
fn read_anomalies(positive: Option<&str>, labels: &[&str]) -> Result<Vec<u32>, String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    labels.iter().for_each(|label| *counts.entry(label.trim()).or_default() += 1);
    if counts.len() != 2 {
        return Err(format!("an anomaly model needs two labels, and there are {}", counts.len()));
    }
    let rarer = counts.iter().rev().min_by_key(|(_, count)| **count).map(|(label, _)| *label);
    let positive = positive.filter(|label| counts.contains_key(label)).or(rarer);
    Ok(labels.iter().map(|label| u32::from(Some(label.trim()) == positive)).collect())
}

/// Returns at most `most` items at equal distances, so that a sorted file gives a fair sample.
pub(crate) fn spread<T>(items: &[T], most: usize) -> impl Iterator<Item = &T> {
    items.iter().step_by(items.len().div_ceil(most).max(1))
}
