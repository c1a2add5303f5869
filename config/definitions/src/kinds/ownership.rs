//! The ownership of objects: who answers for one, why it exists, and when somebody must review it.
//!
//! Auditors ask this about every list, rule and model that decides. A catalogue without an answer
//! only grows, because nobody dares to delete what nobody knows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use serde_json::value::RawValue;

use super::ObjectType;
use crate::definition::Maintainer;
use crate::time::DurationMs;
use crate::{Date, TimestampMs};

/// Where the values of a kind hold the ownership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnershipPlace {
    /// Nowhere: the cluster writes the objects, or the value has no room for it.
    Nowhere,
    /// In keys of the value. Programs before [`Ownership`] refuse them.
    Keys,
    /// In keys of the value, which may have any keys.
    FreeKeys,
    /// In the metadata of flagd, or in keys of the flag.
    Metadata,
    /// In the metadata of the flag file, which applies to all its flags.
    FileMetadata,
}

/// Who answers for an object, why it exists, and when somebody must review it. Each part may be
/// absent.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Ownership {
    /// Who answers for the object: a person or a team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
}

/// The file `NAME.yaml` beside an object that is no YAML: its ownership, and the dates of a list.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct OwnershipFile {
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
    /// Who maintains a list's entries. Rollbacks and folders leave those of a publisher or of reviewers alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<Maintainer>,
}

impl Ownership {
    /// The keys of the file beside an object.
    pub const FILE_KEYS: [&'static str; 9] = [
        "owner",
        "purpose",
        "review_by",
        "published",
        "published_at",
        "checksum",
        "max_age",
        "shrinks_to",
        "managed_by",
    ];

    /// The keys, in the order in which files have them.
    pub const KEYS: [&'static str; 3] = ["owner", "purpose", "review_by"];

    /// Reads the ownership from a stored value. Parts that are no text, or no date, are absent:
    /// flags and settings may use the same keys for something else.
    #[must_use]
    pub fn of_text(object_type: ObjectType, text: &[u8]) -> Self {
        let written = WrittenOwnership::read(object_type, text);
        let text_of = |key| {
            let found = written.values(key).find_map(Json::as_str);
            found.filter(|text| !text.trim().is_empty()).map(str::to_owned)
        };
        Self {
            owner: text_of("owner"),
            purpose: text_of("purpose"),
            review_by: text_of("review_by").and_then(|date| date.parse().ok()),
        }
    }

    /// Returns those of [`Self::KEYS`] that a stored value has, whatever they contain.
    #[must_use]
    pub fn keys_in_text(object_type: ObjectType, text: &[u8]) -> Vec<&'static str> {
        let written = WrittenOwnership::read(object_type, text);
        Self::KEYS.into_iter().filter(|key| written.values(key).next().is_some()).collect()
    }

    /// Copies the keys of the ownership from the present value of an object to a new one, for
    /// commands that replace only the rest.
    pub fn keep(present: &Json, next: &mut Json) {
        let Json::Object(next) = next else { return };
        for key in Self::KEYS {
            if let Some(value) = present.get(key) {
                next.entry(key).or_insert_with(|| value.clone());
            }
        }
    }

    /// Returns whether no part is present.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns for how many days the review has been overdue at a time, or `None` if it is not.
    #[must_use]
    pub fn days_overdue(&self, at: TimestampMs) -> Option<u32> {
        let days = self.review_by?.days_until(at);
        u32::try_from(days).ok().filter(|days| *days > 0)
    }
}

/// The parts of a stored value that can hold its ownership, not yet checked.
#[derive(Default)]
struct WrittenOwnership {
    /// The metadata of a flag or flag file.
    metadata: Json,
    /// The ownership's keys at the top of the value.
    keys: BTreeMap<&'static str, Json>,
}

impl WrittenOwnership {
    fn read(object_type: ObjectType, text: &[u8]) -> Self {
        let place = object_type.properties().ownership;
        if place == OwnershipPlace::Nowhere {
            return Self::default();
        }
        // The other members stay text, because a list can have megabytes of entries.
        let members: BTreeMap<String, &RawValue> = serde_json::from_slice(text).unwrap_or_default();
        let parse = |key: &str| serde_json::from_str::<Json>(members.get(key)?.get()).ok();
        let metadata = match place {
            OwnershipPlace::Metadata => parse("metadata"),
            OwnershipPlace::FileMetadata => parse("document").map(|file| file["metadata"].clone()),
            _ => None,
        };
        let keys = Ownership::KEYS.into_iter().filter_map(|key| Some((key, parse(key)?)));
        Self { metadata: metadata.unwrap_or_default(), keys: keys.collect() }
    }

    /// Returns the values of a key, the one from the metadata first.
    fn values(&self, key: &str) -> impl Iterator<Item = &Json> {
        self.metadata.get(key).into_iter().chain(self.keys.get(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_review_is_overdue_from_the_day_after_its_date() {
        let check = |at: &str, expected: Option<u32>| {
            let ownership = Ownership {
                review_by: Some("2026-12-31".parse().unwrap()),
                ..Ownership::default()
            };
            assert_eq!(ownership.days_overdue(TimestampMs::parse(at).unwrap()), expected, "{at}");
        };
        check("2026-12-30", None);
        check("2026-12-31T23:59:59Z", None);
        check("2027-01-01", Some(1));
        check("2027-12-31", Some(365));
        check("1960-01-01", None);
        assert_eq!(Ownership::default().days_overdue(TimestampMs(i64::MAX)), None);
    }

    #[test]
    fn empty_keys_are_found_although_they_name_no_owner() {
        let text = br#"{"entries":[],"owner":"","review_by":null}"#;
        assert!(Ownership::of_text(ObjectType::List, text).is_empty());
        assert_eq!(Ownership::keys_in_text(ObjectType::List, text), ["owner", "review_by"]);
        assert!(Ownership::keys_in_text(ObjectType::List, br#"{"entries":[]}"#).is_empty());
    }

    #[test]
    fn each_kind_has_its_place() {
        let check = |object_type, text: &str, owner: Option<&str>| {
            let found = Ownership::of_text(object_type, text.as_bytes());
            assert_eq!(found.owner.as_deref(), owner, "{text}");
        };
        check(ObjectType::List, r#"{"entries":[],"owner":"fraud"}"#, Some("fraud"));
        check(ObjectType::Flag, r#"{"metadata":{"owner":"fraud"},"owner":"pay"}"#, Some("fraud"));
        check(ObjectType::Flag, r#"{"metadata":{"owner":5},"owner":"pay"}"#, Some("pay"));
        check(ObjectType::FlagFile, r#"{"document":{"metadata":{"owner":"a"}}}"#, Some("a"));
        check(ObjectType::Setting, "7", None);
        check(ObjectType::Setting, r#"["NL","DE"]"#, None);
        check(ObjectType::Setting, r#"{"owner":["a"]}"#, None);
        check(ObjectType::Segment, r#"{"owner":"a"}"#, None);
    }
}
