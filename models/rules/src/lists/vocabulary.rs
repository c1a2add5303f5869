//! A list as a vocabulary: all words of its entries, so that an entry may be a word or a whole text.

use std::convert::Infallible;
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_config::definition::ListDefinition;

use super::passages::{known_share, split_words};
use super::table::Table;
use super::{ENTRY_BYTES_MAX, expires_ms};
use crate::folding::{fold_code, fold_key};

/// The words of a list, each with its expiry.
#[derive(Debug)]
pub(crate) struct Vocabulary(Table);

impl Vocabulary {
    /// Returns the vocabulary that all rules share.
    pub(crate) fn shared(definition: &ListDefinition) -> Arc<Self> {
        let build = || Ok::<_, Infallible>(Self::build(definition));
        let Ok(vocabulary) = definition.entries.index("vocabulary", build);
        vocabulary
    }

    fn build(definition: &ListDefinition) -> Self {
        let mut words = Vec::new();
        for entry in definition.entries.iter() {
            let text = fold_key(&entry.value);
            words.extend(split_words(&text).map(|word| (fold_word(word), expires_ms(&entry))));
        }

        // Whole texts repeat their words. The entry that expires last counts.
        words.sort_unstable_by(|left, right| right.cmp(left));
        words.dedup_by(|later, first| later.0 == first.0);

        let mut table = Table::with_capacity(words.len());
        for (word, expires) in words.iter().filter(|(word, _)| word.len() <= ENTRY_BYTES_MAX) {
            table.push(word, *expires);
        }
        table.sort();
        Self(table)
    }

    /// Returns the share of a text's least known passage that is in the vocabulary at `as_of`.
    pub(crate) fn known_share(&self, text: &str, as_of: TimestampMs) -> f64 {
        let lines: Vec<_> = text.lines().map(fold_key).collect();
        let is_known =
            |word: &str| self.0.expires_ms(&fold_word(word)).is_some_and(|end| as_of.0 < end);
        known_share(&lines.join("\n"), &is_known)
    }
}

fn fold_word(word: &str) -> String {
    if word.is_ascii() { word.to_ascii_lowercase() } else { fold_code(word) }
}
