//! A column that an option names, with the spelling of its cells.

use siphasher::sip128::SipHasher13;
use verdict_config::cell::{Spelling, is_missing, without_point_zero};
use verdict_config::{Code, Fault, TimestampMs};
use verdict_tables::{Row, TableReader};

/// A column that an option names.
pub(crate) struct Column {
    pub name: String,
    position: usize,
    pub spelling: Spelling,
    /// Whether a node has recorded the cells.
    is_recorded: bool,
}

impl Column {
    pub fn find(table: &TableReader, name: &str) -> Option<Self> {
        let position = table.position_of(name)?;
        let is_recorded = table.is_recorded();
        Some(Self { name: name.to_owned(), position, spelling: table.spelling(name), is_recorded })
    }

    pub fn require(table: &TableReader, name: &str, content: &str) -> Result<Self, Fault> {
        Self::find(table, name).ok_or_else(|| {
            let names: Vec<&str> = table.header().iter().take(40).collect();
            let message = format!(
                "there is no column `{name}` with {content}: the file has {}",
                names.join(", ")
            );
            Fault::new(Code::MissingKey, "", message).at(
                table.name(),
                table.header().line().max(1),
                1,
            )
        })
    }

    pub fn text<'r>(&self, row: &'r Row) -> Option<&'r str> {
        row.cells.get(self.position).map(str::trim).filter(|text| !text.is_empty())
    }

    /// Returns the text of a cell, unless it means "no value".
    pub fn value<'r>(&self, row: &'r Row) -> Option<&'r str> {
        self.text(row).filter(|text| !is_missing(text))
    }

    /// Returns the text of a cell with its spaces.
    pub fn exact_text<'r>(&self, row: &'r Row) -> Option<&'r str> {
        row.cells.get(self.position).filter(|text| !text.is_empty())
    }

    /// Returns the id of a decision as it is compared. A recorded id gets no clean-up.
    pub fn id<'r>(&self, row: &'r Row) -> Option<&'r str> {
        self.recorded_text(row).or_else(|| self.value(row).map(without_point_zero))
    }

    /// Returns the exact text of a cell, if a node has recorded it.
    pub fn recorded_text<'r>(&self, row: &'r Row) -> Option<&'r str> {
        self.exact_text(row).filter(|_| self.is_recorded)
    }

    pub fn time(&self, row: &Row) -> Result<TimestampMs, String> {
        self.spelling.time(self.text(row).ok_or("the row has no time")?)
    }

    pub fn fault(&self, table: &TableReader, row: &Row, code: Code, message: String) -> Fault {
        Fault::new(code, &self.name, message).at(table.name(), row.line, 1)
    }
}

/// Returns the key of an id.
pub fn key_of(id: &str) -> u128 {
    exact_key_of(without_point_zero(id))
}

/// Returns the key of an id that needs no further clean-up.
pub fn exact_key_of(id: &str) -> u128 {
    SipHasher13::new().hash(id.as_bytes()).as_u128()
}
