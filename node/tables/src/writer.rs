//! The writer of rows as CSV, JSON lines or Parquet.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek, Write};
use std::path::Path;

use serde_json::{Map, Value as Json};

use crate::Row;
use crate::json::cell_text;
use crate::parquet_files::{self, ColumnType};

/// The format of written rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// CSV with commas, in UTF-8.
    Csv,
    /// One JSON object a line.
    JsonLines,
    /// Parquet with snappy.
    Parquet,
}

impl Format {
    /// Returns the format for the ending of a file's name. Other endings are CSV.
    #[must_use]
    pub fn of_path(path: &Path) -> Self {
        match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
            Some("jsonl" | "ndjson" | "json") => Self::JsonLines,
            Some("parquet") => Self::Parquet,
            _ => Self::Csv,
        }
    }
}

enum Sink {
    Csv(Box<csv::Writer<File>>),
    JsonLines(BufWriter<File>),
    /// The types of the columns are known only at the end, so the rows wait in a temporary file.
    Parquet {
        waiting: BufWriter<File>,
        types: Vec<ColumnType>,
        file: File,
    },
}

/// Keeps a spreadsheet from running a cell. A number with a sign is no formula.
fn keep_as_text(cell: &mut Json) {
    if let Json::String(text) = cell
        && text.trim_start().starts_with(['=', '+', '-', '@'])
        && text.trim().parse::<f64>().is_err()
    {
        text.insert(0, '\'');
    }
}

/// Writer of a table that may be larger than the memory.
pub struct TableWriter {
    columns: Vec<String>,
    sink: Sink,
    guards_copies: bool,
}

impl TableWriter {
    /// Starts a table.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn new(file: File, format: Format, columns: Vec<String>) -> io::Result<Self> {
        let sink = match format {
            Format::Csv => {
                let mut writer = csv::Writer::from_writer(file);
                writer.write_record(&columns)?;
                Sink::Csv(Box::new(writer))
            }
            Format::JsonLines => Sink::JsonLines(BufWriter::new(file)),
            Format::Parquet => {
                let types = vec![ColumnType::Empty; columns.len()];
                Sink::Parquet { waiting: BufWriter::new(tempfile::tempfile()?), types, file }
            }
        };
        Ok(Self { columns, sink, guards_copies: false })
    }

    /// Sets whether copied cells are kept from running in a spreadsheet, as added ones are in CSV.
    #[must_use]
    pub fn guarding_copies(self, guards_copies: bool) -> Self {
        Self { guards_copies, ..self }
    }

    /// Returns whether cells are texts, which keep every digit of a decimal.
    #[must_use]
    pub const fn is_csv(&self) -> bool {
        matches!(self.sink, Sink::Csv(_))
    }

    /// Adds a row of cells that are copied from the input, and of cells that the command adds.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write_with(
        &mut self,
        mut row: Map<String, Json>,
        added: impl Iterator<Item = (String, Json)>,
    ) -> io::Result<()> {
        if self.guards_copies {
            row.values_mut().for_each(keep_as_text);
        }
        for (name, mut cell) in added {
            if self.is_csv() {
                keep_as_text(&mut cell);
            }
            row.insert(name, cell);
        }
        self.write(&row)
    }

    /// Does what [`Self::write_with`] does, where the columns are those of the row and then `added`.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write_after(&mut self, row: Row, added: Vec<Json>) -> io::Result<()> {
        let (Sink::Csv(writer), false) = (&mut self.sink, self.guards_copies) else {
            let mut names = self.columns.iter().cloned();
            let cells: Vec<_> = row.cells.iter().zip(names.by_ref()).collect();
            let given = cells.into_iter().filter(|(cell, _)| !cell.is_empty());
            let copied = row
                .typed
                .unwrap_or_else(|| given.map(|(cell, name)| (name, cell.into())).collect());
            let added: Vec<_> = names.zip(added).collect();
            return self.write_with(copied, added.into_iter());
        };
        row.cells.iter().try_for_each(|cell| writer.write_field(cell))?;
        let mut digits = Vec::with_capacity(32);
        for mut cell in added {
            keep_as_text(&mut cell);
            if let Json::Number(number) = &cell {
                digits.clear();
                serde_json::to_writer(&mut digits, number)?;
                writer.write_field(&digits)?;
            } else {
                writer.write_field(&*cell_text(&cell))?;
            }
        }
        Ok(writer.write_record(None::<&[u8]>)?)
    }

    /// Adds a row.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write(&mut self, row: &Map<String, Json>) -> io::Result<()> {
        let cells = self.columns.iter().map(|name| row.get(name).unwrap_or(&Json::Null));
        let lines = match &mut self.sink {
            Sink::Csv(writer) => {
                cells.map(cell_text).try_for_each(|cell| writer.write_field(&*cell))?;
                return Ok(writer.write_record(None::<&[u8]>)?);
            }
            Sink::JsonLines(lines) => lines,
            Sink::Parquet { waiting, types, .. } => {
                types.iter_mut().zip(cells).for_each(|(kind, cell)| kind.widen(cell));
                waiting
            }
        };
        serde_json::to_writer(&mut *lines, row)?;
        lines.write_all(b"\n")
    }

    /// Completes the file.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn finish(self) -> io::Result<()> {
        match self.sink {
            Sink::Csv(mut writer) => writer.flush(),
            Sink::JsonLines(mut lines) => lines.flush(),
            Sink::Parquet { waiting, types, file } => {
                let mut waiting = waiting.into_inner()?;
                waiting.rewind()?;
                let columns: Vec<_> = self.columns.iter().zip(types).collect();
                parquet_files::from_json_lines(BufReader::new(waiting), &columns, file)
            }
        }
    }
}
