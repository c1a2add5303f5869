//! A merge of files of the id index. It runs in steps, so that a large one holds up no other work.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::writer::IdWriter;
use super::{Covered, Entry, IdFile};

const STEP_ENTRIES: u64 = if cfg!(test) { 1_000 } else { 1 << 18 };
const READ_PAGES: u64 = 64;

/// A file that a merge reads.
pub struct Source {
    pub file: Arc<IdFile>,
    /// The segments that the new file leaves out, in ascending order.
    pub outdated: Vec<u64>,
    /// Whether a read has failed.
    pub is_corrupted: bool,
    next_page: u64,
    /// The entries in memory, the next one last.
    entries: Vec<Entry>,
}

impl Source {
    fn refill(&mut self) -> io::Result<()> {
        if self.entries.is_empty() && self.next_page < self.file.pages() {
            let read = self.file.read_pages(self.next_page, READ_PAGES, &mut self.entries);
            read.inspect_err(|_| self.is_corrupted = true)?;
            self.entries.reverse();
            self.next_page += READ_PAGES;
        }
        Ok(())
    }
}

/// A merge in progress.
pub struct Merge {
    pub sources: Vec<Source>,
    pub writer: IdWriter,
    pub entries_left: u64,
}

impl Merge {
    /// Begins a file with the entries of the segments that `is_current` accepts.
    pub fn begin(
        folder: &Path,
        prefix: &str,
        files: &[Arc<IdFile>],
        is_current: &dyn Fn(&Covered) -> bool,
    ) -> io::Result<Self> {
        let mut sources = Vec::new();
        let mut kept = Vec::new();
        for file in files {
            let outdated = file.covered().iter().filter(|covered| !is_current(covered));
            let outdated: Vec<u64> = outdated.map(|covered| covered.segment).collect();

            // Entries have no stamp. So if a file has two versions of a segment, both must go.
            let is_kept = |covered: &&Covered| outdated.binary_search(&covered.segment).is_err();
            kept.extend(file.covered().iter().filter(is_kept).copied());
            sources.push(Source {
                file: Arc::clone(file),
                outdated,
                is_corrupted: false,
                next_page: 0,
                entries: Vec::new(),
            });
        }

        let entries_left = files.iter().map(|file| file.entries()).sum();
        Ok(Self { sources, writer: IdWriter::create(folder, prefix, kept)?, entries_left })
    }

    pub fn reads(&self, file: &Arc<IdFile>) -> bool {
        self.sources.iter().any(|source| Arc::ptr_eq(&source.file, file))
    }

    /// Returns whether the new file gets any entry.
    pub fn keeps_entries(&self) -> bool {
        self.sources.iter().any(|source| source.outdated.len() < source.file.covered().len())
    }

    /// Moves some entries to the writer. Returns whether it then has all.
    pub fn step(&mut self) -> io::Result<bool> {
        for _ in 0..STEP_ENTRIES {
            self.sources.iter_mut().try_for_each(Source::refill)?;
            let unfinished = self.sources.iter_mut().filter(|source| !source.entries.is_empty());
            let least = unfinished.min_by_key(|source| source.entries.last().copied());
            let Some(source) = least else { return Ok(true) };

            if let Some(entry) = source.entries.pop()
                && source.outdated.binary_search(&entry.segment.into()).is_err()
            {
                self.writer.push(entry)?;
            }
        }
        self.entries_left = self.entries_left.saturating_sub(STEP_ENTRIES);

        // One large sync at the end would delay the syncs of records.
        self.writer.sync().map(|()| false)
    }
}
