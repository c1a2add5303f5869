//! Lists of values: keywords, codes, names.

mod entries;
mod facts;
mod indexes;
mod key;
mod patch;
mod rows;
mod signature;
mod splice;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::entries::ListEntries;
pub use self::facts::Maintainer;
pub use self::key::ListKey;
pub use self::patch::{ListDelta, ListPatch};
pub use self::rows::{ChangedRow, ListRow, ListRows, ROWS_BYTES_MAX, RowChange, RowsDelta};
pub use self::signature::{LISTED_UNIT, SIGNATURE_COLUMNS, Signature};
pub use self::splice::TextUndo;
use crate::fault::BoundedFaults;
use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, Properties, parse_stored};
use crate::time::{DAY_MS, DurationMs};
use crate::{Code, Date, EvaluationVersion, Fault, Faults, TimestampMs};

/// Maximum number of entries in a list: a million, and room to add to them.
pub const ENTRIES_MAX: usize = 1_100_000;
/// Maximum number of entries that the hash of a flow covers one by one.
const HASHED_WHOLE_MAX: usize = 10_000;
/// Prefix of the names of lists with units for which rules of a flow have no effect.
pub const SNOOZE_LIST_PREFIX: &str = "snooze.";

/// A list; the file is `lists/NAME.csv` (columns value, and optionally expires, comment).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListDefinition {
    /// Entries in the order of the file.
    #[schemars(with = "Vec<ListEntry>")]
    pub entries: ListEntries,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// The day on which a list's publisher issued it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published: Option<Date>,
    /// The latest time that the publisher's files state. It orders the editions of one day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published_at: Option<TimestampMs>,
    /// The checksum of the date and the entries, which `verdict import sanctions` writes. It tells a
    /// publisher's edition from an edited list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<String>,
    /// The time from which the list is stale: after that day, or else after the list's last change. A
    /// sanctions list has 30 days if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_age: Option<DurationMs>,
    /// The number of entries of a list of names that is meant to lose half of them or more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrinks_to: Option<u64>,
    /// Who maintains the entries. Rollbacks and folders leave those of a publisher or of reviewers alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<Maintainer>,
}

/// The number of names from which a list may not shrink by half.
const GUARDED_ENTRIES_MIN: usize = 100;
/// The age of a sanctions list without `max_age`. Publishers may be silent for some weeks.
const MAX_AGE_DEFAULT: DurationMs = DurationMs(30 * DAY_MS);

impl ListDefinition {
    /// Parses a stored value without validating it. With the usual spelling, the entries share its text.
    ///
    /// # Errors
    /// The value has another type.
    pub fn read(text: &Arc<[u8]>) -> Result<Self, Faults> {
        let shared = ListEntries::scan(text).and_then(|entries| {
            let rest = [entries::OPENING, &text[entries.end()..]].concat();
            Some(Self { entries, ..parse_stored(&rest)? })
        });
        let parsed = shared.or_else(|| parse_stored(text));
        parsed.ok_or_else(|| crate::ObjectType::List.validate_text("", text))
    }

    /// Returns the JSON that the list would have if it were empty.
    #[must_use]
    pub fn text_without_entries(&self) -> Vec<u8> {
        let empty = Self { entries: ListEntries::default(), ..self.clone() };
        serde_json::to_vec(&empty).unwrap_or_default()
    }

    /// Returns the bytes that replace a long list in the hash of a flow, so that it needs no pass
    /// over the entries. Records name that hash, so earlier versions of evaluation have none.
    #[must_use]
    pub fn digest(&self, evaluation: EvaluationVersion) -> Option<Vec<u8>> {
        (evaluation >= EvaluationVersion::V4 && self.entries.len() > HASHED_WHOLE_MAX).then(|| {
            let mut digest = self.text_without_entries();
            digest.extend(self.entries.hash_until(self.entries.end()));
            digest
        })
    }

    /// Returns the names of the qualifiers, against which other objects are compiled.
    #[must_use]
    pub fn interface(&self) -> Vec<Vec<u8>> {
        let qualified = self.entries.select("qualified", |entry| !entry.qualifiers.is_empty());
        let names: BTreeSet<_> = qualified.flat_map(|(_, it)| it.qualifiers.into_keys()).collect();
        names.into_iter().map(String::into_bytes).collect()
    }

    /// Returns the age from which the list is stale. A sanctions list always has one: an imported
    /// list, or one against which names are screened and that reviewers do not maintain.
    #[must_use]
    pub fn age_limit(&self, is_screened: bool) -> Option<DurationMs> {
        let is_sanctions_list =
            self.is_imported() || (is_screened && self.managed_by != Some(Maintainer::Reviewers));
        self.max_age.or(is_sanctions_list.then_some(MAX_AGE_DEFAULT))
    }

    /// Returns the time at which a list with a date reaches an age.
    #[must_use]
    pub fn reaches_age(&self, age: DurationMs) -> Option<TimestampMs> {
        let end_of_day_ms = (1 - self.published?.days_until(TimestampMs(0))) * DAY_MS;
        Some(TimestampMs(end_of_day_ms.saturating_add(age.0)))
    }

    /// Returns the time from which a sanctions list with a date is stale.
    #[must_use]
    pub fn stale_from(&self) -> Option<TimestampMs> {
        self.reaches_age(self.age_limit(true)?)
    }

    /// Returns the fault of a list of names that has lost half of its entries without saying so.
    #[must_use]
    pub fn shrinking_fault(&self, before: &Self, now: TimestampMs) -> Option<Fault> {
        // An expiry within hours empties a list as surely as one in the past.
        let tomorrow = TimestampMs(now.0.saturating_add(DAY_MS));
        let counts = [now, tomorrow].map(|at| (before.count_valid(at), self.count_valid(at)));
        let (old, new) =
            counts.into_iter().find(|(old, new)| *old >= GUARDED_ENTRIES_MIN && 2 * new <= *old)?;

        let rows = self.entries.len();
        let is_named = self.shrinks_to == Some(new as u64)
            || (self.shrinks_to == Some(rows as u64) && 2 * rows <= old);
        let is_meant = is_named && self.shrinks_to != before.shrinks_to;
        let message = format!(
            "the list of names would shrink from {old} to {new} entries that have not expired, as \
             after a failed download. If that is meant, add `shrinks_to: {new}` to the list in \
             the same change (in a folder: to the file NAME.yaml beside it)"
        );
        (!is_meant).then(|| Fault::new(Code::InvalidValue, "entries", message))
    }

    fn count_valid(&self, at: TimestampMs) -> usize {
        let ending = self.entries.select("with an end", |entry| entry.expires.is_some());
        self.entries.len() - ending.filter(|(_, entry)| entry.expires <= Some(at)).count()
    }
}

/// One entry of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListEntry {
    /// The word, phrase, code or name.
    pub value: String,
    /// Time from which the entry has no effect. A decision compares it with its `as_of`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<TimestampMs>,
    /// Reason for the entry, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// Further columns of the file for name matching (`id`, `type`, `born`, `country`, `aliases` and others).
    #[serde(default, skip_serializing_if = "indexmap::IndexMap::is_empty")]
    pub qualifiers: indexmap::IndexMap<String, String>,
}

/// The beginning of an entry that is the hash of a text: `hash:KEY:HASH`.
const HASH_PREFIX: &str = "hash:";
/// A shorter value occurs in ordinary words, and names nobody.
const HIDDEN_BYTES_MIN: usize = 4;

impl ListEntry {
    fn is_blank(&self) -> bool {
        self.value.trim().is_empty()
    }

    /// Returns the value of an entry that matches a text without containing it.
    #[must_use]
    pub fn hashed_value(key: &str, text: &str) -> String {
        format!("{HASH_PREFIX}{key}:{}", hex::encode(crate::flags::hash_unit(key, "list", text)))
    }

    /// Replaces a sensitive value in a reason or a comment, in any case of ASCII letters. The text
    /// never grows. The state machine runs this, so the rule is fixed.
    pub fn hide_value(text: &mut String, value: &str) {
        let value = value.trim();
        if !(HIDDEN_BYTES_MIN..=text.len()).contains(&value.len()) {
            return;
        }

        let lower = text.to_ascii_lowercase();
        for (start, _) in lower.rmatch_indices(value.to_ascii_lowercase().as_str()) {
            text.replace_range(start..start + value.len(), "***");
        }
    }

    /// Returns the key of a hashed value, or `None` for any other.
    #[must_use]
    pub fn hash_key(value: &str) -> Option<&str> {
        let (key, hash) = value.strip_prefix(HASH_PREFIX)?.split_once(':')?;
        let is_hex = |text: &str| text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
        ((key.len(), hash.len()) == (32, 64) && is_hex(key) && is_hex(hash)).then_some(key)
    }
}

impl Kind for ListDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Lists",
        tab: Some(4),
        first_text: Some(r#"{"entries":[]}"#),
        compiled_into: CompiledInto::Flows,
        creation_order: 1,
        file: Some(FileSpelling { folder: "lists", format: FileFormat::ListCsv }),
        has_compared_texts: true,
        example: ("words", r#"{"entries":[{"value":"casino"}]}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        let mut faults = BoundedFaults::default();
        if self.entries.len() > ENTRIES_MAX {
            let message = format!(
                "a list has at most {ENTRIES_MAX} entries, and this one would have {}: remove \
                 entries, or split the list",
                self.entries.len()
            );
            faults.push(Fault::new(Code::LimitExceeded, "entries", message));
        }
        for (position, _) in self.entries.select("blank", ListEntry::is_blank) {
            let path = format!("entries[{position}].value");
            faults.push(Fault::new(Code::InvalidValue, path, "an entry needs a value"));
        }
        faults.finish()
    }

    /// The names of the qualifiers.
    fn interface_in_text(text: &[u8]) -> Option<Vec<Vec<u8>>> {
        Some(parse_stored::<Self>(text)?.interface())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn entries_that_a_change_expires_count_as_removed() {
        let list = |expires: Option<&str>, shrinks_to: Option<u64>| {
            let entries = vec![json!({ "value": "a", "expires": expires }); 100];
            let value = json!({ "entries": entries, "shrinks_to": shrinks_to });
            ListDefinition::deserialize(value).unwrap()
        };
        let now = TimestampMs::parse("2026-01-01").unwrap();
        let is_refused =
            |next: ListDefinition| next.shrinking_fault(&list(None, None), now).is_some();

        assert!(is_refused(list(Some("2020-01-01"), None)));
        assert!(is_refused(list(Some("2026-01-01T00:01:00Z"), None)));
        assert!(is_refused(list(Some("2020-01-01"), Some(100))));
        assert!(!is_refused(list(Some("2020-01-01"), Some(0))));
        assert!(!is_refused(list(Some("2027-01-01"), None)));
    }

    #[test]
    fn faults_of_a_value_are_bounded() {
        let entries = vec![json!({ "value": " " }); 1_000];
        let faults = ListDefinition::parse("l", &json!({ "entries": entries })).unwrap_err();
        assert_eq!(faults.len(), 101);
        assert!(faults[100].message.contains("900 more"), "{}", faults[100]);
    }
}
