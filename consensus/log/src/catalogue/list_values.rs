//! The whole values of imported lists, for readers of the history.
//!
//! The history stores an import as a difference, and its routes show both sides of every put. They do so
//! for as many imports as the history could keep whole, which bounds a response.

use std::collections::BTreeMap;

use verdict_config::ObjectId;

use super::{Catalogue, HistoryEntry, Version};

/// The rebuilder of the values in one page of the history.
#[derive(Debug)]
pub struct ListValues<'a> {
    catalogue: &'a Catalogue,
    /// The newest revision that gets no values.
    horizon: u64,
    /// The last rebuilt version of each list, from which the way to the next one is short.
    rebuilt: BTreeMap<ObjectId, Version>,
}

impl<'a> ListValues<'a> {
    /// Creates the rebuilder for entries of this catalogue.
    #[must_use]
    pub fn new(catalogue: &'a Catalogue) -> Self {
        let mut horizon = catalogue.restorable_from();
        let mut bytes = 0;
        for import in catalogue.history_entries().filter(|entry| entry.is_import()) {
            bytes += import.before.as_ref().map_or(0, |before| before.bytes);
            if bytes > catalogue.limits.history_bytes_max {
                horizon = import.head.revision;
                break;
            }
        }

        Self { catalogue, horizon, rebuilt: BTreeMap::new() }
    }

    /// Returns an entry with the values that imports have made differences of. Entries come newest first.
    pub fn complete(&mut self, entry: &HistoryEntry) -> HistoryEntry {
        let mut whole = entry.clone();
        if entry.head.revision <= self.horizon || !self.borders_on_import(entry) {
            return whole;
        }

        for version in [&mut whole.after, &mut whole.before].into_iter().flatten() {
            let later = self.rebuilt.get(&entry.object);
            version.body = self.catalogue.rebuild_value(&entry.object, version, later);
            self.rebuilt.insert(entry.object.clone(), version.clone());
        }
        whole
    }

    /// Returns whether a change is an import, or the put before one.
    fn borders_on_import(&self, entry: &HistoryEntry) -> bool {
        let next =
            self.catalogue.history.of_object_after(&entry.object, entry.head.revision).next();
        entry.is_import() || (entry.patch.is_none() && next.is_some_and(|next| next.is_import()))
    }
}
