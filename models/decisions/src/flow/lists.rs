//! The lists of a flow, and the entries that people have added to them.
//!
//! A decision gets the entries of its own revision. Work that has only the flow, such as a recount of
//! windows, a test or the monitoring of units, reads the present ones.

use std::sync::PoisonError;

use verdict_rules::list_edits::{ListEdits, ListReader};

use super::CompiledFlow;

impl CompiledFlow {
    /// Returns the names of the lists that the flow was compiled against.
    pub fn list_names(&self) -> impl Iterator<Item = &str> {
        self.list_names.iter().map(String::as_str)
    }

    /// Returns the ways in which rules, features and the conditions of sources read lists.
    pub fn list_readers(&self) -> impl Iterator<Item = ListReader<'_>> {
        let sets = self.sets.iter().chain(&self.segments);
        let of_rules = sets.flat_map(|set| set.compiled.list_readers());
        of_rules.chain(self.features.list_readers()).chain(self.source_conditions.list_readers())
    }

    /// Returns people's present entries.
    #[must_use]
    pub fn present_lists(&self) -> ListEdits {
        self.present_lists.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces people's present entries. No decision and no hash depends on them.
    pub fn set_present_lists(&self, lists: &ListEdits) {
        *self.present_lists.write().unwrap_or_else(PoisonError::into_inner) = lists.clone();
    }
}
