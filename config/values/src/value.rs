//! Typed values of flow fields, table cells and expressions.

use std::cmp::Ordering;

use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use crate::TimestampMs;

/// The types of fields and expressions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FieldType {
    /// `true` or `false`.
    Bool,
    /// 64-bit signed integer.
    Int,
    /// Exact decimal number of up to 28 digits (money). JSON number or text.
    Decimal,
    /// 64-bit binary floating point number, never NaN or infinite.
    Float,
    /// A short text compared as a whole (a code, a country, an identifier).
    Symbol,
    /// Free text.
    String,
    /// A point in time, RFC 3339 in JSON.
    Time,
    /// A set of symbols; an array of strings in JSON.
    Set,
    /// A company and its people; an array of objects in JSON. Only `name_match` reads it.
    Parties,
}

impl FieldType {
    /// Returns whether values of the type are numbers.
    #[must_use]
    pub const fn is_number(self) -> bool {
        matches!(self, Self::Int | Self::Decimal | Self::Float)
    }

    /// Returns the type as written in files and messages.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Decimal => "decimal",
            Self::Float => "float",
            Self::Symbol => "symbol",
            Self::String => "string",
            Self::Time => "time",
            Self::Set => "set",
            Self::Parties => "parties",
        }
    }
}

/// A value of one of the types. Symbols and strings share one representation; the schema
/// distinguishes them.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// A bool.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// An exact decimal.
    Decimal(Decimal),
    /// A finite float.
    Float(f64),
    /// A symbol or a string.
    Text(Box<str>),
    /// A point in time.
    Time(TimestampMs),
    /// A set, sorted and without duplicates.
    Set(Box<[Box<str>]>),
    /// Parties, in the order of the request.
    Parties(Box<[crate::party::Party]>),
}

impl Value {
    /// Creates a set of texts, sorted and without duplicates.
    #[must_use]
    pub fn set<I: IntoIterator<Item = T>, T: Into<Box<str>>>(items: I) -> Self {
        let mut items: Vec<Box<str>> = items.into_iter().map(Into::into).collect();
        items.sort_unstable();
        items.dedup();
        Self::Set(items.into_boxed_slice())
    }

    /// Returns the text if the value is text.
    #[must_use]
    pub fn as_text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// Returns the value as a float if it is a number. Exact decimals are rounded to the nearest
    /// float.
    #[must_use]
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            #[expect(clippy::cast_precision_loss, reason = "features and statistics are floats")]
            Self::Int(number) => Some(*number as f64),
            Self::Decimal(number) => f64::try_from(*number).ok(),
            Self::Float(number) => Some(*number),
            Self::Bool(_) | Self::Text(_) | Self::Time(_) | Self::Set(_) | Self::Parties(_) => None,
        }
    }

    /// Compares two values of one type. Returns `None` for values of different types and for sets.
    #[must_use]
    pub fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => Some(a.cmp(b)),
            (Self::Int(a), Self::Int(b)) => Some(a.cmp(b)),
            (Self::Decimal(a), Self::Decimal(b)) => Some(a.cmp(b)),
            (Self::Float(a), Self::Float(b)) => a.partial_cmp(b),
            (Self::Text(a), Self::Text(b)) => Some(a.cmp(b)),
            (Self::Time(a), Self::Time(b)) => Some(a.cmp(b)),
            _ => None,
        }
    }

    /// Returns the value as JSON, with decimals and times as text.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        match self {
            Self::Bool(value) => (*value).into(),
            Self::Int(value) => (*value).into(),
            Self::Decimal(value) => value.to_string().into(),
            Self::Float(value) => (*value).into(),
            Self::Text(value) => value.as_ref().into(),
            Self::Time(value) => value.to_string().into(),
            Self::Parties(parties) => serde_json::to_value(parties).unwrap_or_default(),
            Self::Set(values) => values.iter().map(|value| value.as_ref()).collect(),
        }
    }
}
