//! Lists of values: keywords, codes, names.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::fault::BoundedFaults;
use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, Properties, parse_stored};
use crate::{Code, Date, Fault, Faults, TimestampMs};

/// Maximum number of entries in a list.
pub const ENTRIES_MAX: usize = 1_000_000;
/// Prefix of the names of lists with units for which rules of a flow have no effect.
pub const SNOOZE_LIST_PREFIX: &str = "snooze.";

/// A list; the file is `lists/NAME.csv` (columns value, and optionally expires, comment).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListDefinition {
    /// Entries in the order of the file.
    pub entries: Vec<ListEntry>,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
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
    /// Further columns of the file for name matching (`country`, `identifier`, `aliases`).
    #[serde(default, skip_serializing_if = "indexmap::IndexMap::is_empty")]
    pub qualifiers: indexmap::IndexMap<String, String>,
}

/// The beginning of an entry that is the hash of a text: `hash:KEY:HASH`.
const HASH_PREFIX: &str = "hash:";

impl ListEntry {
    /// Returns the value of an entry that matches a text without containing it.
    #[must_use]
    pub fn hashed_value(key: &str, text: &str) -> String {
        format!("{HASH_PREFIX}{key}:{}", hex::encode(crate::flags::hash_unit(key, "list", text)))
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
            let message = format!("a list has at most {ENTRIES_MAX} entries");
            faults.push(Fault::new(Code::LimitExceeded, "entries", message));
        }
        for (position, entry) in self.entries.iter().enumerate() {
            if entry.value.trim().is_empty() {
                let path = format!("entries[{position}].value");
                faults.push(Fault::new(Code::InvalidValue, path, "an entry needs a value"));
            }
        }
        faults.finish()
    }

    /// The names of the qualifiers.
    fn interface_in_text(text: &[u8]) -> Option<Vec<Vec<u8>>> {
        let list: Self = parse_stored(text)?;
        let qualifiers: BTreeSet<_> =
            list.entries.iter().flat_map(|entry| entry.qualifiers.keys()).collect();
        Some(qualifiers.into_iter().map(|name| name.clone().into_bytes()).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn faults_of_a_value_are_bounded() {
        let entries = vec![json!({ "value": " " }); 1_000];
        let faults = ListDefinition::parse("l", &json!({ "entries": entries })).unwrap_err();
        assert_eq!(faults.len(), 101);
        assert!(faults[100].message.contains("900 more"), "{}", faults[100]);
    }
}
