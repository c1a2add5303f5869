//! The currencies of a flow's money, and their conversion for reports and windows.
//!
//! Records keep the amounts of their requests. So reports also apply a new table of rates to the past.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::FlowDefinition;
use super::money_names::{
    find_currency_owner, find_money_owner, is_converted, is_measure, is_minor, is_party,
    is_whole_payment, minor_units,
};
use crate::cell::NumberUnit;
use crate::fault::BoundedFaults;
use crate::{Code, Fault, FieldType};

/// A longer text is no currency. It leaves room for names such as `AUSTRALIAN DOLLAR`.
const CODE_BYTES_MAX: usize = 24;
const RATES_MAX: usize = 512;
/// Keeps every converted sum finite.
const RATE_MAX: f64 = 1e12;

/// An amount in the currency in which reports show it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Money<'a> {
    /// The amount.
    pub amount: f64,
    /// Its currency. It is empty if unknown.
    pub currency: &'a str,
    /// Whether the flow has a reporting currency, and no rate for this one.
    pub lacks_rate: bool,
}

/// Where a flow's payments have their currency, and how reports convert it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Currencies {
    /// The field with the currency of each payment.
    pub field: Option<String>,
    /// The currency of reports.
    pub reporting: Option<String>,
    /// The currency of all payments, if no field has it.
    fixed: Option<String>,
    rates: BTreeMap<String, f64>,
    /// Whether amounts are in minor units, such as cents. Rates are for whole units all the same.
    is_minor: bool,
    /// The numbers that are in minor units if they are money.
    minor_fields: Vec<String>,
}

impl Currencies {
    /// Returns the conversion of one field.
    #[must_use]
    pub fn of_field(self, name: &str) -> Self {
        Self { is_minor: self.minor_fields.iter().any(|field| field == name), ..self }
    }

    /// Returns whether the amounts are in minor units.
    #[must_use]
    pub const fn is_minor(&self) -> bool {
        self.is_minor
    }

    /// Returns the value of one unit of each currency in the reporting currency.
    #[must_use]
    pub const fn rates(&self) -> &BTreeMap<String, f64> {
        &self.rates
    }

    /// Returns the currency of a payment. `code` is the [`currency_code`] of its field, or empty.
    #[must_use]
    pub fn original<'a>(&'a self, code: &'a str) -> &'a str {
        self.fixed.as_deref().unwrap_or(code)
    }

    /// Converts an amount into whole units of the reporting currency. Without a rate it stays in its own.
    #[must_use]
    pub fn convert<'a>(&'a self, amount: f64, code: &'a str) -> Money<'a> {
        let currency = self.original(code);
        let is_minor = self.is_minor && !currency.is_empty();
        let amount = if is_minor { amount / minor_units(currency) } else { amount };
        let Some(reporting) = self.reporting.as_deref().filter(|target| *target != currency) else {
            return Money { amount, currency, lacks_rate: false };
        };

        match self.rates.get(currency) {
            Some(rate) => Money { amount: amount * rate, currency: reporting, lacks_rate: false },
            None => Money { amount, currency, lacks_rate: true },
        }
    }

    /// Returns the factor by which windows convert at a rate. They keep minor units, of which a yen has none.
    #[must_use]
    pub fn scale_rate(&self, rate: f64, currency: &str) -> f64 {
        match self.reporting.as_deref().filter(|_| self.is_minor) {
            Some(reporting) => rate * (minor_units(reporting) / minor_units(currency)),
            None => rate,
        }
    }

    /// Returns how this flow's requests read the money of another flow: by that flow's rates. It is
    /// `None` if neither the requests nor that flow name a currency to read.
    #[must_use]
    pub fn with_rates_of(&self, counted: &Self) -> Option<Self> {
        let fixed = match self.field {
            Some(_) => None,
            None => Some(self.fixed.as_ref().or(counted.reporting.as_ref())?.clone()),
        };
        let reporting = counted.reporting.clone();
        Some(Self { fixed, reporting, rates: counted.rates.clone(), ..self.clone() })
    }
}

/// Returns the currency in a field's value, in capitals. It is empty if the value names none.
#[must_use]
pub fn currency_code(value: &Json) -> String {
    let code = match value {
        Json::String(text) => text.trim().to_ascii_uppercase(),
        Json::Number(number) => number.as_f64().unwrap_or_default().to_string(),
        _ => String::new(),
    };

    let is_code = code.len() <= CODE_BYTES_MAX && !code.contains(char::is_control);
    if is_code { code } else { String::new() }
}

pub(super) fn is_currency_code(text: &str) -> bool {
    text.len() == 3 && text.bytes().all(|letter| letter.is_ascii_uppercase())
}

impl FlowDefinition {
    /// Returns the field with the currency of the flow's money, if there is one.
    #[must_use]
    pub fn currency_field(&self) -> Option<&str> {
        let stated = self.record.0.currency.as_deref();
        let name = stated.or_else(|| self.find_currency_by_name())?;
        self.fields.get(name).is_some_and(|field| !field.is_sensitive()).then_some(name)
    }

    fn find_currency_by_name(&self) -> Option<&str> {
        if self.fields.contains_key("currency") {
            return Some("currency");
        }

        // `billing_currency` needs a `billing_amount`, and `card_currency` is not the payment's.
        let has_money = |owner: &Vec<String>| {
            self.plain_numbers().any(|name| find_money_owner(name).as_ref() == Some(owner))
        };
        let named = self.currency_names().filter(|(owner, _)| !is_party(owner) || has_money(owner));
        // The choice must not depend on the order of the fields.
        named.min().map(|(_, name)| name)
    }

    /// Returns each field whose name suggests a currency, after its owner.
    fn currency_names(&self) -> impl Iterator<Item = (Vec<String>, &str)> {
        let codes = self.fields.iter().filter(|(_, field)| {
            matches!(field.field_type, FieldType::String | FieldType::Symbol | FieldType::Int)
        });
        codes.filter_map(|(name, _)| Some((find_currency_owner(name)?, name.as_str())))
    }

    /// Returns the numbers that declare no unit.
    fn plain_numbers(&self) -> impl Iterator<Item = &str> {
        let numbers = self.fields.iter().filter(|(_, field)| field.field_type.is_number());
        numbers.filter(|(_, field)| field.unit.is_none()).map(|(name, _)| name.as_str())
    }

    /// Returns the fields that are in the currency of the request: those with `unit: money`, and the
    /// one that `record.amount` names, or else those that look like money.
    pub fn money_fields(&self) -> impl Iterator<Item = &str> {
        let amounts = match self.record.0.amount.as_deref() {
            Some(stated) => vec![stated],
            None => self.guess_money_fields(),
        };
        let found = self.fields.iter().filter(move |(name, field)| {
            let is_money =
                amounts.contains(&name.as_str()) || field.unit == Some(NumberUnit::Money);
            field.field_type.is_number() && is_money
        });
        found.map(|(name, _)| name.as_str())
    }

    /// Returns the only field whose name suggests the payment's amount, in a flow with a currency.
    pub(super) fn guess_amount_field(&self) -> Option<&str> {
        self.currency_field()?;
        let mut found = self.money_fields().filter(|name| is_whole_payment(name));
        found.next().filter(|_| found.next().is_none())
    }

    /// Returns the whole numbers of money that do not say whether they are cents, if a rate depends on that.
    #[must_use]
    pub fn money_of_unknown_scale(&self) -> Vec<&str> {
        let record = &self.record.0;
        let units = record.reporting_currency.as_deref().map(minor_units);
        let has_same_units = record.rates.keys().all(|code| Some(minor_units(code)) == units);
        if has_same_units || record.minor_units.is_some() {
            return Vec::new();
        }

        let is_int = |name: &&str| self.fields[*name].field_type == FieldType::Int;
        let minor_fields = self.minor_fields();
        let is_unknown = |name: &&str| !minor_fields.iter().any(|field| field == name);
        self.money_fields().filter(is_int).filter(is_unknown).collect()
    }

    /// Returns the numbers that are in minor units if they are money. An int beside an amount in cents is too.
    fn minor_fields(&self) -> Vec<String> {
        let has_cents = self.amount_field().is_some_and(is_minor);
        let numbers = self.fields.iter().filter(|(_, field)| field.field_type.is_number());
        let found = numbers.filter(|(name, field)| {
            let is_implied = has_cents && field.field_type == FieldType::Int;
            is_minor(name) || self.record.0.minor_units.unwrap_or(is_implied)
        });
        found.map(|(name, _)| name.clone()).collect()
    }

    fn guess_money_fields(&self) -> Vec<&str> {
        let currency = self.currency_field();
        let numbers = || self.plain_numbers().filter(|name| Some(*name) != currency);

        // `settlement_amount` is in `settlement_currency`, if the flow has that field.
        let has_other_currency = |owner: Vec<String>| {
            let mut others = self.currency_names().filter(|(_, name)| Some(*name) != currency);
            !owner.is_empty() && others.any(|(other, _)| other == owner)
        };
        let is_money = |name: &&str| {
            !is_converted(name)
                && find_money_owner(name).is_some_and(|owner| !has_other_currency(owner))
        };
        let mut found: Vec<&str> = numbers().filter(is_money).collect();

        let is_declared = self.fields.values().any(|field| field.unit == Some(NumberUnit::Money));
        let is_of_payment =
            |name: &str| find_money_owner(name).is_some_and(|owner| owner.is_empty());
        if currency.is_none() || is_declared || numbers().any(is_of_payment) {
            return found;
        }

        // A currency belongs to some number, in whatever language. Money is a decimal if any field is.
        let is_unknown = |name: &&str| {
            find_money_owner(name).is_none() && !is_converted(name) && !is_measure(name)
        };
        let is_decimal = |name: &&str| self.fields[*name].field_type == FieldType::Decimal;
        let (decimals, others): (Vec<_>, Vec<_>) =
            numbers().filter(is_unknown).partition(is_decimal);
        let has_no_other = decimals.is_empty() && found.is_empty();
        found.extend(if has_no_other { others } else { decimals });
        found
    }

    /// Returns the conversion of the amount that the flow's records sum.
    #[must_use]
    pub fn currencies(&self) -> Currencies {
        let record = &self.record.0;
        let field = self.currency_field();
        let stated = record.currency.as_ref().or(record.reporting_currency.as_ref());

        let currencies = Currencies {
            field: field.map(str::to_owned),
            reporting: record.reporting_currency.clone(),
            fixed: stated.filter(|_| field.is_none()).cloned(),
            rates: record.rates.clone(),
            is_minor: false,
            minor_fields: self.minor_fields(),
        };
        currencies.of_field(self.amount_field().unwrap_or_default())
    }

    pub(super) fn add_rate_faults(&self, faults: &mut BoundedFaults) {
        let mut require = |holds: bool, path: &str, message: &str| {
            if !holds {
                faults.push(Fault::new(Code::InvalidValue, path, message.to_owned()));
            }
        };
        let record = &self.record.0;
        let reporting = record.reporting_currency.as_deref();

        let is_named = reporting.map_or(record.rates.is_empty(), is_currency_code);
        let message = "write the code of the currency that reports use, such as EUR";
        require(is_named, "record.reporting_currency", message);

        let has_source = record.currency.is_some() || self.currency_field().is_some();
        let message = "rates need the currency of each payment: name its field";
        require(has_source || record.rates.is_empty(), "record.currency", message);

        let message = format!("list at most {RATES_MAX} rates");
        require(record.rates.len() <= RATES_MAX, "record.rates", &message);

        for (code, &rate) in record.rates.iter().take(RATES_MAX) {
            let path = format!("record.rates.{code}");
            let is_code = !code.is_empty() && currency_code(&code.as_str().into()) == *code;
            require(is_code, &path, "write the currency in capitals, such as USD");

            let message = "write a rate above 0 and up to 1e12, such as 0.92";
            require(rate > 0.0 && rate <= RATE_MAX, &path, message);

            let message = "the reporting currency has the rate 1: remove this entry";
            require(reporting != Some(code.as_str()) || rate == 1.0, &path, message);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn flow(record: Json) -> FlowDefinition {
        let fields =
            json!({"total": {"type": "decimal", "unit": "money"}, "currency": {"type": "symbol"}});
        serde_json::from_value(json!({"flow": "shop", "fields": fields, "record": record})).unwrap()
    }

    #[test]
    fn money_without_a_rate_keeps_its_currency() {
        let flow = flow(json!({"reporting_currency": "EUR", "rates": {"USD": 0.5}}));
        assert_eq!(flow.amount_field(), Some("total"));

        for (value, amount, currency, lacks_rate) in [
            (json!(" usd"), 5.0, "EUR", false),
            (json!("EUR"), 10.0, "EUR", false),
            (json!(392), 10.0, "392", true),
            (Json::Null, 10.0, "", true),
        ] {
            let expected = Money { amount, currency, lacks_rate };
            assert_eq!(flow.currencies().convert(10.0, &currency_code(&value)), expected);
        }
    }

    fn flow_with(currency: &str, amount: &str, record: Json) -> FlowDefinition {
        let fields = json!({
            currency: {"type": "string"},
            amount: {"type": "decimal"},
            "rest": {"type": "decimal"},
        });
        serde_json::from_value(json!({"flow": "shop", "fields": fields, "record": record})).unwrap()
    }

    #[test]
    fn usual_names_need_no_statement() {
        for (currency, amount) in [
            ("currency_code", "total"),
            ("ccy", "price"),
            ("payment_currency", "amount_minor"),
            ("currencyCode", "order_total"),
            ("currency", "txn_amount"),
            ("currency", "order_value"),
            ("txn_currency", "TransactionAmt"),
            ("presentment_currency", "amount_total"),
            ("iso_currency_code", "amount_authorized"),
            ("currency_id", "total_incl_tax"),
            ("cur", "gross"),
        ] {
            let flow = flow_with(currency, amount, json!({}));
            assert_eq!(flow.currency_field(), Some(currency));
            assert_eq!(flow.money_fields().collect::<Vec<_>>(), [amount]);
        }
    }

    #[test]
    fn a_currency_finds_its_money_and_leaves_other_numbers_alone() {
        for (decimals, expected) in [
            ("betrag", "betrag"),
            ("betrag shipping_fee", "betrag shipping_fee"),
            ("", "summa"),
            ("amount tip_amount amount_refunded", "amount amount_refunded tip_amount"),
            ("amount risk_value total_items amount_ratio", "amount"),
            ("amount settlement_amount usd_amount", "amount"),
            ("amount_sek", ""),
        ] {
            let mut fields = json!({
                "currency": {"type": "symbol"},
                "settlement_currency": {"type": "symbol"},
                "items": {"type": "int"},
                "summa": {"type": "int"},
                "score": {"type": "float"},
            });
            for name in decimals.split_whitespace() {
                fields[name] = json!({"type": "decimal"});
            }
            let flow = json!({"flow": "shop", "fields": fields});
            let flow: FlowDefinition = serde_json::from_value(flow).unwrap();

            let mut found: Vec<&str> = flow.money_fields().collect();
            found.sort_unstable();
            assert_eq!(found.join(" "), expected, "{decimals}");
        }
    }

    #[test]
    fn amounts_in_minor_units_take_the_rates_of_whole_units() {
        let rates = json!({"JPY": 0.0625, "USD": 0.5, "KWD": 2.5});
        let record = json!({"reporting_currency": "EUR", "rates": rates});
        let currencies = flow_with("currency", "amount_minor", record).currencies();

        for (code, cents) in [("JPY", 6250.0), ("USD", 500.0), ("KWD", 250.0), ("EUR", 1000.0)] {
            let rate = currencies.rates().get(code).copied().unwrap_or(1.0);
            assert_eq!(1000.0 * currencies.scale_rate(rate, code), cents, "{code}");
            assert_eq!(currencies.convert(1000.0, code).amount, cents / 100.0, "{code}");
        }
        assert_eq!(currencies.of_field("amount").convert(1000.0, "USD").amount, 500.0);
    }

    #[test]
    fn records_sum_the_whole_payment_and_no_fee() {
        for (name, is_summed) in [("total_price", true), ("txn_amount", true), ("fee", false)] {
            let flow = flow_with("currency", name, json!({}));
            assert_eq!(flow.amount_field(), is_summed.then_some(name));
            assert_eq!(flow.stated_amount_field(), None);
        }
    }

    #[test]
    fn an_int_may_be_cents_if_a_currency_has_other_decimals() {
        for (name, code, is_unknown) in
            [("amount", "JPY", true), ("amount", "USD", false), ("amount_cents", "JPY", false)]
        {
            let record = json!({"reporting_currency": "EUR", "rates": {code: 0.5}});
            let mut flow = flow_with("currency", name, record);
            flow.fields.get_mut(name).unwrap().field_type = FieldType::Int;
            assert_eq!(flow.money_of_unknown_scale().contains(&name), is_unknown, "{name} {code}");
        }
    }

    #[test]
    fn the_flow_or_a_name_says_which_fields_are_in_cents() {
        for (amount, stated, expected) in [
            ("amount", Some(true), "amount rest shipping_fee"),
            ("amount", Some(false), ""),
            ("amount_minor", None, "amount_minor shipping_fee"),
            ("amount_minor", Some(false), "amount_minor"),
        ] {
            let record =
                json!({"reporting_currency": "EUR", "rates": {"JPY": 0.5}, "minor_units": stated});
            let mut flow = flow_with("currency", amount, record);
            flow.fields.insert("shipping_fee".into(), crate::Field::plain(FieldType::Int));

            let mut found = flow.minor_fields();
            found.sort_unstable();
            assert_eq!(found.join(" "), expected, "{amount} {stated:?}");
            assert!(flow.money_of_unknown_scale().is_empty());
        }
    }

    #[test]
    fn a_partys_currency_needs_its_money() {
        let flow = flow_with("billing_currency", "billing_amount", json!({}));
        assert_eq!(flow.currency_field(), Some("billing_currency"));
        assert!(flow.money_fields().any(|name| name == "billing_amount"));
    }

    #[test]
    fn similar_names_do_not_count_and_a_statement_goes_first() {
        let similar = flow_with("card_currency", "amount_eur", json!({}));
        assert_eq!(similar.currency_field(), None);
        assert_eq!(similar.money_fields().count(), 0);

        let stated = flow_with("ccy", "total", json!({"currency": "EUR", "amount": "rest"}));
        assert_eq!(stated.currency_field(), None);
        assert_eq!(stated.money_fields().collect::<Vec<_>>(), ["rest"]);
    }

    #[test]
    fn a_stated_currency_goes_before_the_field() {
        assert_eq!(flow(json!({})).currencies().convert(1.0, "JPY").currency, "JPY");
        assert_eq!(
            flow(json!({"currency": "CHF"})).currencies().convert(1.0, "JPY").currency,
            "CHF"
        );
    }
}
