//! The Parquet files of one journal in the store, and the notes that say which are current.
//!
//! ```text
//! tables/JOURNAL/SEGMENT          the names of the segment's files, written before them
//! tables/JOURNAL/SEGMENT.INDEX    empty: the files are those of the segment with this index
//! ```
//!
//! The second note ends with `.backtests` if the files have the columns for backtests.
//! The notes are in the store, so the next owner of a journal goes on where the last one ended.

use std::collections::BTreeSet;

use verdict_journal::{CompactedSegment, JournalId};

use crate::tables::SegmentTables;
use crate::{Store, StoreError};

pub(crate) struct TableFiles {
    prefix: String,
    /// Whether new files have the columns for backtests.
    is_for_backtests: bool,
    /// The whole names of the notes.
    notes: BTreeSet<String>,
}

impl TableFiles {
    pub fn load(store: &Store, journal: JournalId) -> Result<Self, StoreError> {
        let prefix = format!("tables/{journal}/");
        let notes = store.list(&prefix)?.into_iter().map(|note| note.name).collect();
        Ok(Self { prefix, is_for_backtests: store.settings().backtest_columns, notes })
    }

    /// Returns the name of the note with a segment's files.
    pub fn list_name(&self, segment: u64) -> String {
        format!("{}{segment:010}", self.prefix)
    }

    /// Returns the notes with the files of segments.
    pub fn lists(&self) -> impl Iterator<Item = &String> {
        self.notes.iter().filter(|name| !name.contains('.'))
    }

    fn mark_name(&self, segment: &CompactedSegment, is_for_backtests: bool) -> String {
        let ending = if is_for_backtests { ".backtests" } else { "" };
        format!("{}.{}{ending}", self.list_name(segment.number), segment.index)
    }

    /// Returns whether the files have the segment's present rows.
    pub fn is_current(&self, segment: &CompactedSegment) -> bool {
        self.is_final(segment)
            || self.notes.contains(&self.mark_name(segment, !self.is_for_backtests))
    }

    /// Returns whether they also have the columns that the settings ask for.
    pub fn is_final(&self, segment: &CompactedSegment) -> bool {
        self.notes.contains(&self.mark_name(segment, self.is_for_backtests))
    }

    /// Makes the files of a segment due again.
    fn unmark(&mut self, store: &Store, list: &str) -> Result<(), StoreError> {
        let marks = self.notes.range(format!("{list}.")..format!("{list}/"));
        for mark in marks.cloned().collect::<Vec<_>>() {
            store.delete(&mark)?;
            self.notes.remove(&mark);
        }
        Ok(())
    }

    /// Deletes the files of a segment, apart from some that are about to be replaced.
    fn delete_files(
        &mut self,
        store: &Store,
        list: &str,
        stays: &dyn Fn(&str) -> bool,
    ) -> Result<(), StoreError> {
        self.unmark(store, list)?;
        if !self.notes.contains(list) {
            return Ok(());
        }
        let names = store.get(list, None)?;
        let names = String::from_utf8_lossy(&names);
        let mut gone = names.lines().filter(|name| name.starts_with("parquet/") && !stays(name));
        gone.try_for_each(|name| store.delete(name))
    }

    /// Deletes the files and the notes of a segment.
    pub fn delete(&mut self, store: &Store, list: &str) -> Result<(), StoreError> {
        self.delete_files(store, list, &|_| false)?;
        self.notes.remove(list);
        store.delete(list)
    }

    /// Replaces the files of a segment. After a crash at any step, no row is in two files.
    pub fn replace(
        &mut self,
        store: &Store,
        segment: &CompactedSegment,
        SegmentTables { files, outdated }: SegmentTables,
    ) -> Result<(), StoreError> {
        for older in outdated {
            self.unmark(store, &self.list_name(older))?;
        }
        let list = self.list_name(segment.number);
        let mark = self.mark_name(segment, self.is_for_backtests);
        self.delete_files(store, &list, &|name| files.contains_key(name))?;
        let names: String = files.keys().flat_map(|name| [name.as_str(), "\n"]).collect();
        store.put(&list, names.as_bytes())?;
        self.notes.insert(list);
        files.iter().try_for_each(|(name, bytes)| store.put(name, bytes))?;
        store.put(&mark, &[])?;
        self.notes.insert(mark);
        Ok(())
    }
}
