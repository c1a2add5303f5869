//! The rows that a version's job has seen, as three times in the version's manifest.
//!
//! The times travel with the model. So a rollback or a rejected job needs no bookkeeping: the next
//! job continues from whichever version is the champion.

use verdict_config::TimestampMs;
use verdict_config::model::{DECISIONS_UNTIL_KEY, ModelManifest};

use crate::set::SetRow;

/// The keys among the manifest's metrics. Milliseconds are exact in an `f64`.
const KEYS: [&str; 3] = ["learnt_before_ms", DECISIONS_UNTIL_KEY, "labels_until_ms"];

/// The extent of a job's set, and of its training part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Coverage {
    /// The time of the test part's first decision; 0 if the version has no online state.
    pub learnt_before: TimestampMs,
    /// The time of the set's newest decision.
    pub decisions_until: TimestampMs,
    /// The arrival of the set's newest label.
    pub labels_until: TimestampMs,
}

impl Coverage {
    /// Reads the times of a version; `None` if it does not come from a job.
    pub fn read(manifest: &ModelManifest) -> Option<Self> {
        let [learnt, decisions, labels] =
            KEYS.map(|key| manifest.metrics.get(key).map(|time| TimestampMs(*time as i64)));
        Some(Self { learnt_before: learnt?, decisions_until: decisions?, labels_until: labels? })
    }

    pub fn write(self, manifest: &mut ModelManifest) {
        let times = [self.learnt_before, self.decisions_until, self.labels_until];
        for (key, time) in KEYS.into_iter().zip(times) {
            manifest.metrics.insert(key.to_owned(), time.0 as f64);
        }
    }

    /// Returns whether the row, with this label, was in the set.
    pub fn has_checked(self, row: &SetRow) -> bool {
        row.at <= self.decisions_until && row.labelled_at <= self.labels_until
    }

    /// Returns whether the row, with this label, was in the set and older than its test part.
    pub fn has_learnt(self, row: &SetRow) -> bool {
        row.at < self.learnt_before && self.has_checked(row)
    }
}
