//! Conversion of a table's cells to the fields of a flow.

use serde_json::{Map, Value as Json};
use verdict_config::cell::{Spelling, is_missing, parse_bool};
use verdict_config::definition::FlowDefinition;
use verdict_config::{Code, Fault, FieldType, TimestampMs};
use verdict_tables::TableReader;

use crate::output::Output;

/// The fields of a flow, each with the spelling of its column.
pub struct FieldReader(Vec<(String, FieldType, Spelling)>);

impl FieldReader {
    /// Notes the fields whose cells may mean something else than the user expects.
    #[must_use]
    pub fn new(flow: &FlowDefinition, table: &TableReader, output: &Output) -> Self {
        let fields = flow.fields.iter().map(|(name, field)| {
            if field.field_type == FieldType::Time {
                super::note_zone(table, name, output);
            }
            let evidence = table.evidence(name);
            if evidence.has_loose_accents {
                output.warn(format!(
                    "column `{name}` has accents as separate characters, so `==` and keys of windows \
                     tell its texts from those that people type. Save the file in Unicode's form NFC."
                ));
            }
            if field.field_type == FieldType::Float && evidence.has_ranges {
                output.note(format!("Note: a range in column `{name}` counts as its middle."));
            }
            (name.clone(), field.field_type, table.spelling(name))
        });
        Self(fields.collect())
    }

    /// Returns the input of a row. Invalid values stay strings, so that the flow reports them.
    ///
    /// # Errors
    /// A cell has two readings.
    pub fn input(&self, row: &Map<String, Json>) -> Result<Map<String, Json>, Fault> {
        let mut input = Map::new();
        for (name, field_type, spelling) in &self.0 {
            let value =
                row.get(name).map_or(Ok(Json::Null), |it| typed_value(*field_type, it, spelling));
            match value.map_err(|reason| Fault::new(Code::InvalidValue, name, reason))? {
                Json::Null => {}
                value => drop(input.insert(name.clone(), value)),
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
    let text = match (value, field_type) {
        (Json::String(text), _) => text.clone(),
        // A data frame turns whole numbers into floats when one is missing.
        (
            Json::Number(number),
            FieldType::Symbol | FieldType::Int | FieldType::Bool | FieldType::Time,
        ) => number.to_string().trim_end_matches(".0").to_owned(),
        _ => return Ok(value.clone()),
    };
    let plain = text.trim();
    Ok(match field_type {
        FieldType::String => value.clone(),
        FieldType::Symbol | FieldType::Set if plain.is_empty() => Json::Null,
        FieldType::Symbol => plain.into(),
        // An export may contain the items as a JSON list.
        FieldType::Set if plain.starts_with('[') => {
            let items = serde_json::from_str::<Vec<String>>(plain);
            items.map_or_else(|_| value.clone(), Json::from)
        }
        FieldType::Set => {
            let items = plain.split([';', '|']).map(str::trim).filter(|item| !item.is_empty());
            items.collect()
        }
        _ if is_missing(plain) => Json::Null,
        FieldType::Bool => parse_bool(plain).map_or_else(|| value.clone(), Json::from),
        FieldType::Time => plain_time(plain, spelling)?.into(),
        FieldType::Decimal => spelling.plain_number(plain)?.as_deref().unwrap_or(plain).into(),
        FieldType::Int | FieldType::Float => {
            let Some(plain) = spelling.plain_number(plain)? else {
                let middle = spelling.middle(plain).filter(|_| field_type == FieldType::Float);
                return Ok(middle.map_or_else(|| value.clone(), Json::from));
            };
            let whole = plain.strip_suffix(".0").filter(|_| field_type == FieldType::Int);
            let number = serde_json::from_str::<serde_json::Number>(whole.unwrap_or(&plain)).ok();
            let float = || plain.parse::<f64>().ok().and_then(serde_json::Number::from_f64);
            number.or_else(float).map_or_else(|| value.clone(), Json::Number)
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
