//! Counts of the categories that a model has not learnt. Such a row gets a score without an error,
//! so only a count shows that the data has changed.

use std::collections::BTreeMap;

use verdict_config::csv::quote_excerpt;
use verdict_config::model::ModelRow;

use super::Model;

/// Share of unknown categories in a column from which it gets a warning.
const UNKNOWN_SHARE_HIGH: f64 = 0.05;

/// Returns whether so many rows with an unknown category in one column deserve a warning.
#[must_use]
pub fn is_unknown_share_high(unknown: usize, rows: usize) -> bool {
    unknown as f64 >= UNKNOWN_SHARE_HIGH * rows as f64
}

/// The unknown categories of one model's rows. It contains values of the rows, so it is for the
/// owner of a file and not for a log.
#[derive(Debug, Clone, Default)]
pub struct CategoryTally {
    rows: usize,
    /// By the position of the column.
    columns: BTreeMap<usize, UnknownInColumn>,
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
        self.rows += 1;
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

    /// Returns a sentence for each column with unknown categories, and whether their share is high.
    pub fn notes(&self) -> impl Iterator<Item = (String, bool)> {
        let rows = self.rows;
        self.columns.values().map(move |UnknownInColumn { name, count, first }| {
            let text = format!(
                "{count} of {rows} rows have a category in `{name}` that the model has not learnt, such as {first}."
            );
            (text, is_unknown_share_high(*count, rows))
        })
    }
}
