//! Counts of what a model could not read in its rows: cut texts and unknown categories.

use std::collections::BTreeMap;

use verdict_config::csv::quote_excerpt;
use verdict_config::model::ModelRow;
use verdict_engines::{Lane, Model, PreparedRow};

use crate::output::Output;

/// Share of unknown categories in a column from which its note is a warning.
const UNKNOWN_SHARE_HIGH: f64 = 0.05;

/// What the rows so far have shown.
pub struct RowTally<'m> {
    model: &'m Model,
    /// Number of rows.
    pub rows: usize,
    /// Number of rows with a text that is too long for the model's encoder.
    pub cut: usize,
    /// For each column, the number of unknown categories and the first one.
    unknown: BTreeMap<usize, (usize, String)>,
}

impl<'m> RowTally<'m> {
    pub const fn new(model: &'m Model) -> Self {
        Self { model, rows: 0, cut: 0, unknown: BTreeMap::new() }
    }

    pub fn add(&mut self, rows: &[ModelRow]) {
        self.rows += rows.len();
        if self.model.lane() != Lane::Small {
            let prepared = rows.iter().filter_map(|row| self.model.prepare(row).ok());
            self.cut += prepared.filter(PreparedRow::is_cut).count();
        }
        for (column, text) in rows.iter().flat_map(|row| self.model.unknown_categories(row)) {
            self.unknown.entry(column).or_insert_with(|| (0, quote_excerpt(text))).0 += 1;
        }
    }

    /// Returns the number of unknown categories by the name of their column.
    pub fn unknown_by_column(&self) -> BTreeMap<&str, usize> {
        self.unknown.iter().map(|(column, (count, _))| (self.name(*column), *count)).collect()
    }

    fn name(&self, column: usize) -> &str {
        &self.model.manifest().columns[column].name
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
        for (column, (count, first)) in &self.unknown {
            let text = format!(
                "{count} of {rows} rows have a category in `{}` that the model has not learnt, such as {first}.",
                self.name(*column)
            );
            if *count as f64 >= UNKNOWN_SHARE_HIGH * rows as f64 {
                output.warn(text)
            } else {
                output.note(text)
            }
        }
    }
}
