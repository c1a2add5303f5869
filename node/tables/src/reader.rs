//! The reader of a table: a survey of the whole file, and then its rows.

mod readings;
mod survey;

use std::fs::File;
use std::io::{Read, Seek};
use std::sync::Arc;

use verdict_values::cell::{Spelling, SpellingEvidence};
use verdict_values::csv::{CsvFault, CsvRecord, CsvText};
use verdict_values::{Fault, Faults, Field};

use crate::rows::{CODE, Row, Rows};
use crate::{Progress, json, unpack};
pub use readings::Reading;
use survey::Survey;

/// Choices for reading a table.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// What the user says about numbers and times. The cells settle the rest.
    pub spelling: Spelling,
    /// The sheet of a spreadsheet.
    pub sheet: Option<String>,
    /// The encoding of a text without a byte-order mark, if it is not UTF-8.
    pub encoding: Option<&'static encoding_rs::Encoding>,
    /// Whether a row without any value is a row, so that each line gets a result.
    pub keeps_blank_rows: bool,
    /// Whether a faulty row is returned by [`TableReader::read`], and does not refuse the file.
    pub passes_faults: bool,
}

/// Reader of a table that may be larger than the memory.
pub struct TableReader {
    name: String,
    survey: Survey,
    /// The field that stands for each column.
    fields: Vec<String>,
    readings: Vec<Reading>,
    /// The fields that name their columns themselves, with the positions of these.
    aliases: Vec<(String, usize)>,
    has_attachment: bool,
    rows: Rows,
    /// The unpacked file, and whether it is JSON.
    text: (Arc<File>, bool),
    keeps_blank_rows: bool,
    /// In a table of one column: the row that was read ahead, and the next line without a result.
    ahead: Option<Row>,
    next_line: u32,
}

impl TableReader {
    /// Surveys a file. `name` stands in the faults.
    ///
    /// # Errors
    /// The faults of the file, with their lines.
    pub fn open(
        mut file: File,
        name: &str,
        options: &ReadOptions,
        progress: Progress<'_>,
    ) -> Result<Self, Faults> {
        let is_stream = !file.metadata().is_ok_and(|it| it.is_file()) || file.rewind().is_err();
        if is_stream {
            return Self::from_stream(file, name, options, progress);
        }
        let mut notes = Vec::new();
        let text = unpack::unpack(file, options.sheet.as_deref(), options.encoding, &mut notes);
        let text = text.map_err(|fault| in_file(fault, name))?;
        let (file, is_json) = (Arc::new(text.file), text.is_json);
        let placed = |faults: Vec<CsvFault>| -> Faults {
            faults.into_iter().map(|fault| fault.into_fault(CODE, name)).collect()
        };
        let survey = Survey::new(&file, is_json, options, notes, progress).map_err(placed)?;
        let rows = Rows::new(&file, is_json).map_err(|fault| placed(vec![fault]))?;
        let (name, next_line) = (name.to_owned(), survey.header.line().saturating_add(1));
        let keeps_blank_rows = options.keeps_blank_rows;
        Ok(Self {
            name,
            fields: crate::field_names(&survey.header.iter().collect::<Vec<_>>()),
            survey,
            rows,
            text: (file, is_json),
            keeps_blank_rows,
            readings: Vec::new(),
            aliases: Vec::new(),
            has_attachment: false,
            ahead: None,
            next_line,
        })
    }

    /// Does what [`Self::open`] does, for standard input or a pipe.
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub fn from_stream(
        mut stream: impl Read,
        name: &str,
        options: &ReadOptions,
        progress: Progress<'_>,
    ) -> Result<Self, Faults> {
        let file =
            unpack::copy(&mut stream as &mut dyn Read).map_err(|fault| in_file(fault, name))?;
        Self::open(file, name, options, progress)
    }

    /// Starts again at the first row.
    ///
    /// # Errors
    /// The file can no longer be read.
    pub fn rewind(&mut self) -> Result<(), Fault> {
        self.rows =
            Rows::new(&self.text.0, self.text.1).map_err(|it| it.into_fault(CODE, &self.name))?;
        (self.ahead, self.next_line) = (None, self.header().line().saturating_add(1));
        Ok(())
    }

    /// Returns the name of the file in faults.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the names of the columns.
    #[must_use]
    pub const fn header(&self) -> &CsvRecord {
        &self.survey.header
    }

    /// Returns each column with the name of the field that stands for it.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.header().iter().zip(self.fields.iter().map(String::as_str))
    }

    /// Returns the column that a field reads.
    #[must_use]
    pub fn column_of(&self, field: &str) -> Option<&str> {
        if let Some((_, column)) = self.aliases.iter().find(|(name, _)| name == field) {
            return self.header().get(*column);
        }
        self.fields().find(|(column, own)| *column == field || *own == field).map(|it| it.0)
    }

    /// Lets each field read the column that it names, if the table has that.
    pub fn name_columns<'a>(&mut self, fields: impl IntoIterator<Item = (&'a String, &'a Field)>) {
        let alias = |(name, field): (&String, &Field)| {
            Some((name.clone(), self.header().find_column(field.column.as_ref()?)?))
        };
        self.aliases = fields.into_iter().filter_map(alias).collect();
    }

    /// Returns the spelling of each column.
    #[must_use]
    pub fn spellings(&self) -> &[Spelling] {
        &self.survey.spellings
    }

    /// Returns the spelling of a column by its name.
    #[must_use]
    pub fn spelling(&self, name: &str) -> Spelling {
        let source = || self.reading(name)?.columns.first().copied();
        let column = self.header().find_column(name).or_else(source);
        let found = column.and_then(|at| self.spellings().get(at));
        found.cloned().unwrap_or_default()
    }

    /// Returns the number of rows with values.
    #[must_use]
    pub const fn rows(&self) -> u64 {
        self.survey.rows
    }

    /// Returns what the reader has skipped or assumed, as sentences without a full stop.
    #[must_use]
    pub fn notes(&self) -> &[String] {
        &self.survey.notes
    }

    /// Returns what the reader assumes about the times of a column.
    #[must_use]
    pub fn time_notes(&self, name: &str) -> Vec<String> {
        let (evidence, spelling) = (self.evidence(name), self.spelling(name));
        // The parts of a time are the date, the time of day unless the date has it, and the zone.
        let parts = self.reading(name).map_or(1, |reading| reading.columns.len());
        let lacks_zone = parts == if evidence.lacks_zone { 1 } else { 2 };
        let notes = [
            (
                lacks_zone && spelling.zone.is_none(),
                "times without a zone, which are read as UTC: --time-zone sets another",
            ),
            (
                spelling.has_compact_times && spelling.steps.is_none(),
                "compact times, which are read as year, month, day, hour, minute and second",
            ),
            (evidence.has_short_years, "years of two digits, which are read as 1950 to 2049"),
        ];
        let applying = notes.into_iter().filter(|(applies, _)| *applies);
        applying.map(|(_, note)| format!("column `{name}` has {note}")).collect()
    }

    /// Returns what the cells of a column show.
    #[must_use]
    pub fn evidence(&self, name: &str) -> SpellingEvidence {
        let found = self.header().find_column(name).and_then(|at| self.survey.evidence.get(at));
        found.copied().unwrap_or_default()
    }

    /// Returns the next row or its fault, or `None` at the end.
    pub fn read(&mut self) -> Option<Result<Row, Fault>> {
        let row = match self.ahead.take().map(Ok).or_else(|| self.read_line())? {
            Ok(row) => row,
            Err(fault) => return Some(Err(fault.into_fault(CODE, &self.name))),
        };
        if !self.keeps_blank_rows || self.header().len() > 1 || row.typed.is_some() {
            return Some(Ok(row));
        }
        // With one column, a row without a value is an empty line.
        let line = self.next_line;
        if line < row.line {
            (self.next_line, self.ahead) = (line + 1, Some(row));
            let mut cells = CsvRecord::default();
            cells.push("", (line, 1));
            return Some(Ok(Row { cells, typed: None, line }));
        }
        let text = row.cells.get(0).unwrap_or_default().replace("\r\n", "\n");
        self.next_line = row.line.saturating_add(text.split(['\r', '\n']).count() as u32);
        Some(Ok(row))
    }

    fn read_line(&mut self) -> Option<Result<Row, CsvFault>> {
        let mut row = Row::default();
        loop {
            let read = self.rows.read(&mut row);
            let line = read.as_ref().map_or_else(|fault| fault.line, |_| row.line);
            if read == Ok(false) || line >= self.survey.end_line {
                return None;
            }
            if let Err(fault) = read {
                return Some(Err(fault));
            }
            if self.keeps_blank_rows || !row.is_blank() {
                break;
            }
        }
        if let Some(typed) = &row.typed {
            for name in self.survey.header.iter() {
                row.cells
                    .push(&typed.get(name).map(json::cell_text).unwrap_or_default(), (row.line, 1));
            }
        }
        row.cells.truncate(self.survey.header.len());
        for reading in &self.readings {
            let text = reading.text(&row.cells);
            row.cells.push(&text, (row.line, 1));
        }
        Some(Ok(row))
    }

    /// Returns the next rows, at most `count`. It returns none at the end.
    ///
    /// # Errors
    /// The fault of a row.
    pub fn read_rows(&mut self, count: usize) -> Result<Vec<Row>, Faults> {
        std::iter::from_fn(|| self.read())
            .take(count)
            .collect::<Result<_, _>>()
            .map_err(|fault| vec![fault])
    }

    /// Returns a table of this file's columns without rows.
    #[must_use]
    pub fn empty_table(&self) -> CsvText {
        CsvText {
            header: self.header().clone(),
            spellings: self.spellings().to_vec(),
            ..CsvText::default()
        }
    }

    /// Returns the texts of all further rows.
    ///
    /// # Errors
    /// The fault of a row, or more than `rows_max` rows.
    pub fn read_all(&mut self, rows_max: u64) -> Result<CsvText, Faults> {
        if self.rows() > rows_max {
            let message = format!("the file has more than {rows_max} rows: split it");
            return Err(vec![crate::rows::beyond_limit(1, message).into_fault(CODE, &self.name)]);
        }
        let mut table = self.empty_table();
        while let Some(row) = self.read() {
            table.rows.push(&row.map_err(|fault| vec![fault])?.cells);
        }
        Ok(table)
    }
}

fn in_file(fault: Fault, name: &str) -> Faults {
    vec![Fault { file: Some(name.to_owned()), ..fault }]
}
