//! The writer of rows as CSV, JSON lines or Parquet.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek, Write};
use std::path::Path;

use serde_json::{Map, Value as Json};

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

/// Writer of a table that may be larger than the memory.
pub struct TableWriter {
    columns: Vec<String>,
    sink: Sink,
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
        Ok(Self { columns, sink })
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
