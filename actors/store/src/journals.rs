//! The files of journals in a store.

use std::collections::BTreeMap;
use std::ops::Range;

use verdict_journal::{Archive, JournalId};

use crate::{Store, StoreError};

/// Returns the name of a journal's file in the store. An empty name gives the prefix of all of them.
#[must_use]
pub fn journal_object(journal: JournalId, name: &str) -> String {
    format!("journals/{journal}/{name}")
}

/// Returns the size of each file that the store has of a journal, by its name in the journal.
pub(crate) fn stored_files(
    store: &Store,
    journal: JournalId,
) -> Result<BTreeMap<String, u64>, StoreError> {
    let prefix = journal_object(journal, "");
    let objects = store.list(&prefix)?.into_iter();
    Ok(objects
        .filter_map(|it| Some((it.name.strip_prefix(&prefix)?.to_owned(), it.bytes)))
        .collect())
}

impl Archive for Store {
    fn read(
        &self,
        journal: JournalId,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Vec<u8>, String> {
        self.get(&journal_object(journal, name), range).map_err(|error| error.to_string())
    }
}
