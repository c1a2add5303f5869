//! The spelling of a column as a flow states it. A file shows its spelling, but a single row does not.

use serde::{Deserialize, Serialize};

use super::{DateOrder, DecimalMark, Spelling, SpellingEvidence};
use crate::FieldType;

/// How raw rows write a field's values.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct FieldSpelling {
    /// The mark before the fraction of a number; `point` if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decimal: Option<DecimalMark>,
    /// Whether a number with a unit, such as `5m`, is a duration.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub durations: bool,
    /// The order of day and month.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub date_order: Option<DateOrder>,
    /// The zone of times that name none, such as `Europe/Berlin`; UTC if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Whether ten digits are a date and an hour, and not seconds since 1970.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub compact_times: bool,
    /// Whether words such as `null` and `n/a` mean that a text is absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub missing_words: bool,
    /// Whether the text `17.0` is the id `17`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub float_ids: bool,
}

impl FieldSpelling {
    /// Returns what a field must state to read a column's cells, if anything. `key` is the evidence
    /// of a column that is a grouping key.
    #[must_use]
    pub fn of_column(
        field_type: FieldType,
        spelling: &Spelling,
        key: Option<&SpellingEvidence>,
    ) -> Option<Self> {
        let mut stated = Self::default();
        match field_type {
            FieldType::Int | FieldType::Float | FieldType::Decimal => {
                // A point is the default.
                stated.decimal = spelling.decimal.filter(|mark| *mark == DecimalMark::Comma);
                stated.durations = spelling.has_durations;
            }
            FieldType::Time => {
                let zone = spelling.zone.as_ref().and_then(|zone| zone.iana_name());
                stated.time_zone = zone.map(str::to_owned);
                stated.date_order = spelling.date_order;
                stated.compact_times = spelling.has_compact_times;
            }
            FieldType::Symbol | FieldType::String => {
                stated.missing_words = key.is_some_and(SpellingEvidence::has_missing_keys);
                stated.float_ids = key.is_some_and(SpellingEvidence::has_float_keys);
            }
            FieldType::Bool | FieldType::Set | FieldType::Parties => {}
        }

        (stated != Self::default()).then_some(stated)
    }
}
