//! The rows of a file of events, read one at a time, and their conversion to events.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use indicatif::ProgressBar;
use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};
use verdict_api::ImportedEvent;
use verdict_config::csv::{CsvOptions, CsvReader, CsvRecord, quote_excerpt};
use verdict_config::definition::FlowDefinition;
use verdict_config::{Code, Fault, TimestampMs};

use super::EventsArgs;
use crate::data::typed_value;
use crate::output::as_text;
use crate::{Failure, data};

/// Maximum length of a line of JSON in bytes.
const LINE_BYTES_MAX: u64 = 16 << 20;
/// Maximum names of ignored columns in a report. Each line of JSON may have other ones.
const IGNORED_MAX: usize = 4_096;

type Row = Map<String, Json>;
/// A line's number, and its row or its fault.
type NumberedRow = (u32, Result<Row, Fault>);

enum Source {
    Csv(Box<CsvReader<BufReader<Arc<File>>>>),
    JsonLines { lines: BufReader<Arc<File>>, line: u32 },
}

/// Reader of a file that may be larger than the memory.
pub struct RowReader {
    path: PathBuf,
    file: Arc<File>,
    source: Source,
    first: Option<NumberedRow>,
    /// The header of CSV, or the members of the first line of JSON.
    columns: Vec<String>,
    bar: ProgressBar,
}

impl RowReader {
    pub fn open(path: &Path) -> Result<Self, Failure> {
        let file = File::open(path).map_err(|error| Failure::new(data::unreadable(path, &error)));
        let file = Arc::new(file?);
        let lines = BufReader::new(Arc::clone(&file));
        let source = if data::is_json_lines(path) {
            Source::JsonLines { lines, line: 0 }
        } else {
            let options = CsvOptions { skip_blank_rows: true, ..CsvOptions::default() };
            Source::Csv(Box::new(CsvReader::new(lines, &options).map_err(|fault| {
                let name = path.display().to_string();
                Failure::Faults(vec![fault.into_fault(Code::InvalidSyntax, &name)])
            })?))
        };
        let (path, bar) = (path.to_owned(), ProgressBar::hidden());
        let mut reader = Self { path, file, source, first: None, columns: Vec::new(), bar };
        reader.first = reader.read()?;
        reader.columns = match (&reader.source, &reader.first) {
            (Source::Csv(csv), _) => csv.header().iter().map(str::to_owned).collect(),
            (_, Some((_, Ok(row)))) => row.keys().cloned().collect(),
            (_, Some((_, Err(fault)))) => return Err(Failure::Faults(vec![fault.clone()])),
            (_, None) => return Err(Failure::new(format!("{} is empty", reader.path.display()))),
        };
        Ok(reader)
    }

    /// Returns the size of the file in bytes.
    pub fn bytes(&self) -> u64 {
        self.file.metadata().map_or(0, |metadata| metadata.len())
    }

    /// Shows the bytes that have been read.
    pub fn report_to(&mut self, bar: ProgressBar) {
        self.bar = bar;
    }

    /// Returns a cell of the first row.
    pub fn first_text(&self, column: &str) -> Option<String> {
        self.first.as_ref()?.1.as_ref().ok()?.get(column).map(as_text)
    }

    /// Returns the next row. Fails if the rest of the file cannot be read.
    pub fn read(&mut self) -> Result<Option<NumberedRow>, Failure> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        if !self.bar.is_hidden() {
            self.bar.set_position((&*self.file).stream_position().unwrap_or(0));
        }
        match &mut self.source {
            Source::Csv(csv) => read_csv_row(csv, &self.path),
            Source::JsonLines { lines, line } => read_json_row(lines, line, &self.path),
        }
    }
}

fn read_csv_row(
    csv: &mut CsvReader<impl BufRead>,
    path: &Path,
) -> Result<Option<NumberedRow>, Failure> {
    let mut record = CsvRecord::default();
    match csv.read(&mut record) {
        Ok(false) => Ok(None),
        Ok(true) => {
            let cells = csv.header().iter().zip(record.iter()).filter(|(_, cell)| !cell.is_empty());
            let row = cells.map(|(column, cell)| (column.to_owned(), Json::from(cell))).collect();
            Ok(Some((record.line(), Ok(row))))
        }
        Err(fault) => {
            let (line, is_final) = (fault.line, fault.is_final);
            let fault = fault.into_fault(Code::InvalidSyntax, &path.display().to_string());
            if is_final { Err(Failure::Faults(vec![fault])) } else { Ok(Some((line, Err(fault)))) }
        }
    }
}

fn read_json_row(
    lines: &mut impl BufRead,
    line: &mut u32,
    path: &Path,
) -> Result<Option<NumberedRow>, Failure> {
    loop {
        let mut text = Vec::new();
        let read = lines.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut text);
        *line = line.saturating_add(1);
        match read.map_err(|error| Failure::new(data::unreadable(path, &error)))? as u64 {
            0 => return Ok(None),
            LINE_BYTES_MAX => {
                let place = format!("{}:{line}", path.display());
                return Err(Failure::new(format!("{place}: write one JSON object a line")));
            }
            _ => {}
        }
        let row = match data::parse_records(path, &text) {
            Ok(mut records) => records.rows.pop().map(|mut row| {
                // Requests and exported decisions have their fields below `input`.
                if let Some(Json::Object(input)) = row.get("input").cloned() {
                    row.retain(|name, _| name != "input");
                    row.extend(input);
                }
                Ok(row)
            }),
            Err(Failure::Faults(mut faults)) => {
                faults.pop().map(|fault| Err(Fault { line: Some(*line), ..fault }))
            }
            Err(other) => return Err(other),
        };
        if let Some(row) = row {
            return Ok(Some((*line, row)));
        }
    }
}

/// The meaning of a file's columns.
pub struct Converter {
    flow: String,
    definition: FlowDefinition,
    time: String,
    id: Option<String>,
    outcome: Option<String>,
    label: Option<String>,
    label_time: Option<String>,
    /// Number of earlier rows with the same time and input. Each of them is an event of its own.
    seen: HashMap<[u8; 16], u32>,
    /// Columns without a meaning.
    pub ignored: BTreeSet<String>,
}

impl Converter {
    pub fn new(
        arguments: &EventsArgs,
        flow: &str,
        definition: FlowDefinition,
        reader: &RowReader,
    ) -> Result<Self, Failure> {
        let (file, is_csv) = (reader.path.display(), matches!(reader.source, Source::Csv(_)));
        let has = |name: &str| reader.columns.iter().any(|column| column == name);
        let listed = reader.columns.join(", ");
        let choose = |given: &Option<String>, default: &str| match given {
            Some(name) if is_csv && !has(name) => {
                Err(Failure::new(format!("{file} has no column `{name}`: name one of {listed}")))
            }
            Some(name) => Ok(Some(name.clone())),
            None => Ok((!definition.fields.contains_key(default)).then(|| default.to_owned())),
        };
        let found = ["as_of", "at", "time", "timestamp"].into_iter().find(|name| has(name));
        let time =
            arguments.time.clone().or_else(|| found.map(str::to_owned)).ok_or_else(|| {
                Failure::new(format!(
                    "{file} has no column `as_of`: name one of {listed} with --time"
                ))
            })?;
        choose(&arguments.time, "")?;
        if !definition.fields.keys().any(|name| has(name)) {
            let fields: Vec<&str> = definition.fields.keys().map(String::as_str).collect();
            return Err(Failure::new(format!(
                "no column of {file} is a field of the flow {flow}: name the columns {}",
                fields.join(", ")
            )));
        }
        let mut converter = Self {
            flow: flow.to_owned(),
            time,
            id: choose(&arguments.id, "request_id")?,
            outcome: choose(&arguments.outcome, "outcome")?,
            label: choose(&arguments.label, "label")?,
            label_time: choose(&arguments.label_time, "labelled_at")?,
            definition,
            seen: HashMap::new(),
            ignored: BTreeSet::new(),
        };
        converter.note_ignored(&reader.columns);
        Ok(converter)
    }

    fn note_ignored<'a>(&mut self, columns: impl IntoIterator<Item = &'a String>) {
        for column in columns {
            let named = [&self.id, &self.outcome, &self.label, &self.label_time];
            let is_used = self.definition.fields.contains_key(column)
                || *column == self.time
                || column == "flow"
                || named.into_iter().flatten().any(|name| name == column);
            if !is_used && self.ignored.len() < IGNORED_MAX {
                self.ignored.insert(column.clone());
            }
        }
    }

    /// Returns the event of a row. The node checks the fields.
    pub fn convert(&mut self, row: &Row) -> Result<ImportedEvent, Fault> {
        self.note_ignored(row.keys());
        let cell = |column: &Option<String>| {
            let (name, value) = row.get_key_value(column.as_ref()?)?;
            (!value.is_null()).then_some((name.as_str(), value))
        };
        let other_flow = row.get("flow").map(as_text).filter(|flow| *flow != self.flow);
        if let Some(other) = other_flow.filter(|_| !self.definition.fields.contains_key("flow")) {
            let message =
                format!("the row is of the flow {}: import it apart", quote_excerpt(&other));
            return Err(Fault::new(Code::InvalidValue, "flow", message));
        }
        let at = read_time((self.time.as_str(), row.get(&self.time).unwrap_or(&Json::from(""))))?;
        let outcome = cell(&self.outcome).map(|(name, value)| {
            serde_json::from_value(as_text(value).trim().to_lowercase().into()).map_err(|_| {
                let message = format!(
                    "{} is no outcome: write approve, challenge, review, decline or block",
                    quote_excerpt(&as_text(value))
                );
                Fault::new(Code::InvalidValue, name, message)
            })
        });
        let (outcome, labelled_at) =
            (outcome.transpose()?, cell(&self.label_time).map(read_time).transpose()?);
        let label = cell(&self.label).map(|(_, value)| value.clone());
        let typed = self.definition.fields.iter().filter_map(|(name, field)| {
            Some((name.clone(), typed_value(field, row.get(name)?))).filter(|it| !it.1.is_null())
        });
        let input: Row = typed.collect();
        let id = match cell(&self.id) {
            Some((_, id)) => as_text(id),
            None => self.id_of_content(row),
        };
        Ok(ImportedEvent { id, at, input, outcome, label, labelled_at })
    }

    /// Returns an id from the cells of a row. It depends neither on the order of the rows and columns
    /// nor on the flow's fields, so a later import finds the same id.
    fn id_of_content(&mut self, row: &Row) -> String {
        let later = [&self.outcome, &self.label, &self.label_time];
        let is_later = |column: &String| later.into_iter().flatten().any(|name| name == column);
        let cells = row.iter().filter(|(column, _)| !is_later(column));
        let cells: BTreeSet<_> = cells.map(|(column, value)| (column, as_text(value))).collect();
        let mut hash = [0; 16];
        hash.copy_from_slice(&Sha256::digest(serde_json::to_vec(&cells).unwrap_or_default())[..16]);
        let number = self.seen.entry(hash).or_default();
        *number += 1;
        format!("{}-{number}", hex::encode(hash))
    }
}

fn read_time((column, value): (&str, &Json)) -> Result<TimestampMs, Fault> {
    let time = TimestampMs::parse(as_text(value).trim());
    time.map_err(|message| Fault::new(Code::InvalidValue, column, message))
}
