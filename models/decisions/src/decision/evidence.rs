//! Evidence for a reason: the matches or values that made a rule hit.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Deserialize, Deserializer, Error};
use serde::ser::{Serialize, Serializer};
use serde_json::Value as Json;
use verdict_config::Value;
use verdict_rules::screens::PartyHit;

use super::Members;

/// Replacement for a sensitive value.
pub const REDACTED: &str = "[redacted]";
/// Maximum number of characters of a text in evidence.
pub const SHOWN_CHARS_MAX: usize = 120;

/// Evidence for a reason. Of a sensitive field it contains only the name.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Evidence {
    /// A text contains terms of a keyword list.
    Keywords {
        /// The field.
        field: Option<Arc<str>>,
        /// The list.
        list: Arc<str>,
        /// The matching item, if the field is a set.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        item: Option<Arc<str>>,
        /// The terms of the list that the field contains.
        terms: Vec<Arc<str>>,
        /// Further evidence of the same rule.
        also: Vec<Evidence>,
    },
    /// A value is in a list.
    List {
        /// The field; `null` if the value is not that of a field.
        field: Option<Arc<str>>,
        /// The list.
        list: Arc<str>,
        /// The matching item, if the field is a set.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        item: Option<Arc<str>>,
        /// Further evidence of the same rule.
        also: Vec<Evidence>,
    },
    /// A name was compared with a list.
    Name {
        /// The field.
        field: Option<Arc<str>>,
        /// The list.
        list: Arc<str>,
        /// The compared item, if the field is a set.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        item: Option<Arc<str>>,
        /// The most similar entry of the list; empty if there is none.
        entry: Arc<str>,
        /// Similarity of the name and the entry, 0 to 1.
        score: f64,
        /// Explanation of the score.
        explanation: Arc<str>,
        /// Every hit of every party, the best first; absent if there is none.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        hits: Vec<NameHit>,
        /// Further evidence of the same rule.
        also: Vec<Evidence>,
    },
    /// A row of a decision table matches.
    Table {
        /// The table.
        table: Arc<str>,
        /// Number of the row, from 1.
        row: u32,
        /// Further evidence of the same rule.
        also: Vec<Evidence>,
    },
    /// The values that a condition read.
    Values {
        /// The values by name; `null` is unknown.
        values: Members<ShownValue>,
        /// Further evidence of the same rule.
        also: Vec<Evidence>,
    },
    /// The output of a model.
    Model {
        /// The probability, 0 to 1.
        score: f64,
        /// Further evidence of the same rule.
        also: Vec<Evidence>,
    },
}

/// An entry of a list that a party resembles. Of a sensitive field it has only position and score.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, JsonSchema)]
pub struct NameHit {
    /// The position of the party in its field, from 0.
    pub party: u32,
    /// The party's name.
    pub name: String,
    /// The publisher's id of the entry, or else its name.
    pub entry_id: String,
    /// The entry's name.
    pub entry: String,
    /// Similarity from 0 to 1.
    pub score: f64,
    /// How each word and qualifier counted.
    pub explanation: String,
    /// The entry's `type`, `born`, `country`, `identifier`, `programme`, `topics` and `datasets`.
    pub details: BTreeMap<String, String>,
}

impl NameHit {
    /// Returns the visible form of a hit.
    #[must_use]
    pub fn of(hit: &PartyHit, is_hidden: bool) -> Self {
        let shown = |text: &str| if is_hidden { REDACTED } else { text }.to_owned();
        let detail = |name: &str| {
            let text = hit.entry.qualifiers.get(name).filter(|_| !is_hidden)?;
            Some((name.to_owned(), text.chars().take(4 * SHOWN_CHARS_MAX).collect()))
        };
        let names = ["type", "born", "country", "identifier", "programme", "topics", "datasets"];
        Self {
            party: hit.party,
            name: shown(&hit.name),
            entry_id: shown(hit.entry_id()),
            entry: shown(&hit.entry.value),
            score: super::shown_probability(hit.found.score),
            explanation: shown(&hit.explanation()),
            details: names.into_iter().filter_map(detail).collect(),
        }
    }
}

impl Evidence {
    /// Sets the further evidence.
    #[must_use]
    pub fn with_others(mut self, others: Vec<Self>) -> Self {
        let (Self::Keywords { also, .. }
        | Self::List { also, .. }
        | Self::Name { also, .. }
        | Self::Table { also, .. }
        | Self::Values { also, .. }
        | Self::Model { also, .. }) = &mut self;
        *also = others;
        self
    }
}

/// A value that was read, or its replacement.
#[derive(Debug, Clone, PartialEq)]
pub enum ShownValue {
    /// The value is absent.
    Unknown,
    /// The value is sensitive.
    Redacted,
    /// The value. Text is cut to [`SHOWN_CHARS_MAX`] characters.
    Value(Value),
}

impl ShownValue {
    /// Returns the visible form of a value.
    #[must_use]
    pub fn of(value: Option<&Value>, sensitive: bool) -> Self {
        match value {
            None => Self::Unknown,
            Some(_) if sensitive => Self::Redacted,
            Some(Value::Text(text)) if text.len() > SHOWN_CHARS_MAX => {
                let cut: String = text.chars().take(SHOWN_CHARS_MAX).collect();
                Self::Value(Value::Text(cut.into()))
            }
            Some(value) => Self::Value(value.clone()),
        }
    }
}

impl Serialize for ShownValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Unknown => serializer.serialize_none(),
            Self::Redacted => serializer.serialize_str(REDACTED),
            Self::Value(value) => match value {
                Value::Bool(value) => serializer.serialize_bool(*value),
                Value::Int(value) => serializer.serialize_i64(*value),
                Value::Float(value) => serializer.serialize_f64(*value),
                Value::Text(value) => serializer.serialize_str(value),
                Value::Time(value) => serializer.collect_str(value),
                Value::Decimal(value) => serializer.collect_str(value),
                Value::Parties(parties) => {
                    serializer.collect_seq(parties.iter().map(|it| &it.name))
                }
                Value::Set(values) => serializer.collect_seq(values.iter()),
            },
        }
    }
}

/// Reads a value from a response. Times and decimals are text there, and stay text.
impl<'de> Deserialize<'de> for ShownValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let no_value = || D::Error::custom("expected null, a bool, a number, a text or texts");
        Ok(Self::Value(match Json::deserialize(deserializer)? {
            Json::Null => return Ok(Self::Unknown),
            Json::String(text) if text == REDACTED => return Ok(Self::Redacted),
            Json::Bool(value) => Value::Bool(value),
            Json::String(text) => Value::Text(text.into()),
            Json::Number(number) => match number.as_i64() {
                Some(integer) => Value::Int(integer),
                None => Value::Float(number.as_f64().ok_or_else(no_value)?),
            },
            Json::Array(items) => {
                let texts: Option<Vec<&str>> = items.iter().map(Json::as_str).collect();
                Value::set(texts.ok_or_else(no_value)?)
            }
            Json::Object(_) => return Err(no_value()),
        }))
    }
}

impl JsonSchema for ShownValue {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "ShownValue".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": ["null", "boolean", "number", "string", "array"],
            "items": { "type": "string" }
        })
    }
}
