//! Entries of lists that resolutions of cases have added, in the comparison of files with the catalogue.
//!
//! The files do not know them. They stay, so that the next deployment does not unblock a fraudster.

use std::collections::HashSet;

use serde_json::Value as Json;
use verdict_config::definition::ListEntry;
use verdict_config::{ObjectId, ObjectKind};

/// Returns the wanted list with the hashed, expiring entries that only the present one has, if any.
#[must_use]
pub fn hold_listed(id: &ObjectId, wanted: &Json, present: &Json) -> Option<Json> {
    let entries = wanted["entries"].as_array().filter(|_| id.kind == ObjectKind::List)?;
    let known: HashSet<&str> = entries.iter().filter_map(|entry| entry["value"].as_str()).collect();
    let is_held = |entry: &&Json| {
        let value = entry["value"].as_str().unwrap_or_default();
        ListEntry::hash_key(value).is_some()
            && !entry["expires"].is_null()
            && !known.contains(value)
    };
    let mut listed = present["entries"].as_array()?.iter().filter(is_held).peekable();
    listed.peek()?;
    let mut held = wanted.clone();
    held["entries"] = entries.iter().chain(listed).cloned().collect();
    Some(held)
}
