//! A file of the id index: sorted hashes of ids, each with the number of a segment that has it.
//!
//! `[pages][footer][crc32 of the footer][its length, u64][magic]`. A page is 85 entries and a
//! checksum. A file never changes, and its footer names the exact segment indexes that it covers. So
//! the files need no manifest, and no crash, restore or older program can make one wrong.

pub mod merge;
pub mod writer;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::bloom::Bloom;
use super::head::{read_head, strip_checksum};

pub const EXTENSION: &str = "ids";
const MAGIC: [u8; 8] = *b"VERDIDS1";
pub const ENTRY_BYTES: usize = 12;
const PAGE_ENTRIES: usize = 85;
const PAGE_BYTES: usize = PAGE_ENTRIES * ENTRY_BYTES + 4;
const FOOTER_BYTES_MAX: u64 = 64 << 20;
/// Hashes are even, so interpolation finds a page in a read or two. Bisection bounds the other cases.
const INTERPOLATIONS_MAX: u32 = 4;

/// The hash of an id in a segment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub hash: u64,
    pub segment: u32,
}

/// A segment whose ids a file has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Covered {
    pub segment: u64,
    /// The checksum and the length of these ids in the segment's own index.
    pub stamp: u64,
    pub entries: u64,
}

#[derive(Serialize, Deserialize)]
struct Footer {
    entries: u64,
    /// In ascending order.
    covered: Vec<Covered>,
    /// The last hash in each group of pages.
    fences: Vec<u64>,
    group_pages: u64,
}

/// An open file.
pub struct IdFile {
    pub path: PathBuf,
    file: File,
    footer: Footer,
    /// Only small files have one, so that the memory is bounded.
    filter: Option<Bloom>,
}

/// Returns the checksum of a page. With the number in it, a page in the wrong place fails too.
fn page_checksum(body: &[u8], number: u64) -> [u8; 4] {
    (crc32fast::hash(body) ^ number as u32).to_le_bytes()
}

fn decode_entry(bytes: &[u8; ENTRY_BYTES]) -> Entry {
    let [hash @ .., _, _, _, _] = *bytes;
    let [_, _, _, _, _, _, _, _, segment @ ..] = *bytes;
    Entry { hash: u64::from_le_bytes(hash), segment: u32::from_le_bytes(segment) }
}

impl IdFile {
    /// Opens a file. Returns `None` if its footer is not intact.
    pub fn open(path: PathBuf) -> Option<Self> {
        let file = File::open(&path).ok()?;
        let mut trailer = [0; 16];
        let end = file.metadata().ok()?.len().checked_sub(trailer.len() as u64)?;
        file.read_exact_at(&mut trailer, end).ok()?;

        let length = u64::from_le_bytes(*trailer.first_chunk()?);
        if !trailer.ends_with(&MAGIC) || length > FOOTER_BYTES_MAX.min(end) {
            return None;
        }

        let mut bytes = vec![0; length as usize];
        file.read_exact_at(&mut bytes, end - length).ok()?;
        let (footer, filter) = read_head::<Footer>(strip_checksum(&bytes)?).ok()?;
        let filter = (!filter.is_empty()).then(|| Bloom::from_bytes(filter));
        Some(Self { path, file, footer, filter })
    }

    pub const fn entries(&self) -> u64 {
        self.footer.entries
    }

    const fn pages(&self) -> u64 {
        self.footer.entries.div_ceil(PAGE_ENTRIES as u64)
    }

    pub fn covered(&self) -> &[Covered] {
        &self.footer.covered
    }

    pub fn covers(&self, segment: u64, stamp: u64) -> bool {
        let key = |covered: &Covered| (covered.segment, covered.stamp);
        self.covered().binary_search_by_key(&(segment, stamp), key).is_ok()
    }

    pub fn newest_segment(&self) -> u64 {
        self.covered().last().map_or(0, |covered| covered.segment)
    }

    /// Returns whether a hash may be present, without a read; `false` is certain.
    pub fn may_contain(&self, hash: u64) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.may_contain(hash.into()))
    }

    /// Returns the numbers of the segments with a hash. It fails if a page is corrupted.
    pub fn find(&self, hash: u64) -> io::Result<Vec<u64>> {
        let mut page = Vec::new();
        let Some(first) = self.seek(hash, &mut page)? else { return Ok(Vec::new()) };

        let mut segments = Vec::new();
        for next in first + 1..=self.pages() {
            let matches = page.iter().filter(|entry| entry.hash == hash);
            segments.extend(matches.map(|entry| u64::from(entry.segment)));
            if page.last().is_none_or(|last| last.hash > hash) {
                break;
            }
            self.read_pages(next, 1, &mut page)?;
        }

        Ok(segments)
    }

    /// Reads the first page whose last hash is not less than `hash`, and returns its number.
    fn seek(&self, hash: u64, page: &mut Vec<Entry>) -> io::Result<Option<u64>> {
        let Footer { fences, group_pages, .. } = &self.footer;
        let group = fences.partition_point(|fence| *fence < hash);
        let Some(mut high_hash) = fences.get(group).copied() else { return Ok(None) };
        let mut low_hash = fences[..group].last().copied().unwrap_or(0);
        let mut low = group as u64 * group_pages;
        let mut high = self.pages().min(low + group_pages);

        let mut reads = 0;
        while low < high {
            let guess = if reads < INTERPOLATIONS_MAX {
                let scaled = u128::from(hash - low_hash) * u128::from(high - low);
                low + (scaled / (u128::from(high_hash - low_hash) + 1)) as u64
            } else {
                low.midpoint(high)
            };
            self.read_pages(guess, 1, page)?;
            reads += 1;

            let (first, last) = page.first().zip(page.last()).ok_or(io::ErrorKind::InvalidData)?;
            if last.hash < hash {
                low = guess + 1;
                low_hash = last.hash;
            } else if first.hash < hash || guess == low {
                return Ok(Some(guess));
            } else {
                high = guess;
                high_hash = first.hash;
            }
        }

        self.read_pages(low, 1, page)?;
        Ok(Some(low))
    }

    /// Replaces `entries` by those of some pages. There are none after the last page.
    fn read_pages(&self, first: u64, count: u64, entries: &mut Vec<Entry>) -> io::Result<()> {
        let count = count.min(self.pages().saturating_sub(first));
        let mut bytes = vec![0; count as usize * PAGE_BYTES];
        self.file.read_exact_at(&mut bytes, first * PAGE_BYTES as u64)?;

        entries.clear();
        for (number, page) in (first..).zip(bytes.as_chunks::<PAGE_BYTES>().0) {
            let (body, checksum) = page.split_at(PAGE_ENTRIES * ENTRY_BYTES);
            if checksum != page_checksum(body, number) {
                return Err(io::Error::other(format!("page {number} is corrupted")));
            }

            let left = self.entries() - number * PAGE_ENTRIES as u64;
            entries.extend(body.as_chunks().0.iter().take(left as usize).map(decode_entry));
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;
    use std::sync::Arc;

    use super::merge::Merge;
    use super::writer::IdWriter;
    use super::*;
    use crate::bloom::hash_key;

    /// Each segment has ids of its own, and some that all have.
    fn entries_of(segments: std::ops::Range<u32>) -> Vec<Entry> {
        let mut entries = Vec::new();
        for segment in segments {
            let own = (0..10).map(|id| hash_key(u128::from(segment * 10 + id)));
            entries.extend(own.chain([0, 1 << 63, u64::MAX]).map(|hash| Entry { hash, segment }));
        }
        entries.sort_unstable();
        entries
    }

    fn write(folder: &Path, segments: std::ops::Range<u32>) -> Arc<IdFile> {
        let cover = |segment: u32| Covered { segment: segment.into(), stamp: 7, entries: 13 };
        let covered = segments.clone().map(cover).collect();
        let mut writer = IdWriter::create(folder, "test", covered).unwrap();
        for entry in entries_of(segments) {
            writer.push(entry).unwrap();
        }
        Arc::new(writer.finish().unwrap())
    }

    fn assert_has(file: &IdFile, segments: std::ops::Range<u32>) {
        let mut expected: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for entry in entries_of(segments) {
            expected.entry(entry.hash).or_default().push(entry.segment.into());
        }
        for (hash, segments) in expected {
            assert!(file.may_contain(hash));
            assert_eq!(file.find(hash).unwrap(), segments);
            assert!(file.find(hash ^ 1).unwrap().is_empty());
        }
    }

    #[test]
    fn a_file_of_any_size_finds_each_hash() {
        let folder = tempfile::tempdir().unwrap();
        for count in [1, 7, 85, 400] {
            assert_has(&write(folder.path(), 0..count), 0..count);
        }
    }

    #[test]
    fn a_merge_drops_duplicates_and_outdated_segments() {
        let folder = tempfile::tempdir().unwrap();
        let files = [write(folder.path(), 0..200), write(folder.path(), 150..300)];
        let is_current = |covered: &Covered| covered.segment >= 20;
        let mut merge = Merge::begin(folder.path(), "test", &files, &is_current).unwrap();
        while !merge.step().unwrap() {}

        let merged = merge.writer.finish().unwrap();
        assert_has(&merged, 20..300);
        assert!(merged.covers(20, 7) && !merged.covers(20, 8) && !merged.covers(19, 7));
    }

    #[test]
    fn a_flipped_bit_never_hides_a_hash() {
        let folder = tempfile::tempdir().unwrap();
        let path = write(folder.path(), 0..2).path.clone();
        let intact = std::fs::read(&path).unwrap();
        for position in (0..intact.len()).step_by(3) {
            let mut bytes = intact.clone();
            bytes[position] ^= 1;
            std::fs::write(&path, bytes).unwrap();
            assert!(IdFile::open(path.clone()).is_none_or(|file| file.find(0).is_err()));
        }
    }
}
