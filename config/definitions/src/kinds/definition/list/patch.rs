//! Patches: changes that carry only the entries which they add to a list or remove from it.
//!
//! A patch changes the list's rows. The deltas here serve the log entries of cluster version 13, whose
//! patches changed the list's value, so their resulting bytes must never change.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ListDefinition, ListEntries, ListEntry, Maintainer, SIGNATURE_COLUMNS};
use crate::fault::BoundedFaults;
use crate::{Code, Fault, Faults};

/// Maximum number of entries and values in a patch.
const PATCH_ENTRIES_MAX: usize = 100_000;

/// The value of a change with the operation `patch`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListPatch {
    /// The values whose entries are removed first. Each must be in the list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
    /// The ids of single rows to remove.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remove_rows: Vec<u64>,
    /// The entries to add.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<ListEntry>,
    /// The ids of rows whose sensitive values the cluster replaces, each with its hash.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hash_rows: Vec<(u64, String)>,
}

/// The effect of a patch on one list. An updated entry counts as removed and added.
#[derive(Debug, Default)]
pub struct ListDelta {
    /// The removed entries by their old positions.
    pub removed: BTreeMap<usize, ListEntry>,
    /// The added entries by their new positions.
    pub added: BTreeMap<usize, ListEntry>,
    /// The ascending old positions that no updated entry takes.
    pub(super) gaps: Vec<usize>,
}

impl ListDelta {
    fn shift(&self, old: usize) -> usize {
        old - self.gaps.partition_point(|gap| *gap < old)
    }
}

/// A value with its qualifiers, which separate two parties of one name.
type Identity<'a> = (&'a str, BTreeMap<&'a String, &'a String>);

fn identify(entry: &ListEntry, is_signed: bool) -> Identity<'_> {
    let is_signature = |name: &str| is_signed && SIGNATURE_COLUMNS.contains(&name);
    (&entry.value, entry.qualifiers.iter().filter(|(name, _)| !is_signature(name)).collect())
}

/// Registers an entry under its identity and its plain value, unless an earlier entry has them.
fn register<'a>(places: &mut BTreeMap<Identity<'a>, usize>, identity: Identity<'a>, at: usize) {
    places.entry((identity.0, BTreeMap::new())).or_insert(at);
    places.entry(identity).or_insert(at);
}

impl ListDefinition {
    /// Computes what a patch does to this list. Two reviewers who add one value share its entry.
    ///
    /// # Errors
    /// The patch is empty or too long, adds a blank value, or removes an absent one.
    pub fn delta_of(&self, patch: &ListPatch) -> Result<ListDelta, Faults> {
        patch.compare(&self.entries, self.managed_by == Some(Maintainer::Reviewers))
    }
}

impl ListPatch {
    /// Parses a patch.
    ///
    /// # Errors
    /// The text has another type.
    pub fn read(text: &[u8]) -> Result<Self, Faults> {
        crate::error_messages::parse_typed(text).map_err(|fault| vec![fault])
    }

    /// Returns the number of its entries, values and ids.
    #[must_use]
    pub fn count(&self) -> usize {
        self.add.len() + self.remove.len() + self.remove_rows.len() + self.hash_rows.len()
    }

    fn compare(&self, entries: &ListEntries, is_signed: bool) -> Result<ListDelta, Faults> {
        let removed: BTreeSet<&str> = self.remove.iter().map(String::as_str).collect();
        let added = self.add.iter().map(|entry| entry.value.as_str());
        let present = entries.with_values(&added.chain(removed.iter().copied()).collect());
        let listed: BTreeSet<&str> =
            present.iter().map(|(_, entry)| entry.value.as_str()).collect();
        self.check(|value| listed.contains(value))?;
        let mut delta = ListDelta::default();
        let mut places = BTreeMap::new();
        for (position, entry) in &present {
            if removed.contains(entry.value.as_str()) {
                delta.removed.insert(*position, entry.clone());
                delta.gaps.push(*position);
            } else {
                register(&mut places, identify(entry, is_signed), *position);
            }
        }
        let mut written = BTreeMap::new();
        let mut end = entries.len();
        for entry in &self.add {
            let identity = identify(entry, is_signed);
            let position = places.get(&identity).copied().unwrap_or(end);
            if position == end {
                register(&mut places, identity, end);
                end += 1;
            }
            let first = || entries.get(position).unwrap_or_else(|| entry.clone());
            let target = written.entry(position).or_insert_with(first);
            target.expires = entry.expires;
            if entry.expires.is_some() || entry.comment.is_some() {
                target.comment.clone_from(&entry.comment);
            }
            if is_signed {
                target.take_case_of(entry);
            }
        }
        for (position, entry) in written {
            let before = entries.get(position);
            if before.as_ref() != Some(&entry) {
                delta.removed.extend(before.map(|before| (position, before)));
                delta.added.insert(delta.shift(position), entry);
            }
        }
        Ok(delta)
    }

    pub(super) fn check(&self, is_listed: impl Fn(&str) -> bool) -> Result<(), Faults> {
        let mut faults = BoundedFaults::default();
        let count = self.count();
        if count == 0 {
            let message = "a patch needs entries in `add` or values in `remove`";
            faults.push(Fault::new(Code::MissingKey, "add", message));
        } else if count > PATCH_ENTRIES_MAX {
            let message =
                format!("a patch has at most {PATCH_ENTRIES_MAX} entries, got {count}: split it");
            faults.push(Fault::new(Code::LimitExceeded, "", message));
        }
        for (position, _) in self.add.iter().enumerate().filter(|(_, entry)| entry.is_blank()) {
            let path = format!("add[{position}].value");
            faults.push(Fault::new(Code::InvalidValue, path, "an entry needs a value"));
        }
        for (position, value) in self.remove.iter().enumerate() {
            if !is_listed(value) {
                let value = crate::csv::quote_excerpt(value);
                let message = format!("{value} is not in the list: write it as the list has it");
                let path = format!("remove[{position}]");
                faults.push(Fault::new(Code::UnknownReference, path, message));
            }
        }
        if faults.is_empty() { Ok(()) } else { Err(faults.finish()) }
    }
}
