//! The times at which objects that a journal does not list may be deleted.
//!
//! An object that this process saw leave the journal goes soon. Any other one may be the work of a
//! later state of the journal, which a restore or a damaged disk has lost. A person gets time to notice.
//! The waits count the time for which the node runs, so a wrong clock shortens none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use verdict_disk::parse_json;
use verdict_disk::state_files::ARCHIVE_DUE;
use verdict_journal::JournalError;
use verdict_supervision::clock::now;
use verdict_time::CalendarInstant;

/// The entry of the file with the time at which it was written. The others have their due times.
const WRITTEN_AT: &str = "";
const UNKNOWN_WAIT: Duration = Duration::from_secs(30 * 86_400);
/// The most waiting that a restart repeats.
const WRITE_INTERVAL: Duration = Duration::from_secs(300);

pub(crate) struct Sweep {
    /// The objects that the journal listed at the last look.
    listed: BTreeSet<String>,
    due: BTreeMap<String, CalendarInstant>,
    written: CalendarInstant,
}

impl Sweep {
    /// Reads the times. A file that cannot be read only makes objects wait longer.
    pub fn open(folder: &Path) -> Self {
        let mut due_ms: BTreeMap<String, i64> =
            ARCHIVE_DUE.read(folder, parse_json).intact().unwrap_or_default();
        let written_ms = due_ms.remove(WRITTEN_AT).unwrap_or_else(|| now().0);
        let written = CalendarInstant::now();
        let with_instant = |(name, at_ms): (String, i64)| {
            let left_ms = at_ms.saturating_sub(written_ms).max(0).unsigned_abs();
            (name, written + Duration::from_millis(left_ms).min(UNKNOWN_WAIT))
        };
        let due = due_ms.into_iter().map(with_instant).collect();
        Self { listed: BTreeSet::new(), due, written }
    }

    /// Compares the store with the journal, and returns the objects that are due.
    pub fn find_due(
        &mut self,
        folder: &Path,
        stored: Vec<String>,
        listed: BTreeSet<String>,
        grace: Duration,
    ) -> Result<Vec<String>, JournalError> {
        let instant = CalendarInstant::now();
        let with_time = |name: String| {
            let wait = if self.listed.contains(&name) { grace } else { UNKNOWN_WAIT };
            let due = self.due.get(&name).copied().unwrap_or(instant + wait);
            (name, due)
        };
        let unlisted = stored.into_iter().filter(|name| !listed.contains(name));
        let due: BTreeMap<String, CalendarInstant> = unlisted.map(with_time).collect();
        let has_waited = due.values().any(|at| *at > self.written);
        if due != self.due || (has_waited && self.written.elapsed() > WRITE_INTERVAL) {
            let now_ms = now().0;
            let mut due_ms = BTreeMap::from([(WRITTEN_AT, now_ms)]);
            for (name, at) in &due {
                let left = at.saturating_duration_since(instant);
                due_ms.insert(name.as_str(), now_ms + left.as_millis() as i64);
            }
            ARCHIVE_DUE.write_json(folder, &due_ms)?;
            self.written = instant;
        }
        (self.listed, self.due) = (listed, due);
        Ok(self.due.iter().filter(|(_, at)| **at <= instant).map(|it| it.0.clone()).collect())
    }

    /// Notes objects that the journal lists, before a store that is down ends the pass.
    pub fn note_listed(&mut self, names: impl Iterator<Item = String>) {
        self.listed.extend(names);
    }
}
