//! The labels that a key has counted, so that a label counts once if two journals have it.

use serde::{Deserialize, Serialize};

use super::Entry;

/// The most events of labels that one key remembers.
const KEPT_MAX: usize = 2_048;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Labels {
    /// A hash of each label and series, the oldest first.
    hashes: Vec<u64>,
    /// An unused field of the stored layout.
    reserved: Option<i64>,
}

impl Labels {
    /// Drops the events of labels that are counted already, and returns the hashes of the others.
    pub fn drop_repeats(&self, entries: &mut Vec<Entry>) -> Vec<u64> {
        let mut added = Vec::new();
        entries.retain_mut(|Entry { source, events }| {
            if !source.is_label() || events.is_empty() {
                return true;
            }

            let is_known = |hash| self.hashes.contains(&hash) || added.contains(&hash);
            events.retain(|event| !is_known(source.id ^ event.series));
            added.extend(events.iter().map(|event| source.id ^ event.series));
            !events.is_empty()
        });
        added
    }

    pub fn append(&mut self, newer: Vec<u64>) {
        self.hashes.extend(newer);
        self.hashes.drain(..self.hashes.len().saturating_sub(KEPT_MAX));
    }
}
