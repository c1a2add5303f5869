//! The rows of a set as the champion reads them.

use std::collections::BTreeMap;

use verdict_config::model::{ColumnKind, ModelManifest, ModelRow, ModelScores, ModelValue};
use verdict_engines::{Model, NeuralError};
use verdict_rules::MIXED_SUFFIX;
use verdict_training::{LabelledRows, is_in_part, row_hash};

use crate::error::LearningError;
use crate::set::{SetRow, TrainingSet};

/// The largest weight of a row. Sums of squared weights stay far from an overflow.
const WEIGHT_MAX: f64 = 1e9;
/// The recent rows by default. With two labels they reach back until they have enough of each.
pub const RECENT_ROWS: usize = 5_000;
const RECENT_ROWS_OF_LABEL: usize = 300;
/// The rows that a model scores at once, which bounds the copies of their cells.
const SCORED_AT_ONCE: usize = 4_096;
/// The shares of a classifier's inputs with and without a label that no job learns.
const RESERVED_LABELS_SHARE: f64 = 0.15;
const RESERVED_ANSWERS_SHARE: f64 = 0.2;
/// The seed that selects these inputs. It is fixed, so no champion from a job has learnt them either.
const RESERVED_SEED: u64 = 0x7265_7365_7276;

/// The probability of each class, for each row.
pub type Scores = Vec<Vec<f32>>;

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
        recent_rows: Option<u64>,
        takes_young: bool,
    ) -> Result<Self, LearningError> {
        let refuse = |detail: &str| Err(LearningError::Set(format!("{detail}; build it again")));
        let columns = &set.manifest.query.columns;
        if !columns.starts_with(&champion.columns) {
            return refuse("its first columns are not those of the champion");
        }
        if set.all_rows().any(|row| row.cells.len() != columns.len()) {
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
        let is_taken = |row: &&SetRow| takes_young || !is_young(set, row);
        let rows: Vec<Row<'a>> = set.rows.iter().filter(is_taken).filter_map(read).collect();

        let recent = match recent_rows {
            Some(count) => count.try_into().unwrap_or(usize::MAX),
            None if champion.labels.len() == 2 => count_recent(&rows),
            None => RECENT_ROWS,
        };
        let recent_from = rows.len().saturating_sub(recent);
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

    /// Returns the one of two classes whose probability the flow reads. A stage may name its own.
    pub fn risk_class(&self) -> usize {
        let named =
            self.set.manifest.query.label.as_ref().and_then(|label| label.positive.as_ref());
        let position = self.champion.labels.iter().position(|label| Some(label) == named);
        position.or_else(|| self.positive_class()).unwrap_or(1)
    }

    pub fn has_text(&self) -> bool {
        has_text(self.champion)
    }

    /// Returns a model's outputs, if each has one probability for each label. The classes that a job
    /// adds have the probability 0 in the champion's outputs.
    pub fn predict(
        &self,
        model: &Model,
        rows: &[&SetRow],
    ) -> Result<Vec<ModelScores>, NeuralError> {
        // A challenger may still have its champion's definitions, so only the address tells them apart.
        let is_champion = std::ptr::eq(model.manifest(), self.champion);
        let copies = if is_champion { self.find_mixed_copies() } else { BTreeMap::new() };
        let input = |row: &&SetRow| {
            let mut cells = self.cells(row);
            for (column, copy) in &copies {
                // Rows from files have no copies.
                if !matches!(row.cells[*copy], ModelValue::Missing) {
                    cells[*column].clone_from(&row.cells[*copy]);
                }
            }
            cells
        };

        let mut outputs = Vec::with_capacity(rows.len());
        for chunk in rows.chunks(SCORED_AT_ONCE) {
            let inputs: Vec<ModelRow> = chunk.iter().map(input).collect();
            let done = outputs.len();
            outputs.extend(model.predict(&inputs).map_err(|error| error.moved_by(done))?);
        }

        let own_classes = model.manifest().labels.len();
        for output in outputs.iter_mut().filter(|output| output.scores.len() == own_classes) {
            output.scores.resize(self.classes().max(own_classes), 0.0);
        }

        let is_valid = |output: &ModelScores| {
            output.scores.len() == self.classes()
                && output.scores.iter().all(|score| (0.0..=1.0).contains(score))
        };
        match (0..rows.len()).find(|row| !outputs.get(*row).is_some_and(is_valid)) {
            None => Ok(outputs),
            Some(row) => {
                let detail = "the output is not one probability for each label".to_owned();
                Err(NeuralError::Input { row, detail })
            }
        }
    }

    /// Returns the position of the copy of each column that the champion learnt with mixed currencies.
    fn find_mixed_copies(&self) -> BTreeMap<usize, usize> {
        let manifest = &self.set.manifest;
        let mut copies = BTreeMap::new();
        for (position, column) in self.champion.columns.iter().enumerate() {
            let learnt = self.champion.definitions.get(&column.name);
            if learnt.is_some() && learnt != manifest.definitions.get(&column.name) {
                let name = format!("{}{MIXED_SUFFIX}", column.name);
                let copy = manifest.query.columns.iter().position(|copy| copy.name == name);
                copies.extend(copy.map(|copy| (position, copy)));
            }
        }
        copies
    }

    pub fn score(&self, model: &Model, rows: &[Row<'_>]) -> Result<Scores, NeuralError> {
        let stored: Vec<&SetRow> = rows.iter().map(|row| row.stored).collect();
        Ok(self.predict(model, &stored)?.into_iter().map(|output| output.scores).collect())
    }

    /// Returns the risk in each output of [`Self::predict`].
    pub fn risks(&self, outputs: &[ModelScores]) -> Vec<f64> {
        let class = self.risk_class();
        outputs.iter().map(|output| f64::from(output.scores[class])).collect()
    }

    pub fn cells(&self, row: &SetRow) -> ModelRow {
        row.cells[..self.champion.columns.len()].to_vec()
    }

    /// Returns whether a classifier's row only calibrates and measures.
    pub fn is_reserved(&self, row: &SetRow) -> bool {
        let share = if row.has_label() { RESERVED_LABELS_SHARE } else { RESERVED_ANSWERS_SHARE };
        is_in_part(row_hash(&self.cells(row), RESERVED_SEED), share)
    }

    /// Returns the cells that the champion reads.
    pub fn input(&self, row: &Row<'_>) -> ModelRow {
        self.cells(row.stored)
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

/// Returns whether a row is not mature. Only the set of a risk score has such rows.
pub fn is_young(set: &TrainingSet, row: &SetRow) -> bool {
    let query = &set.manifest.query;
    query.stage.is_some() && query.as_of.0.saturating_sub(row.at.0) < query.mature_after_ms()
}

/// Returns whether a row comes from a table of `data.files`.
pub const fn is_from_file(row: &SetRow) -> bool {
    row.at.0 == 0
}

pub fn has_text(model: &ModelManifest) -> bool {
    model.columns.iter().any(|column| column.kind == ColumnKind::Text)
}

/// Returns the number of recent rows among rows with two labels.
fn count_recent(rows: &[Row<'_>]) -> usize {
    let mut counts = [0; 2];
    let lacking = rows.iter().rev().take_while(|row| {
        counts[row.class] += 1;
        counts.iter().any(|count| *count <= RECENT_ROWS_OF_LABEL)
    });
    lacking.count().max(RECENT_ROWS)
}

/// Labels rows by their probabilities of the risk. Systematic sampling gives the expected positives.
pub fn label_by_risk<'a>(rows: &[&'a SetRow], risks: &[f64], positive: usize) -> Vec<Row<'a>> {
    let mut due = 0.5_f64;
    let mut labelled = Vec::new();
    for (&stored, risk) in rows.iter().zip(risks) {
        due += risk;
        let class = if due >= 1.0 { positive } else { usize::from(positive == 0) };
        labelled.push(Row { stored, class, weight: stored.context.traffic });
        due = due.fract();
    }
    labelled
}

pub fn total_weight(rows: &[Row<'_>]) -> f64 {
    rows.iter().map(|row| row.weight).sum()
}

/// Returns at most `count` rows at even distances.
pub fn thin<'a>(rows: &[Row<'a>], count: usize) -> Vec<Row<'a>> {
    rows.iter().step_by(rows.len().div_ceil(count).max(1)).copied().collect()
}
