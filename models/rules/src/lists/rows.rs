//! The application of people's entries and removals to a compiled code list.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::definition::{ListDefinition, ListRow, ListRows};

use super::CodeList;

impl CodeList {
    /// Returns this list, which has the rows `before`, with the rows `after` in their place.
    pub(crate) fn with_changed_rows(
        &self,
        value: &ListDefinition,
        before: &ListRows,
        after: &ListRows,
    ) -> Self {
        let changes = after.changed_since(before);
        let is_present = |row: &&Arc<ListRow>| row.removed.is_none();
        let ended = changes.iter().filter_map(|change| change.before).filter(is_present);
        let begun = changes.iter().filter_map(|change| change.after).filter(is_present);

        let removals = ended.clone().chain(begun.clone()).filter(|row| row.hides);
        let mut toggled: BTreeSet<&str> = removals.map(|row| row.value.as_str()).collect();
        toggled.retain(|text| before.hides(text) != after.hides(text));
        let own = if toggled.is_empty() { Vec::new() } else { value.entries.with_values(&toggled) };
        let (hidden, restored): (Vec<_>, Vec<_>) =
            own.into_iter().map(|(_, entry)| entry).partition(|entry| after.hides(&entry.value));

        let mut list = self.clone();
        for entry in ended.filter(|row| !row.hides).map(|row| row.to_entry()).chain(hidden) {
            list.remove(&entry);
        }
        for entry in begun.filter(|row| !row.hides).map(|row| row.to_entry()).chain(restored) {
            // An entry from the time when other rules read the list may be no code.
            drop(list.add(&entry, 0));
        }
        list.entries.spread();
        list.entries.sort();
        list
    }
}
