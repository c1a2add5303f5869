//! The thread that keeps the id index: it writes the ids of closed segments to files, and merges these.
//!
//! Nothing waits for it. Lookups ask the segments that no file covers, so a failure only costs time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::bloom::hash_key;
use super::core::{IndexingState, JournalCore};
use super::id_file::merge::Merge;
use super::id_file::writer::IdWriter;
use super::id_file::{Covered, ENTRY_BYTES, Entry, IdFile};
use super::segment::Segment;
use super::sidecar::IdKind;
use super::{Journal, JournalError, JournalRole, files, low_priority};

/// Fewer segments than these cost a lookup less than a file does.
const BATCH_SEGMENTS_MIN: usize = 8;
/// The entries after which a new file takes no further segment. They are sorted in memory.
const BATCH_ENTRIES: usize = 1 << 19;
/// Two files merge unless one is this many times larger. So a billion ids are in about five files.
const SIZE_RATIO: u64 = 8;
/// New files wait for merges beyond this number. It bounds the memory and the open files.
const FILES_MAX: usize = 16;
/// A search for outdated files reads all summaries, so it waits for a change in one of so many segments.
const SEGMENTS_PER_CHANGE: u64 = 8;
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

impl JournalCore {
    /// Runs the thread.
    pub fn run_indexing(&self) {
        let mut has_failed = false;
        self.indexing.wake();

        while self.indexing.next(RETRY_INTERVAL).is_some() {
            let indexed = self.index_ids();
            // The folder of a replica may move or go while it is open.
            if let Err(error) = &indexed
                && !has_failed
                && self.role != JournalRole::Copy
            {
                tracing::warn!(
                    code = %error.code(),
                    %error,
                    "the index of ids cannot be written, so lookups become slower: check the disk"
                );
            }
            has_failed = indexed.is_err();
            verdict_supervision::cpu_time::flush();
        }

        *self.indexing_states.lock() = Default::default();
    }

    /// Does all work that is due, unless the journal closes.
    pub fn index_ids(&self) -> Result<(), JournalError> {
        let mut states = self.indexing_states.lock();
        let mut results: [Result<(), JournalError>; 2] = [Ok(()), Ok(())];
        let mut has_worked = true;

        while std::mem::take(&mut has_worked) && !self.indexing.is_closing() {
            for (kind, state) in IdKind::ALL.into_iter().zip(states.iter_mut()) {
                // The other kind goes on, because it may free space.
                if results[kind as usize].is_err() {
                    continue;
                }

                match self.index_step(kind, state) {
                    Ok(had_work) => has_worked |= had_work,
                    Err(error) => {
                        // Unfinished files must not keep space on a disk that may be full.
                        state.merges.clear();
                        results[kind as usize] = Err(error);
                    }
                }
            }
        }
        results.into_iter().collect()
    }

    /// Returns whether there was work.
    fn index_step(&self, kind: IdKind, state: &mut IndexingState) -> Result<bool, JournalError> {
        // Its error waits for the merges, which delete outdated files from a full disk.
        let added = self.index_segments(kind);

        if let Some(sources) = self.choose_merge(kind, state) {
            let is_current = |covered: &Covered| self.is_current(kind, covered);
            let merge = Merge::begin(&self.folder, kind.file_prefix(), &sources, &is_current);
            state.merges.push(merge.map_err(|error| self.index_error(&error))?);
        }

        state.merges.sort_by_key(|merge| std::cmp::Reverse(merge.entries_left));
        let Some(shortest) = state.merges.pop() else { return added };
        state.merges.extend(self.advance_merge(kind, shortest)?);
        Ok(true)
    }

    fn index_error(&self, error: &io::Error) -> JournalError {
        JournalError::io(&self.folder, error)
    }

    fn require_spare(&self, entries: usize) -> Result<(), JournalError> {
        if self.spare_bytes() >= (entries * ENTRY_BYTES) as u64 {
            return Ok(());
        }
        Err(self.index_error(&io::Error::other("the remaining space is reserved for records")))
    }

    /// Writes a file for the newest unindexed segments. Returns whether there were enough.
    fn index_segments(&self, kind: IdKind) -> Result<bool, JournalError> {
        let mut waiting: Vec<Arc<Segment>> = {
            let segments = self.segments.read();
            let index = segments.ids(kind);
            if index.files.len() >= FILES_MAX {
                return Ok(false);
            }
            index.unindexed.values().rev().cloned().collect()
        };
        waiting.retain(|segment| segment.with_sidecar(|index| index.is_damaged()) == Some(false));
        if waiting.len() < BATCH_SEGMENTS_MIN {
            return Ok(false);
        }

        let mut entries = Vec::new();
        let mut covered = Vec::new();
        for segment in waiting {
            covered.extend(read_entries(&segment, kind, &mut entries));
            if entries.len() >= BATCH_ENTRIES {
                break;
            }
        }
        if covered.is_empty() {
            return Ok(false);
        }

        self.require_spare(entries.len())?;
        let write = || {
            entries.sort_unstable();
            let mut writer = IdWriter::create(&self.folder, kind.file_prefix(), covered)?;
            entries.into_iter().try_for_each(|entry| writer.push(entry))?;
            writer.finish()
        };
        let file = low_priority::run(u64::MAX, true, || Ok(write()))?;
        self.install_id_file(kind, file.map_err(|error| self.index_error(&error))?);
        Ok(true)
    }

    fn install_id_file(&self, kind: IdKind, file: IdFile) {
        let file = Arc::new(file);
        self.segments.write().add_id_file(kind, Arc::clone(&file));

        // Decisions wait for this lock, so each segment takes it anew.
        for covered in file.covered() {
            self.segments.write().check_coverage(kind, covered.segment);
        }
    }

    fn is_current(&self, kind: IdKind, covered: &Covered) -> bool {
        let segment = self.find_segment(covered.segment);
        segment.and_then(|segment| segment.stamp(kind)) == Some(covered.stamp)
    }

    /// Returns two files of a similar size, or one in which a third of the entries is outdated.
    fn choose_merge(&self, kind: IdKind, state: &mut IndexingState) -> Option<Vec<Arc<IdFile>>> {
        let segments = self.segments.read();
        let mut idle = segments.ids(kind).files.clone();
        let version = segments.version();
        let changes_min = segments.len() as u64 / SEGMENTS_PER_CHANGE;
        drop(segments);

        // A merge of two files may take half of the spare space.
        let entries_max = self.spare_bytes() / 4 / ENTRY_BYTES as u64;
        idle.retain(|file| !state.merges.iter().any(|merge| merge.reads(file)));
        idle.sort_by_key(|file| file.entries());
        let is_due = |pair: &&[Arc<IdFile>]| {
            pair[1].entries() <= entries_max.min(pair[0].entries() * SIZE_RATIO)
        };
        if let Some(pair) = idle.windows(2).find(is_due) {
            return Some(pair.to_vec());
        }

        if !state.merges.is_empty() || version <= state.searched_version + changes_min {
            return None;
        }
        for file in idle {
            let current = file.covered().iter().filter(|covered| self.is_current(kind, covered));
            let entries: u64 = current.map(|covered| covered.entries).sum();
            if entries <= (file.entries() * 2 / 3).min(2 * entries_max) {
                return Some(vec![file]);
            }
        }

        state.searched_version = version;
        None
    }

    /// Does a step of a merge, and returns the merge unless it has ended.
    fn advance_merge(&self, kind: IdKind, mut merge: Merge) -> Result<Option<Merge>, JournalError> {
        if merge.keeps_entries() {
            self.require_spare(1)?;
        }

        match low_priority::run(u64::MAX, true, || Ok(merge.step()))? {
            Ok(false) => Ok(Some(merge)),
            Ok(true) => self.finish_merge(kind, merge).map(|()| None),
            Err(error) => {
                let corrupted = merge.sources.iter().find(|source| source.is_corrupted);
                let corrupted = corrupted.ok_or_else(|| self.index_error(&error))?;
                self.discard_id_file(kind, &corrupted.file, &error);
                Ok(None)
            }
        }
    }

    fn finish_merge(&self, kind: IdKind, merge: Merge) -> Result<(), JournalError> {
        let merged = Arc::new(merge.writer.finish().map_err(|error| self.index_error(&error))?);
        let mut obsolete: Vec<_> = merge.sources.iter().map(|source| &source.file.path).collect();

        let mut segments = self.segments.write();
        if merged.entries() > 0 {
            segments.add_id_file(kind, Arc::clone(&merged));
        } else {
            obsolete.push(&merged.path);
        }
        // A repair may have brought an outdated segment back since the merge began.
        for source in &merge.sources {
            segments.remove_id_file(kind, &source.file, &source.outdated);
        }
        drop(segments);

        let synced = files::sync_folder(&self.folder);
        for path in obsolete {
            let _ = std::fs::remove_file(path);
        }
        synced
    }

    /// Deletes a file that cannot be read. The thread then indexes its segments again.
    pub fn discard_id_file(&self, kind: IdKind, file: &Arc<IdFile>, error: &io::Error) {
        let numbers: Vec<u64> = file.covered().iter().map(|covered| covered.segment).collect();
        if !self.segments.write().remove_id_file(kind, file, &numbers) {
            return;
        }

        tracing::warn!(
            file = %file.path.display(),
            %error,
            "a file of the index of ids cannot be read, and is built again: check the disk"
        );
        let _ = std::fs::remove_file(&file.path);
        self.indexing.wake();
    }
}

/// Appends the entries of a segment. One with an unreadable index stays unindexed until its repair.
fn read_entries(segment: &Segment, kind: IdKind, entries: &mut Vec<Entry>) -> Option<Covered> {
    let stamp = segment.stamp(kind)?;
    let number = u32::try_from(segment.number).ok()?;
    let mut hashes: Vec<u64> = segment.id_keys(kind)?.into_iter().map(hash_key).collect();
    hashes.sort_unstable();
    hashes.dedup();

    entries.extend(hashes.iter().map(|&hash| Entry { hash, segment: number }));
    Some(Covered { segment: segment.number, stamp, entries: hashes.len() as u64 })
}

impl Journal {
    /// Returns the number of closed segments that each lookup of an id must ask.
    #[must_use]
    pub fn unindexed_segments(&self) -> usize {
        let segments = self.core().segments.read();
        IdKind::ALL.map(|kind| segments.ids(kind).unindexed.len()).into_iter().max().unwrap_or(0)
    }
}
