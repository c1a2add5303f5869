//! The rows of a set as the champion reads them.

use std::collections::BTreeMap;

use verdict_config::model::{ModelManifest, ModelRow};
use verdict_training::LabelledRows;

use crate::error::LearningError;
use crate::set::{SetRow, TrainingSet};

/// The largest weight of a row. Sums of squared weights stay far from an overflow.
const WEIGHT_MAX: f64 = 1e9;

/// A row whose label the champion has.
#[derive(Debug, Clone, Copy)]
pub struct Row<'a> {
    pub stored: &'a SetRow,
    /// The position of the label among the champion's.
    pub class: usize,
    /// The weight in the set, or the corrected one of a replayed row.
    pub weight: f64,
}

/// A valid set, divided into old and recent rows.
#[derive(Debug)]
pub struct Table<'a> {
    pub set: &'a TrainingSet,
    pub champion: &'a ModelManifest,
    /// The rows with a label of the champion, in time order.
    pub rows: Vec<Row<'a>>,
    /// The position of the first recent row.
    pub recent_from: usize,
}

impl<'a> Table<'a> {
    /// Validates a set. The newest `recent_rows` usable rows are recent.
    pub fn new(
        set: &'a TrainingSet,
        champion: &'a ModelManifest,
        recent_rows: u64,
    ) -> Result<Self, LearningError> {
        let refuse = |detail: &str| Err(LearningError::Set(format!("{detail}; build it again")));
        let columns = &set.manifest.query.columns;
        if !columns.starts_with(&champion.columns) {
            return refuse("its first columns are not those of the champion");
        }
        if set.rows.iter().any(|row| row.cells.len() != columns.len()) {
            return refuse("a row does not have one cell for each column");
        }
        if !set.rows.iter().all(|row| row.weight > 0.0 && row.weight <= WEIGHT_MAX) {
            return refuse("the weight of a row is not above 0 and at most 1e9");
        }
        if !set.rows.is_sorted_by_key(|row| row.at) {
            return refuse("its rows are not in time order");
        }
        let classes: BTreeMap<&String, usize> = champion.labels.iter().zip(0..).collect();
        let read = |stored: &'a SetRow| {
            Some(Row { stored, class: *classes.get(&stored.label)?, weight: stored.weight })
        };
        let rows: Vec<Row<'a>> = set.rows.iter().filter_map(read).collect();
        let recent_from = rows.len().saturating_sub(recent_rows.try_into().unwrap_or(usize::MAX));
        // Rows from files have the time 0. They are old, however few the others are.
        let recent_from = recent_from.max(rows.partition_point(|row| row.stored.at.0 == 0));
        Ok(Self { set, champion, rows, recent_from })
    }

    pub fn old(&self) -> &[Row<'a>] {
        &self.rows[..self.recent_from]
    }

    pub fn recent(&self) -> &[Row<'a>] {
        &self.rows[self.recent_from..]
    }

    pub fn classes(&self) -> usize {
        self.champion.labels.len()
    }

    /// Returns the class whose probability is the risk, if the champion has one.
    pub fn positive_class(&self) -> Option<usize> {
        let is_positive = |label| Some(label) == self.champion.positive_label.as_ref();
        self.champion.labels.iter().position(is_positive).or((self.classes() == 2).then_some(1))
    }

    /// Returns the cells that the champion reads.
    pub fn input(&self, row: &Row<'_>) -> ModelRow {
        row.stored.cells[..self.champion.columns.len()].to_vec()
    }

    pub fn inputs(&self, rows: &[Row<'_>]) -> Vec<ModelRow> {
        rows.iter().map(|row| self.input(row)).collect()
    }

    /// Returns rows in the form of the trainers.
    pub fn labelled(&self, rows: &[Row<'_>]) -> LabelledRows {
        LabelledRows {
            rows: self.inputs(rows),
            labels: rows.iter().map(|row| row.class as u32).collect(),
            weights: rows.iter().map(|row| row.weight).collect(),
        }
    }

    /// Returns the number of rows of each class.
    pub fn counts(&self, rows: &[Row<'_>]) -> Vec<u64> {
        let mut counts = vec![0; self.classes()];
        rows.iter().for_each(|row| counts[row.class] += 1);
        counts
    }

    /// Returns each class's share of the weight; all 0 without rows.
    pub fn shares(&self, rows: &[Row<'_>]) -> Vec<f64> {
        let (mut shares, total) = (vec![0.0; self.classes()], total_weight(rows));
        rows.iter().for_each(|row| shares[row.class] += row.weight / total);
        shares
    }
}

pub fn total_weight(rows: &[Row<'_>]) -> f64 {
    rows.iter().map(|row| row.weight).sum()
}

/// Returns at most `count` rows at even distances.
pub fn thin<'a>(rows: &[Row<'a>], count: usize) -> Vec<Row<'a>> {
    rows.iter().step_by(rows.len().div_ceil(count).max(1)).copied().collect()
}
