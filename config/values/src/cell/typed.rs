//! Conversion of a cell to the JSON of a field's type. Files and raw rows of requests share it.

use serde_json::Value as Json;

use super::{Spelling, is_missing, parse_bool};
use crate::{FieldType, TimestampMs};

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

/// Converts a cell of a JSON or Parquet file to a type.
///
/// # Errors
/// The cell has two readings.
pub fn typed_value(
    field_type: FieldType,
    value: &Json,
    spelling: &Spelling,
) -> Result<Json, String> {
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

/// Converts a text to a type. An invalid value stays a text, so that the flow reports it.
///
/// # Errors
/// The cell has two readings.
pub fn typed_text(field_type: FieldType, text: &str, spelling: &Spelling) -> Result<Json, String> {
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
