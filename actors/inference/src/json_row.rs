//! Conversion of a JSON object to a model's row.
//!
//! A flow checks its input against its schema. A model that is asked without a flow has only its
//! columns, so the same habits apply to them: an unknown name is a fault, because a misspelt column
//! would silently be missing.

use serde_json::Value as Json;
use verdict_config::cell::Spelling;
use verdict_config::model::{ColumnKind, ModelColumn, ModelRow, ModelValue};
use verdict_config::{Code, Fault, Faults};

/// Maximum number of faults in one row.
const FAULTS_MAX: usize = 20;
/// Maximum number of columns that a message names.
const COLUMNS_SHOWN: usize = 20;

/// Converts a JSON object to a row. Absent columns and `null` are missing values.
///
/// # Errors
/// Every unknown column and every value of the wrong type, with paths below `path`.
pub fn read_row(columns: &[ModelColumn], json: &Json, path: &str) -> Result<ModelRow, Faults> {
    let Some(members) = json.as_object() else {
        let message = "a row is an object with the model's columns, like {\"amount\": 12.5}";
        return Err(vec![Fault::new(Code::InvalidValue, path, message)]);
    };
    let mut faults = Faults::new();
    let known = |name: &String| columns.iter().any(|column| column.name == *name);
    for name in members.keys().filter(|name| !known(name)).take(FAULTS_MAX) {
        let name: String = name.chars().take(80).collect();
        let mut message = format!("the model has no column {name:?}");
        // A list in each fault would make the response many times as large as the request.
        if faults.is_empty() {
            let names = columns.iter().map(|column| column.name.as_str()).take(COLUMNS_SHOWN);
            message.extend(["; its columns are ", &names.collect::<Vec<_>>().join(", ")]);
        }
        faults.push(Fault::new(Code::UnknownKey, format!("{path}.{name}"), message));
    }
    let mut row = Vec::with_capacity(columns.len());
    for column in columns {
        let value = members.get(&column.name).unwrap_or(&Json::Null);
        match read_value(column.kind, value) {
            Some(value) => row.push(value),
            None if faults.len() < FAULTS_MAX => {
                let expected = match column.kind {
                    ColumnKind::Text => "a text",
                    ColumnKind::Number => "a number",
                    ColumnKind::Category => "a text, a whole number, true or false",
                };
                let at = format!("{path}.{}", column.name);
                let message = format!("expected {expected}; absent or null is a missing value");
                faults.push(Fault::new(Code::InvalidValue, at, message));
            }
            None => {}
        }
    }
    if faults.is_empty() { Ok(row) } else { Err(faults) }
}

/// Converts a value as a flow converts its fields for a model. Returns `None` for a wrong type.
fn read_value(kind: ColumnKind, value: &Json) -> Option<ModelValue> {
    match (kind, value) {
        (_, Json::Null) => Some(ModelValue::Missing),
        (ColumnKind::Number, Json::Bool(value)) => {
            Some(ModelValue::Number(f64::from(u8::from(*value))))
        }
        (ColumnKind::Number, Json::Number(number)) => finite(number.as_f64()),
        // Decimals are often written as texts.
        (_, Json::String(text)) => Spelling::default().value(text, kind).ok(),
        (ColumnKind::Category, Json::Bool(value)) => Some(ModelValue::Text(value.to_string())),
        (ColumnKind::Category, Json::Number(number)) if number.is_i64() || number.is_u64() => {
            Some(ModelValue::Text(number.to_string()))
        }
        (ColumnKind::Text, Json::Bool(_) | Json::Number(_)) | (ColumnKind::Category, _) => None,
        (_, Json::Array(_) | Json::Object(_)) => None,
    }
}

fn finite(number: Option<f64>) -> Option<ModelValue> {
    number.filter(|number| number.is_finite()).map(ModelValue::Number)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn columns() -> Vec<ModelColumn> {
        let column = |name: &str, kind| ModelColumn { name: name.to_owned(), kind };
        vec![
            column("body", ColumnKind::Text),
            column("amount", ColumnKind::Number),
            column("country", ColumnKind::Category),
        ]
    }

    fn check(json: Json, expected: Result<[ModelValue; 3], &[&str]>) {
        let paths = |faults: Faults| faults.into_iter().map(|fault| fault.path).collect::<Vec<_>>();
        let read = read_row(&columns(), &json, "rows[0]").map_err(paths);
        let expected = expected.map(Vec::from);
        let expected =
            expected.map_err(|paths| paths.iter().map(|&path| path.to_owned()).collect());
        assert_eq!(read, expected, "{json}");
    }

    #[test]
    fn values_are_read_as_flows_read_them() {
        let text = |text: &str| ModelValue::Text(text.to_owned());
        let (number, missing) = (ModelValue::Number, ModelValue::Missing);
        let all = json!({"country": "NL", "amount": 1.5, "body": "hi"});
        check(all, Ok([text("hi"), number(1.5), text("NL")]));
        let others = json!({"country": 7, "amount": "2.50", "body": null});
        check(others, Ok([missing.clone(), number(2.5), text("7")]));
        let truths = json!({"country": true, "amount": true});
        check(truths, Ok([missing.clone(), number(1.0), text("true")]));
        check(json!({}), Ok([missing.clone(), missing.clone(), missing]));
    }

    #[test]
    fn all_faults_of_a_row_are_reported() {
        check(json!({"amuont": 1, "amount": 1}), Err(&["rows[0].amuont"]));
        let wrong = json!({"body": 1, "amount": "much", "country": 1.5});
        check(wrong, Err(&["rows[0].body", "rows[0].amount", "rows[0].country"]));
        check(json!({"amount": "inf"}), Err(&["rows[0].amount"]));
        check(json!([1, 2]), Err(&["rows[0]"]));
    }
}
