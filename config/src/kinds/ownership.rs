//! The ownership of objects: who answers for one, why it exists, and when somebody must review it.
//!
//! Auditors ask this about every list, rule and model that decides. A catalogue without an answer
//! only grows, because nobody dares to delete what nobody knows.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{ObjectType, parse_stored};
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

impl Ownership {
    /// The keys, in the order in which files have them.
    pub const KEYS: [&'static str; 3] = ["owner", "purpose", "review_by"];

    /// Reads the ownership from a stored value. Parts that are no text, or no date, are absent:
    /// flags and settings may use the same keys for something else.
    #[must_use]
    pub fn of_text(object_type: ObjectType, text: &[u8]) -> Self {
        /// The keys of a value that can hold the ownership. All others are skipped.
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Places {
            owner: Json,
            purpose: Json,
            review_by: Json,
            metadata: Json,
            document: Json,
        }
        let place = object_type.properties().ownership;
        if place == OwnershipPlace::Nowhere {
            return Self::default();
        }
        let Some(places) = parse_stored::<Places>(text) else { return Self::default() };
        let metadata = match place {
            OwnershipPlace::Metadata => &places.metadata,
            OwnershipPlace::FileMetadata => &places.document["metadata"],
            _ => &Json::Null,
        };
        let read = |key: &str, own: &Json| {
            let found = [&metadata[key], own].into_iter().find_map(Json::as_str);
            found.filter(|text| !text.trim().is_empty()).map(str::to_owned)
        };
        let review_by = read("review_by", &places.review_by);
        Self {
            owner: read("owner", &places.owner),
            purpose: read("purpose", &places.purpose),
            review_by: review_by.and_then(|date| date.parse().ok()),
        }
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
        check(ObjectType::Setting, r#"{"owner":["a"]}"#, None);
        check(ObjectType::Segment, r#"{"owner":"a"}"#, None);
    }
}
