//! Recognition of e-mail addresses and card numbers by their form, also inside longer text.
//!
//! People forget to mark such fields, or send the values in others. Each decision scans its input, so
//! the search is one pass that allocates nothing.

use std::ops::{Range, RangeInclusive};

use serde_json::Value as Json;

use crate::model::{ColumnKind, ModelValue};

const CARD_DIGITS: RangeInclusive<usize> = 13..=19;
/// The digits of the first group of a card number that is written in groups.
const FIRST_GROUP_DIGITS: usize = 4;
/// The longest later group. A longer one is part of another code, such as a UUID.
const GROUP_DIGITS_MAX: usize = 6;

/// Returns whether a text has an e-mail address or a card number. The text may be JSON.
#[must_use]
pub fn is_in_text(text: impl AsRef<[u8]>) -> bool {
    find(text.as_ref()).is_some()
}

/// Returns whether a number is a card number.
#[must_use]
pub fn is_in_number(number: f64) -> bool {
    (1e12..1e19).contains(&number) && number.fract() == 0.0 && is_in_text(format!("{number:.0}"))
}

/// Returns whether a value, or any part of it, has an e-mail address or a card number.
#[must_use]
pub fn is_in_json(value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(_) => false,
        Json::Number(number) => is_in_text(number.to_string()),
        Json::String(text) => is_in_text(text),
        Json::Array(items) => items.iter().any(is_in_json),
        Json::Object(members) => members.values().any(is_in_json),
    }
}

/// Takes e-mail addresses and card numbers out of a cell that a model will learn from. Free text keeps
/// its other words and the domains. Returns whether the cell has changed.
pub fn remove_from_cell(cell: &mut ModelValue, kind: ColumnKind) -> bool {
    *cell = match &*cell {
        ModelValue::Number(number) if is_in_number(*number) => ModelValue::Missing,
        ModelValue::Text(text) if is_in_text(text) => match kind {
            ColumnKind::Text => ModelValue::Text(replace_in_text(text, |_| " ")),
            ColumnKind::Category | ColumnKind::Number => ModelValue::Missing,
        },
        ModelValue::Missing | ModelValue::Number(_) | ModelValue::Text(_) => return false,
    };
    true
}

/// Returns a text without its card numbers and addresses, for places that no erasure reaches.
#[must_use]
pub fn redact(text: &str) -> String {
    replace_in_text(text, |found| if found.ends_with('@') { "[redacted]@" } else { "[redacted]" })
}

fn replace_in_text(mut text: &str, replacement: fn(&str) -> &'static str) -> String {
    let mut kept = String::with_capacity(text.len());
    while let Some(found) = find(text.as_bytes()) {
        kept.push_str(&text[..found.start]);
        kept.push_str(replacement(&text[found.clone()]));
        text = &text[found.end..];
    }
    kept + text
}

/// Returns the first card number, or the first address up to its domain. Both ends are between characters.
fn find(text: &[u8]) -> Option<Range<usize>> {
    let mut position = 0;
    while let Some(byte) = text.get(position) {
        if byte.is_ascii_digit() {
            let digits = count_digits(&text[position..]);
            if digits >= FIRST_GROUP_DIGITS
                && starts_number(&text[..position])
                && let Some(length) = measure_card(&text[position..], digits)
            {
                return Some(position..position + length);
            }
            position += digits;
            continue;
        }

        if *byte == b'@' {
            let user = text[..position].iter().rev().take_while(|byte| is_in_user(**byte)).count();
            if user > 0 && starts_with_domain(&text[position + 1..]) {
                return Some(position - user..position + 1);
            }
        }
        position += 1;
    }
    None
}

fn count_digits(text: &[u8]) -> usize {
    text.iter().take_while(|byte| byte.is_ascii_digit()).count()
}

/// Returns whether the digits after a text are neither a fraction nor a part of a code, such as a hash.
fn starts_number(before: &[u8]) -> bool {
    match before {
        [.., b'0'..=b'9', b'.'] => false,
        // JSON writes a line break as `\n`.
        [] | [.., b'\\', _] => true,
        [.., last] => !last.is_ascii_alphanumeric(),
    }
}

/// Returns the bytes of the card number at the start of a text, which begins with `first_digits` digits.
fn measure_card(text: &[u8], first_digits: usize) -> Option<usize> {
    let mut end = first_digits;
    let mut digits = first_digits;
    while digits <= *CARD_DIGITS.end() {
        if text.get(end).is_some_and(u8::is_ascii_alphabetic) {
            return None;
        }
        if CARD_DIGITS.contains(&digits) && is_card(&text[..end], digits) {
            return Some(end);
        }

        let [b' ' | b'-' | b'.', rest @ ..] = &text[end..] else { return None };
        let group = count_digits(rest);
        if first_digits != FIRST_GROUP_DIGITS || !(1..=GROUP_DIGITS_MAX).contains(&group) {
            return None;
        }
        end += 1 + group;
        digits += group;
    }
    None
}

/// Checks the prefix and the length of a scheme, and the Luhn digit. One in ten other numbers has that too.
fn is_card(text: &[u8], length: usize) -> bool {
    let digits =
        text.iter().filter(|byte| byte.is_ascii_digit()).map(|byte| u32::from(byte - b'0'));
    let prefix = digits.clone().take(4).fold(0, |prefix, digit| prefix * 10 + digit);
    let has_scheme = match prefix {
        // Visa
        4000..=4999 => matches!(length, 13 | 16 | 19),
        // American Express
        3400..=3499 | 3700..=3799 => length == 15,
        // Diners Club
        3000..=3059 | 3095 | 3600..=3699 | 3800..=3999 => matches!(length, 14 | 16),
        // Mastercard, RuPay, Troy
        2221..=2720 | 5100..=5599 | 8100..=8299 | 9792 => length == 16,
        // Mir, JCB, Maestro, Elo, Discover, UnionPay
        2200..=2205 | 3528..=3589 | 5000..=5099 | 5600..=6799 => length >= 16,
        _ => false,
    };

    let weighted =
        digits.rev().zip([1, 2].into_iter().cycle()).map(|(digit, weight)| digit * weight);
    has_scheme
        && weighted.map(|product| product / 10 + product % 10).sum::<u32>().is_multiple_of(10)
}

const fn is_letter(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || !byte.is_ascii()
}

const fn is_in_user(byte: u8) -> bool {
    is_letter(byte) || matches!(byte, b'0'..=b'9' | b'.' | b'_' | b'%' | b'+' | b'-' | b'\'')
}

/// A domain has a later label that begins with two letters, which a version such as `risk@1.2` lacks.
fn starts_with_domain(text: &[u8]) -> bool {
    let is_in_domain = |byte: &&u8| is_letter(**byte) || matches!(byte, b'0'..=b'9' | b'.' | b'-');
    let domain = &text[..text.iter().take_while(is_in_domain).count()];
    let is_word = |label: &[u8]| matches!(label, [first, second, ..] if is_letter(*first) && is_letter(*second));

    let mut labels = domain.split(|byte| *byte == b'.');
    labels.next().is_some_and(|label| !label.is_empty()) && labels.any(is_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_card_numbers_are_found_in_any_text() {
        for text in [
            "anna.berg@example.com",
            "Anna <anna+shop@mail.müller.de>",
            "4111111111111111",
            "4111 1111 1111 1111 12 28",
            "paid by 5555-5555-5555-4444.",
            "3782 822463 10005",
            "30569309025904",
            "6011111111111117",
            r#"{"card":2223003122003222}"#,
            r#"{"note":"card:\n3530111333300000"}"#,
        ] {
            assert!(is_in_text(text), "{text}");
        }
        assert!(is_in_number(4_111_111_111_111_111.0));
    }

    #[test]
    fn other_numbers_and_codes_are_not_taken_for_them() {
        for text in [
            "4111111111111112",
            "1111111111111117",
            "411111111111116",
            "490154203237518",
            "0.4111111111111111",
            "a4111111111111111",
            "4111111111111111f",
            "41111111-1111-1111",
            "risk@1.2",
            "@anna.berg",
            "anna@localhost",
            "",
        ] {
            assert!(!is_in_text(text), "{text}");
        }
    }

    #[test]
    fn a_redacted_text_has_neither() {
        let redacted = redact("from anna@example.com, card 4111 1111 1111 1111");
        assert_eq!(redacted, "from [redacted]@example.com, card [redacted]");
        assert!(!is_in_text(redacted));
    }

    #[test]
    fn free_text_keeps_its_other_words() {
        let text = || ModelValue::Text("für ännä@example.com: 4111111111111111!".to_owned());
        for (kind, left) in [
            (ColumnKind::Text, ModelValue::Text("für  example.com:  !".to_owned())),
            (ColumnKind::Category, ModelValue::Missing),
        ] {
            let mut cell = text();
            assert!(remove_from_cell(&mut cell, kind));
            assert_eq!(cell, left);
            assert!(!remove_from_cell(&mut cell, kind));
        }
    }
}
