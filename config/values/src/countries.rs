//! Countries by their codes and names of ISO 3166-1, and by other usual names.

use std::collections::HashMap;
use std::sync::LazyLock;

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

static CODES: LazyLock<HashMap<String, &str>> = LazyLock::new(|| {
    let spellings = |line: &'static str| line.split('|').map(move |name| (key(name), &line[..2]));
    include_str!("countries.txt").lines().flat_map(spellings).collect()
});

/// Returns the sorted words, so that "Korea, North" is "North Korea".
fn key(name: &str) -> String {
    let is_silent = |it: &char| *it == '.' || is_combining_mark(*it) || crate::is_invisible(*it);
    let letters = name.nfkd().take(128).filter(|it| !is_silent(it));
    let plain: String = letters.flat_map(char::to_lowercase).collect();
    let mut words: Vec<&str> = plain.split(|it: char| !it.is_alphanumeric()).collect();
    words.retain(|word| !word.is_empty());
    // Alone, AND is Andorra and ST is São Tomé.
    if words.len() > 1 {
        words.retain(|word| !["of", "the", "and", "st", "saint"].contains(word));
    }
    words.sort_unstable();
    words.join(" ")
}

/// Returns the code of two letters for any usual spelling of a country.
#[must_use]
pub fn country_code(text: &str) -> Option<&'static str> {
    CODES.get(&key(text)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_names_one_country() {
        for line in include_str!("countries.txt").lines() {
            assert!(line.split('|').all(|name| country_code(name) == Some(&line[..2])), "{line}");
        }
        let texts = ["Korea, North", "Iran (Islamic Republic of)", "u.s.a.", "Cote d Ivoire"];
        assert_eq!(texts.map(country_code), ["KP", "IR", "US", "CI"].map(Some));
        assert_eq!(country_code("Atlantis"), None);
    }
}
