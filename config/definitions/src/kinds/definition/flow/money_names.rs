//! The names that suggest money or its currency, for flows and tables that declare neither.
//!
//! One word says what a field is, and the words before it say whose: `shipping_fee` is the money of the
//! shipping. Lists of words have spaces between them.

use std::collections::BTreeSet;

use super::currency_code;
use crate::cell::{parse_bool, split_name};

const CURRENCY_WORDS: &str = "currency currencycode ccy cur curr wahrung waehrung moneda devise";
const CURRENCY_SUFFIXES: &str = "code iso id alpha numeric";
/// Those who have a usual currency, which need not be that of the payment.
const PARTY_WORDS: &str = "card issuer account customer user merchant shop store seller home base \
    reporting settlement payout billing preferred default is has";

const MONEY_WORDS: &str = "amount totalamount amt price subtotal cost fee spend";
/// These mean money only for a payment: `order_value` does, and `risk_value` does not.
const QUANTITY_WORDS: &str = "total value sum gross net paid";
const PAYMENT_WORDS: &str =
    "payment transaction txn tx trx order charge purchase basket cart invoice grand";
/// Names of only these words mean all that a payment costs.
const WHOLE_PAYMENT_WORDS: &str = "amount totalamount amt total value gross price minor cents";
/// These make a number something else than money, as in `total_items` or `amount_ratio`.
const MEASURE_WORDS: &str = "items item count quantity qty orders payments attempts visits ratio rate \
    share percent pct score zscore log level rank band bucket limit threshold points days age weight id";
const CONVERTED_WORDS: &str = "base converted reporting home normalized normalised \
    usd eur gbp jpy chf cad aud nzd cny hkd sgd inr krw sek nok dkk pln czk huf brl mxn zar aed";

/// The ISO 4217 currencies whose minor unit is no hundredth.
const WITHOUT_DECIMALS: &str =
    "BIF CLP DJF GNF ISK JPY KMF KRW PYG RWF UGX UYI VND VUV XAF XOF XPF";
const WITH_THREE_DECIMALS: &str = "BHD IQD JOD KWD LYD OMR TND";

fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

fn has_any(name: &[String], words: &str) -> bool {
    name.iter().any(|word| is_among(word, words))
}

/// Returns the words of a name without those that only say that it is the payment's.
fn own_words(name: &str) -> Vec<String> {
    let mut words = split_name(name);
    words.retain(|word| !is_among(word, PAYMENT_WORDS));
    words
}

/// Returns whose currency a name suggests, or `None` if it suggests no currency. The payment is an
/// empty owner.
pub(super) fn find_currency_owner(name: &str) -> Option<Vec<String>> {
    let mut words = own_words(name);
    words.retain(|word| !is_among(word, CURRENCY_SUFFIXES));
    let noun = words.pop()?;
    is_among(&noun, CURRENCY_WORDS).then_some(words)
}

/// Returns whether an owner has a currency of its own, as a card does.
pub(super) fn is_party(owner: &[String]) -> bool {
    has_any(owner, PARTY_WORDS)
}

/// Returns whose money a name suggests, in whatever currency, or `None` if it suggests no money.
pub(super) fn find_money_owner(name: &str) -> Option<Vec<String>> {
    let mut words = own_words(name);
    let position = match words.first() {
        Some(first) if is_among(first, QUANTITY_WORDS) => 0,
        _ => words.iter().position(|word| is_among(word, MONEY_WORDS))?,
    };
    if has_any(&words[position..], MEASURE_WORDS) {
        return None;
    }

    words.truncate(position);
    Some(words)
}

/// Returns whether the name of some money suggests the whole payment, and no fee or refund.
pub(super) fn is_whole_payment(name: &str) -> bool {
    own_words(name).iter().all(|word| is_among(word, WHOLE_PAYMENT_WORDS))
}

/// Returns whether a name suggests money in one fixed currency, as `amount_eur` does.
pub(super) fn is_converted(name: &str) -> bool {
    has_any(&split_name(name), CONVERTED_WORDS)
}

/// Returns whether a name suggests a number that is no money, such as a count or a score.
pub(super) fn is_measure(name: &str) -> bool {
    has_any(&split_name(name), MEASURE_WORDS)
}

/// Returns whether a name suggests an amount in minor units, such as cents.
pub(super) fn is_minor(name: &str) -> bool {
    has_any(&split_name(name), "minor cents")
}

/// Returns how many minor units make one unit of a currency.
pub(super) fn minor_units(code: &str) -> f64 {
    if is_among(code, WITHOUT_DECIMALS) {
        1.0
    } else if is_among(code, WITH_THREE_DECIMALS) {
        1000.0
    } else {
        100.0
    }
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
    let names_a_code = split_name(money).iter().any(|word| codes.contains(&word.to_uppercase()));
    (codes.len() > 1 && !names_a_code).then_some(name)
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
