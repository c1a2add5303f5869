//! Counts of what a model could not read in its rows: cut texts, unknown categories and outlying
//! numbers.

use std::collections::BTreeMap;

use verdict_config::model::ModelRow;
use verdict_engines::model::CategoryTally;
use verdict_engines::{Lane, Model, PreparedRow};

use crate::output::Output;

/// What the rows so far have shown.
pub struct RowTally<'m> {
    model: &'m Model,
    /// Number of rows.
    pub rows: usize,
    /// Number of rows with a text that is too long for the model's encoder.
    pub cut: usize,
    categories: CategoryTally,
}

impl<'m> RowTally<'m> {
    pub fn new(model: &'m Model) -> Self {
        Self { model, rows: 0, cut: 0, categories: CategoryTally::default() }
    }

    pub fn add(&mut self, rows: &[ModelRow]) {
        self.rows += rows.len();
        if self.model.lane() != Lane::Small {
            let prepared = rows.iter().filter_map(|row| self.model.prepare(row).ok());
            self.cut += prepared.filter(PreparedRow::is_cut).count();
        }
        rows.iter().for_each(|row| self.categories.add(self.model, row));
    }

    /// Returns the number of unknown categories by the name of their column.
    pub fn unknown_by_column(&self) -> BTreeMap<String, usize> {
        self.categories.by_column()
    }

    /// Returns the count of numbers far outside the learnt range by the name of their column.
    pub fn outside_by_column(&self) -> BTreeMap<String, usize> {
        self.categories.outside_by_column()
    }

    /// Prints the counts.
    pub fn warn(&self, output: &Output) {
        let (cut, rows) = (self.cut, self.rows);
        if cut > 0 {
            output.warn(format!(
                "The encoder cut the text in {cut} of {rows} rows. It reads more if it is imported with \
                 --max-tokens or --windows."
            ));
        }
        for (text, is_high) in self.categories.notes() {
            if is_high { output.warn(text) } else { output.note(text) }
        }
    }
}
