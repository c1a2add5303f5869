//! The index of the key file: a map on the disk from the hashes of units to their slots.
//!
//! Each start builds it while it checks the key file. So it needs no sync, no copy and no backup, and
//! a crash, a restore or an older program cannot leave it out of date.
//!
//! A page has the entries of a range of hashes, and splits when it is full. The ranges and the
//! checksums stay in memory. A lookup reads one page, and a new unit writes one entry.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

const PAGE_BYTES: usize = 4_096;
/// An entry is `[hash u64][slot u32]`.
const ENTRY_BYTES: usize = 12;
/// The mean entries in the pages of a new index. Of the 341 places, the rest is for chance.
const ENTRIES_AT_FIRST: u64 = 280;
/// Up to this many units need no file.
const IN_MEMORY_MAX: u64 = if cfg!(test) { 16 } else { 50_000 };

/// The [`hash_of`] a unit, and its slot.
pub type Entry = (u64, u32);

/// Returns the low half of a unit's hash. The odd factor spreads it, and maps no two values to one.
pub const fn hash_of(unit: u128) -> u64 {
    (unit as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[derive(Clone, Copy, Default)]
struct Page {
    number: u32,
    bytes: u16,
    checksum: u32,
}

impl Page {
    fn start(self) -> u64 {
        u64::from(self.number) * PAGE_BYTES as u64
    }
}

pub struct UnitIndex {
    path: PathBuf,
    file: Option<File>,
    /// The pages by their least hash. The first has 0.
    pages: BTreeMap<u64, Page>,
    /// The first entries, and those that the disk refused. An erasure must find them all the same.
    in_memory: HashMap<u64, u32>,
    entries: u64,
}

impl UnitIndex {
    /// Creates an empty index with room for some units. An earlier index keeps its open file.
    pub fn new(path: PathBuf, units: u32) -> Self {
        let _ = std::fs::remove_file(&path);
        let count = u64::from(units) / ENTRIES_AT_FIRST + 1;
        let empty = |number| Page { number: number as u32, ..Page::default() };
        let pages = (0..count).map(|number| (u64::MAX / count * number, empty(number))).collect();
        Self { path, file: None, pages, in_memory: HashMap::new(), entries: 0 }
    }

    pub const fn entries(&self) -> u64 {
        self.entries
    }

    /// Returns the highest slot of a hash. It fails if the page is corrupted.
    pub fn get(&self, hash: u64) -> io::Result<Option<u32>> {
        let bytes = self.read(self.page_of(hash).1)?;
        let slots = decode(&bytes).filter(|entry| entry.0 == hash).map(|entry| entry.1);
        Ok(slots.chain(self.in_memory.get(&hash).copied()).max())
    }

    /// Adds entries, with one write for each page.
    pub fn add(&mut self, entries: &mut [Entry]) {
        entries.sort_unstable();
        self.entries += entries.len() as u64;
        let mut rest = &*entries;
        while self.entries > IN_MEMORY_MAX && !rest.is_empty() {
            let Ok(written) = self.write_some(rest) else { break };
            rest = &rest[written..];
        }
        self.in_memory.extend(rest.iter().copied());
    }

    /// Removes an entry. After a failure, the caller must build the index again.
    pub fn remove(&mut self, entry: Entry) -> io::Result<()> {
        if self.in_memory.get(&entry.0) == Some(&entry.1) {
            self.in_memory.remove(&entry.0);
        } else {
            let (least, page) = self.page_of(entry.0);
            let mut entries: Vec<Entry> = decode(&self.read(page)?).collect();
            let Some(position) = entries.iter().position(|it| *it == entry) else { return Ok(()) };
            entries.swap_remove(position);
            self.replace(least, page.number, &entries)?;
        }
        self.entries -= 1;
        Ok(())
    }

    fn page_of(&self, hash: u64) -> (u64, Page) {
        let found = self.pages.range(..=hash).next_back();
        found.map(|(least, page)| (*least, *page)).unwrap_or_default()
    }

    /// Writes the sorted entries that fit the page of the first, or splits it. Returns their number.
    fn write_some(&mut self, entries: &[Entry]) -> io::Result<usize> {
        let (least, page) = self.page_of(entries[0].0);
        let room = (PAGE_BYTES - usize::from(page.bytes)) / ENTRY_BYTES;
        if room == 0 {
            return self.split(least, page).map(|()| 0);
        }
        let last = self.pages.range(least..).nth(1).map_or(u64::MAX, |(next, _)| next - 1);
        let count = entries.iter().take(room).take_while(|entry| entry.0 <= last).count();
        self.append(least, page, &entries[..count]).map(|()| count)
    }

    fn split(&mut self, least: u64, page: Page) -> io::Result<()> {
        let mut entries: Vec<Entry> = decode(&self.read(page)?).collect();
        entries.sort_unstable();
        let middle = entries[entries.len() / 2].0;
        let (low, high) = entries.split_at(entries.partition_point(|entry| entry.0 < middle));
        if low.is_empty() {
            return Err(io::Error::other("half of a page has one hash"));
        }
        self.replace(middle, self.pages.len() as u32, high)?;
        self.replace(least, page.number, low).inspect_err(|_| {
            self.pages.remove(&middle);
        })
    }

    fn replace(&mut self, least: u64, number: u32, entries: &[Entry]) -> io::Result<()> {
        self.append(least, Page { number, ..Page::default() }, entries)
    }

    fn append(&mut self, least: u64, page: Page, entries: &[Entry]) -> io::Result<()> {
        let mut added = Vec::with_capacity(entries.len() * ENTRY_BYTES);
        for (hash, slot) in entries {
            added.extend_from_slice(&hash.to_le_bytes());
            added.extend_from_slice(&slot.to_le_bytes());
        }
        let file = self.file.take().map_or_else(|| self.create_file(), Ok)?;
        self.file.insert(file).write_all_at(&added, page.start() + u64::from(page.bytes))?;
        let mut hasher = crc32fast::Hasher::new_with_initial(page.checksum);
        hasher.update(&added);
        let bytes = page.bytes + added.len() as u16;
        self.pages.insert(least, Page { bytes, checksum: hasher.finalize(), ..page });
        Ok(())
    }

    fn create_file(&self) -> io::Result<File> {
        File::options().read(true).write(true).create_new(true).mode(0o600).open(&self.path)
    }

    fn read(&self, page: Page) -> io::Result<Vec<u8>> {
        let Some(file) = &self.file else { return Ok(Vec::new()) };
        let mut bytes = vec![0; page.bytes.into()];
        file.read_exact_at(&mut bytes, page.start())?;
        if crc32fast::hash(&bytes) != page.checksum {
            return Err(io::Error::other(format!("page {} is corrupted", page.number)));
        }
        Ok(bytes)
    }
}

fn decode(bytes: &[u8]) -> impl Iterator<Item = Entry> {
    bytes.as_chunks::<ENTRY_BYTES>().0.iter().filter_map(|entry| {
        Some((u64::from_le_bytes(*entry.first_chunk()?), u32::from_le_bytes(*entry.last_chunk()?)))
    })
}
