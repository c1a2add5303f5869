//! The labels that a key has counted. A restored journal has forgotten the newest ones, and takes them
//! again when their sender repeats them.

use serde::{Deserialize, Serialize};

use super::Entry;

/// The most events of labels that one key remembers.
const KEPT_MAX: usize = 2_048;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Labels {
    /// A hash of each label and series, the oldest first.
    hashes: Vec<u64>,
    /// The receipt of the newest label that may repeat a forgotten one.
    pub unchecked_ms: Option<i64>,
}

impl Labels {
    /// Drops the events of labels that are counted already, and returns the other labels.
    pub fn drop_repeats(&self, entries: &mut Vec<Entry>) -> Self {
        let may_have_forgotten = self.hashes.len() == KEPT_MAX;
        let mut added = Self { hashes: Vec::new(), unchecked_ms: self.unchecked_ms };

        entries.retain_mut(|Entry { source, events }| {
            if !source.is_label() || events.is_empty() {
                return true;
            }

            let is_known = |hash| self.hashes.contains(&hash) || added.hashes.contains(&hash);
            events.retain(|event| !is_known(source.id ^ event.series));
            added.hashes.extend(events.iter().map(|event| source.id ^ event.series));

            if may_have_forgotten && !events.is_empty() {
                added.unchecked_ms = added.unchecked_ms.max(Some(source.received_ms));
            }
            !events.is_empty()
        });
        added
    }

    /// Returns whether a series has a label; `None` if that may be forgotten.
    pub fn has(&self, id: u64, series: u64) -> Option<bool> {
        let is_known = self.hashes.contains(&(id ^ series));
        (is_known || self.hashes.len() < KEPT_MAX).then_some(is_known)
    }

    pub fn append(&mut self, newer: Self) {
        self.hashes.extend(newer.hashes);
        self.hashes.drain(..self.hashes.len().saturating_sub(KEPT_MAX));
        self.unchecked_ms = newer.unchecked_ms;
    }
}
