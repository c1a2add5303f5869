//! The money of a flow: its fields, its currency and its exchange rates.
//!
//! A window over money never adds two currencies. An amount with a rate counts in the reporting
//! currency. Every other amount counts under a key that also holds its currency.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use rust_decimal::Decimal;
use sha2::{Digest, Sha256};
use verdict_config::definition::{Currencies, FlowDefinition, currency_code};
use verdict_config::{Facts, Schema, Value};

use crate::WindowFunction;
use crate::window::key_part;

/// The end of the name of a window or a feature that adds amounts as they are. A flow has these only
/// for models that learnt from such values.
pub const MIXED_SUFFIX: &str = "__mixed";

/// The money of a flow's requests.
#[derive(Debug, PartialEq)]
pub struct FlowMoney {
    /// Each field with money, and its conversion.
    amounts: BTreeMap<u32, Currencies>,
    currency: Option<u32>,
    currencies: Currencies,
    rated_suffix: String,
}

// A valid flow has only finite rates.
impl Eq for FlowMoney {}

impl Hash for FlowMoney {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.currencies.reporting.hash(state);
    }
}

impl FlowMoney {
    /// Finds the money of a flow in its schema.
    #[must_use]
    pub fn new(flow: &FlowDefinition, schema: &Schema) -> Self {
        let currencies = flow.currencies();
        let conversion = |name| Some((schema.slot(name)?, currencies.clone().of_field(name)));
        let amounts: BTreeMap<u32, Currencies> =
            flow.money_fields().filter_map(conversion).collect();
        let has_minor_units = amounts.values().any(Currencies::is_minor);
        Self {
            amounts,
            currency: flow.currency_field().and_then(|name| schema.slot(name)),
            rated_suffix: rated_suffix(&currencies, has_minor_units),
            currencies,
        }
    }

    /// Returns the money by which this flow reads a window that counts another flow.
    pub(crate) fn with_rates_of(&self, counted: &Self) -> Option<Self> {
        let currencies = self.currencies.with_rates_of(&counted.currencies)?;
        let amounts = self
            .amounts
            .iter()
            .filter_map(|(slot, own)| Some((*slot, own.with_rates_of(&counted.currencies)?)));
        Some(Self {
            amounts: amounts.collect(),
            currency: self.currency,
            currencies,
            rated_suffix: counted.rated_suffix.clone(),
        })
    }

    /// Returns the field with the currency of a request.
    #[must_use]
    pub const fn currency_field(&self) -> Option<u32> {
        self.currency
    }

    /// Returns the currencies and their rates.
    #[must_use]
    pub const fn currencies(&self) -> &Currencies {
        &self.currencies
    }

    /// Returns whether a field is converted into a reporting currency.
    pub(crate) fn converts(&self, slot: u32) -> bool {
        self.currencies.reporting.is_some() && self.amounts.contains_key(&slot)
    }

    /// Returns whether a window of this flow would mix currencies if it took amounts as they are.
    pub(crate) fn would_mix(&self, function: WindowFunction, key: &[u32], value: u32) -> bool {
        function != WindowFunction::Distinct
            && self.amounts.contains_key(&value)
            && self.spans_currencies(key)
    }

    /// Returns whether the requests with one value of a key can have several currencies.
    pub(crate) fn spans_currencies(&self, key: &[u32]) -> bool {
        self.currency.is_some_and(|currency| !key.contains(&currency))
    }

    /// Returns the words that name the currency of a window.
    pub(crate) fn currency_suffix(&self) -> [&str; 2] {
        self.currencies.reporting.as_deref().map_or([" by ", "currency"], |code| [" in ", code])
    }

    /// Returns the words that name the currencies with a rate. A first rate moves a currency's events
    /// to another key, so it needs a new series. A changed rate keeps the series.
    pub(crate) fn rated_suffix(&self) -> &str {
        &self.rated_suffix
    }

    /// Returns whether the flow has a reporting currency, and no rate for a request's currency.
    #[must_use]
    pub fn lacks_rate(&self, facts: &Facts) -> bool {
        let code = code_of(self.currency.and_then(|field| facts.get(field)));
        self.currencies.convert(1.0, &code).lacks_rate
    }

    /// Returns the key of a request's series, given the value of its currency field.
    #[must_use]
    pub fn key(&self, key: Value, currency: Option<&Value>) -> Value {
        let code = code_of(currency);
        let money = self.currencies.convert(1.0, &code);
        let is_apart = match self.currencies.reporting {
            Some(_) => money.lacks_rate,
            None => !money.currency.is_empty(),
        };
        if !is_apart {
            return key;
        }

        let currency: Box<str> = money.currency.into();
        let parts: Box<[Box<str>]> = match key {
            Value::Set(parts) => parts.into_vec().into_iter().chain([currency]).collect(),
            Value::Text(text) => Box::new([text, currency]),
            other => {
                let text = key_part(other.clone());
                Box::new([text.unwrap_or_else(|| other.to_json().to_string().into()), currency])
            }
        };
        Value::Set(parts)
    }

    /// Converts the amount of a field into the reporting currency. It keeps its type, so an int is rounded.
    /// Without a rate it stays as it is. A recount passes the flow that decided, whose rate goes first.
    #[must_use]
    pub fn convert(
        &self,
        field: u32,
        amount: &Value,
        currency: Option<&Value>,
        decided_by: Option<&FlowDefinition>,
    ) -> Value {
        let code = code_of(currency);
        let currencies = self.amounts.get(&field).unwrap_or(&self.currencies);
        let currency = currencies.original(&code);
        let Some(current) = currencies.rates().get(currency) else { return amount.clone() };

        let earlier = decided_by.and_then(|flow| {
            let record = &flow.record.0;
            record.rates.get(currency).filter(|_| record.reporting_currency == currencies.reporting)
        });
        let rate = currencies.scale_rate(*earlier.unwrap_or(current), currency);
        if rate == 1.0 {
            return amount.clone();
        }

        match amount {
            Value::Decimal(number) => {
                let rate = Decimal::try_from(rate).unwrap_or_default();
                Value::Decimal(number.saturating_mul(rate).normalize())
            }
            Value::Int(number) => Value::Int((*number as f64 * rate).round() as i64),
            Value::Float(number) => Value::Float((number * rate).clamp(f64::MIN, f64::MAX)),
            other => other.clone(),
        }
    }
}

/// Returns a short digest of the currencies with a rate, because each series hashes this text.
/// Minor units take other factors, so they have other series.
fn rated_suffix(currencies: &Currencies, has_minor_units: bool) -> String {
    if currencies.rates().is_empty() {
        return String::new();
    }

    let codes: Vec<&str> = currencies.rates().keys().map(String::as_str).collect();
    let digest = Sha256::digest(codes.join("\n").as_bytes());
    let number = digest.iter().take(8).fold(0_u64, |number, byte| (number << 8) | u64::from(*byte));
    let units = if has_minor_units { " in minor units" } else { "" };
    format!(" from {number:x}{units}")
}

/// Returns the code in the value of a currency field. A usual one needs no copy.
fn code_of(currency: Option<&Value>) -> Cow<'_, str> {
    let is_usual =
        |text: &str| text.len() == 3 && text.bytes().all(|byte| byte.is_ascii_uppercase());
    match currency {
        None => Cow::Borrowed(""),
        Some(Value::Text(text)) if is_usual(text) => Cow::Borrowed(&**text),
        Some(other) => Cow::Owned(currency_code(&other.to_json())),
    }
}
