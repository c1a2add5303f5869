//! One pass over the rows of CSV or JSON lines.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek};
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_values::Code;
use verdict_values::csv::{CsvFault, CsvOptions, CsvReader, CsvRecord};

use crate::json;

/// A row as its file has it.
#[derive(Debug, Clone, Default)]
pub struct Row {
    /// The text of each column.
    pub cells: CsvRecord,
    /// The values with their types, if the format has types.
    pub typed: Option<Map<String, Json>>,
    /// The line of the row, from 1. In a JSON list and in Parquet it is the number of the row.
    pub line: u32,
}

impl Row {
    /// Returns the row as an object. The cells of CSV are strings, and empty ones are left out.
    #[must_use]
    pub fn to_object(&self, header: &CsvRecord) -> Map<String, Json> {
        self.typed.clone().unwrap_or_else(|| {
            let given = header.iter().zip(self.cells.iter()).filter(|(_, cell)| !cell.is_empty());
            given.map(|(name, cell)| (name.to_owned(), cell.into())).collect()
        })
    }

    pub(crate) fn is_blank(&self) -> bool {
        self.typed.is_none() && self.cells.is_blank()
    }
}

pub enum Rows {
    Csv(Box<CsvReader<BufReader<Arc<File>>>>),
    Json { lines: BufReader<Arc<File>>, line: u32 },
}

pub fn options() -> CsvOptions {
    CsvOptions { is_export: true, ..CsvOptions::default() }
}

fn fault(line: u32, column: usize, message: String, is_final: bool) -> CsvFault {
    let column = u32::try_from(column).unwrap_or(u32::MAX).max(1);
    CsvFault { line, column, message, is_final, is_limit: false }
}

/// Returns the fault for a table that exceeds a limit.
pub fn beyond_limit(line: u32, message: String) -> CsvFault {
    CsvFault { is_limit: true, ..fault(line, 1, message, true) }
}

/// The code of faults in the form of a table.
pub const CODE: Code = Code::InvalidSyntax;

impl Rows {
    /// Starts at the beginning of the file.
    pub fn new(file: &Arc<File>, is_json: bool) -> Result<Self, CsvFault> {
        let mut lines = BufReader::with_capacity(64 << 10, Arc::clone(file));
        lines.rewind().map_err(|error| fault(1, 1, error.to_string(), true))?;
        Ok(match is_json {
            true => Self::Json { lines, line: 0 },
            false => Self::Csv(Box::new(CsvReader::new(lines, &options())?)),
        })
    }

    /// Reads the next row, and returns `false` at the end. A row of JSON gets no `cells`.
    pub fn read(&mut self, row: &mut Row) -> Result<bool, CsvFault> {
        let (lines, line) = match self {
            Self::Csv(csv) => loop {
                row.cells.truncate(0);
                let read = csv.read(&mut row.cells);
                row.line = row.cells.line();
                // A line of spaces, or of another number of separators, is an empty line.
                if read.is_ok() || row.cells.is_empty() || !row.is_blank() {
                    return read;
                }
            },
            Self::Json { lines, line } => (lines, line),
        };
        let bytes_max = options().row_bytes_max;
        loop {
            let mut text = Vec::new();
            *line = line.saturating_add(1);
            let read = lines.by_ref().take(bytes_max as u64).read_until(b'\n', &mut text);
            match read.map_err(|error| fault(*line, 1, error.to_string(), true))? {
                0 => return Ok(false),
                bytes if bytes == bytes_max => {
                    let message = format!(
                        "a row has at most {bytes_max} bytes: write one JSON object a line"
                    );
                    return Err(beyond_limit(*line, message));
                }
                _ => {}
            }
            let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&text);
            if !text.trim_ascii().is_empty() {
                let parsed = json::parse_line(text);
                row.typed = Some(parsed.map_err(|(at, message)| fault(*line, at, message, false))?);
                row.line = *line;
                return Ok(true);
            }
        }
    }
}
