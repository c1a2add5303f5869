//! Conversion of a table's cells to the fields of a flow.

use serde_json::{Map, Value as Json};
use verdict_values::cell::{Spelling, SpellingEvidence, is_missing, parse_bool};
use verdict_values::{Code, Fault, FieldType, TimestampMs};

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
}

impl Field {
    fn read_text(&self, text: &str) -> Result<Json, String> {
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
                Some(it.read_text(text))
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

/// Returns a time in RFC 3339. A text that is no time stays as it is.
///
/// # Errors
/// The cell has two readings.
pub fn plain_time(cell: &str, spelling: &Spelling) -> Result<String, String> {
    match spelling.time(cell) {
        Ok(time) if TimestampMs::parse(cell) != Ok(time) => Ok(time.to_string()),
        Err(reason) if spelling.has_two_dates(cell) => Err(reason),
        Ok(_) | Err(_) => Ok(cell.to_owned()),
    }
}

fn typed_value(field_type: FieldType, value: &Json, spelling: &Spelling) -> Result<Json, String> {
    match (value, field_type) {
        (Json::String(text), _) => typed_text(field_type, text, spelling),
        // A data frame turns whole numbers into floats when one is missing.
        (
            Json::Number(number),
            FieldType::Symbol | FieldType::Int | FieldType::Bool | FieldType::Time,
        ) => typed_text(field_type, number.to_string().trim_end_matches(".0"), spelling),
        _ => Ok(value.clone()),
    }
}

fn typed_text(field_type: FieldType, text: &str, spelling: &Spelling) -> Result<Json, String> {
    let plain = text.trim();
    Ok(match field_type {
        FieldType::String => text.into(),
        FieldType::Symbol | FieldType::Set if plain.is_empty() => Json::Null,
        FieldType::Symbol => plain.into(),
        FieldType::Parties if plain.is_empty() => Json::Null,
        FieldType::Parties => serde_json::from_str(plain).unwrap_or_else(|_| text.into()),
        // An export may contain the items as a JSON list.
        FieldType::Set if plain.starts_with('[') => {
            let items = serde_json::from_str::<Vec<String>>(plain);
            items.map_or_else(|_| text.into(), Json::from)
        }
        FieldType::Set => {
            let items = plain.split([';', '|']).map(str::trim).filter(|item| !item.is_empty());
            items.collect()
        }
        _ if is_missing(plain) => Json::Null,
        FieldType::Bool => parse_bool(plain).map_or_else(|| text.into(), Json::from),
        FieldType::Time => plain_time(plain, spelling)?.into(),
        FieldType::Decimal => spelling.plain_number(plain)?.as_deref().unwrap_or(plain).into(),
        FieldType::Int | FieldType::Float => {
            let Some(plain) = spelling.plain_number(plain)? else {
                let middle = spelling.middle(plain).filter(|_| field_type == FieldType::Float);
                return Ok(middle.map_or_else(|| text.into(), Json::from));
            };
            let whole = plain.strip_suffix(".0").filter(|_| field_type == FieldType::Int);
            let number = serde_json::from_str::<serde_json::Number>(whole.unwrap_or(&plain)).ok();
            let float = || plain.parse::<f64>().ok().and_then(serde_json::Number::from_f64);
            number.or_else(float).map_or_else(|| text.into(), Json::Number)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(field_type: FieldType, text: &str, expected: Json) {
        assert_eq!(
            typed_value(field_type, &text.into(), &Spelling::default()),
            Ok(expected),
            "{text}"
        );
    }

    #[test]
    fn cells_are_converted_to_the_field_type() {
        check(FieldType::Bool, "TRUE", serde_json::json!(true));
        check(FieldType::Bool, "maybe", serde_json::json!("maybe"));
        check(FieldType::Int, "12", serde_json::json!(12));
        check(FieldType::Float, ".5", serde_json::json!(0.5));
        check(FieldType::Float, "much", serde_json::json!("much"));
        check(FieldType::Decimal, " 10.10 ", serde_json::json!("10.10"));
        for cell in ["n/a", "NA", "-", "NaN", " "] {
            check(FieldType::Float, cell, Json::Null);
            check(FieldType::Decimal, cell, Json::Null);
        }
        check(FieldType::Decimal, "$1,500.10", serde_json::json!("1500.10"));
        check(FieldType::Float, "735-739", serde_json::json!(737.0));
        check(FieldType::Int, "735-739", serde_json::json!("735-739"));
        check(FieldType::Int, "3.0", serde_json::json!(3));
        check(FieldType::Time, "2026-01-31 12:00", serde_json::json!("2026-01-31T12:00:00Z"));
        check(FieldType::Symbol, "NA", serde_json::json!("NA"));
        check(FieldType::Symbol, "0742", serde_json::json!("0742"));
        check(FieldType::Symbol, " GB ", serde_json::json!("GB"));
        check(FieldType::String, " GB ", serde_json::json!(" GB "));
        check(FieldType::Time, " ", Json::Null);
        check(FieldType::Decimal, " ", Json::Null);
        check(FieldType::Int, "\t", Json::Null);
        check(FieldType::Set, "a; b|c", serde_json::json!(["a", "b", "c"]));
        check(FieldType::Set, r#"["a;1", "b"]"#, serde_json::json!(["a;1", "b"]));
        check(FieldType::Set, r#"["a","#, serde_json::json!(r#"["a","#));
    }
}
