//! The literals of `x in [..]` if some are addresses, networks, BINs or `*.domain`.
//!
//! These match as the entries of a list do. All other literals still match only the same text.

use std::collections::BTreeSet;

use verdict_config::matching::{self, Patterns, Subject};

#[derive(Debug, Clone)]
pub(crate) struct PatternLiterals {
    /// All literals as they are written.
    pub(crate) texts: BTreeSet<Box<str>>,
    subject: Subject,
    keys: BTreeSet<String>,
    patterns: Patterns,
}

impl PatternLiterals {
    /// Returns `None` if all literals are ordinary texts.
    pub(crate) fn new(texts: &[Box<str>], subject: Subject) -> Option<Self> {
        let mut keys = BTreeSet::new();
        for text in texts.iter().filter(|text| is_pattern(text, subject)) {
            let entry = matching::canonical(text);
            keys.extend(matching::range_keys(&entry));
            keys.insert(entry.into_owned());
        }

        let mut patterns = Patterns::default();
        for key in &keys {
            patterns.add(key);
        }
        let has_patterns = !keys.is_empty();
        has_patterns.then(|| Self {
            texts: texts.iter().cloned().collect(),
            subject,
            keys,
            patterns,
        })
    }

    pub(crate) fn contains(&self, text: &str) -> bool {
        let value = matching::canonical(text);
        self.texts.contains(text)
            || self.keys.contains(&*value)
            || self.patterns.find(&value, self.subject, |key| self.keys.contains(key))
    }
}

/// A bare `com.shop` can be any name, so a domain needs its `*.` here.
fn is_pattern(text: &str, subject: Subject) -> bool {
    let is_bare_name =
        text.contains(char::is_alphabetic) && !text.starts_with("*.") && !text.contains(':');
    matching::parse_network(text).is_some()
        || (!is_bare_name && !matching::is_single(text, subject))
}
