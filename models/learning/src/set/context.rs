//! The rest of a row's decision, with which a job compares whole decisions and not only scores.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::definition::{Currencies, FlowDefinition, Outcome, currency_code};
use verdict_labels::fate::Reports;
use verdict_labels::origin::{LabelOrigin, Stratum};

use super::SetRow;

/// What a flow did with a row. The rows of a query without `stage` have the default.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct RowContext {
    /// The flow's own outcome, also in shadow mode.
    pub outcome: Outcome,
    /// The most severe outcome of the rules that read no model.
    pub rule_outcome: Outcome,
    /// The points of these rules.
    pub rule_points: i32,
    /// The probability of the version that served. That version may have learnt an imported row.
    pub score: Option<f64>,
    /// The amount, in the reporting currency if the flow has one.
    pub money: Option<f64>,
    /// A number for the currency of `money`, or 0 in a finished set, which has only one. Released
    /// files and hashes have contexts without it, so an encoder writes it separately.
    #[serde(skip)]
    pub currency: u64,
    /// Whether the row comes from an import.
    pub is_imported: bool,
    /// Whether the flow let the row through for its control group.
    pub is_control: bool,
    /// Whether the flow, a reviewer or the application stopped the payment.
    pub is_stopped: bool,
    /// Whether the record has every computed cell, but some from partial windows.
    pub has_partial_windows: bool,
    /// The outcomes that had arrived at the time of the set.
    pub reports: Reports,
    /// The number of decisions that the row stands for. It is above 1 in a sampled set.
    pub traffic: f64,
    /// The share of positive labels that arrive by the row's age: 1 if mature, and 0 if unknown.
    pub arrived: f64,
    /// Why a classifier's row has its label. Released files and hashes have contexts without it, so
    /// an encoder writes it separately.
    #[serde(skip)]
    pub provenance: Provenance,
}

/// The way in which a classifier's decision got its label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// Whether the decision went to review.
    pub stratum: Stratum,
    /// The origin of the label. Rows of tables and rows without a label have none.
    pub origin: Option<LabelOrigin>,
}

impl Default for Provenance {
    fn default() -> Self {
        Self { stratum: Stratum::Confident, origin: None }
    }
}

impl Default for RowContext {
    fn default() -> Self {
        Self {
            outcome: Outcome::Approve,
            rule_outcome: Outcome::Approve,
            rule_points: 0,
            score: None,
            money: None,
            currency: 0,
            is_imported: false,
            is_control: false,
            is_stopped: false,
            has_partial_windows: false,
            reports: Reports::default(),
            traffic: 1.0,
            arrived: 1.0,
            provenance: Provenance::default(),
        }
    }
}

/// The source of a flow's amounts.
#[derive(Debug)]
pub struct MoneyField {
    name: String,
    currencies: Currencies,
}

impl MoneyField {
    /// Returns the source, unless the flow has no money or it is sensitive. No key of a unit
    /// encrypts a row's context.
    #[must_use]
    pub fn of(flow: &FlowDefinition) -> Option<Self> {
        let name = flow.amount_field().or_else(|| flow.money())?.to_owned();
        let money = Self { currencies: flow.currencies().of_field(&name), name };

        let is_sensitive =
            flow.fields.iter().any(|(name, field)| field.is_sensitive() && money.reads(name));
        (!is_sensitive).then_some(money)
    }

    /// Returns whether a field has the amount or its currency.
    #[must_use]
    pub fn reads(&self, field: &str) -> bool {
        self.name == field || self.currencies.field.as_deref() == Some(field)
    }

    /// Gives a row the amount of its input, unless its currency lacks a rate.
    pub fn read_into(&self, context: &mut RowContext, input: &Map<String, Json>) {
        let Some(value) = input.get(&self.name) else { return };
        let Some(amount) = value.as_f64().or_else(|| value.as_str()?.parse().ok()) else { return };

        let currency = self.currencies.field.as_ref().and_then(|field| input.get(field));
        let code = currency.map(currency_code).unwrap_or_default();
        let money = self.currencies.convert(amount, &code);

        context.money = (!money.lacks_rate && money.amount.is_finite()).then_some(money.amount);
        context.currency = number_currency(money.currency);
    }
}

/// Returns a number for a currency. Codes of up to seven bytes have different ones.
fn number_currency(code: &str) -> u64 {
    code.bytes().fold(0, |number: u64, byte| number.wrapping_mul(257).wrapping_add(byte.into()))
}

/// Keeps only the amounts in the most frequent currency, so that no gate adds two currencies.
/// The other rows are then like those without a rate.
pub(super) fn keep_one_currency(rows: &mut [SetRow]) {
    let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.context.money.is_some()) {
        *counts.entry(row.context.currency).or_default() += 1;
    }
    let kept = counts.into_iter().max_by_key(|(_, count)| *count).map(|(currency, _)| currency);

    for row in rows {
        if Some(row.context.currency) != kept {
            row.context.money = None;
        }
        row.context.currency = 0;
    }
}
