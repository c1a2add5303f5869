//! The writer of a file of the id index. The file gets its name only once it is durable.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rand::Rng;

use super::{
    Covered, ENTRY_BYTES, EXTENSION, Entry, Footer, IdFile, MAGIC, PAGE_ENTRIES, page_checksum,
};
use crate::bloom::Bloom;
use crate::head::push_head;

/// With these two limits, a file of any size has less than 6 MB of fences and filter in memory.
const FENCES_MAX: u64 = if cfg!(test) { 3 } else { 1 << 16 };
const FILTERED_ENTRIES_MAX: u64 = if cfg!(test) { 1_000 } else { 4 << 20 };
const BUFFER_BYTES: usize = 64 << 10;

/// An unfinished file. Dropping it deletes the file.
pub struct IdWriter {
    path: PathBuf,
    file: BufWriter<File>,
    footer: Footer,
    filter: Option<Bloom>,
    page: Vec<u8>,
    last: Option<Entry>,
}

impl Drop for IdWriter {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

impl IdWriter {
    pub fn create(folder: &Path, prefix: &str, mut covered: Vec<Covered>) -> io::Result<Self> {
        // A replica may be open twice, so names are random.
        let path = folder.join(format!("{prefix}{:016x}.tmp", rand::rng().next_u64()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;

        covered.sort_unstable();
        covered.dedup();
        let entries: u64 = covered.iter().map(|covered| covered.entries).sum();
        let group_pages = entries.div_ceil(PAGE_ENTRIES as u64 * FENCES_MAX).max(1);

        Ok(Self {
            path,
            file: BufWriter::with_capacity(BUFFER_BYTES, file),
            footer: Footer { entries: 0, covered, fences: Vec::new(), group_pages },
            filter: (entries <= FILTERED_ENTRIES_MAX).then(|| Bloom::new(entries.max(1) as usize)),
            page: Vec::new(),
            last: None,
        })
    }

    /// Adds an entry unless it repeats the last one. Entries must come in ascending order.
    pub fn push(&mut self, entry: Entry) -> io::Result<()> {
        if self.last.replace(entry) == Some(entry) {
            return Ok(());
        }

        if let Some(filter) = &mut self.filter {
            filter.insert(entry.hash.into());
        }
        self.page.extend_from_slice(&entry.hash.to_le_bytes());
        self.page.extend_from_slice(&entry.segment.to_le_bytes());
        self.footer.entries += 1;

        if self.page.len() == PAGE_ENTRIES * ENTRY_BYTES { self.write_page() } else { Ok(()) }
    }

    fn write_page(&mut self) -> io::Result<()> {
        let number = (self.footer.entries - 1) / PAGE_ENTRIES as u64;
        self.footer.fences.truncate((number / self.footer.group_pages) as usize);
        self.footer.fences.extend(self.last.map(|entry| entry.hash));

        self.page.resize(PAGE_ENTRIES * ENTRY_BYTES, 0);
        self.file.write_all(&self.page)?;
        self.file.write_all(&page_checksum(&self.page, number))?;
        self.page.clear();
        Ok(())
    }

    pub fn sync(&mut self) -> io::Result<()> {
        self.file.flush()?;
        self.file.get_ref().sync_data()
    }

    /// Completes the file, and opens it. The caller syncs the folder.
    pub fn finish(mut self) -> io::Result<IdFile> {
        if !self.page.is_empty() {
            self.write_page()?;
        }

        let mut bytes = Vec::new();
        push_head(&mut bytes, &self.footer).map_err(io::Error::other)?;
        bytes.extend(self.filter.take().unwrap_or_default().to_bytes());
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes.extend((bytes.len() as u64).to_le_bytes());
        bytes.extend(MAGIC);
        self.file.write_all(&bytes)?;
        self.sync()?;

        let mut finished = IdFile::open(self.path.clone()).ok_or(io::ErrorKind::InvalidData)?;
        finished.path.set_extension(EXTENSION);
        std::fs::rename(&self.path, &finished.path)?;
        Ok(finished)
    }
}
