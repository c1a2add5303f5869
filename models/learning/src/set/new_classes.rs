//! The classes that reviewers use and the model lacks.
//!
//! A label is any text of a client, and a manifest is public. So a text becomes a class only if it
//! looks like a name, and many units have it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::SetRow;

/// The fewest units with a new class. Fewer teach a model little, and may share a typing error.
pub const NEW_CLASS_UNITS_MIN: usize = 20;
/// The most classes that one job adds.
const NEW_CLASSES_MAX: usize = 64;
const NAME_CHARS_MAX: usize = 64;

/// Returns whether a text can be a further class. Another spelling of a known class cannot: it would
/// take that class's answers away from the rules that read them.
#[must_use]
pub fn can_name_class(text: &str, known: &[String]) -> bool {
    (1..=NAME_CHARS_MAX).contains(&text.chars().count())
        && text.trim() == text
        && !text.contains(char::is_control)
        && !verdict_config::personal::is_in_text(text)
        && !known.iter().any(|class| class.eq_ignore_ascii_case(text))
}

/// Removes the rows whose unknown class is too rare, and returns their number.
pub(super) fn remove_rare(rows: &mut Vec<SetRow>, known: &[String]) -> u64 {
    let known: BTreeSet<&String> = known.iter().collect();
    let is_unknown = |row: &SetRow| row.has_label() && !known.contains(&row.label);

    let mut units = BTreeMap::<&String, BTreeSet<u128>>::new();
    for row in rows.iter().filter(|row| is_unknown(row)) {
        units.entry(&row.label).or_default().insert(row.unit.unwrap_or(row.decision));
    }
    let mut frequent: Vec<_> =
        units.into_iter().filter(|(_, units)| units.len() >= NEW_CLASS_UNITS_MIN).collect();
    frequent.sort_by_key(|(_, units)| Reverse(units.len()));
    let added: BTreeSet<String> =
        frequent.into_iter().take(NEW_CLASSES_MAX).map(|(class, _)| class.clone()).collect();

    let before = rows.len();
    rows.retain(|row| !is_unknown(row) || added.contains(&row.label));
    (before - rows.len()) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_spellings_and_personal_data_name_no_class() {
        let known = ["farm".to_owned()];
        assert!(can_name_class("day care", &known));
        for text in ["", "Farm", "farm ", "ann@example.com", "a\nb", &"x".repeat(65)] {
            assert!(!can_name_class(text, &known), "{text}");
        }
    }
}
