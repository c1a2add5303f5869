//! The newest rows of each model version in each flow, on one node. They outlive the windows,
//! because a quiet flow needs weeks for the rows of one judgement.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_drift::{LiveRow, RecentRows, Reference};

use super::{ModelKey, Name};

/// The age at which rows leave, even if no newer ones replace them.
const AGE_MS_MAX: i64 = 90 * DAY_MS;

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
struct Entry {
    /// The id of the reference.
    reference: u64,
    rows: RecentRows,
}

/// The newest rows, by version and flow.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct RecentInputs(BTreeMap<(ModelKey, Name), Entry>);

impl RecentInputs {
    /// Counts a row. The rows begin anew if the reference has changed.
    pub(crate) fn observe(
        &mut self,
        key: (ModelKey, Name),
        reference: &Reference,
        row: &LiveRow<'_>,
    ) {
        let entry = self.0.entry(key).or_default();
        if entry.reference != reference.id() {
            *entry = Entry { reference: reference.id(), rows: RecentRows::default() };
        }
        entry.rows.observe(reference, row);
    }

    /// Returns the newest rows of a version in the flows that `has_flow` accepts.
    pub(crate) fn select(
        &self,
        model: &ModelKey,
        reference: u64,
        has_flow: impl Fn(&str) -> bool,
    ) -> RecentRows {
        let mut rows = RecentRows::default();
        for ((key, flow), entry) in &self.0 {
            if key == model && entry.reference == reference && has_flow(flow) {
                rows.merge(&entry.rows);
            }
        }
        rows
    }

    /// Removes the rows whose reference is no longer that of their model.
    pub(crate) fn retain(&mut self, mut reference_of: impl FnMut(&ModelKey) -> Option<u64>) {
        self.0.retain(|(model, _), entry| reference_of(model) == Some(entry.reference));
    }

    /// Removes old rows, and the least recently used pairs beyond `pairs_max`.
    pub(crate) fn expire(&mut self, now: TimestampMs, pairs_max: usize) {
        let before = TimestampMs(now.0.saturating_sub(AGE_MS_MAX));
        self.0.retain(|_, entry| {
            entry.rows.expire(before);
            entry.rows.last_at().is_some()
        });

        while self.0.len() > pairs_max {
            let oldest = self.0.iter().min_by_key(|(_, entry)| entry.rows.last_at());
            let Some(key) = oldest.map(|(key, _)| key.clone()) else { return };
            self.0.remove(&key);
        }
    }
}
