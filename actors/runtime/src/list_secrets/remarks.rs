//! The removal of sensitive values from reasons, comments and further columns, which every viewer reads.

use verdict_config::definition::{LISTED_UNIT, ListEntry, SIGNATURE_COLUMNS};
use verdict_config::personal;

/// The signs around a value in a sentence.
const PUNCTUATION: [char; 10] = ['.', ',', ':', ';', '!', '?', '(', ')', '"', '\''];
/// The most words of a text that are compared.
const WORDS_MAX: usize = 256;
/// A shorter word is a count or the number of a case.
const TOKEN_BYTES_MIN: usize = 6;

/// Returns the free texts of an entry. The columns that the cluster writes are no such texts.
pub(super) fn of(entry: &mut ListEntry) -> impl Iterator<Item = &mut String> {
    let cells = entry.qualifiers.iter_mut();
    let is_own = |column: &str| SIGNATURE_COLUMNS.contains(&column) || column == LISTED_UNIT;
    let free = cells.filter(move |(column, _)| !is_own(column));
    entry.comment.iter_mut().chain(free.map(|(_, cell)| cell))
}

/// Hides one value. People write a card number in other spellings too.
pub(super) fn hide_value(text: &mut String, value: &str) {
    ListEntry::hide_value(text, value);
    hide_personal_values(text);
}

/// Returns the words of a text, without the signs around them.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split([' ', ',', ';', '\t', '\n']).take(WORDS_MAX);
    parts.map(|word| word.trim_matches(PUNCTUATION))
}

/// Returns whether a word looks like a card's token, and not like language or a small number.
pub(super) fn may_be_token(word: &str) -> bool {
    word.len() >= TOKEN_BYTES_MIN && !word.chars().all(char::is_alphabetic)
}

/// Hides the secret words, and all card numbers and e-mail addresses.
pub(super) fn hide_words(text: &mut String, is_secret: impl Fn(&str) -> bool) {
    let secrets: Vec<String> =
        words(text).filter(|word| is_secret(word)).map(str::to_owned).collect();
    for secret in &secrets {
        ListEntry::hide_value(text, secret);
    }
    hide_personal_values(text);
}

fn hide_personal_values(text: &mut String) {
    if personal::is_in_text(&*text) {
        *text = personal::redact(text);
    }
}
