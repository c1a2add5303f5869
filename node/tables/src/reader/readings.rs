//! Columns that are read otherwise than they are written: joined with others, or with other words.
//!
//! A row keeps its own cells for the files that copy them. The cells as they are read follow those.

use serde_json::{Map, Value as Json};
use verdict_values::csv::CsvRecord;

use super::TableReader;
use crate::Row;

/// The way to read a column.
#[derive(Debug, Clone, Default)]
pub struct Reading {
    /// The name by which callers ask for it.
    pub name: String,
    /// The columns whose cells it joins, such as a date and a time. With none, it is ignored.
    pub columns: Vec<usize>,
    /// Texts in lower case, each with its replacement.
    pub words: Vec<(String, String)>,
}

impl Reading {
    /// Returns the cell of a row.
    #[must_use]
    pub fn text(&self, cells: &CsvRecord) -> String {
        let parts = self.columns.iter().filter_map(|column| cells.get(*column)).map(str::trim);
        let mut parts: Vec<&str> = parts.take_while(|part| !part.is_empty()).collect();

        // Spreadsheets and data frames write a date with the time of midnight.
        if let [date, clock, ..] = &mut parts[..]
            && clock.starts_with(|first: char| first.is_ascii_digit())
            && let Some((day, _)) = date.split_once("00:00:00")
        {
            *date = day.trim_end_matches(['T', ' ']);
        }

        let text = parts.join(" ");
        let lower = text.to_lowercase();
        let found = self.words.iter().find(|(word, _)| *word == lower);
        found.map_or(text, |(_, replacement)| replacement.clone())
    }
}

impl TableReader {
    /// Sets the reading of a column for all further rows.
    pub fn set_reading(&mut self, reading: Reading) {
        self.readings.retain(|known| known.name != reading.name);
        self.readings.push(reading);
    }

    /// Returns the reading of a column, if it has one.
    #[must_use]
    pub fn reading(&self, name: &str) -> Option<&Reading> {
        self.readings.iter().find(|reading| reading.name == name)
    }

    /// Returns whether a reading takes the cells of a column.
    #[must_use]
    pub fn is_in_reading(&self, name: &str) -> bool {
        let mut columns = self.readings.iter().flat_map(|reading| &reading.columns);
        columns.any(|column| self.header().get(*column) == Some(name))
    }

    /// Returns the position in a row of a column's cell as it is read.
    #[must_use]
    pub fn position_of(&self, name: &str) -> Option<usize> {
        match self.readings.iter().position(|reading| reading.name == name) {
            Some(position) => Some(self.header().len() + position),
            None => self.header().find_column(name),
        }
    }

    /// Returns the first of some names that a column has. Without any, the case does not matter.
    #[must_use]
    pub fn find_name(&self, names: &[&str]) -> Option<&str> {
        let exact = |name: &&str| self.header().iter().find(|own| own == name);
        let similar = |name: &&str| self.header().iter().find(|own| own.eq_ignore_ascii_case(name));
        names.iter().find_map(exact).or_else(|| names.iter().find_map(similar))
    }

    /// Returns a row as an object, with its cells as they are read.
    #[must_use]
    pub fn object_of(&self, row: &Row) -> Map<String, Json> {
        let mut object = row.to_object(self.header());
        for (reading, cell) in self.readings.iter().zip(row.cells.iter().skip(self.header().len()))
        {
            object.insert(reading.name.clone(), cell.into());
        }
        object
    }

    /// Makes a member of JSON rows an attachment: it is no column, and stays in [`Row::typed`].
    pub fn detach(&mut self, name: &str) {
        let Some(position) = self.header().find_column(name).filter(|_| self.text.1) else {
            return;
        };

        let mut header = CsvRecord::default();
        for column in self.header().iter().filter(|column| *column != name) {
            header.push(column, (1, 1));
        }

        self.survey.header = header;
        self.survey.evidence.remove(position);
        self.survey.spellings.remove(position);
        self.fields.remove(position);
        self.has_attachment = true;
    }

    /// Returns whether rows have a member that is no column.
    #[must_use]
    pub const fn has_attachment(&self) -> bool {
        self.has_attachment
    }
}
