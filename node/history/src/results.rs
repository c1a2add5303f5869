//! The file with a row for each decision, in the order of the input.

use serde_json::Value as Json;
use verdict_config::{Fault, Value};
use verdict_tables::TableWriter;

use crate::sorter::{self, Sorter};
use crate::{History, HistoryRow, disk_fault};

/// Writer of the input's columns and of added ones.
pub struct ResultFile<'w> {
    writer: &'w mut TableWriter,
    /// The rows so far, if they come in another order than the input had.
    sorter: Option<Sorter>,
    /// The number of the input's columns.
    width: usize,
}

/// Returns the cell of a value in a format with types.
pub(crate) fn typed_cell(value: &Value) -> Json {
    if matches!(value, Value::Decimal(_)) { value.as_f64().into() } else { value.to_json() }
}

impl<'w> ResultFile<'w> {
    /// Starts the rows of a history.
    pub fn new(writer: &'w mut TableWriter, history: &History) -> Self {
        let width = history.table().header().len();
        Self { writer, width, sorter: (!history.is_in_order()).then(Sorter::default) }
    }

    /// Returns the cell of a value. A decimal keeps its digits in CSV, and is a float elsewhere.
    #[must_use]
    pub fn cell(&self, value: Option<&Value>) -> Json {
        let convert = if self.writer.is_csv() { Value::to_json } else { typed_cell };
        value.map(convert).unwrap_or_default()
    }

    /// Adds a row.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write(&mut self, mut row: HistoryRow, added: Vec<Json>) -> Result<(), Fault> {
        row.row.cells.truncate(self.width);
        let written = match &mut self.sorter {
            Some(sorter) => sorter::encode(row.number.to_be_bytes().into(), &row.row, &added)
                .and_then(|record| sorter.push(record)),
            None => self.writer.write_after(row.row, added),
        };
        written.map_err(disk_fault)
    }

    /// Writes the rows that had to wait.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn finish(self) -> Result<(), Fault> {
        let Some(sorter) = self.sorter else { return Ok(()) };
        let mut sorted = sorter.finish().map_err(disk_fault)?;
        while let Some(record) = sorted.next().map_err(disk_fault)? {
            let (row, added) = sorter::decode(&record).map_err(disk_fault)?;
            self.writer.write_after(row, added).map_err(disk_fault)?;
        }
        Ok(())
    }
}
