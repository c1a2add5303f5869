//! The names that suggest money or its currency, for flows and tables that declare neither.
//!
//! The last word says what a field is, and the words before it say whose: `txn_amount` is money, but
//! `amount_ratio` and `total_items` are not.

use std::collections::BTreeSet;

use super::currency_code;
use crate::cell::{parse_bool, split_name};

const CURRENCY_WORDS: [&str; 8] =
    ["currency", "currencycode", "ccy", "curr", "wahrung", "waehrung", "moneda", "devise"];
const CURRENCY_SUFFIXES: [&str; 2] = ["code", "iso"];

const MONEY_WORDS: [&str; 8] =
    ["amount", "totalamount", "amt", "price", "subtotal", "cost", "fee", "spend"];
/// These mean money only for a payment: `order_value` does, and `risk_value` does not.
const QUANTITY_WORDS: [&str; 3] = ["total", "value", "sum"];
const MONEY_SUFFIXES: [&str; 10] =
    ["minor", "cents", "units", "in", "gross", "net", "due", "paid", "captured", "refunded"];
const CONVERTED_WORDS: [&str; 4] = ["base", "converted", "reporting", "home"];
const USUAL_CODES: [&str; 3] = ["usd", "eur", "gbp"];

const PAYMENT_WORDS: [&str; 13] = [
    "payment",
    "transaction",
    "txn",
    "tx",
    "trx",
    "order",
    "charge",
    "purchase",
    "basket",
    "cart",
    "invoice",
    "grand",
    "total",
];

/// A name, divided into its last significant word and the words before it.
struct NameParts {
    /// Whose value it is, such as `billing`. It is empty for the payment itself.
    owner: Vec<String>,
    noun: String,
}

impl NameParts {
    fn new(name: &str, suffixes: &[&str]) -> Option<Self> {
        let mut owner = split_name(name);
        let position = owner.iter().rposition(|word| !suffixes.contains(&word.as_str()))?;
        let noun = owner.drain(position..).next()?;

        owner.retain(|word| !PAYMENT_WORDS.contains(&word.as_str()));
        Some(Self { owner, noun })
    }
}

/// Returns whose currency a name suggests, or `None` if it suggests no currency.
pub(super) fn find_currency_owner(name: &str) -> Option<Vec<String>> {
    let parts = NameParts::new(name, &CURRENCY_SUFFIXES)?;
    CURRENCY_WORDS.contains(&parts.noun.as_str()).then_some(parts.owner)
}

/// Returns whose money a name suggests, or `None` if it suggests none, or converted money.
pub(super) fn find_money_owner(name: &str) -> Option<Vec<String>> {
    let parts = NameParts::new(name, &MONEY_SUFFIXES)?;
    let noun = parts.noun.as_str();
    let is_quantity = parts.owner.is_empty() && QUANTITY_WORDS.contains(&noun);
    let mut owner = parts.owner.iter().map(String::as_str);
    let is_converted =
        owner.any(|word| CONVERTED_WORDS.contains(&word) || USUAL_CODES.contains(&word));

    ((MONEY_WORDS.contains(&noun) || is_quantity) && !is_converted).then_some(parts.owner)
}

/// Returns whether a name suggests money in any currency, as `amount_sek` does.
pub(super) fn mentions_money(name: &str) -> bool {
    let is_about_money = |word: &str| MONEY_WORDS.contains(&word) || USUAL_CODES.contains(&word);
    find_money_owner(name).is_some() || split_name(name).iter().any(|word| is_about_money(word))
}

/// Returns the column of a table that gives its column `money` several currencies, if there is one.
/// `cells` returns the cells of the column at a position.
#[must_use]
pub fn find_mixed_currencies<'a, 'c, Cells: Iterator<Item = &'c str>>(
    columns: impl Iterator<Item = &'a str>,
    money: &str,
    cells: impl FnOnce(usize) -> Cells,
) -> Option<&'a str> {
    let columns: Vec<&str> = columns.collect();
    let money_position = columns.iter().position(|name| *name == money)?;
    let named =
        columns.into_iter().enumerate().filter(|(_, name)| find_currency_owner(name).is_some());
    let (position, name) = named.min_by_key(|(position, _)| position.abs_diff(money_position))?;

    // A column such as `is_foreign_currency` names no currency.
    let cells = cells(position).filter(|cell| parse_bool(cell).is_none());
    let mut codes: BTreeSet<String> = cells.map(|cell| currency_code(&cell.into())).collect();
    codes.remove("");

    // A column such as `amount_eur` is converted already.
    let is_converted = split_name(money).iter().any(|word| codes.contains(&word.to_uppercase()));
    (codes.len() > 1 && !is_converted).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::csv::{CsvOptions, read_csv};

    #[test]
    fn only_several_codes_beside_an_unconverted_amount_mix_currencies() {
        for (text, money, expected) in [
            ("paid,currency_code\n1,EUR\n2,JPY\n", "paid", Some("currency_code")),
            ("paid,currency\n1,EUR\n2,eur\n3,\n", "paid", None),
            ("paid_eur,currency\n1,EUR\n2,JPY\n", "paid_eur", None),
            ("paid,is_foreign_currency\n1,true\n2,false\n", "paid", None),
        ] {
            let table = read_csv(text.as_bytes(), &CsvOptions::default()).unwrap();
            let found =
                find_mixed_currencies(table.header.iter(), money, |column| table.cells(column));
            assert_eq!(found, expected, "{text}");
        }
    }
}
