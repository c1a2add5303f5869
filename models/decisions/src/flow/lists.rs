//! The lists of a flow, and the entries that people have added to them.
//!
//! A decision gets the entries of its own revision, also when windows count it again. Work that has
//! only the flow, such as a test or the monitoring of units, reads the present ones.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use sha2::{Digest, Sha256};
use verdict_rules::list_edits::{ListEdits, ListHistory, ListReader};

use super::CompiledFlow;
use crate::DecisionRecord;

fn list_id(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    format!("{:08x}", u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]))
}

impl CompiledFlow {
    /// Returns the names of the lists that the flow was compiled against.
    pub fn list_names(&self) -> impl Iterator<Item = &str> {
        self.list_names.iter().map(String::as_str)
    }

    /// Returns the ways in which rules, features and the conditions of sources and windows read lists.
    pub fn list_readers(&self) -> impl Iterator<Item = ListReader<'_>> {
        let sets = self.sets.iter().chain(&self.segments);
        let of_rules = sets.flat_map(|set| set.compiled.list_readers());
        let of_conditions = self.source_conditions.list_readers().chain(self.window_list_readers());
        of_rules.chain(self.features.list_readers()).chain(of_conditions)
    }

    fn list_calls(&self) -> impl Iterator<Item = &(String, String)> {
        let sets = self.sets.iter().chain(&self.segments);
        sets.flat_map(|set| set.compiled.list_calls()).chain(self.features.list_calls())
    }

    /// Returns the list, the text and a hash of each call on a list. The hash covers the list's own entries.
    fn hashed_calls(&self) -> impl Iterator<Item = (&str, &str, String)> {
        self.list_calls().map(|(list, call)| {
            let reader = self.list_readers().find(|reader| reader.list == list);
            let content = reader.map(|reader| reader.content()).unwrap_or_default();
            (list.as_str(), call.as_str(), list_id(&[call.as_bytes(), &content].concat()))
        })
    }

    /// Returns a hash of each list that people have edited, and of this flow's calls on these.
    /// They tell a reader of an export which calls its records can answer.
    #[must_use]
    pub fn list_ids(&self, edits: &ListEdits) -> BTreeSet<String> {
        let calls = self.hashed_calls().filter(|(list, ..)| edits.rows(list).is_some());
        let lists = edits.names().map(|list| list_id(list.as_bytes()));
        lists.chain(calls.map(|(.., id)| id)).collect()
    }

    /// Returns a call that needs people's entries, which a record with these ids cannot answer.
    #[must_use]
    pub fn find_unrecorded_call(&self, ids: &BTreeSet<String>) -> Option<&str> {
        let mut calls =
            self.hashed_calls().filter(|(list, ..)| ids.contains(&list_id(list.as_bytes())));
        calls.find(|(.., id)| !ids.contains(id)).map(|(_, call, _)| call)
    }

    fn window_list_readers(&self) -> impl Iterator<Item = ListReader<'_>> {
        self.counters.iter().flat_map(|counter| counter.list_readers())
    }

    /// Returns the entries that the conditions of windows saw at the moment to which `seek` moves.
    pub(super) fn past_lists(&self, seek: impl FnOnce(&mut ListHistory)) -> ListEdits {
        if self.window_list_readers().next().is_none() {
            return ListEdits::default();
        }

        let mut history = self.list_history.lock().unwrap_or_else(PoisonError::into_inner);
        let history = history.get_or_insert_with(|| {
            let names: BTreeSet<&str> = self.window_list_readers().map(|it| it.list).collect();
            ListHistory::new(&self.present_lists(), names.into_iter(), u64::MAX)
        });
        seek(history);
        history.edits().clone()
    }

    /// Returns the entries that the conditions of windows saw at a record's revision.
    pub(super) fn recorded_lists(&self, record: &DecisionRecord) -> ListEdits {
        let present = self.present_lists();
        let revision = record.open.revision;
        if self.window_list_readers().all(|reader| present.revision_of(reader.list) <= revision) {
            return present;
        }
        self.past_lists(|history| history.move_to_record(revision, record.list_results()))
    }

    /// Returns people's present entries.
    #[must_use]
    pub fn present_lists(&self) -> ListEdits {
        self.present_lists.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces people's present entries. No decision and no hash depends on them.
    pub fn set_present_lists(&self, lists: &ListEdits) {
        *self.present_lists.write().unwrap_or_else(PoisonError::into_inner) = lists.clone();
        *self.list_history.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}
