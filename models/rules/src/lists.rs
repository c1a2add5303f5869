//! Code lists: exact look-ups of whole texts in lists whose entries can expire.
//!
//! Entries and texts are compared after trimming white space, removing invisible characters,
//! applying normal form C and folding case, so `gb `, `GB` and `Gb` are one code. Each run of
//! inner white space is one space. (Version 2 of evaluation keeps inner white space, and version 1
//! only trims and converts to lower case, character by character.) Hyphens, marks and widths count.
//!
//! Keyword lists find texts inside other texts, and name lists find names with several spellings;
//! both have their own matchers.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};

use verdict_config::definition::{ListDefinition, ListEntry};
use verdict_config::{Code, EvaluationVersion, Fault, Faults, TimestampMs};

use crate::folding::{fold_code, has_single_spaces, single_spaces};

/// Maximum number of entries of a list.
pub const ENTRIES_MAX: usize = 1_000_000;
/// Maximum length of a code list's entry in bytes.
pub const ENTRY_BYTES_MAX: usize = 1_024;

/// Maximum number of keys among the hashed entries of a list. A look-up hashes once for each.
const HASH_KEYS_MAX: usize = 4;

/// A list compiled for exact look-ups.
#[derive(Debug, Clone, Default)]
pub struct CodeList {
    entries: HashMap<Box<str>, EntryInfo>,
    /// The keys of the entries that are hashes of texts.
    hash_keys: Vec<Box<str>>,
    evaluation: EvaluationVersion,
}

#[derive(Debug, Clone, Copy)]
struct EntryInfo {
    /// Position of the entry in the definition.
    entry: u32,
    expires: Option<TimestampMs>,
}

impl CodeList {
    /// Compiles a list for the newest version of evaluation, as [`Self::build_for`].
    ///
    /// # Errors
    /// As for [`Self::build_for`].
    pub fn build(definition: &ListDefinition) -> Result<Self, Faults> {
        Self::build_for(definition, EvaluationVersion::CURRENT)
    }

    /// Compiles a list. If several entries fold to the same text, the one that expires last counts.
    ///
    /// # Errors
    /// Every entry that is empty or longer than [`ENTRY_BYTES_MAX`], and a list of more than
    /// [`ENTRIES_MAX`] entries. Paths are `entries[3]`.
    pub fn build_for(
        definition: &ListDefinition,
        evaluation: EvaluationVersion,
    ) -> Result<Self, Faults> {
        let mut faults = check_size(definition);
        let mut entries: HashMap<Box<str>, _> =
            HashMap::with_capacity(definition.entries.len().min(ENTRIES_MAX));
        for (index, entry) in (0u32..).zip(&definition.entries).take(ENTRIES_MAX) {
            if let Err(fault) = check_value(&entry.value, index) {
                faults.push(fault);
                continue;
            }
            let info = EntryInfo { entry: index, expires: entry.expires };
            let folded = fold(&entry.value, evaluation);
            if folded.is_empty() {
                // The entry has only invisible characters.
                continue;
            }
            entries
                .entry(folded.into())
                .and_modify(|known: &mut EntryInfo| {
                    if lasts_longer(entry.expires, known.expires) {
                        *known = info;
                    }
                })
                .or_insert(info);
        }
        let keys = entries.keys().filter_map(|value| ListEntry::hash_key(value));
        let keys: BTreeSet<&str> = keys.filter(|_| evaluation >= EvaluationVersion::V3).collect();
        if keys.len() > HASH_KEYS_MAX {
            let message =
                format!("hashed entries have at most {HASH_KEYS_MAX} keys: split the list");
            faults.push(Fault::new(Code::LimitExceeded, "entries", message));
        }
        let hash_keys = keys.into_iter().map(Box::from).collect();
        if faults.is_empty() { Ok(Self { entries, hash_keys, evaluation }) } else { Err(faults) }
    }

    /// Returns the value of a hashed entry that matches a text in every spelling.
    #[must_use]
    pub fn hashed_entry(key: &str, text: &str) -> String {
        ListEntry::hashed_value(key, &fold(text, EvaluationVersion::V3))
    }

    /// Returns the first entry, in alphabetical order, that fails a check, and the number of such
    /// entries.
    pub(crate) fn find_invalid_entries(
        &self,
        is_right: impl Fn(&str) -> bool,
    ) -> Option<(&str, usize)> {
        let wrong = || self.entries.keys().map(|text| &**text).filter(|text| !is_right(text));
        wrong().min().map(|first| (first, wrong().count()))
    }

    /// Checks whether a text is an entry that has not expired at `as_of`. Does not allocate for
    /// ASCII texts of at most 64 bytes with single spaces.
    #[must_use]
    pub fn contains(&self, text: &str, as_of: TimestampMs) -> bool {
        self.find(text, as_of).is_some()
    }

    /// Returns the position in the definition of the entry that equals a text, unless it has
    /// expired at `as_of`.
    #[must_use]
    pub fn find(&self, text: &str, as_of: TimestampMs) -> Option<u32> {
        let mut small = [0u8; 64];
        let info = match fold_short_ascii(text.trim(), &mut small) {
            Some(folded) => self.entries.get(folded),
            None => self.entries.get(fold(text, self.evaluation).as_ref()),
        };
        let hashed = self.hash_keys.iter().map(|key| Self::hashed_entry(key, text));
        let mut found = info.into_iter().chain(hashed.filter_map(|it| self.entries.get(&*it)));
        found.find(|info| info.expires.is_none_or(|expires| as_of < expires)).map(|info| info.entry)
    }

    /// Returns the number of different texts in the list, expired ones included.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Checks whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// Returns a fault if a list has too many entries.
pub(crate) fn check_size(definition: &ListDefinition) -> Faults {
    let count = definition.entries.len();
    if count <= ENTRIES_MAX {
        return Faults::new();
    }
    let message = format!("at most {ENTRIES_MAX} entries, got {count}: split the list");
    vec![Fault::new(Code::LimitExceeded, "entries", message)]
}

fn check_value(value: &str, index: u32) -> Result<(), Fault> {
    let path = || format!("entries[{index}].value");
    if value.trim().is_empty() {
        let message = "the entry is empty: write a value or remove the line";
        return Err(Fault::new(Code::InvalidValue, path(), message));
    }
    if value.len() > ENTRY_BYTES_MAX {
        let message = format!("at most {ENTRY_BYTES_MAX} bytes, got {}", value.len());
        return Err(Fault::new(Code::LimitExceeded, path(), message));
    }
    Ok(())
}

/// Checks whether an entry that expires at `one` is valid for longer than one that expires at
/// `other`.
pub(crate) fn lasts_longer(one: Option<TimestampMs>, other: Option<TimestampMs>) -> bool {
    match (one, other) {
        (None, Some(_)) => true,
        (Some(one), Some(other)) => one > other,
        (_, None) => false,
    }
}

fn fold(text: &str, evaluation: EvaluationVersion) -> Cow<'_, str> {
    let trimmed = text.trim();
    let plain = trimmed.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
    match evaluation {
        _ if plain && has_single_spaces(trimmed) => Cow::Borrowed(trimmed),
        EvaluationVersion::V1 => Cow::Owned(lower(trimmed)),
        EvaluationVersion::V2 => Cow::Owned(fold_code(trimmed)),
        EvaluationVersion::V3 | EvaluationVersion::V4 => {
            Cow::Owned(single_spaces(&fold_code(trimmed)))
        }
    }
}

/// Converts each character to lower case by itself, so that a final sigma becomes the ordinary one.
fn lower(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).collect()
}

/// Folds a short ASCII text into `buffer`. Returns `None` for any text that needs more work.
fn fold_short_ascii<'b>(trimmed: &str, buffer: &'b mut [u8; 64]) -> Option<&'b str> {
    let target = buffer.get_mut(..trimmed.len())?;
    if !trimmed.is_ascii() || !has_single_spaces(trimmed) {
        return None;
    }
    target.copy_from_slice(trimmed.as_bytes());
    target.make_ascii_lowercase();
    std::str::from_utf8(target).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use verdict_config::definition::ListEntry;

    use super::*;

    fn entry(value: &str, expires: Option<i64>) -> ListEntry {
        ListEntry {
            value: value.into(),
            expires: expires.map(TimestampMs),
            comment: None,
            qualifiers: Default::default(),
        }
    }

    fn list(entries: Vec<ListEntry>) -> ListDefinition {
        ListDefinition { entries, ..ListDefinition::default() }
    }

    #[test]
    fn whole_texts_match_after_trimming_and_folding() {
        let codes = CodeList::build(&list(vec![
            entry("GB", None),
            entry(" straße ", None),
            entry("OLD", Some(1_000)),
        ]))
        .unwrap();
        let check = |text: &str, as_of: i64, expected: Option<u32>| {
            assert_eq!(codes.find(text, TimestampMs(as_of)), expected, "{text:?} at {as_of}");
        };
        check("gb", 0, Some(0));
        check("\t Gb\n", 0, Some(0));
        check("GBR", 0, None);
        check("G B", 0, None);
        check("", 0, None);
        check("STRAßE", 0, Some(1));
        check("strasse", 0, Some(1));
        check("old", 999, Some(2));
        check("old", 1_000, None);
        check(&"x".repeat(200), 0, None);
    }

    #[test]
    fn version_1_keeps_its_case_folding() {
        let definition = list(vec![
            entry("straße", None),
            entry("σίσυφος", None),
            entry("caf\u{e9}", None),
            entry("G\u{200b}B", None),
            entry("casıno", None),
        ]);
        let first = CodeList::build_for(&definition, EvaluationVersion::V1).unwrap();
        let second = CodeList::build_for(&definition, EvaluationVersion::V2).unwrap();
        for text in ["STRASSE", "ΣΊΣΥΦΟΣ", "cafe\u{301}", "GB", "casino", "gb\u{feff}"] {
            assert!(!first.contains(text, TimestampMs(0)), "{text}");
            assert!(second.contains(text, TimestampMs(0)), "{text}");
        }
        assert!(first.contains("STRAßE", TimestampMs(0)));
    }

    #[test]
    fn all_white_space_is_one_space_from_version_3_on() {
        let contains = |value: &str, text: &str, version| {
            let codes = CodeList::build_for(&list(vec![entry(value, None)]), version).unwrap();
            codes.contains(text, TimestampMs(0))
        };
        let spaces = ('\0'..=char::MAX).filter(|char| char.is_whitespace() && *char != ' ');
        let runs = ["  ", " \u{a0}", " \u{200b} "].map(String::from);
        for space in spaces.map(String::from).chain(runs) {
            let (plain, odd) = ("Quillon Trading", &*format!("quillon{space}trading"));
            for (value, text) in [(plain, odd), (odd, plain)] {
                assert!(contains(value, text, EvaluationVersion::V3), "{odd:?}");
                assert!(!contains(value, text, EvaluationVersion::V2), "{odd:?}");
            }
            assert!(contains(odd, odd, EvaluationVersion::V2), "{odd:?}");
        }
    }

    #[test]
    fn an_invisible_entry_matches_nothing() {
        let definition = list(vec![entry("\u{200b}", None), entry("a", None)]);
        let codes = CodeList::build(&definition).unwrap();
        for text in ["", " ", "\u{200b}", "\u{feff}"] {
            assert!(!codes.contains(text, TimestampMs(0)), "{text:?}");
        }
    }

    #[test]
    fn among_equal_entries_the_last_to_expire_counts() {
        for entries in [
            vec![entry("a", Some(5)), entry("A", None), entry("a ", Some(9))],
            vec![entry("a", None), entry("A", Some(5))],
        ] {
            let codes = CodeList::build(&list(entries)).unwrap();
            assert_eq!(codes.len(), 1);
            assert!(codes.contains("a", TimestampMs(100)));
        }
    }

    #[test]
    fn every_fault_is_reported() {
        let long = "x".repeat(ENTRY_BYTES_MAX + 1);
        let faults =
            CodeList::build(&list(vec![entry(" ", None), entry("ok", None), entry(&long, None)]))
                .unwrap_err();
        let places: Vec<_> = faults.iter().map(|fault| fault.path.as_str()).collect();
        assert_eq!(places, ["entries[0].value", "entries[2].value"]);
        assert!(CodeList::build(&list(vec![])).unwrap().is_empty());
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn look_ups_agree_with_a_naive_scan(
            values in proptest::collection::vec("[ a-cA-Cäß]{0,3}", 0..20),
            text in "[ a-cA-Cäß]{0,3}",
        ) {
            let entries = values.iter().filter(|value| !value.trim().is_empty());
            let definition = list(entries.map(|value| entry(value, None)).collect());
            let naive = definition
                .entries
                .iter()
                .any(|entry| fold_code(&entry.value).split_whitespace().eq(fold_code(&text).split_whitespace()));
            let codes = CodeList::build(&definition).unwrap();
            prop_assert_eq!(codes.contains(&text, TimestampMs(0)), naive);
        }
    }
}
