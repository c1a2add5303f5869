//! BINs: the first six or eight digits of a card number, and ranges of them.

use std::fmt::{self, Write};

use super::{is_digits, split_range};

const SHORT: usize = 6;
pub(super) const LONG: usize = 8;
/// The lengths of whole card numbers.
const CARD_DIGITS: std::ops::RangeInclusive<usize> = 13..=19;

/// A range such as `411111-411199`, or the prefix `411111*`.
pub(super) struct BinRange<'t> {
    first: &'t str,
    last: &'t str,
}

impl<'t> BinRange<'t> {
    /// The ends have one length and one first digit, unlike most ids with a hyphen.
    pub fn parse(text: &'t str) -> Option<Self> {
        let prefix = text.ends_with('*').then(|| text.trim_end_matches('*'));
        let (first, last) = prefix.map(|prefix| (prefix, prefix)).or_else(|| split_range(text))?;
        let is_range = is_bin(first)
            && is_bin(last)
            && first.len() == last.len()
            && first[..1] == last[..1]
            && first <= last;
        is_range.then_some(Self { first, last })
    }

    /// Returns the fewest prefixes that make up the range, each as `4111*`. The key `411111?` marks
    /// six digits of which the range has only a part.
    pub fn keys(&self) -> Vec<String> {
        let width = self.first.len();
        let Ok(mut next) = self.first.parse::<u32>() else { return Vec::new() };
        let Ok(last) = self.last.parse::<u32>() else { return Vec::new() };

        let mut keys = Vec::new();
        while next <= last {
            let mut size = 1;
            let mut prefix = format!("{next:0width$}");
            while prefix.len() > 1 && prefix.ends_with('0') && next + 10 * size - 1 <= last {
                prefix.pop();
                size *= 10;
            }
            if prefix.len() > SHORT {
                keys.push(format!("{}?", &prefix[..SHORT]));
            }
            keys.push(format!("{prefix}*"));
            next += size;
        }
        keys.sort_unstable();
        keys.dedup();
        keys
    }
}

impl fmt::Display for BinRange<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last {
            write!(formatter, "{}*", self.first)
        } else {
            write!(formatter, "{}-{}", self.first, self.last)
        }
    }
}

pub(super) fn is_bin(text: &str) -> bool {
    matches!(text.len(), SHORT | LONG) && is_digits(text)
}

pub(super) fn is_prefix_key(key: &str) -> bool {
    key.strip_suffix('*').is_some_and(is_digits)
}

/// Returns the six to eight digits at the start of a BIN or of a card number, which may be masked.
fn leading_digits(value: &str) -> Option<&str> {
    let count = value.bytes().take(LONG).take_while(u8::is_ascii_digit).count();
    (count >= SHORT).then(|| &value[..count])
}

/// Tries the plain BINs of the other length. Six digits match each longer BIN that they can stand for.
pub(super) fn find_bin(
    value: &str,
    has_long_bins: bool,
    has_key: &mut impl FnMut(&str) -> bool,
) -> bool {
    let Some(digits) = leading_digits(value) else { return false };
    if has_key(digits) || has_key(&digits[..SHORT]) {
        return true;
    }
    if !has_long_bins || digits.len() > SHORT {
        return false;
    }

    let mut key = String::new();
    (0..100).any(|ending| {
        key.clear();
        write!(key, "{digits}{ending:02}").is_ok() && has_key(&key)
    })
}

/// Tries the keys of ranges. Outside a field of BINs, a value needs the length of a BIN or a card.
pub(super) fn find_range(
    value: &str,
    is_among_bins: bool,
    has_key: &mut impl FnMut(&str) -> bool,
) -> bool {
    let Some(digits) = leading_digits(value) else { return false };
    if !is_among_bins && !is_bin(value) && !CARD_DIGITS.contains(&value.len()) {
        return false;
    }
    (1..=digits.len()).rev().any(|length| has_key(&format!("{}*", &digits[..length])))
        || (digits.len() == SHORT && has_key(&format!("{digits}?")))
}

/// Describes a canonical entry that is meant as a range or a prefix of BINs, and is none.
pub(super) fn describe_mistake(entry: &str) -> Option<&'static str> {
    let is_like_range =
        split_range(entry).is_some_and(|(first, last)| is_digits(first) && is_digits(last));
    let is_like_prefix = entry.ends_with(['*', 'x', 'X', '%'])
        && is_digits(entry.trim_end_matches(['*', 'x', 'X', '%']));
    let has_groups = entry.contains(' ')
        && entry.chars().all(|letter| letter.is_ascii_digit() || " *xX".contains(letter));
    ((is_like_range || is_like_prefix || has_groups) && BinRange::parse(entry).is_none()).then_some(
        "write a BIN of six or eight digits without spaces, or a rising range such as `411100-411199` whose ends \
         have the same length and the same first digit",
    )
}
