//! Counts of the categories and numbers that a model has not learnt. Such a row gets a score without
//! an error, so only a count shows that the data has changed.

use std::collections::BTreeMap;

use verdict_config::csv::quote_excerpt;
use verdict_config::model::ModelRow;

use super::{LearntRange, Model, is_outside_share_high};

/// Share of unknown categories in a column from which it gets a warning.
const UNKNOWN_SHARE_HIGH: f64 = 0.05;

/// Returns whether so many rows with an unknown category in one column deserve a warning.
#[must_use]
pub fn is_unknown_share_high(unknown: usize, rows: usize) -> bool {
    unknown as f64 >= UNKNOWN_SHARE_HIGH * rows as f64
}

/// The unknown categories and the outlying numbers of one model's rows. It contains values of the
/// rows, so it is for the owner of a file and not for a log.
#[derive(Debug, Clone, Default)]
pub struct CategoryTally {
    rows: usize,
    /// By the position of the column.
    columns: BTreeMap<usize, UnknownInColumn>,
    numbers: Vec<NumbersInColumn>,
}

#[derive(Debug, Clone)]
struct NumbersInColumn {
    name: String,
    range: LearntRange,
    count: usize,
    outside: usize,
    /// The first number outside. One beyond all training rows replaces one that is not.
    example: Option<f64>,
}

impl NumbersInColumn {
    fn add(&mut self, row: &ModelRow) {
        let value = self.range.cell(row);
        self.count += usize::from(value.is_some());
        if self.range.excludes(row) {
            self.outside += 1;
            self.example = self.example.filter(|it| !self.range.has_seen(*it)).or(value);
        }
    }

    /// Returns nothing for a tail like that of the training data.
    fn note(&self) -> Option<(String, bool)> {
        let Self { name, range, count, outside, .. } = self;
        let is_high = is_outside_share_high(*outside, *count);
        let example = self.example.filter(|it| is_high || !range.has_seen(*it))?;
        let show = |[low, high]: [f64; 2]| format!("{} to {}", low as f32, high as f32);
        let learnt = match range.whole {
            Some(whole) if whole == range.usual => show(whole),
            Some(whole) => format!("{}, mostly {}", show(whole), show(range.usual)),
            None => format!("mostly {}", show(range.usual)),
        };
        let advice = if is_high { " Check the unit of the column." } else { "" };
        let text = format!(
            "{outside} of {count} numbers in `{name}` are far outside the range that the model has \
             learnt ({learnt}), such as {example}.{advice}"
        );
        Some((text, is_high))
    }
}

#[derive(Debug, Clone)]
struct UnknownInColumn {
    name: String,
    count: usize,
    first: String,
}

impl CategoryTally {
    /// Counts a row.
    pub fn add(&mut self, model: &Model, row: &ModelRow) {
        if self.rows == 0 {
            let start = |range: LearntRange| {
                let name = model.manifest.columns[range.column].name.clone();
                NumbersInColumn { name, range, count: 0, outside: 0, example: None }
            };
            self.numbers = LearntRange::of_model(&model.manifest).into_iter().map(start).collect();
        }
        self.rows += 1;
        self.numbers.iter_mut().for_each(|column| column.add(row));
        for (column, text) in model.unknown_categories(row) {
            let first = || UnknownInColumn {
                name: model.manifest.columns[column].name.clone(),
                count: 0,
                first: quote_excerpt(text),
            };
            self.columns.entry(column).or_insert_with(first).count += 1;
        }
    }

    /// Returns the number of unknown categories by the name of their column.
    #[must_use]
    pub fn by_column(&self) -> BTreeMap<String, usize> {
        self.columns.values().map(|column| (column.name.clone(), column.count)).collect()
    }

    /// Returns the count of numbers far outside the learnt range, for each column that has a note.
    #[must_use]
    pub fn outside_by_column(&self) -> BTreeMap<String, usize> {
        let noted = self.numbers.iter().filter(|column| column.note().is_some());
        noted.map(|column| (column.name.clone(), column.outside)).collect()
    }

    /// Returns a sentence for each column with unknown categories or outlying numbers, and whether
    /// their share is high.
    pub fn notes(&self) -> impl Iterator<Item = (String, bool)> {
        let rows = self.rows;
        let categories = self.columns.values().map(move |UnknownInColumn { name, count, first }| {
            let text = format!(
                "{count} of {rows} rows have a category in `{name}` that the model has not learnt, such as {first}."
            );
            (text, is_unknown_share_high(*count, rows))
        });
        categories.chain(self.numbers.iter().filter_map(NumbersInColumn::note))
    }
}
