//! Folding of case and white space, so that both sides of a comparison get the same form.

use std::borrow::Cow;

use unicode_normalization::{UnicodeNormalization, is_nfc};
use verdict_config::is_invisible;

/// Returns a text in the form in which codes are compared: without invisible characters and outer
/// white space, in normal form C, with folded case. Lower case alone distinguishes letters that
/// should be equal: the two small sigmas, `ß` and `ss`, the Turkish letters with and without a dot.
/// Upper case followed by lower case makes them equal.
pub(crate) fn fold_code(text: &str) -> String {
    let visible: Cow<'_, str> = if text.chars().any(is_invisible) {
        text.chars().filter(|char| !is_invisible(*char)).collect::<String>().into()
    } else {
        text.into()
    };
    let mut folded = String::with_capacity(visible.len());
    for char in visible.trim().nfc() {
        fold_char(char, &mut folded);
    }
    if is_nfc(&folded) { folded } else { folded.nfc().collect() }
}

/// Returns a text in the form in which tables compare it: without invisible characters and outer
/// white space, with one space for each run of white space, in normal form C. Case counts.
pub(crate) fn fold_key(text: &str) -> Cow<'_, str> {
    let trimmed = text.trim();
    if trimmed.is_ascii() && has_single_spaces(trimmed) {
        return trimmed.into();
    }
    let visible: String = trimmed.chars().filter(|char| !is_invisible(*char)).collect();
    let spaced = single_spaces(&visible);
    Cow::Owned(if is_nfc(&spaced) { spaced } else { spaced.nfc().collect() })
}

/// Returns the words of a text with one space between them.
pub(crate) fn single_spaces(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Checks that an ASCII text has no other white space than single spaces.
pub(crate) fn has_single_spaces(text: &str) -> bool {
    !text.bytes().any(|byte| byte < b' ') && !text.contains("  ")
}

/// Returns the characters of a character with folded case. Lower case comes first because of the
/// capital `ẞ`, which is its own upper case.
pub(crate) fn folded(char: char) -> impl Iterator<Item = char> {
    char.to_lowercase().flat_map(char::to_uppercase).flat_map(char::to_lowercase)
}

/// Appends a character with folded case.
pub(crate) fn fold_char(char: char, text: &mut String) {
    for small in folded(char) {
        // A capital I with a dot becomes an i and a combining dot. The i has a dot already.
        if small != '\u{307}' || !text.ends_with('i') {
            text.push(small);
        }
    }
}

/// Returns the text in lower case and normal form C.
pub(crate) fn lower(text: &str) -> String {
    if is_nfc(text) { text.to_lowercase() } else { text.nfc().collect::<String>().to_lowercase() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn case_normal_form_and_invisible_characters_are_ignored() {
        for (one, other) in [
            ("ΣΊΣΥΦΟΣ", "σίσυφος"),
            ("casıno", "CASINO"),
            ("İstanbul", "istanbul"),
            ("ISTANBUL", "ıstanbul"),
            ("straße", "STRASSE"),
            ("STRAẞE", "strasse"),
            ("caf\u{e9}", "CAFE\u{301}"),
            ("G\u{200b}B", "gb"),
            (" \u{feff}gb\u{a0}", "GB"),
            ("ΐ", "ΐ"),
            ("ǅ", "ǆ"),
            ("µ", "μ"),
        ] {
            assert_eq!(fold_code(one), fold_code(other), "{one} {other}");
        }
        for (one, other) in [("é", "e"), ("G B", "GB"), ("ｇｂ", "gb"), ("GB", "GBR")] {
            assert_ne!(fold_code(one), fold_code(other), "{one} {other}");
        }
        assert_eq!(lower("CAFE\u{301} ΣΊΣΥΦΟΣ"), "caf\u{e9} σίσυφος");
        assert_eq!(fold_code("\u{200b}"), "");
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(5),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn folding_is_idempotent_and_the_same_for_both_cases(text in "[\\PC\u{300}-\u{330}ıİςσΣßẞΐ\u{200b}]{0,12}") {
            let folded = fold_code(&text);
            prop_assert_eq!(&fold_code(&folded), &folded);
            prop_assert_eq!(&fold_code(&text.to_uppercase()), &folded);
            prop_assert_eq!(&fold_code(&text.nfd().collect::<String>()), &folded);
        }
    }
}
