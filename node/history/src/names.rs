//! The words of a column's name, which hint at its meaning. Lists of words have spaces between them.

use verdict_config::cell::{name_words, split_name};

pub fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

/// Returns whether a word of a name, or a pair of them, is in a list.
pub fn has_word(name: &str, words: &str) -> bool {
    name_words(name).iter().any(|word| is_among(word, words))
}

/// Returns whether the last word of a name, or its last pair, is in a list.
pub fn has_ending(name: &str, words: &str) -> bool {
    [split_name(name).pop(), name_words(name).pop()]
        .iter()
        .flatten()
        .any(|last| is_among(last, words))
}

/// Returns whether a whole name is in a list, without its case and separators.
pub fn is_named(name: &str, names: &str) -> bool {
    is_among(&split_name(name).concat(), names)
}
