//! The rows of a file of events, read one at a time, and their conversion to events.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};
use verdict_api::ImportedEvent;
use verdict_config::cell::{Spelling, is_missing, parse_label, without_point_zero};
use verdict_config::csv::quote_excerpt;
use verdict_config::definition::FlowDefinition;
use verdict_config::{Code, Fault, FieldType, TimestampMs};
use verdict_history_files::TIME_COLUMNS;
use verdict_history_files::description::FileDescription;
use verdict_tables::TableReader;

use crate::Failure;
use crate::history::{Chronicle, read_chronicle};
use crate::output::{Output, as_text};
use crate::tables::{self, FieldReader};

/// Maximum names of ignored columns in a report. Each `input` may have other ones.
const IGNORED_MAX: usize = 4_096;

type Row = Map<String, Json>;
/// A line's number, and its row or its fault.
type NumberedRow = (u32, Result<Row, Fault>);

/// Reader of rows whose fields may stand below `input`, as in requests and exported decisions.
pub struct RowReader {
    pub table: TableReader,
    first: Option<NumberedRow>,
    /// The columns of the table, and the fields of the first row.
    pub columns: Vec<String>,
}

impl RowReader {
    pub fn new(table: TableReader) -> Result<Self, Failure> {
        let mut reader = Self { columns: tables::columns(table.header()), table, first: None };
        reader.first = reader.read();
        match &reader.first {
            Some((_, Ok(row))) => {
                reader.columns.retain(|name| name != "input" || row.contains_key(name));
                let more: Vec<String> =
                    row.keys().filter(|it| !reader.columns.contains(it)).cloned().collect();
                reader.columns.extend(more);
            }
            Some((_, Err(fault))) if reader.columns.is_empty() => {
                return Err(vec![fault.clone()].into());
            }
            Some(_) | None => {}
        }
        Ok(reader)
    }

    /// Reads the times and ids of all rows, unless they stand below `input`. Call it before the first row.
    pub fn read_chronicle(
        &mut self,
        time: &str,
        id: Option<&str>,
        has_line_items: bool,
        output: &Output,
    ) -> Result<Option<Chronicle>, Failure> {
        let has = |name: &str| self.table.header().find_column(name).is_some();
        let id = id.filter(|id| has(id));
        if !has(time) {
            return Ok(None);
        }
        read_chronicle(self.restart(), time, id, has_line_items, output).map(Some)
    }

    /// Returns the table for a pass that rewinds it.
    pub fn restart(&mut self) -> &mut TableReader {
        self.first = None;
        &mut self.table
    }

    /// Returns a cell of the first row.
    pub fn first_text(&self, column: &str) -> Option<String> {
        self.first.as_ref()?.1.as_ref().ok()?.get(column).map(as_text)
    }

    /// Returns the next row.
    pub fn read(&mut self) -> Option<NumberedRow> {
        if let Some(first) = self.first.take() {
            return Some(first);
        }
        let (line, mut row) = match self.table.read()? {
            Ok(row) => (row.line, self.table.object_of(&row)),
            Err(fault) => return Some((fault.line.unwrap_or(1), Err(fault))),
        };
        if let Some(Json::Object(input)) = row.get("input").cloned() {
            row.retain(|name, _| name != "input");
            row.extend(input);
        }
        Some((line, Ok(row)))
    }
}

/// The meaning of a file's columns.
pub struct Converter {
    flow: String,
    definition: FlowDefinition,
    fields: FieldReader,
    /// The columns that fields read, or that the flow ignores on purpose.
    read: Vec<String>,
    pub chronicle: Option<Chronicle>,
    /// Whether no option has named the column `id`, which earlier releases then ignored.
    is_id_found: bool,
    /// The spellings of `time` and of `label_time`.
    spellings: [Spelling; 2],
    time: String,
    id: Option<String>,
    outcome: Option<String>,
    label: Option<String>,
    label_time: Option<String>,
    ids: ContentIds,
    /// Columns without a meaning.
    pub ignored: BTreeSet<String>,
    /// Whether any row had a label.
    pub has_labels: bool,
}

impl Converter {
    pub fn new(
        named: &FileDescription,
        flow: &str,
        definition: FlowDefinition,
        keys: &[String],
        reader: &mut RowReader,
        output: &Output,
    ) -> Result<Self, Failure> {
        reader.table.name_columns(&definition.fields);
        let file = reader.table.name().to_owned();
        let columns = reader.columns.clone();
        let has = |name: &str| columns.iter().any(|column| column == name);
        let listed = reader.columns.join(", ");
        let choose = |given: &Option<String>, default: &str| match given {
            Some(name) if !has(name) => {
                Err(Failure::new(format!("{file} has no column `{name}`: name one of {listed}")))
            }
            Some(name) => Ok(Some(name.clone())),
            None => Ok((!definition.fields.contains_key(default)).then(|| default.to_owned())),
        };
        let found = TIME_COLUMNS
            .into_iter()
            .find(|name| has(name))
            .or(reader.table.find_name(&TIME_COLUMNS));
        let time =
            named.time.first().cloned().or_else(|| found.map(str::to_owned)).ok_or_else(|| {
                Failure::new(format!(
                    "{file} has no column `as_of`: name one of {listed} with --time"
                ))
            })?;
        choose(&named.time.first().cloned(), "")?;
        let column_of = |name: &String| reader.table.column_of(name).unwrap_or(name).to_owned();
        let mut read: Vec<String> = definition.fields.keys().map(column_of).collect();
        if !read.iter().any(|name| has(name)) {
            let fields: Vec<&str> = definition.fields.keys().map(String::as_str).collect();
            return Err(Failure::new(format!(
                "no column of {file} is a field of the flow {flow}: name the columns {}",
                fields.join(", ")
            )));
        }
        let label_time = choose(&named.label_time, "labelled_at")?;
        let spellings = [&time, label_time.as_deref().unwrap_or_default()].map(|name| {
            tables::note_zone(&reader.table, name, output);
            reader.table.spelling(name)
        });
        let is_id_found = named.id.is_none() && !has("request_id") && has("id");
        let mut id = choose(&named.id, if is_id_found { "id" } else { "request_id" })?;
        let chronicle = reader.read_chronicle(&time, id.as_deref(), named.line_items, output)?;
        read.extend(named.time.iter().cloned());
        read.extend(columns.iter().filter(|name| definition.ignores_column(name)).cloned());
        id.take_if(|_| is_id_found && chronicle.as_ref().is_none_or(|it| !it.has_ids));
        let mut converter = Self {
            read,
            chronicle,
            is_id_found,
            fields: tables::field_reader(&definition, keys, &reader.table, output),
            spellings,
            flow: flow.to_owned(),
            time,
            id,
            outcome: choose(&named.outcome, "outcome")?,
            label: choose(&named.label, "label")?,
            label_time,
            definition,
            ids: ContentIds::default(),
            ignored: BTreeSet::new(),
            has_labels: false,
        };
        converter.note_ignored(&reader.columns);
        Ok(converter)
    }

    fn note_ignored<'a>(&mut self, columns: impl IntoIterator<Item = &'a String>) {
        for column in columns {
            let named = [&self.id, &self.outcome, &self.label, &self.label_time];
            let is_used = self.read.contains(column)
                || *column == self.time
                || column == "flow"
                || named.into_iter().flatten().any(|name| name == column);
            if !is_used && self.ignored.len() < IGNORED_MAX {
                self.ignored.insert(column.clone());
            }
        }
    }

    /// Returns the event of a row. The node checks the fields.
    pub fn convert(&mut self, line: u32, row: &Row) -> Result<ImportedEvent, Fault> {
        self.note_ignored(row.keys());
        let cell = |column: &Option<String>| {
            let (name, value) = row.get_key_value(column.as_ref()?)?;
            let is_absent = value.as_str().is_some_and(is_missing);
            (!value.is_null() && !is_absent).then_some((name.as_str(), value))
        };
        let other_flow = row.get("flow").map(as_text).filter(|flow| *flow != self.flow);
        if let Some(other) = other_flow.filter(|_| !self.definition.fields.contains_key("flow")) {
            let message =
                format!("the row is of the flow {}: import it apart", quote_excerpt(&other));
            return Err(Fault::new(Code::InvalidValue, "flow", message));
        }
        let time = row.get(&self.time).map(as_text).unwrap_or_default();
        let at = match &self.chronicle {
            Some(chronicle) => chronicle.time_at(line, &time),
            None => self.spellings[0].time(&time),
        };
        let at = at.map_err(|message| Fault::new(Code::InvalidValue, &self.time, message))?;
        let outcome = cell(&self.outcome).map(|(name, value)| {
            serde_json::from_value(as_text(value).trim().to_lowercase().into()).map_err(|_| {
                let message = format!(
                    "{} is no outcome: write approve, challenge, review, decline or block",
                    quote_excerpt(&as_text(value))
                );
                Fault::new(Code::InvalidValue, name, message)
            })
        });
        let (outcome, labelled_at) = (
            outcome.transpose()?,
            cell(&self.label_time).map(|cell| read_time(cell, &self.spellings[1])).transpose()?,
        );
        let label = cell(&self.label)
            .map(|(_, value)| parse_label(&as_text(value)).map_or(value.clone(), Json::from));
        let input = self.fields.input(row)?;
        let (id, alias) = match cell(&self.id) {
            // The alias is the id that an earlier release has stored.
            Some((_, id)) if self.is_id_found => (read_id(id), Some(self.id_of_cells(row))),
            Some((_, id)) => (read_id(id), Some(as_text(id)).filter(|it| *it != read_id(id))),
            None => (self.ids.of_values(&self.definition, at, &input), Some(self.id_of_cells(row))),
        };
        self.has_labels |= label.is_some();
        Ok(ImportedEvent { id, alias, at, input, outcome, label, labelled_at })
    }

    /// Returns an id from all cells. It stays the same when the flow gets another field, and release
    /// 39e9d03b stored it.
    fn id_of_cells(&mut self, row: &Row) -> String {
        let later = [&self.outcome, &self.label, &self.label_time];
        let is_later = |column: &String| later.into_iter().flatten().any(|name| name == column);
        let cells = row.iter().filter(|(column, _)| !is_later(column));
        let cells: BTreeSet<_> = cells.map(|(column, value)| (column, as_text(value))).collect();
        self.ids.count(&serde_json::to_vec(&cells).unwrap_or_default())
    }
}

/// The source of ids for rows that have none.
#[derive(Default)]
pub struct ContentIds {
    /// Number of earlier rows with the same time and input. Each of them is an event of its own.
    seen: HashMap<[u8; 16], u32>,
}

impl ContentIds {
    /// Returns an id from what the flow reads. Other columns and spellings do not change it.
    pub fn of_values(&mut self, flow: &FlowDefinition, at: TimestampMs, input: &Row) -> String {
        let plain = |name: &str, value: &Json| {
            let text = as_text(value);
            match flow.fields.get(name).map(|field| field.field_type) {
                Some(FieldType::Int | FieldType::Float | FieldType::Decimal) => {
                    text.parse::<f64>().map_or(text, |it| it.to_string())
                }
                Some(FieldType::Time) => {
                    TimestampMs::parse(&text).map_or(text, |it| it.to_string())
                }
                _ => text,
            }
        };
        let values: BTreeSet<_> =
            input.iter().map(|(name, value)| (name, plain(name, value))).collect();
        self.count(&serde_json::to_vec(&(at, values)).unwrap_or_default())
    }

    /// Returns the hash of a content, with the number of its occurrence in the file.
    fn count(&mut self, content: &[u8]) -> String {
        let mut hash = [0; 16];
        hash.copy_from_slice(&Sha256::digest(content)[..16]);
        let number = self.seen.entry(hash).or_default();
        *number += 1;
        format!("{}-{number}", hex::encode(hash))
    }
}

/// Returns an id as an application sends it.
pub fn read_id(cell: &Json) -> String {
    without_point_zero(as_text(cell).trim()).to_owned()
}

pub fn read_time(
    (column, value): (&str, &Json),
    spelling: &Spelling,
) -> Result<TimestampMs, Fault> {
    let time = spelling.time(&as_text(value));
    time.map_err(|message| Fault::new(Code::InvalidValue, column, message))
}
