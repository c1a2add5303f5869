//! Strict CSV reader, the only one of the workspace.
//!
//! It reads lists, tables and data. A general CSV library accepts any bytes: it joins the rows after
//! an unclosed quote, and keeps stray quotes. Each of these leads to a wrong decision without an
//! error. This reader rejects them and reports the line and column.
//!
//! ```
//! use verdict_values::csv::{CsvOptions, CsvReader, CsvRecord};
//!
//! let text = "value,comment\nAcme,\"a, b\"\n";
//! let mut reader = CsvReader::new(text.as_bytes(), &CsvOptions::default()).unwrap();
//! assert_eq!(reader.header().get(1), Some("comment"));
//! let mut record = CsvRecord::default();
//! while reader.read(&mut record).unwrap() {
//!     assert_eq!(record.get(1), Some("a, b"));
//!     assert_eq!(record.position(1), (2, 6));
//! }
//! ```
//!
//! The grammar is RFC 4180 in UTF-8 with four additions: a byte-order mark, any of the three line
//! endings, other separators, and spaces after a closing quote. The reader skips empty lines.
//!
//! The reader is its own state machine and not a layer over the `csv` crate. The checks need the
//! bytes, quotes and positions that the crate discards, so a layer would have to parse every byte
//! twice. A property test compares both readers on texts that both accept.

use std::borrow::Cow;
use std::io::{BufRead, Chain, Cursor, Read};

use encoding_rs::Encoding;

use crate::cell::Spelling;
pub use crate::excerpt::quote_excerpt;
use crate::fault::BoundedFaults;
use crate::{Code, Fault};

mod format_detection;
mod header;
mod layout;
mod record;
mod rows;
mod scan;
mod spreadsheet_errors;

pub use header::{ExpectedColumns, check_header};
pub use layout::Layout;
pub use record::CsvRecord;
pub use rows::{CsvRow, CsvRows};
pub use spreadsheet_errors::describe_spreadsheet_error;

use scan::{Scanner, Step};

/// Number of bytes at the start that are checked for other formats.
const HEAD_BYTES: u64 = 64 << 10;

/// Limits and options for one kind of file.
#[derive(Debug, Clone)]
pub struct CsvOptions {
    /// Maximum number of columns.
    pub columns_max: usize,
    /// Maximum number of rows after the header.
    pub rows_max: u64,
    /// Maximum size of a cell in bytes.
    pub cell_bytes_max: usize,
    /// Maximum size of a row in bytes.
    pub row_bytes_max: usize,
    /// Whether to trim spaces around the text of a cell, so that a line of spaces is an empty line.
    /// Header names are always trimmed.
    pub trim: bool,
    /// Whether columns whose names begin with `#` are comments. Their names may repeat.
    pub comment_columns: bool,
    /// Whether to skip rows that contain only separators, like empty lines. Spreadsheet programs
    /// save such rows around the data. A row with a quoted cell (`""`) is never skipped.
    pub skip_blank_rows: bool,
    /// Whether another program wrote the file. It may then have a title, and columns without names.
    pub is_export: bool,
    /// Whether the header may end with separators. The caller checks the cells below them.
    pub has_trailing_separators: bool,
}

impl Default for CsvOptions {
    fn default() -> Self {
        Self {
            columns_max: 4_096,
            rows_max: 100_000_000,
            cell_bytes_max: 1 << 20,
            row_bytes_max: 16 << 20,
            trim: false,
            comment_columns: false,
            skip_blank_rows: false,
            is_export: false,
            has_trailing_separators: false,
        }
    }
}

/// One fault in a CSV text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CsvFault {
    /// Line in the text, from 1.
    pub line: u32,
    /// Column in the line in characters, from 1.
    pub column: u32,
    /// The fault and its correction.
    pub message: String,
    /// Whether the rest of the text cannot be read.
    pub is_final: bool,
    /// Whether the text exceeds the limit of rows or columns.
    pub is_limit: bool,
}

impl CsvFault {
    fn new((line, column): (u32, u32), message: impl Into<String>) -> Self {
        Self { line, column, message: message.into(), is_final: false, is_limit: false }
    }

    fn mark_final(mut self) -> Self {
        self.is_final = true;
        self
    }

    const fn mark_limit(mut self) -> Self {
        self.is_limit = true;
        self
    }

    /// Converts the fault to one with a code and a file. Too many rows or columns have their own
    /// code.
    #[must_use]
    pub fn into_fault(self, code: Code, file: &str) -> Fault {
        let code = if self.is_limit { Code::LimitExceeded } else { code };
        Fault::new(code, "", self.message).at(file, self.line, self.column)
    }
}

impl std::fmt::Display for CsvFault {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}:{}: {}", self.line, self.column, self.message)
    }
}

/// Reader of records. It stores one record at a time.
#[derive(Debug)]
pub struct CsvReader<R> {
    source: Chain<Cursor<Vec<u8>>, R>,
    scanner: Scanner,
    layout: Layout,
    header: CsvRecord,
    options: CsvOptions,
    rows: u64,
    has_ended: bool,
}

impl<R: BufRead> CsvReader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// The text has another format or encoding or is empty, or the header has an empty or repeated
    /// name.
    pub fn new(mut source: R, options: &CsvOptions) -> Result<Self, CsvFault> {
        let mut head = Vec::new();
        let read = source.by_ref().take(HEAD_BYTES).read_to_end(&mut head);
        read.map_err(|error| read_error((1, 1), &error))?;
        format_detection::reject_other_formats(&head)?;
        let layout = Layout::detect(&head, options.is_export);
        let mut start = Cursor::new(head);
        start.set_position(layout.start as u64);
        let mut reader = Self {
            source: start.chain(source),
            scanner: Scanner::new(options, layout.separator, layout.line),
            layout,
            header: CsvRecord::default(),
            options: options.clone(),
            rows: 0,
            has_ended: false,
        };
        let mut header = CsvRecord::default();
        if !reader.next_record(&mut header)? {
            let message = "the file is empty: write a first line that names the columns";
            return Err(CsvFault::new((1, 1), message).mark_final());
        }
        header.trim();
        if layout.lacks_corner {
            let names = std::mem::take(&mut header);
            header.push("", names.position(0));
            names.iter().enumerate().for_each(|(at, name)| header.push(name, names.position(at)));
        }
        header::check_names(&header, options).map_err(CsvFault::mark_final)?;
        reader.header = header;
        Ok(reader)
    }

    /// Returns the trimmed names of the columns.
    #[must_use]
    pub const fn header(&self) -> &CsvRecord {
        &self.header
    }

    /// Returns the separator, and the place of the header.
    #[must_use]
    pub const fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Reads the next row into `record` and returns `false` at the end of the text. Reading can
    /// continue after a fault that is not final.
    ///
    /// # Errors
    /// The row's first fault.
    pub fn read(&mut self, record: &mut CsvRecord) -> Result<bool, CsvFault> {
        if !self.next_record(record)? {
            return Ok(false);
        }
        self.rows += 1;
        if self.rows > self.options.rows_max {
            self.has_ended = true;
            let message =
                format!("the file has more than {} rows: split it", self.options.rows_max);
            return Err(CsvFault::new(record.position(0), message).mark_final().mark_limit());
        }
        self.check_row(record)?;
        if self.options.trim {
            record.trim();
        }
        Ok(true)
    }

    fn check_row(&self, record: &CsvRecord) -> Result<(), CsvFault> {
        let (cells, columns) = (record.len(), self.header.len());
        if cells != columns {
            return Err(CsvFault::new(record.position(0), width_message(record, columns)));
        }
        let repeats = columns > 1 && record.iter().map(str::trim).eq(self.header.iter());
        if repeats {
            let message = "the row repeats the header: remove it (were two files joined here?)";
            return Err(CsvFault::new(record.position(0), message));
        }
        Ok(())
    }

    fn next_record(&mut self, record: &mut CsvRecord) -> Result<bool, CsvFault> {
        while self.next_line(record)? {
            let may_be_skipped =
                self.options.skip_blank_rows || (self.options.trim && record.len() == 1);
            if !(may_be_skipped && record.is_blank()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn next_line(&mut self, record: &mut CsvRecord) -> Result<bool, CsvFault> {
        while !self.has_ended {
            let chunk = match self.source.fill_buf() {
                Ok(chunk) => chunk,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    self.has_ended = true;
                    return Err(read_error(self.scanner.position(), &error));
                }
            };
            let step = if chunk.is_empty() {
                self.has_ended = true;
                self.scanner.finish()
            } else {
                let (used, step) = self.scanner.feed(chunk);
                self.source.consume(used);
                step
            };
            match step {
                Step::More => {}
                Step::Record => {
                    self.scanner.take(record)?;
                    return Ok(true);
                }
                Step::Fault(fault) => {
                    self.has_ended |= fault.is_final;
                    return Err(fault);
                }
            }
        }
        Ok(false)
    }
}

fn read_error(position: (u32, u32), error: &std::io::Error) -> CsvFault {
    CsvFault::new(position, format!("the file cannot be read on: {error}")).mark_final()
}

fn width_message(record: &CsvRecord, columns: usize) -> String {
    let cells = record.len();
    let noun = |count: usize| if count == 1 { "cell" } else { "cells" };
    let begins = format!("the row has {cells} {}, the header has {columns}", noun(cells));
    let separated = [(';', "semicolons"), ('\t', "tabs"), (',', "commas")];
    let first = record.get(0).unwrap_or_default();
    match separated.iter().find(|(other, _)| cells == 1 && first.contains(*other)) {
        Some((_, name)) => {
            format!("{begins}: its cells are separated by {name}, unlike the header's")
        }
        None if columns == 1 => format!(
            "{begins}: the first line must name every column (remove a title above that line), and a \
             cell that contains a comma needs quotes"
        ),
        None if cells > columns => {
            format!("{begins}: put a cell that contains the separator in quotes")
        }
        None => format!(
            "{begins}: add the cells that are missing (an empty one also needs its separator)"
        ),
    }
}

/// A complete CSV text: its header and its rows.
#[derive(Debug, Clone, Default)]
pub struct CsvText {
    /// The names of the columns.
    pub header: CsvRecord,
    /// The rows, each as long as the header.
    pub rows: CsvRows,
    /// The spelling of each column; empty if none is known.
    pub spellings: Vec<Spelling>,
}

impl CsvText {
    /// Returns the spelling of a column.
    #[must_use]
    pub fn spelling(&self, column: usize) -> Spelling {
        self.spellings.get(column).cloned().unwrap_or_default()
    }

    /// Returns the cells of a column.
    pub fn cells(&self, column: usize) -> impl Iterator<Item = &str> {
        self.rows.iter().map(move |row| row.get(column).unwrap_or_default())
    }
}

/// Converts a text that begins with a byte-order mark to UTF-8. Other bytes stay as they are.
#[must_use]
pub fn decode_table(bytes: &[u8]) -> Cow<'_, [u8]> {
    let decode = |(encoding, mark): (&'static Encoding, usize)| {
        encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..])
    };
    match Encoding::for_bom(bytes).and_then(decode) {
        Some(Cow::Owned(text)) => text.into_bytes().into(),
        _ => bytes.into(),
    }
}

/// Reads a complete text in UTF-8, or in the encoding of its byte-order mark.
///
/// # Errors
/// Every fault, at most [`FAULTS_MAX`](crate::fault::FAULTS_MAX), and a last one with the number of
/// omitted faults.
pub fn read_csv(bytes: &[u8], options: &CsvOptions) -> Result<CsvText, Vec<CsvFault>> {
    let bytes = decode_table(bytes);
    let mut reader = CsvReader::new(&bytes[..], options).map_err(|fault| vec![fault])?;
    let mut rows = CsvRows::default();
    let mut faults = BoundedFaults::default();
    let mut record = CsvRecord::default();
    loop {
        match reader.read(&mut record) {
            // A text with a fault returns no rows.
            Ok(true) if faults.is_empty() => rows.push(&record),
            Ok(true) => {}
            Ok(false) => break,
            Err(fault) => faults.push(fault),
        }
    }
    if faults.is_empty() {
        return Ok(CsvText { header: reader.header, rows, spellings: Vec::new() });
    }
    Err(faults.finish_with(|fault, message| fault.message = message))
}

#[cfg(test)]
mod tests;
