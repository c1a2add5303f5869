//! Conversion of a table's cells to the fields of a flow.

use serde_json::{Map, Value as Json};
pub use verdict_values::cell::plain_time;
use verdict_values::cell::{Spelling, SpellingEvidence, typed_text, typed_value};
use verdict_values::{Code, Fault, FieldType};

use crate::records::unescape;
use crate::{Row, TableReader};

struct Field {
    name: String,
    field_type: FieldType,
    spelling: Spelling,
    /// The name and the position of its column.
    source: String,
    column: Option<usize>,
    /// What the column shows, if the field is a text that is a key.
    key: Option<SpellingEvidence>,
    /// Whether a node has recorded the values.
    is_recorded: bool,
}

impl Field {
    fn read_cell(&self, cell: &str) -> Result<Json, String> {
        if self.is_recorded { self.read_text(&unescape(cell)) } else { self.read_text(cell) }
    }

    fn read_text(&self, text: &str) -> Result<Json, String> {
        if self.is_recorded && matches!(self.field_type, FieldType::Symbol | FieldType::String) {
            return Ok(text.into());
        }

        match &self.key {
            Some(evidence) => Ok(evidence.key(text).into()),
            None => typed_text(self.field_type, text, &self.spelling),
        }
    }

    fn read(&self, value: &Json) -> Result<Json, String> {
        match value {
            Json::String(text) => self.read_text(text),
            Json::Number(number) if self.key.is_some() => self.read_text(&number.to_string()),
            _ => typed_value(self.field_type, value, &self.spelling),
        }
    }
}

/// The fields of a flow, each with the spelling of its column. Invalid values stay strings, so that
/// the flow reports them.
pub struct Fields(Vec<Field>);

impl Fields {
    /// Finds the columns of fields. The fields `keys` get the spelling that an application sends.
    pub fn new<'a>(
        fields: impl Iterator<Item = (&'a String, FieldType)>,
        keys: &[String],
        table: &TableReader,
    ) -> Self {
        // An export has what the application sent.
        let is_export = table.header().find_column("decision_id").is_some();
        let is_recorded = table.is_recorded();
        let field = |(name, field_type): (&String, _)| {
            let source = table.column_of(name).unwrap_or(name);
            let column = table.header().find_column(source);
            let is_text = matches!(field_type, FieldType::Symbol | FieldType::String);
            let is_key = is_text && !is_export && column.is_some() && keys.contains(name);
            Field {
                name: name.clone(),
                field_type,
                spelling: table.spelling(source),
                source: source.to_owned(),
                column,
                key: is_key.then(|| table.evidence(source)),
                is_recorded,
            }
        };
        Self(fields.map(field).collect())
    }

    /// Returns the input of a row that is an object.
    ///
    /// # Errors
    /// A cell has two readings.
    pub fn input(&self, row: &Map<String, Json>) -> Result<Map<String, Json>, Fault> {
        self.collect(|it| Some(it.read(row.get(&it.source)?)))
    }

    /// Returns the input of a row. In JSON its fields may stand below `input`, as in an export.
    ///
    /// # Errors
    /// A cell has two readings.
    pub fn input_of(&self, row: &Row) -> Result<Map<String, Json>, Fault> {
        match &row.typed {
            Some(typed) => {
                self.input(typed.get("input").and_then(Json::as_object).unwrap_or(typed))
            }
            None => self.collect(|it| {
                let text = row.cells.get(it.column?).filter(|text| !text.is_empty())?;
                Some(it.read_cell(text))
            }),
        }
    }

    fn collect(
        &self,
        read: impl Fn(&Field) -> Option<Result<Json, String>>,
    ) -> Result<Map<String, Json>, Fault> {
        let mut input = Map::with_capacity(self.0.len());
        for field in &self.0 {
            match read(field).transpose() {
                Ok(None | Some(Json::Null)) => {}
                Ok(Some(value)) => drop(input.insert(field.name.clone(), value)),
                Err(reason) => return Err(Fault::new(Code::InvalidValue, &field.name, reason)),
            }
        }
        Ok(input)
    }
}
