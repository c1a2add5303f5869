//! Schema of a flow: typed fields in slots, and the check that converts a JSON input to facts.

use std::collections::HashMap;

use indexmap::IndexMap;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::cell::{FieldSpelling, NumberUnit};
use crate::{Code, EvaluationVersion, Fault, Faults, FieldType, TimestampMs, Value};

/// Default maximum length of text in characters, if a field has no `max_chars`.
pub const CHARS_MAX: u32 = 8_192;
/// Default maximum number of items in a set, if a field has no `max_items`.
pub const ITEMS_MAX: u32 = 256;

/// The field with the keys of the unit's dismissed hits.
pub const DISMISSED_FIELD: &str = "screening.dismissed";
/// The field that says why the cluster decided a unit again: [`NEW_HIT`] or `review`.
pub const CAUSE_FIELD: &str = "screening.cause";
/// The cause of a decision that a changed list led to.
pub const NEW_HIT: &str = "new_hit";
/// The field with the id of the client's decision whose input the cluster decided again.
pub const ORIGIN_FIELD: &str = "screening.of";

/// Returns whether the node supplies a field. Records have it like any other, and no client may send it.
#[must_use]
pub fn is_supplied(name: &str) -> bool {
    name.starts_with("sources.") || name.starts_with("screening.")
}

/// Returns whether a field is supplied and no part of an answer, so that a file need not have it.
#[must_use]
pub fn is_bookkeeping(name: &str) -> bool {
    is_supplied(name) && name.matches('.').count() == 1
}

/// Meaning of an absent field.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Need")]
pub enum Presence {
    /// The request is rejected.
    Required,
    /// The field is unknown, and the flow abstains.
    Expected,
    /// The field is unknown.
    #[default]
    Optional,
}

/// Meaning of an empty text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EmptyText {
    /// It is a value like any other.
    Value,
    /// The field is absent, as it is for an empty cell of a file.
    Absent,
}

/// One field as written in a flow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Field {
    /// Type of the field.
    #[serde(rename = "type")]
    pub field_type: FieldType,
    /// Meaning of its absence.
    #[serde(default)]
    pub need: Presence,
    /// `true` encrypts the field in records and hides it from viewers, in older records too. An erasure
    /// removes every text field that does not say `false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sensitive: Option<bool>,
    /// Whether searches find records by the field's value. The index has only a keyed hash of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub indexed: bool,
    /// Maximum length in characters (string, symbol, each item of a set).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_chars: Option<u32>,
    /// Maximum number of items in a set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_items: Option<u32>,
    /// Minimum value of a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    /// Maximum value of a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// Allowed symbols; any if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub symbols: Option<Vec<String>>,
    /// The unit of a number. A request may then send it as a file has it, such as "12.5%" for 0.125.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<NumberUnit>,
    /// Whether `train` gives the field to a model. By default it does, unless the field is a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub learn: Option<bool>,
    /// The normal form in which a text is read and stored, so that its spellings link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub normalise: Option<crate::NormalForm>,
    /// Meaning of a text that is empty or has only spaces. The default is `absent` for the unit and for
    /// the key of a window, and else `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub empty: Option<EmptyText>,
    /// Further texts that mean that the field is absent, such as `unknown` in a column of numbers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub absent: Vec<String>,
    /// The field's column in your files. A request may use this name in place of the field's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    /// How that column writes its values. It needs `raw_rows` in the flow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spelling: Option<FieldSpelling>,
    /// Meaning of the field, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

impl Field {
    /// Creates an optional field of a type, without limits.
    #[must_use]
    pub const fn plain(field_type: FieldType) -> Self {
        Self {
            field_type,
            need: Presence::Optional,
            sensitive: None,
            indexed: false,
            max_chars: None,
            max_items: None,
            min: None,
            max: None,
            symbols: None,
            unit: None,
            learn: None,
            normalise: None,
            empty: None,
            absent: Vec::new(),
            column: None,
            spelling: None,
            description: None,
        }
    }

    /// Returns whether the field says `sensitive: true`.
    #[must_use]
    pub const fn is_sensitive(&self) -> bool {
        matches!(self.sensitive, Some(true))
    }

    /// Returns the field for a content hash. `sensitive: false` changes no decision, and the hashes in
    /// the records of earlier releases lack it.
    #[must_use]
    pub fn as_hashed(&self) -> Self {
        Self { sensitive: self.is_sensitive().then_some(true), ..self.clone() }
    }

    /// Returns whether an empty text means that the field is absent.
    #[must_use]
    pub fn is_empty_absent(&self) -> bool {
        self.is_absent_text("")
    }

    /// Returns whether any text means that the field is absent.
    #[must_use]
    pub fn has_absent_texts(&self) -> bool {
        self.empty == Some(EmptyText::Absent) || !self.absent.is_empty()
    }

    fn is_absent_text(&self, text: &str) -> bool {
        (self.empty == Some(EmptyText::Absent) && text.trim().is_empty())
            || self.absent.iter().any(|absent| absent.trim() == text.trim())
    }

    /// Returns whether a value means that the field is absent.
    #[must_use]
    pub fn means_absent(&self, json: &Json) -> bool {
        match json {
            Json::String(text) => self.is_absent_text(text),
            other => other.is_null(),
        }
    }
}

/// Fields of a flow by slot. The slot is the position of the field.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Schema {
    fields: Vec<(String, Field)>,
    slots: HashMap<String, u32>,
    decimals: Decimals,
    /// Whether a blank text is a key like any other, as it was before evaluation version 6.
    has_blank_keys: bool,
}

/// Treatment of numbers with more digits than a decimal holds (28).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Decimals {
    /// Reject them.
    #[default]
    Exact,
    /// Round them, as the first evaluation version did. Records of that version stay readable.
    Rounded,
}

/// The typed input of one request, by slot; `None` is unknown.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Facts {
    /// One entry per field of the schema, in the same order.
    pub slots: Vec<Option<Value>>,
    /// People's entries of lists, as the request sees them.
    pub lists: AttachedLists,
}

/// The view of people's list entries that belongs to some facts. It travels with them, so that every
/// rule, feature and condition of a decision sees the same entries. Only the rules know its type.
#[derive(Debug, Clone, Default)]
pub struct AttachedLists(pub Option<std::sync::Arc<dyn std::any::Any + Send + Sync>>);

impl PartialEq for AttachedLists {
    /// The view is no part of the input.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Facts {
    /// Creates the facts from one value for each field.
    #[must_use]
    pub const fn new(slots: Vec<Option<Value>>) -> Self {
        Self { slots, lists: AttachedLists(None) }
    }

    /// Returns the value in a slot.
    #[must_use]
    pub fn get(&self, slot: u32) -> Option<&Value> {
        self.slots.get(slot as usize).and_then(Option::as_ref)
    }
}

impl Schema {
    /// Creates a schema from fields in the given order.
    #[must_use]
    pub fn new(fields: &IndexMap<String, Field>) -> Self {
        let slots = fields.keys().zip(0u32..).map(|(name, slot)| (name.clone(), slot)).collect();
        let fields = fields.iter().map(|(name, field)| (name.clone(), field.clone())).collect();
        Self { fields, slots, decimals: Decimals::Exact, has_blank_keys: false }
    }

    /// Returns the schema with the input rules of an evaluation version.
    #[must_use]
    pub fn evaluated_by(mut self, version: EvaluationVersion) -> Self {
        for (_, field) in &mut self.fields {
            field.normalise = field.normalise.map(|form| form.evaluated_by(version));
        }

        self.has_blank_keys = version < EvaluationVersion::V6;
        self.decimals = match version {
            EvaluationVersion::V1 => Decimals::Rounded,
            EvaluationVersion::V2
            | EvaluationVersion::V3
            | EvaluationVersion::V4
            | EvaluationVersion::V5
            | EvaluationVersion::V6 => Decimals::Exact,
        };
        self
    }

    /// Makes a blank text absent in a field that is a key. A required field still accepts it, because
    /// a new window must not make the flow reject requests.
    pub fn mark_key(&mut self, slot: u32) {
        let Some((_, field)) = self.fields.get_mut(slot as usize) else { return };
        let is_text = matches!(field.field_type, FieldType::Symbol | FieldType::String);

        if is_text && field.need != Presence::Required && !self.has_blank_keys {
            field.empty.get_or_insert(EmptyText::Absent);
        }
    }

    /// Returns whether the value of a field is blank, and so names no card, customer or other key.
    #[must_use]
    pub fn is_blank_key(&self, slot: u32, value: &Value) -> bool {
        matches!(value, Value::Text(text) if text.trim_start().is_empty())
            && !self.has_blank_keys
            && self.field(slot).is_some_and(|(_, field)| field.empty != Some(EmptyText::Value))
    }

    /// Returns a value as the key of a window; `None` if it is blank. A web address loses its query,
    /// as in evaluation version 4, so that its series goes on.
    #[must_use]
    pub fn window_key(&self, slot: u32, value: Value) -> Option<Value> {
        if self.is_blank_key(slot, &value) {
            return None;
        }

        let form = self.field(slot).and_then(|(_, field)| field.normalise);
        Some(match value {
            Value::Text(text) if form == Some(crate::NormalForm::UrlWithQuery) => {
                Value::Text(crate::without_query(&text).into())
            }
            other => other,
        })
    }

    /// Returns the treatment of long decimals.
    #[must_use]
    pub const fn decimals(&self) -> Decimals {
        self.decimals
    }

    /// Returns the slot of a field.
    #[must_use]
    pub fn slot(&self, name: &str) -> Option<u32> {
        self.slots.get(name).copied()
    }

    /// Returns a field by slot.
    #[must_use]
    pub fn field(&self, slot: u32) -> Option<(&str, &Field)> {
        self.fields.get(slot as usize).map(|(name, field)| (name.as_str(), field))
    }

    /// Returns every field in slot order.
    pub fn fields(&self) -> impl ExactSizeIterator<Item = (&str, &Field)> {
        self.fields.iter().map(|(name, field)| (name.as_str(), field))
    }

    /// Checks an input object and converts it to typed values. `null` counts as absent.
    ///
    /// # Errors
    /// Every fault: unknown fields, absent required fields, wrong types, values out of range.
    pub fn read(&self, input: &serde_json::Map<String, Json>) -> Result<Facts, Faults> {
        self.read_as(input, self.decimals)
    }

    /// Reads the input of a record like [`Self::read`]. An earlier version of the program may have
    /// written the record.
    ///
    /// # Errors
    /// The errors of [`Self::read`], but long decimals are rounded.
    pub fn read_recorded(&self, input: &serde_json::Map<String, Json>) -> Result<Facts, Faults> {
        self.read_as(input, Decimals::Rounded)
    }

    fn read_as(
        &self,
        input: &serde_json::Map<String, Json>,
        decimals: Decimals,
    ) -> Result<Facts, Faults> {
        let mut faults = Faults::new();
        let mut slots = vec![None; self.fields.len()];
        for (name, json) in input {
            let Some(slot) = self.slot(name) else {
                faults.push(self.unknown_field(name));
                continue;
            };
            if self.fields[slot as usize].1.means_absent(json) {
                continue;
            }
            let field = &self.fields[slot as usize].1;
            match read_value_as(field, json, decimals) {
                Ok(value) => slots[slot as usize] = Some(value),
                Err((code, message)) => {
                    faults.push(Fault::new(code, format!("input.{name}"), message));
                }
            }
        }
        for ((name, field), value) in self.fields.iter().zip(&slots) {
            let is_absent = || input.get(name).is_none_or(|json| field.means_absent(json));
            if field.need == Presence::Required && value.is_none() && is_absent() {
                let message = format!("{name} is required: send a {}", field.field_type.as_str());
                faults.push(Fault::new(Code::MissingKey, format!("input.{name}"), message));
            }
        }
        if faults.is_empty() { Ok(Facts::new(slots)) } else { Err(faults) }
    }

    fn unknown_field(&self, name: &str) -> Fault {
        let names = self.fields.iter().map(|(name, _)| name.as_str());
        let known = names.filter(|name| !is_supplied(name)).collect::<Vec<_>>().join(", ");
        let excerpt: String = name.chars().take(64).collect();
        Fault::new(
            Code::UnknownKey,
            format!("input.{excerpt}"),
            format!("the flow has no field {excerpt:?}; its fields are {known}"),
        )
    }
}

type InvalidValue = (Code, String);

/// Converts one JSON value to the type of a field.
///
/// # Errors
/// The code, and a message with the expected type.
pub fn read_value(field: &Field, json: &Json) -> Result<Value, InvalidValue> {
    read_value_as(field, json, Decimals::Exact)
}

/// Converts a value like [`read_value`], with an option for long decimals.
///
/// # Errors
/// The errors of [`read_value`].
pub fn read_value_as(
    field: &Field,
    json: &Json,
    decimals: Decimals,
) -> Result<Value, InvalidValue> {
    let mismatch = || {
        let found = match (field.field_type, json) {
            // The number itself shows the problem: 1.5, or more digits than the type has.
            (FieldType::Int | FieldType::Float, Json::Number(number)) => number.to_string(),
            (FieldType::Int | FieldType::Float, Json::String(text)) => {
                format!("the text {}", crate::excerpt::quote_excerpt(text))
            }
            (FieldType::Set, Json::Array(items)) => {
                let other = items.iter().find(|item| !item.is_string());
                format!("an array that holds {}", other.map_or("texts", kind_of))
            }
            _ => kind_of(json).to_owned(),
        };
        let message = format!("expected {}, got {found}", expectation(field.field_type));
        (Code::InvalidValue, message)
    };
    match field.field_type {
        FieldType::Bool => json.as_bool().map(Value::Bool).ok_or_else(mismatch),
        FieldType::Int => {
            let number = json.as_i64().or_else(|| whole_number(json)).ok_or_else(mismatch)?;
            #[expect(clippy::cast_precision_loss, reason = "bounds are floats in the schema")]
            in_range(field, number as f64)?;
            Ok(Value::Int(number))
        }
        FieldType::Float => {
            let number = json.as_f64().filter(|number| number.is_finite()).ok_or_else(mismatch)?;
            in_range(field, number)?;
            Ok(Value::Float(number))
        }
        FieldType::Decimal => {
            let number = match read_decimal(json, decimals) {
                Some(read) => read.map_err(|message| (Code::InvalidValue, message))?,
                None => return Err(mismatch()),
            };
            in_range(field, f64::try_from(number).unwrap_or(f64::MAX))?;
            Ok(Value::Decimal(number))
        }
        FieldType::Symbol | FieldType::String => {
            read_text(field, json.as_str().ok_or_else(mismatch)?).map(Value::Text)
        }
        FieldType::Time => {
            let text = json.as_str().ok_or_else(mismatch)?;
            TimestampMs::parse(text)
                .map(Value::Time)
                .map_err(|message| (Code::InvalidValue, message))
        }
        FieldType::Parties => crate::party::read_parties(
            json.as_array().ok_or_else(mismatch)?,
            field.max_items,
            field.max_chars,
        )
        .map(Value::Parties),
        FieldType::Set => {
            let items = json.as_array().ok_or_else(mismatch)?;
            let limit = field.max_items.unwrap_or(ITEMS_MAX);
            if items.len() > limit as usize {
                return Err((
                    Code::LimitExceeded,
                    format!("at most {limit} items, got {}", items.len()),
                ));
            }
            let texts: Result<Vec<Box<str>>, InvalidValue> = items
                .iter()
                .map(|item| read_text(field, item.as_str().ok_or_else(mismatch)?))
                .collect();
            texts.map(Value::set)
        }
    }
}

fn read_text(field: &Field, text: &str) -> Result<Box<str>, InvalidValue> {
    // Most of a page is markup, which no rule reads and no record stores.
    let html = field.normalise.filter(|form| *form == crate::NormalForm::Html);
    let stripped = html.map(|form| form.apply(text));
    let text = stripped.as_deref().unwrap_or(text);

    let limit = field.max_chars.unwrap_or(CHARS_MAX) as usize;
    // A text of at most `limit` bytes has at most `limit` characters, so only longer text is
    // counted.
    if text.len() > limit && text.chars().count() > limit {
        return Err((
            Code::LimitExceeded,
            format!("at most {limit} characters, got {}", text.chars().count()),
        ));
    }
    if let Some(symbols) = &field.symbols
        && !symbols.iter().any(|symbol| symbol == text)
    {
        return Err((Code::InvalidValue, format!("expected one of {}", symbols.join(", "))));
    }
    Ok(field.normalise.map_or_else(|| text.into(), |form| form.apply(text).into()))
}

/// Returns `None` for a value of another kind.
fn read_decimal(json: &Json, decimals: Decimals) -> Option<Result<Decimal, String>> {
    let written;
    let text = match json {
        Json::String(text) => text,
        Json::Number(number) => {
            written = number.to_string();
            &written
        }
        _ => return None,
    };
    Some(crate::number::parse_decimal(text).or_else(|message| {
        let rounded = || text.parse().ok().or_else(|| Decimal::from_scientific(text).ok());
        match decimals {
            Decimals::Exact => Err(message),
            Decimals::Rounded => rounded().ok_or(message),
        }
    }))
}

/// Languages with a single number type send integers as `3.0`.
fn whole_number(json: &Json) -> Option<i64> {
    let number = json.as_f64()?;
    #[expect(clippy::cast_possible_truncation, reason = "checked to be whole and below 2^53")]
    (number.fract() == 0.0 && number.abs() < 9_007_199_254_740_992.0).then_some(number as i64)
}

fn in_range(field: &Field, number: f64) -> Result<(), InvalidValue> {
    let below = field.min.is_some_and(|min| number < min);
    let above = field.max.is_some_and(|max| number > max);
    if below || above {
        let bound = |bound: Option<f64>| bound.map_or("any".to_owned(), |bound| bound.to_string());
        let message =
            format!("{number} is not between {} and {}", bound(field.min), bound(field.max));
        return Err((Code::InvalidValue, message));
    }
    Ok(())
}

const fn expectation(field_type: FieldType) -> &'static str {
    match field_type {
        FieldType::Bool => "true or false",
        FieldType::Int => "a whole number of at most 64 bits",
        FieldType::Decimal => "a decimal number of at most 28 digits, as a number or a text",
        FieldType::Float => "a finite number",
        FieldType::Symbol | FieldType::String => "a text",
        FieldType::Time => "a time like 2026-01-31T12:00:00Z",
        FieldType::Set => "an array of texts",
        FieldType::Parties => "an array of objects with `name`",
    }
}

fn kind_of(json: &Json) -> &'static str {
    match json {
        Json::Null => "null",
        Json::Bool(_) => "a truth value",
        Json::Number(_) => "a number",
        Json::String(_) => "a text",
        Json::Array(_) => "an array",
        Json::Object(_) => "an object",
    }
}
