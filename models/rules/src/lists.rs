//! Code lists: exact look-ups of whole texts in lists whose entries can expire.
//!
//! Entries and texts are compared after trimming white space, removing invisible characters,
//! applying normal form C and folding case, so `gb `, `GB` and `Gb` are one code. Each run of
//! inner white space is one space. (Version 2 of evaluation keeps inner white space, and version 1
//! only trims and converts to lower case, character by character.) Hyphens, marks and widths count.
//!
//! From version 6 on, addresses and numbers match in every spelling, and an entry can be a network, a
//! BIN range or a domain: see [`verdict_config::matching`].
//!
//! Keyword lists find texts inside other texts, and name lists find names with several spellings;
//! both have their own matchers.

mod matching;
mod passages;
mod rows;
mod table;
mod vocabulary;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::cell::without_point_zero;
use verdict_config::definition::{ENTRIES_MAX, ListDefinition, ListEntry, ListKey};
use verdict_config::matching::{Patterns, Subject};
use verdict_config::party::Party;
use verdict_config::{Code, EvaluationVersion, Fault, Faults, NormalForm, TimestampMs};

use self::table::Table;
pub(crate) use self::vocabulary::Vocabulary;
use crate::folding::{fold_code, has_single_spaces, single_spaces};

/// Maximum length of a code list's entry in bytes.
pub const ENTRY_BYTES_MAX: usize = 1_024;

/// Maximum number of public keys among the hashed entries of a list. A look-up hashes once for each.
pub(crate) const HASH_KEYS_MAX: usize = 4;

/// A list compiled for exact look-ups.
#[derive(Debug, Clone)]
pub struct CodeList {
    entries: Table,
    /// The keys of the entries that are hashes of texts, each with the number of its entries.
    hash_keys: BTreeMap<Box<str>, usize>,
    list_key: ListKey,
    patterns: Patterns,
    /// The number of networks and prefixes that ranges have added to the entries.
    range_keys: usize,
    pub(crate) form: Option<NormalForm>,
    evaluation: EvaluationVersion,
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
        Self::build_in_form(definition, None, evaluation, ListKey::default())
    }

    /// Returns the compiled list that all rules share, with its entries in a normal form.
    pub(crate) fn shared(
        definition: &ListDefinition,
        form: Option<NormalForm>,
        evaluation: EvaluationVersion,
        list_key: ListKey,
    ) -> Result<Arc<Self>, Faults> {
        let name = format!("codes {form:?} {evaluation:?} {list_key:?}");
        definition
            .entries
            .index(&name, || Self::build_in_form(definition, form, evaluation, list_key))
    }

    fn build_in_form(
        definition: &ListDefinition,
        form: Option<NormalForm>,
        evaluation: EvaluationVersion,
        list_key: ListKey,
    ) -> Result<Self, Faults> {
        let mut faults = check_size(definition, ENTRIES_MAX);
        let entries = Table::with_capacity(definition.entries.len());
        let mut list = Self {
            entries,
            hash_keys: BTreeMap::new(),
            list_key,
            patterns: Patterns::default(),
            range_keys: 0,
            form,
            evaluation,
        };
        for (position, entry) in definition.entries.iter().enumerate().take(ENTRIES_MAX) {
            faults.extend(list.add(&entry, position).err());
        }
        list.entries.spread();
        list.entries.sort();
        if list.has_too_many_keys() {
            let message =
                format!("hashed entries have at most {HASH_KEYS_MAX} keys: split the list");
            faults.push(Fault::new(Code::LimitExceeded, "entries", message));
        }
        if faults.is_empty() { Ok(list) } else { Err(faults) }
    }

    pub(crate) fn has_secret_hashes(&self) -> bool {
        self.hash_keys.keys().any(|key| ListKey::is_secret(key))
    }

    pub(crate) fn has_too_many_keys(&self) -> bool {
        self.hash_keys.keys().filter(|key| !ListKey::is_secret(key)).count() > HASH_KEYS_MAX
    }

    fn normalise<'v>(&self, value: &'v str) -> Cow<'v, str> {
        let form = self.form.filter(|_| ListEntry::hash_key(value).is_none());
        // A form would keep the zero of `4711.0` as one more digit.
        let whole = if self.has_patterns() { without_point_zero(value.trim()) } else { value };
        let normal = form.map(|form| form.apply(whole)).filter(|normal| !normal.is_empty());
        normal.map_or(Cow::Borrowed(value), Cow::Owned)
    }

    fn add(&mut self, entry: &ListEntry, position: usize) -> Result<(), Fault> {
        let value = self.normalise(&entry.value);
        check_value(&value, position)?;
        let folded = fold(&value, self.evaluation);
        // An entry of invisible characters matches nothing.
        if !folded.is_empty() {
            self.push_keys(&folded, expires_ms(entry), position)?;
        }
        if let Some(key) = ListEntry::hash_key(&folded)
            && self.evaluation >= EvaluationVersion::V3
        {
            *self.hash_keys.entry(key.into()).or_default() += 1;
        }
        Ok(())
    }

    fn remove(&mut self, entry: &ListEntry) -> Option<()> {
        let value = self.normalise(&entry.value);
        let folded = fold(&value, self.evaluation);
        if let Some(count) = ListEntry::hash_key(&folded).and_then(|it| self.hash_keys.get_mut(it))
        {
            *count -= 1;
        }
        self.hash_keys.retain(|_, count| *count > 0);
        self.remove_keys(&folded, expires_ms(entry))
    }

    /// Returns the value of the entry with a key id that matches a text in every spelling, or `None` if
    /// the id is that of another cluster's secret.
    #[must_use]
    pub fn keyed_entry(list_key: &ListKey, key_id: &str, text: &str) -> Option<String> {
        list_key.hash(key_id, &fold(text, EvaluationVersion::V3))
    }

    /// Returns the value of such an entry under a public key, as earlier releases wrote it.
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
        let wrong: BTreeSet<&str> = self.entries.texts().filter(|text| !is_right(text)).collect();
        wrong.first().map(|first| (*first, wrong.len()))
    }

    /// Checks a text that is no BIN, as [`Self::matches`].
    #[must_use]
    pub fn contains(&self, text: &str, as_of: TimestampMs) -> bool {
        self.matches(text, Subject::Other, as_of)
    }

    /// Checks whether a text matches an entry that has not expired at `as_of`. Does not allocate for
    /// ASCII texts of at most 64 bytes with single spaces, unless they have other spellings or can
    /// lie in a network or a range.
    #[must_use]
    pub fn matches(&self, text: &str, subject: Subject, as_of: TimestampMs) -> bool {
        let has_other_spelling = |form: NormalForm| {
            self.evaluation >= EvaluationVersion::V5
                && form.other_spellings(text).iter().any(|other| self.has_entry(other, as_of))
        };
        self.has_entry(text, as_of)
            || self.has_pattern(text, subject, as_of)
            || self.form.map_or_else(|| self.has_party_named(text, as_of), has_other_spelling)
    }

    /// Checks whether a text is the name of a party that a termination or a resolution has listed.
    fn has_party_named(&self, text: &str, as_of: TimestampMs) -> bool {
        // Parties are listed only as hashes.
        if self.hash_keys.is_empty() || self.evaluation < EvaluationVersion::V6 {
            return false;
        }
        let texts = Party::of_text(text).map(|party| party.sought_texts()).unwrap_or_default();
        texts.iter().any(|text| self.has_entry(text, as_of))
    }

    /// Checks whether a text itself is an entry, without other spellings.
    pub(crate) fn has_entry(&self, text: &str, as_of: TimestampMs) -> bool {
        let is_valid = |text: &str| self.entries.expires_ms(text).is_some_and(|end| as_of.0 < end);
        let mut small = [0u8; 64];
        let is_listed = match fold_short_ascii(text.trim(), &mut small) {
            Some(folded) => is_valid(folded),
            None => is_valid(&fold(text, self.evaluation)),
        };
        let mut hashes =
            self.hash_keys.keys().filter_map(|key| Self::keyed_entry(&self.list_key, key, text));
        is_listed || hashes.any(|hash| is_valid(&hash))
    }
}

fn expires_ms(entry: &ListEntry) -> i64 {
    entry.expires.map_or(i64::MAX, |expires| expires.0)
}

/// Returns a fault if a list has too many entries.
pub(crate) fn check_size(definition: &ListDefinition, entries_max: usize) -> Faults {
    let count = definition.entries.len();
    if count <= entries_max {
        return Faults::new();
    }
    let message = format!("at most {entries_max} entries, got {count}: split the list");
    vec![Fault::new(Code::LimitExceeded, "entries", message)]
}

fn check_value(value: &str, index: usize) -> Result<(), Fault> {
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

fn fold(text: &str, evaluation: EvaluationVersion) -> Cow<'_, str> {
    let trimmed = text.trim();
    let plain = trimmed.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
    match evaluation {
        _ if plain && has_single_spaces(trimmed) => Cow::Borrowed(trimmed),
        EvaluationVersion::V1 => Cow::Owned(lower(trimmed)),
        EvaluationVersion::V2 => Cow::Owned(fold_code(trimmed)),
        EvaluationVersion::V3
        | EvaluationVersion::V4
        | EvaluationVersion::V5
        | EvaluationVersion::V6 => Cow::Owned(single_spaces(&fold_code(trimmed))),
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
        ListDefinition { entries: entries.into(), ..ListDefinition::default() }
    }

    #[test]
    fn whole_texts_match_after_trimming_and_folding() {
        let codes = CodeList::build(&list(vec![
            entry("GB", None),
            entry(" straße ", None),
            entry("OLD", Some(1_000)),
        ]))
        .unwrap();
        let check = |text: &str, as_of: i64, expected: bool| {
            assert_eq!(codes.contains(text, TimestampMs(as_of)), expected, "{text:?} at {as_of}");
        };
        check("gb", 0, true);
        check("\t Gb\n", 0, true);
        check("GBR", 0, false);
        check("G B", 0, false);
        check("", 0, false);
        check("STRAßE", 0, true);
        check("strasse", 0, true);
        check("old", 999, true);
        check("old", 1_000, false);
        check(&"x".repeat(200), 0, false);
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
    fn a_listed_party_is_found_by_a_plain_name_from_version_6_on() {
        let born = Some("1970-01-31".to_owned());
        let party = Party { name: "Peter Hollowell".to_owned(), born, ..Party::default() };
        let hash = |text: &String| entry(&CodeList::hashed_entry(&"a".repeat(32), text), None);
        let definition = list(party.listed_texts().iter().map(hash).collect());
        let contains = |text: &str, version| {
            CodeList::build_for(&definition, version).unwrap().contains(text, TimestampMs(0))
        };

        assert!(contains("Peter Hollowell", EvaluationVersion::V6));
        assert!(contains("HOLLOWELL, Peter", EvaluationVersion::V6));
        assert!(!contains("Petra Hollowell", EvaluationVersion::V6));
        assert!(!contains("Peter Hollowell", EvaluationVersion::V5));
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
        assert!(!CodeList::build(&list(vec![])).unwrap().contains("a", TimestampMs(0)));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_patched_list_matches_what_a_new_one_does(
            steps in proptest::collection::vec(
                ("[abAB]{1,2}", proptest::option::of(1..4_i64), any::<bool>(), any::<bool>()),
                1..30,
            ),
        ) {
            let mut entries: Vec<ListEntry> = Vec::new();
            let mut patched = CodeList::build(&list(Vec::new())).unwrap();
            for (text, expires, is_hashed, removes) in &steps {
                let hashed = CodeList::hashed_entry(&"0".repeat(32), text);
                let value = if *is_hashed { &hashed } else { text };
                if *removes {
                    for removed in entries.extract_if(.., |entry| entry.value == *value) {
                        patched.remove(&removed).unwrap();
                    }
                } else {
                    patched.add(&entry(value, *expires), 0).unwrap();
                    entries.push(entry(value, *expires));
                }
                patched.entries.sort();

                let built = CodeList::build(&list(entries.clone())).unwrap();
                prop_assert_eq!(&patched.hash_keys, &built.hash_keys);
                for (text, ..) in &steps {
                    for as_of in (0..4).map(TimestampMs) {
                        prop_assert_eq!(patched.contains(text, as_of), built.contains(text, as_of));
                    }
                }
            }
        }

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

    #[test]
    fn hashes_of_the_earlier_normal_form_match_and_earlier_versions_stay() {
        use verdict_config::NormalForm::{Phone, Url};

        for (form, listed, sent, expected) in [
            (Url, "a.example/p", "a.example/p?id=1", [true, true]),
            (Url, "a.example/p?id=1", "a.example/p?tab=2&id=1", [false, true]),
            (Url, "a.example/p?id=1", "a.example/p?id=2", [false, false]),
            (Phone, "+4402079460100", "+44 020 7946 0100", [true, true]),
            (Phone, "442079460100", "+44 20 7946 0100", [false, true]),
        ] {
            let value = CodeList::hashed_entry(&"a".repeat(32), listed);
            let list = serde_json::json!({ "entries": [{ "value": value }] });
            let list: ListDefinition = serde_json::from_value(list).unwrap();

            let found = [EvaluationVersion::V4, EvaluationVersion::V5].map(|version| {
                let form = form.evaluated_by(version);
                let codes = CodeList::build_in_form(&list, Some(form), version, ListKey::default())
                    .unwrap();
                codes.contains(&form.apply(sent), TimestampMs(0))
            });
            assert_eq!(found, expected, "{listed} {sent}");
        }
    }
}
