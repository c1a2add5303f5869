//! The times at which objects that a journal does not list may be deleted.
//!
//! An object that this process saw leave the journal goes soon. Any other one may be the work of a
//! later state of the journal, which a restore or a damaged disk has lost. A person gets time to notice.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use verdict_config::time::DAY_MS;
use verdict_journal::{JournalError, files};

/// The file in the journal's folder, so that a restart does not start the wait again.
const FILE_NAME: &str = "archive.due";
const UNKNOWN_WAIT_MS: i64 = 30 * DAY_MS;

pub(crate) struct Sweep {
    /// The objects that the journal listed at the last look.
    listed: BTreeSet<String>,
    due_ms: BTreeMap<String, i64>,
}

impl Sweep {
    /// Reads the times. A file that cannot be read only makes objects wait longer.
    pub fn open(folder: &Path) -> Self {
        let bytes = files::read_if_present(folder, FILE_NAME).ok().flatten().unwrap_or_default();
        Self { listed: BTreeSet::new(), due_ms: serde_json::from_slice(&bytes).unwrap_or_default() }
    }

    /// Compares the store with the journal, and returns the objects that are due.
    pub fn find_due(
        &mut self,
        folder: &Path,
        stored: Vec<String>,
        listed: BTreeSet<String>,
        grace: Duration,
    ) -> Result<Vec<String>, JournalError> {
        let now_ms = verdict_supervision::clock::now().0;
        let with_time = |name: String| {
            let was_listed = self.listed.contains(&name);
            let wait_ms = if was_listed { grace.as_millis() as i64 } else { UNKNOWN_WAIT_MS };
            let due_ms = self.due_ms.get(&name).copied().unwrap_or(now_ms + wait_ms);
            (name, due_ms)
        };
        let unlisted = stored.into_iter().filter(|name| !listed.contains(name));
        let due_ms: BTreeMap<String, i64> = unlisted.map(with_time).collect();
        if due_ms != self.due_ms {
            files::replace_file(
                folder,
                FILE_NAME,
                &serde_json::to_vec(&due_ms).unwrap_or_default(),
            )?;
        }
        (self.listed, self.due_ms) = (listed, due_ms);
        Ok(self.due_ms.iter().filter(|(_, at)| **at <= now_ms).map(|it| it.0.clone()).collect())
    }

    /// Notes objects that the journal lists, before a store that is down ends the pass.
    pub fn note_listed(&mut self, names: impl Iterator<Item = String>) {
        self.listed.extend(names);
    }
}
