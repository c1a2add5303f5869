//! The look-up of canonical spellings, networks, BINs and domains in a code list.

use verdict_config::cell::without_point_zero;
use verdict_config::definition::{ENTRIES_MAX, ListEntry};
use verdict_config::matching::{self, Subject};
use verdict_config::{Code, EvaluationVersion, Fault, NormalForm, TimestampMs};

use super::{CodeList, fold, fold_short_ascii};

/// Maximum number of networks and prefixes that the ranges of a list consist of.
const RANGE_KEYS_MAX: usize = 4 * ENTRIES_MAX;

impl CodeList {
    /// Returns the text whose hash can replace an entry. A hash, a network, a range, a BIN, a domain
    /// and an entry that can never match have none.
    #[must_use]
    pub fn single_value(value: &str, form: Option<NormalForm>, subject: Subject) -> Option<String> {
        let normal = form.map(|form| form.apply(without_point_zero(value.trim())));
        let normal = normal.as_deref().filter(|normal| !normal.is_empty()).unwrap_or(value);
        let folded = fold(normal, EvaluationVersion::CURRENT);

        let is_single = !folded.is_empty()
            && ListEntry::hash_key(value.trim()).is_none()
            && matching::describe_dead_entry(value, subject).is_none()
            && matching::is_single(&folded, subject);
        is_single.then(|| matching::canonical(&folded).into_owned())
    }

    pub(super) fn has_patterns(&self) -> bool {
        self.evaluation >= EvaluationVersion::V6
    }

    /// Adds the keys of a folded entry.
    pub(super) fn push_keys(
        &mut self,
        folded: &str,
        expires_ms: i64,
        position: usize,
    ) -> Result<(), Fault> {
        if !self.has_patterns() {
            self.entries.push(folded, expires_ms);
            return Ok(());
        }

        let entry = matching::canonical(folded);
        let range_keys = matching::range_keys(&entry);
        if self.range_keys + range_keys.len() > RANGE_KEYS_MAX {
            let message = format!(
                "the ranges of a list consist of at most {RANGE_KEYS_MAX} networks and prefixes: \
                 split the list, or use a table"
            );
            return Err(Fault::new(Code::LimitExceeded, format!("entries[{position}]"), message));
        }

        self.range_keys += range_keys.len();
        for key in range_keys.iter().map(String::as_str).chain([&*entry]) {
            self.patterns.add(key);
            self.entries.push(key, expires_ms);
        }
        Ok(())
    }

    /// Removes the keys of a folded entry, or returns `None` if the list lacks the entry.
    pub(super) fn remove_keys(&mut self, folded: &str, expires_ms: i64) -> Option<()> {
        if !self.has_patterns() {
            return self.entries.remove(folded, expires_ms);
        }

        let entry = matching::canonical(folded);
        self.entries.remove(&entry, expires_ms)?;
        for key in matching::range_keys(&entry) {
            self.entries.remove(&key, expires_ms)?;
            self.range_keys = self.range_keys.saturating_sub(1);
        }
        Some(())
    }

    /// Checks the canonical spelling of a text, and the entries that contain it. A hash stands for one
    /// value, so the hashed website of a terminated shop does not match all shops on its host.
    pub(super) fn has_pattern(&self, text: &str, subject: Subject, as_of: TimestampMs) -> bool {
        if !self.has_patterns() {
            return false;
        }
        let mut small = [0u8; 64];
        let folded = fold_short_ascii(text.trim(), &mut small)
            .map_or_else(|| fold(text, self.evaluation), Into::into);
        let value = matching::canonical(&folded);

        let is_valid = |key: &str| self.entries.expires_ms(key).is_some_and(|end| as_of.0 < end);
        (value != folded && self.has_entry(&value, as_of))
            || self.patterns.find(&value, subject, is_valid)
            || (!self.hash_keys.is_empty()
                && matching::find_mail_domain(&value, |domain| self.has_entry(domain, as_of)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::definition::ListDefinition;

    use super::*;

    fn build(values: &[&str], version: EvaluationVersion) -> CodeList {
        let entries: Vec<_> = values.iter().map(|value| json!({ "value": value })).collect();
        let list: ListDefinition = serde_json::from_value(json!({ "entries": entries })).unwrap();
        CodeList::build_for(&list, version).unwrap()
    }

    #[test]
    fn patterns_and_spellings_match_from_version_6_on() {
        let values = ["203.0.113.0/24", "2001:DB8::1", "4711.0", "411111", "mail.example"];
        for text in ["::ffff:203.0.113.9", "2001:db8:0::1", "4711", "41111122", "A@b.mail.example"]
        {
            let matches =
                |version| build(&values, version).matches(text, Subject::Bin, TimestampMs(0));
            assert!(matches(EvaluationVersion::V6), "{text}");
            assert!(!matches(EvaluationVersion::V5), "{text}");
        }
    }

    #[test]
    fn a_removed_range_leaves_the_entries_that_overlap_it() {
        let mut list = build(&["10.0.0.0-10.0.1.9", "10.0.0.0/24"], EvaluationVersion::V6);
        assert!(list.contains("10.0.1.9", TimestampMs(0)));

        list.remove_keys("10.0.0.0-10.0.1.9", i64::MAX).unwrap();
        assert!(!list.contains("10.0.1.9", TimestampMs(0)));
        assert!(list.contains("10.0.0.9", TimestampMs(0)));
    }

    #[test]
    fn a_domain_that_was_hashed_as_a_name_matches_its_mail_addresses() {
        let single = CodeList::single_value("Evil.shop", None, Subject::Other).unwrap();
        let hashed = CodeList::hashed_entry(&"a".repeat(32), &single);
        let list = build(&[&hashed], EvaluationVersion::V6);

        assert!(list.contains("ann@mail.evil.shop", TimestampMs(0)));
        assert!(!list.contains("https://evil.shop/anna", TimestampMs(0)));
    }

    #[test]
    fn a_hashed_address_matches_its_other_spellings() {
        let single = CodeList::single_value("2001:0DB8::1", None, Subject::Other).unwrap();
        let hashed = CodeList::hashed_entry(&"a".repeat(32), &single);
        let list = build(&[&hashed], EvaluationVersion::V6);

        assert!(list.contains("2001:db8:0:0:0:0:0:1", TimestampMs(0)));
        assert_eq!(CodeList::single_value(&hashed, None, Subject::Other), None);
        assert_eq!(CodeList::single_value("2001:db8::/48", None, Subject::Other), None);
    }
}
