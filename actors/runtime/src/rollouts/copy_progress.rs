//! The cursors up to which this node has copied the outcomes of units, and their file.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verdict_disk::state_files::LABEL_CURSORS;
use verdict_experiments::event::TextHash;
use verdict_journal::{CheckedEnd, Cursor, Journal, JournalError, Place};

use super::tallies::store;

/// The outcomes of units that this node has copied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopyProgress {
    /// The names of these outcomes.
    pub names: BTreeSet<TextHash>,
    /// The cursor in the journal of each member, and in other journals by their ids.
    pub next: BTreeMap<u64, Cursor>,
}

/// The stored form.
#[derive(Default, Serialize, Deserialize)]
struct ProgressFile {
    names: BTreeSet<TextHash>,
    /// The unchecked offsets of earlier releases.
    #[serde(default, skip_serializing)]
    next: BTreeMap<u64, Place>,
    #[serde(default)]
    cursors: BTreeMap<u64, Cursor>,
    /// The end of the copies in this node's journal.
    #[serde(default)]
    own_end: Option<CheckedEnd>,
}

impl CopyProgress {
    /// Reads the progress. It is empty if this node's journal has lost copies. Blocking.
    pub(crate) fn read(journal: &Journal) -> Self {
        let file: ProgressFile = store::read(journal, LABEL_CURSORS.name).unwrap_or_default();
        if file.own_end.is_some_and(|end| !journal.is_unchanged_before(end)) {
            tracing::debug!("the journal has lost its end: outcomes of units are copied again");
            return Self::default();
        }

        let mut next = file.cursors;
        for (source, place) in file.next {
            next.entry(source).or_insert(Cursor::at(place));
        }

        Self { names: file.names, next }
    }

    /// Stores the progress. All its copies are durable, and lie before `end`. Blocking.
    pub(crate) fn write(self, journal: &Journal, end: Place) -> Result<(), JournalError> {
        let file = ProgressFile {
            names: self.names,
            next: BTreeMap::new(),
            cursors: self.next,
            own_end: Some(journal.checked_end(end)?),
        };

        store::write(journal, LABEL_CURSORS.name, &file)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value as Json, json};
    use verdict_config::TimestampMs;
    use verdict_journal::{JournalOptions, NewOutcome};

    use super::*;

    async fn journal_with(folder: &tempfile::TempDir, outcomes: &[&str]) -> Journal {
        let clock = Arc::new(|| TimestampMs(9_000));
        let (journal, _) =
            Journal::open(folder.path(), JournalOptions::default(), 7, clock).unwrap();

        for id in outcomes {
            let outcome =
                NewOutcome { id: (*id).to_owned(), body: b"{}".to_vec(), ..NewOutcome::default() };
            journal.record_outcomes(vec![outcome]).await.unwrap();
        }
        journal
    }

    #[tokio::test]
    async fn a_failed_write_reaches_the_duty() {
        let folder = tempfile::tempdir().unwrap();
        let journal = journal_with(&folder, &["a"]).await;
        std::fs::write(journal.folder().join("evidence"), "").unwrap();

        let error = CopyProgress::default().write(&journal, journal.places().end).unwrap_err();
        assert!(error.to_string().contains("evidence"), "{error}");
    }

    #[tokio::test]
    async fn the_file_of_a_release_is_read_and_a_file_is_valid_only_with_its_journal() {
        let folder = tempfile::tempdir().unwrap();
        let journal = journal_with(&folder, &["a"]).await;
        store::write(&journal, LABEL_CURSORS.name, &json!({ "names": [], "next": { "2": 80 } }))
            .unwrap();
        let mut progress = CopyProgress::read(&journal);
        assert_eq!(progress.next[&2], Cursor::at(Place(80)));

        progress.next.insert(3, Cursor::parse("10.7.9.0.1").unwrap());
        progress.clone().write(&journal, journal.places().end).unwrap();
        assert_eq!(CopyProgress::read(&journal), progress);

        let file: Json = store::read(&journal, LABEL_CURSORS.name).unwrap();
        let other_folder = tempfile::tempdir().unwrap();
        let regrown = journal_with(&other_folder, &["b", "c"]).await;
        store::write(&regrown, LABEL_CURSORS.name, &file).unwrap();
        assert_eq!(CopyProgress::read(&regrown), CopyProgress::default());
    }
}
