//! Verified reads of a few entries of a section. Without them, a flipped bit would make a known id look new.
//!
//! The CRC-32 of each page stands just before its section, where older programs skip it. A section of one
//! page has only its checksum in the head. Files of older programs get their checksums at the first read.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use super::{Section, Sidecar};
use crate::JournalError;

const PAGE_BYTES: usize = 4_096;
const CHECKSUM_BYTES: usize = 4;

/// Returns the bytes that stand before a section.
pub(super) fn stored_checksums(section: &[u8]) -> Vec<u8> {
    if section.len() > PAGE_BYTES { checksums(section) } else { Vec::new() }
}

fn checksums(pages: &[u8]) -> Vec<u8> {
    pages.chunks(PAGE_BYTES).flat_map(|page| crc32fast::hash(page).to_le_bytes()).collect()
}

/// A reader of a section whose entries have `N` bytes. It keeps the pages of its last read.
pub struct Entries<'a, const N: usize> {
    sidecar: &'a Sidecar,
    section: usize,
    pages: Vec<u8>,
    /// The offset of `pages` in the section.
    start: usize,
    _file: Arc<File>,
}

impl<const N: usize> Entries<'_, N> {
    pub fn count(&self) -> usize {
        self.sidecar.count(self.section, N)
    }

    /// Returns those entries of a range that the section has.
    pub fn read(&mut self, range: Range<usize>) -> Result<&[[u8; N]], JournalError> {
        let bytes = range.start * N..range.end.min(self.count()) * N;
        if bytes.is_empty() {
            return Ok(&[]);
        }

        if bytes.start < self.start || bytes.end > self.start + self.pages.len() {
            let numbers = bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES);
            self.pages = self.sidecar.read_pages(self.section, &numbers)?;
            self.start = numbers.start * PAGE_BYTES;
        }
        Ok(self.pages[bytes.start - self.start..bytes.end - self.start].as_chunks().0)
    }

    pub fn get(&mut self, position: usize) -> Result<Option<&[u8; N]>, JournalError> {
        Ok(self.read(position..position + 1)?.first())
    }

    /// Returns the position of the first entry that `is_before` refuses.
    pub fn partition_point(
        &mut self,
        is_before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<usize, JournalError> {
        let mut rest = 0..self.count();
        while !rest.is_empty() {
            let middle = rest.start.midpoint(rest.end);
            if self.get(middle)?.is_some_and(&is_before) {
                rest.start = middle + 1;
            } else {
                rest.end = middle;
            }
        }
        Ok(rest.start)
    }
}

impl Sidecar {
    pub fn entries<const N: usize>(&self, section: usize) -> Result<Entries<'_, N>, JournalError> {
        Ok(Entries { sidecar: self, section, pages: Vec::new(), start: 0, _file: self.hold()? })
    }

    fn read_pages(&self, section: usize, numbers: &Range<usize>) -> Result<Vec<u8>, JournalError> {
        let length = self.sections[section].length as usize;
        if length <= PAGE_BYTES {
            return self.section(section);
        }

        let range = numbers.start * PAGE_BYTES..length.min(numbers.end * PAGE_BYTES);
        let pages = self.read_unverified(section, range.clone())?;
        if checksums(&pages) == self.read_checksums(section, numbers)? {
            return Ok(pages);
        }

        // This succeeds if only a checksum is corrupted.
        self.note_damaged();
        Ok(self.section(section)?[range].to_vec())
    }

    fn read_checksums(
        &self,
        section: usize,
        numbers: &Range<usize>,
    ) -> Result<Vec<u8>, JournalError> {
        let range = numbers.start * CHECKSUM_BYTES..numbers.end * CHECKSUM_BYTES;
        let start = self.sections[section].start;
        let previous_end = self.sections[..section].last().map_or(start, Section::end);
        if previous_end < start {
            let mut stored = vec![0; range.len()];
            self.read_at(&mut stored, previous_end + range.start as u64)?;
            return Ok(stored);
        }

        let mut computed = self.computed_checksums.lock();
        if let Some((_, all)) = computed.iter().find(|(known, _)| *known == section) {
            return Ok(all[range].to_vec());
        }

        let all = checksums(&self.section(section)?);
        let wanted = all[range].to_vec();
        computed.push((section, all));
        Ok(wanted)
    }
}
