//! Whole numbers as data frames, spreadsheets and people write them.

use std::borrow::Cow;

use super::is_digits;
use crate::cell::without_point_zero;

const SEPARATORS: [char; 8] = [',', '.', '\'', '’', ' ', '\u{a0}', '\u{202f}', '-'];

/// Returns the digits of `4711.0`, `4,711`, `12.345.678` or `4111 1111 1111 1111`.
pub(super) fn canonical(text: &str) -> Option<Cow<'_, str>> {
    let whole = without_point_zero(text);
    if whole.len() < text.len() {
        return Some(Cow::Borrowed(whole));
    }

    let separator = text.chars().find(|letter| !letter.is_ascii_digit())?;
    if !SEPARATORS.contains(&separator) {
        return None;
    }
    let fractions = if separator == '.' { [",0", ",00"] } else { [".0", ".00"] };
    let whole = fractions.iter().find_map(|fraction| text.strip_suffix(fraction)).unwrap_or(text);
    if !whole.split(separator).all(is_digits) {
        return None;
    }

    let groups: Vec<&str> = whole.split(separator).collect();
    let (first, rest) = groups.split_first()?;
    let has_thousands = first.len() <= 3 && rest.iter().all(|group| group.len() == 3);
    let has_card_groups = first.len() == 4 && rest.first().is_some_and(|group| group.len() >= 4);
    let is_number = match separator {
        // `1.234` is more often a fraction.
        '.' => has_thousands && rest.len() >= 2,
        '-' => has_card_groups && rest.len() >= 2,
        ' ' | '\u{a0}' => has_thousands || has_card_groups,
        _ => has_thousands,
    };
    is_number.then(|| groups.concat().into())
}
