//! The forms of parameters: which texts each accepts, and the message for any other text.
//!
//! The form follows from the parameter's schema, so a node checks what its OpenAPI document says.

use serde_json::{Map, Value as Json};
use verdict_config::time::DurationMs;
use verdict_config::{ObjectKind, TimestampMs};

/// The form of a parameter.
#[derive(Debug)]
pub(super) enum Form {
    Text,
    Flag,
    /// Digits only, within bounds.
    Number {
        least: u64,
        most: u64,
    },
    /// A number that may have a sign.
    Signed,
    Time,
    Duration,
    Kind,
    /// One of two words. The message names both, and repeats the text.
    Either(Vec<String>),
    OneOf(Vec<String>),
}

impl Form {
    /// Returns the form of a schema. `definitions` has the schemas that it may refer to.
    pub(super) fn of(schema: &Json, definitions: &Map<String, Json>) -> Self {
        // An optional parameter has its own schema first, and then that of `null`.
        let schema = schema.pointer("/anyOf/0").unwrap_or(schema);
        let name = schema["$ref"].as_str().and_then(|reference| reference.rsplit('/').next());
        let schema = name.and_then(|name| definitions.get(name)).unwrap_or(schema);
        let words = words_of(schema);
        let json_type = schema.pointer("/type/0").unwrap_or(&schema["type"]);
        match (name, json_type.as_str()) {
            (Some("Timestamp"), _) => Self::Time,
            (Some("Duration"), _) => Self::Duration,
            (Some("ObjectKind"), _) => Self::Kind,
            (Some("Detail" | "ListedState"), _) => Self::Either(words),
            _ if !words.is_empty() => Self::OneOf(words),
            (_, Some("boolean")) => Self::Flag,
            (_, Some("integer")) => match schema["minimum"].as_u64() {
                Some(least) => {
                    Self::Number { least, most: schema["maximum"].as_u64().unwrap_or(u64::MAX) }
                }
                None => Self::Signed,
            },
            _ => Self::Text,
        }
    }

    /// Returns the value of a text, or the message for the client.
    pub(super) fn parse(&self, text: String) -> Result<Json, String> {
        let expected = |what: &str| format!("expected {what}, got {text:?}");
        match self {
            Self::Flag => text.parse().map(Json::Bool).map_err(|_| expected("true or false")),
            Self::Number { least, most } => parse_number(&text, *least, *most).map(Json::from),
            Self::Signed => {
                text.parse::<i32>().map(Json::from).map_err(|_| expected("a whole number"))
            }
            Self::Time => TimestampMs::parse(&text).map(|_| text.into()),
            Self::Duration => DurationMs::try_from(text.clone()).map(|_| text.into()),
            Self::Kind if text.parse::<ObjectKind>().is_err() => Err(expected("a kind of object")),
            Self::Either(words) if !words.contains(&text) => Err(expected(&words.join(" or "))),
            Self::OneOf(words) if !words.contains(&text) => {
                Err(format!("expected one of {}", words.join(", ")))
            }
            Self::Text | Self::Kind | Self::Either(_) | Self::OneOf(_) => Ok(text.into()),
        }
    }
}

/// Returns the words of an enumeration, or none for another schema.
fn words_of(schema: &Json) -> Vec<String> {
    let items = |keyword: &str| schema[keyword].as_array().into_iter().flatten();
    let own = items("enum").chain([&schema["const"]]).filter_map(Json::as_str);
    own.map(str::to_owned).chain(items("oneOf").flat_map(words_of)).collect()
}

/// Parses a number within bounds; only digits are allowed.
pub fn parse_number(text: &str, least: u64, most: u64) -> Result<u64, String> {
    let has_only_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.parse().ok().filter(|_| has_only_digits);
    let number = number.filter(|number| (least..=most).contains(number));
    number.ok_or_else(|| format!("expected a number from {least} to {most}, got {text:?}"))
}

/// Returns the message for a required parameter that is absent.
pub fn absence_message(name: &str) -> &'static str {
    match name {
        "from" => "name the older revision",
        "unit" => "name the key of a unit",
        _ => "it is absent: give a value",
    }
}
