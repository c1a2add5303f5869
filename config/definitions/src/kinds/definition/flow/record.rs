//! The key `record` of a flow: how its records are written and kept.

use std::collections::BTreeMap;

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::FlowDefinition;
use super::currencies::is_currency_code;
use crate::cell::NumberUnit;
use crate::fault::BoundedFaults;
use crate::{Code, Fault, Field, FieldType};

/// Maximum days for which a flow keeps its records.
pub const KEEP_DAYS_MAX: u32 = 3_660;
/// Maximum indexed fields of a flow. Each adds 11 bytes to a record.
pub const INDEXED_MAX: usize = 16;

/// Time at which the record is synced to the disk.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RecordMode {
    /// Written to the operating system before the response, and synced in groups soon after.
    #[default]
    Async,
    /// Synced to the disk before the response.
    Durable,
}

/// How records are written and kept.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordOptions {
    /// Whether the record is synced to the disk before (`durable`) or after the response (`async`).
    #[serde(default)]
    pub mode: RecordMode,
    /// Days for which records stay, 1 to 3,660. If absent, they stay for `journal.retention_days`, or
    /// for 120 days after the flow's label matures if that is longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_days: Option<u32>,
    /// Days after a decision in which the law requires its record, so that an erasure is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub legal_days: Option<u32>,
    /// The numeric field that counts sum as money. It must not be sensitive. If absent, it is the
    /// field `amount`, the first with `unit: money`, or beside a currency a name such as `total_price`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<String>,
    /// The currency of that money, such as `EUR`, or the field that has it; the field `currency` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub currency: Option<String>,
    /// The currency into which reports and windows convert money, such as `EUR`. Without it they keep currencies apart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reporting_currency: Option<String>,
    /// The value of one unit of each other currency in the reporting currency, such as `USD: 0.92`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rates: BTreeMap<String, f64>,
    /// Whether amounts are in minor units, such as cents. A name with `minor` or `cents` says so too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub minor_units: Option<bool>,
}

/// The key `record` of a flow: the mode alone, or a map with it.
#[derive(Debug, Clone, PartialEq, Default, schemars::JsonSchema)]
pub struct RecordDefinition(#[schemars(with = "Written")] pub RecordOptions);

#[derive(Serialize, schemars::JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
enum Written {
    Mode(RecordMode),
    Options(RecordOptions),
}

impl Serialize for RecordDefinition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The plain word keeps the hashes of older flows.
        match &self.0 {
            RecordOptions {
                mode,
                keep_days: None,
                legal_days: None,
                amount: None,
                currency: None,
                reporting_currency: None,
                rates,
                minor_units: None,
            } if rates.is_empty() => Written::Mode(*mode),
            options => Written::Options(options.clone()),
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for RecordDefinition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct WordOrMap;
        impl<'de> Visitor<'de> for WordOrMap {
            type Value = RecordOptions;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("`async`, `durable`, or a map with `mode` and `keep_days`")
            }

            fn visit_str<E: serde::de::Error>(self, word: &str) -> Result<RecordOptions, E> {
                let mode = RecordMode::deserialize(StrDeserializer::<E>::new(word))?;
                Ok(RecordOptions { mode, ..RecordOptions::default() })
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RecordOptions, A::Error> {
                RecordOptions::deserialize(MapAccessDeserializer::new(map))
            }
        }
        deserializer.deserialize_any(WordOrMap).map(Self)
    }
}

const fn is_money(field: &Field) -> bool {
    !field.is_sensitive()
        && matches!(field.field_type, FieldType::Int | FieldType::Decimal | FieldType::Float)
}

impl FlowDefinition {
    /// Returns the field that counts of records sum as money, if there is one.
    #[must_use]
    pub fn amount_field(&self) -> Option<&str> {
        self.stated_amount_field().or_else(|| {
            let guessed = self.guess_amount_field()?;
            self.fields.get(guessed).is_some_and(is_money).then_some(guessed)
        })
    }

    /// Returns that field unless only its name suggests it. A guess must not end a merchant's monitoring.
    #[must_use]
    pub fn stated_amount_field(&self) -> Option<&str> {
        let name = self.record.0.amount.as_deref().unwrap_or("amount");
        if self.fields.get(name).is_some_and(is_money) {
            return Some(name);
        }
        if self.record.0.amount.is_some() {
            return None;
        }

        let mut numbers = self.fields.iter().filter(|(_, field)| is_money(field));
        let marked = numbers.find(|(_, field)| field.unit == Some(NumberUnit::Money));
        marked.map(|(name, _)| name.as_str())
    }

    /// Returns the fields by which searches find records.
    pub fn indexed_fields(&self) -> impl Iterator<Item = &String> {
        self.fields.iter().filter(|(_, field)| field.indexed).map(|(name, _)| name)
    }

    pub(super) fn add_record_faults(&self, faults: &mut BoundedFaults) {
        self.add_rate_faults(faults);

        let mut fault = |path: &str, message: String| {
            faults.push(Fault::new(Code::InvalidValue, path, message));
        };
        let RecordOptions { keep_days, legal_days, amount, currency, .. } = &self.record.0;
        let is_open_field =
            |name: &str| self.fields.get(name).is_some_and(|field| !field.is_sensitive());
        if currency.as_ref().is_some_and(|it| !is_currency_code(it) && !is_open_field(it)) {
            fault(
                "record.currency",
                "write a code such as EUR, or a field that is not sensitive".to_owned(),
            );
        }
        if legal_days > keep_days || *legal_days == Some(0) {
            fault(
                "record.legal_days",
                "write 1 or more, and a `keep_days` that is as long".to_owned(),
            );
        }
        if let Some(days) = keep_days.filter(|days| !(1..=KEEP_DAYS_MAX).contains(days)) {
            fault("record.keep_days", format!("{days} is not between 1 and {KEEP_DAYS_MAX}"));
        }
        if let Some(name) = amount.as_ref().filter(|_| self.amount_field().is_none()) {
            let message =
                format!("{name:?} is no numeric field, or is sensitive: name another one");
            fault("record.amount", message);
        }
        for (position, name) in self.indexed_fields().enumerate() {
            let path = format!("fields.{name}.indexed");
            // Equal values of other types can have different texts.
            if !matches!(
                self.fields[name].field_type,
                FieldType::String | FieldType::Symbol | FieldType::Int | FieldType::Set
            ) {
                fault(&path, "only a string, a symbol, an int or a set can be indexed".to_owned());
            } else if position == INDEXED_MAX {
                fault(&path, format!("at most {INDEXED_MAX} fields can be indexed"));
            }
        }
    }
}
