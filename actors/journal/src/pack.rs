//! A compacted segment: a file of compressed blocks, and its index.
//!
//! ```text
//! segment-N-HASH.vp      the frames, in blocks; it may be in the archive only
//! segment-N-HASH-G.vi    generation G of its index, which always stays on the disk
//! ```
//!
//! Both files never change, so a copy or an archive compares only names. A frame keeps the offset that
//! it had in its segment, so every stored place and cursor stays valid. Only a summary stays in
//! memory, and no file stays open.

pub mod blocks;
mod groups;
pub mod outline;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::blocks::{Block, Effort, Frame, Part};
use super::bloom::Bloom;
use super::columns::{Columns, TermKind, import_key, is_same_term, term};
use super::head::{push_head, read_head};
use super::index::Index;
use super::policy::Policy;
use super::recent::Recent;
use super::sidecar::{self, Sidecar};
use super::{Archive, DecisionId, JournalError, JournalId, JournalPart, files, is_intact};

const INDEX_VERSION: u32 = 3;
/// The version with all rows in one piece and no outline, which earlier releases wrote.
const WHOLE_ROWS_VERSION: u32 = 2;
/// The sections of the index that differ from those of a sidecar.
const SUMMARY: usize = 0;
const REQUEST_FILTER: usize = 1;
const BLOCKS: usize = 4;
const TERMS: usize = 5;
const ROWS: usize = 8;
const NAMES: usize = 9;
/// A term has 7 bytes, and the offset of its record follows.
const TERM_BYTES: usize = 11;
/// Bytes of one read from the archive. Most readers go on with the next block.
const ARCHIVE_READ_BYTES: u64 = 512 << 10;

/// What the segments of a journal share.
pub struct Shelf {
    pub folder: PathBuf,
    pub journal: JournalId,
    pub archive: Option<Arc<dyn Archive>>,
    /// The parts in which a read has failed since their last check.
    pub suspects: Mutex<BTreeSet<JournalPart>>,
    /// Whether an index has proved damaged since compaction last looked for work.
    pub has_damaged_index: Arc<AtomicBool>,
    tables: Recent<u64, Vec<Block>, 64>,
    records: Recent<(u64, u64), Vec<Frame>, 4>,
    others: Recent<(u64, u64), Vec<Frame>, 16>,
    fetched: Recent<(u64, Range<u64>), (u64, Vec<u8>), 4>,
}

impl Shelf {
    pub fn new(folder: &Path, journal: JournalId, archive: Option<Arc<dyn Archive>>) -> Self {
        let (suspects, tables, records, others, fetched) = Default::default();
        let folder = folder.to_owned();
        let has_damaged_index = Arc::default();
        Self {
            folder,
            journal,
            archive,
            suspects,
            has_damaged_index,
            tables,
            records,
            others,
            fetched,
        }
    }

    /// Notes that a read of a segment has failed.
    pub fn suspect(&self, number: u64) {
        self.suspects.lock().insert(JournalPart::Segment(number));
    }

    fn fetch(&self, name: &str, range: Option<Range<u64>>) -> Result<Vec<u8>, JournalError> {
        let absent = || "this node has no archive in its settings".to_owned();
        let archive = self.archive.as_ref().ok_or_else(absent);
        archive
            .and_then(|archive| archive.read(self.journal, name, range))
            .map_err(|detail| JournalError::Archive { file: name.to_owned(), detail })
    }

    /// Reads a whole file of blocks, from the disk or from the archive.
    pub fn read_blocks(&self, name: PackName) -> Result<Vec<u8>, JournalError> {
        let local = files::read_if_present(&self.folder, &name.blocks())?;
        local.map_or_else(|| self.fetch(&name.blocks(), None), Ok)
    }
}

/// The parts of the names of a compacted segment's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PackName {
    pub number: u64,
    /// A time in milliseconds, so that no restored journal uses a name again.
    pub generation: u64,
    /// Hash of the blocks.
    pub content: u64,
}

impl PackName {
    pub fn blocks(self) -> String {
        format!("segment-{:010}-{:016x}.vp", self.number, self.content)
    }

    pub fn index(self) -> String {
        format!("segment-{:010}-{:016x}-{}.vi", self.number, self.content, self.generation)
    }

    /// Returns the indexes among the names of a folder, by segment and newest first. With `has_all`, a
    /// file of blocks counts as an index of generation 0, so that a lost index is built again.
    pub fn find(names: &[String], has_all: bool) -> BTreeMap<u64, Vec<Self>> {
        let parse = |name: &String| {
            let name = if has_all { name.replace(".vp", "-0.vi") } else { name.clone() };
            let mut parts = name.strip_prefix("segment-")?.strip_suffix(".vi")?.split('-');
            let number = parts.next()?.parse().ok()?;
            let content = u64::from_str_radix(parts.next()?, 16).ok()?;
            Some(Self { number, content, generation: parts.next()?.parse().ok()? })
        };
        let mut found: BTreeMap<u64, Vec<Self>> = BTreeMap::new();
        for name in names.iter().filter_map(parse) {
            found.entry(name.number).or_default().push(name);
        }
        found.values_mut().for_each(|names| names.sort_by_key(|name| std::cmp::Reverse(*name)));
        found
    }
}

/// What retention and searches need to know of a segment without a read.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Summary {
    /// Size of the file of blocks.
    pub bytes: u64,
    /// The flows, and with an empty name the frames that are no records.
    pub flows: Vec<FlowSummary>,
    /// The [`Policy::holds_mark`] under which frames were held.
    pub holds: u64,
}

impl Summary {
    /// Returns for each name the mark of the flow that has it, or 0.
    fn marks(&self, names: &[String]) -> Vec<u32> {
        let flow_of = |name: &String| self.flows.iter().find(|flow| flow.name == *name);
        names.iter().map(|name| flow_of(name).map_or(0, |flow| flow.mark)).collect()
    }
}

/// The frames of one flow in a segment.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FlowSummary {
    pub name: String,
    pub frames: u64,
    pub at_max: i64,
    /// The [`Policy::mark`] of their facts; 0 without facts.
    pub mark: u32,
    /// Whether only holds keep them.
    pub is_held: bool,
}

/// A compacted segment.
pub struct Pack {
    pub name: PackName,
    pub index: Sidecar,
    pub summary: Summary,
    has_outline: bool,
    shelf: Arc<Shelf>,
    is_local: AtomicBool,
    /// Whether this run has seen intact blocks in the archive.
    is_archived: AtomicBool,
    /// The times in the ids of the records that are not imported.
    pub id_times: RangeInclusive<i64>,
    /// Files to delete after the last reader.
    obsolete: RwLock<Vec<String>>,
}

impl std::fmt::Debug for Pack {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.name.index())
    }
}

impl Drop for Pack {
    fn drop(&mut self) {
        // The next start removes a file that is left.
        for name in self.obsolete.get_mut() {
            let _ = std::fs::remove_file(self.shelf.folder.join(name));
        }
    }
}

fn compress(value: &impl Serialize, effort: Effort) -> Result<Vec<u8>, JournalError> {
    let mut bytes = Vec::new();
    push_head(&mut bytes, value).map_err(JournalError::Failed)?;
    blocks::compress(&bytes, effort)
}

impl Pack {
    /// Writes the index of a file of blocks, and opens it. `length` is that of the segment.
    pub fn write(
        shelf: &Arc<Shelf>,
        (name, length): (PackName, u64),
        index: &Index,
        (summary, file, table): (&Summary, &[u8], &[Block]),
        effort: Effort,
    ) -> Result<Self, JournalError> {
        let mut terms = index.columns.terms.clone();
        terms.sort_unstable();
        terms.dedup();
        let requests = terms.iter().filter(|(term, _)| TermKind::Request.is_of(*term));
        let requests: Vec<u128> = requests.map(|(term, _)| (*term).into()).collect();
        let encode = |(term, offset): &(u64, u32)| {
            (u128::from(*term) << 32 | u128::from(*offset))
                .to_le_bytes()
                .into_iter()
                .take(TERM_BYTES)
        };
        let mut summary_bytes = Vec::new();
        push_head(&mut summary_bytes, summary).map_err(JournalError::Failed)?;
        let [rows, names] = outline::encode(&index.columns, file, table, effort)?;
        let sections = [
            summary_bytes,
            Bloom::from_keys(requests.into_iter()).to_bytes(),
            compress(&table, effort)?,
            terms.iter().flat_map(encode).collect(),
            rows,
            names,
        ];
        let bytes = sidecar::encode(INDEX_VERSION, length, index, sections);
        files::replace_file(&shelf.folder, &name.index(), &bytes)?;
        Self::open(shelf, name).ok_or_else(|| JournalError::Io {
            file: name.index(),
            detail: "the new index cannot be read".to_owned(),
        })
    }

    /// Opens an index. Returns `None` if it is not intact.
    pub fn open(shelf: &Arc<Shelf>, name: PackName) -> Option<Self> {
        let open = |version| Sidecar::open_file(shelf.folder.join(name.index()), version);
        let index = open(INDEX_VERSION);
        let has_outline = index.is_some();
        let mut index = index.or_else(|| open(WHOLE_ROWS_VERSION))?;
        index.damage_signal = Some(Arc::clone(&shelf.has_damaged_index));
        let (summary, _) = read_head(&index.section(SUMMARY).ok()?).ok()?;
        let is_local = shelf.folder.join(name.blocks()).exists().into();
        let mut pack = Self {
            name,
            id_times: index.span.id_min..=index.span.id_max,
            index,
            summary,
            has_outline,
            shelf: Arc::clone(shelf),
            is_local,
            is_archived: AtomicBool::new(false),
            obsolete: RwLock::default(),
        };

        // The span of a segment with imports excludes no older id.
        if pack.index.span.has_imports()
            && let Ok(table) = pack.read::<Vec<Block>>(BLOCKS)
        {
            let first = table.iter().map(|block| block.id_min).fold(i64::MAX, i64::min);
            let last = table.iter().map(|block| block.id_max).fold(i64::MIN, i64::max);
            pack.id_times = first..=last;
        }
        Some(pack)
    }

    pub fn is_local(&self) -> bool {
        self.is_local.load(Ordering::Acquire)
    }

    pub fn is_archived(&self) -> bool {
        self.is_archived.load(Ordering::Acquire)
    }

    pub fn note_archived(&self) {
        self.is_archived.store(true, Ordering::Release);
    }

    /// Returns whether the blocks are in the archive only, and cannot be read there or do not match
    /// their hash.
    pub fn is_corrupted_in_archive(&self) -> bool {
        let name = self.name.blocks();
        let is_corrupted = !self.is_local()
            && !self.shelf.fetch(&name, None).is_ok_and(|bytes| is_intact(&name, &bytes));
        self.is_archived.fetch_and(!is_corrupted, Ordering::AcqRel);
        is_corrupted
    }

    /// Writes the intact file of its blocks to the disk.
    pub fn restore(&self, bytes: &[u8]) -> Result<(), JournalError> {
        files::replace_file(&self.shelf.folder, &self.name.blocks(), bytes)?;
        self.is_local.store(true, Ordering::Release);
        Ok(())
    }

    /// Returns the bytes of both files on the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.index.file_bytes() + if self.is_local() { self.summary.bytes } else { 0 }
    }

    /// Returns whether the facts of a flow are not those that the policy asks for.
    pub fn is_stale(&self, policy: &Policy) -> bool {
        self.summary.flows.iter().any(|it| !it.name.is_empty() && it.mark != policy.mark(&it.name))
    }

    /// Deletes the blocks from the disk. The archive must have them.
    pub fn evict(&self) -> Result<(), JournalError> {
        self.note_archived();
        self.is_local.store(false, Ordering::Release);
        let path = self.shelf.folder.join(self.name.blocks());
        std::fs::remove_file(&path).map_err(|error| JournalError::io(&path, &error))
    }

    /// Deletes the files after the last reader, apart from the blocks of a successor.
    pub fn retire(&self, successor: Option<PackName>) {
        let mut obsolete = self.obsolete.write();
        obsolete.push(self.name.index());
        if successor.is_none_or(|next| next.content != self.name.content) {
            obsolete.push(self.name.blocks());
        }
    }

    fn suspect(&self) {
        self.shelf.suspect(self.name.number);
    }

    fn corrupted(&self, at: u64, detail: &str) -> JournalError {
        JournalError::corrupted(&self.shelf.folder.join(self.name.blocks()), at, detail)
    }

    fn read<T: DeserializeOwned>(&self, section: usize) -> Result<T, JournalError> {
        self.decode(&self.index.section(section).inspect_err(|_| self.suspect())?)
    }

    fn decode<T: DeserializeOwned>(&self, packed: &[u8]) -> Result<T, JournalError> {
        let bytes = blocks::decompress(packed);
        let value = bytes.and_then(|bytes| Some(read_head(&bytes).ok()?.0));
        value.ok_or_else(|| self.corrupted(0, "its index cannot be decoded"))
    }

    pub fn names(&self) -> Result<Vec<String>, JournalError> {
        self.outline()?.map_or_else(|| self.read(NAMES), |outline| Ok(outline.names))
    }

    /// Reads the columns, without their terms.
    pub fn columns(&self) -> Result<Columns, JournalError> {
        if let Some(outline) = self.outline()? {
            return self.select(outline, &|_| true, &|_| true);
        }
        let mut columns = Columns { names: self.names()?, ..Columns::default() };
        let marks = self.summary.marks(&columns.names);
        self.read::<rows::Rows>(ROWS)?.append_to(&mut columns, &marks, &|_| true);
        Ok(columns)
    }

    pub fn terms(&self) -> Result<Vec<(u64, u32)>, JournalError> {
        Ok(self.index.section(TERMS)?.as_chunks().0.iter().map(decode_term).collect())
    }

    /// Returns the offsets of the records with a term.
    pub fn offsets_of(&self, wanted: u64) -> Result<Vec<u32>, JournalError> {
        let mut terms = self.index.entries(TERMS)?;
        let first = terms.partition_point(|entry| {
            let (term, _) = decode_term(entry);
            term < wanted && !is_same_term(term, wanted)
        })?;

        let mut offsets = Vec::new();
        while let Some((term, offset)) = terms.get(first + offsets.len())?.map(decode_term)
            && is_same_term(term, wanted)
        {
            offsets.push(offset);
        }
        Ok(offsets)
    }

    /// Returns the offsets of a request's records, oldest first.
    pub fn offsets_of_request(&self, request: u128) -> Result<Vec<u32>, JournalError> {
        let wanted = term(request, TermKind::Request);
        if self.may_have_request(request) { self.offsets_of(wanted) } else { Ok(Vec::new()) }
    }

    fn may_have_request(&self, request: u128) -> bool {
        self.index.may_contain(REQUEST_FILTER, term(request, TermKind::Request).into())
    }

    /// Reads the terms of all requests.
    pub fn request_terms(&self) -> Result<Vec<u128>, JournalError> {
        let terms = self.terms()?.into_iter().map(|(term, _)| term);
        Ok(terms.filter(|term| TermKind::Request.is_of(*term)).map(u128::from).collect())
    }

    pub fn table(&self) -> Result<Arc<Vec<Block>>, JournalError> {
        self.shelf.tables.load(self.name.content, || self.read(BLOCKS))
    }

    /// Reads a part of a block from the disk, or from the archive if the disk has no intact one.
    fn read_part(&self, range: Range<u64>) -> Result<Vec<Frame>, JournalError> {
        let decode = |bytes: Vec<u8>| {
            blocks::decode(&bytes).ok_or_else(|| {
                self.suspect();
                self.corrupted(range.start, "a block cannot be decompressed")
            })
        };
        let path = self.shelf.folder.join(self.name.blocks());
        let archived = || self.fetch_range(range.clone()).and_then(decode);
        match files::read_range(&path, range.clone()).and_then(decode) {
            Err(_) if !self.is_local() => self.read_repeated(&range).map_or_else(archived, Ok),
            Err(error) => {
                self.suspect();
                archived().or(Err(error))
            }
            frames => frames,
        }
    }

    fn fetch_range(&self, range: Range<u64>) -> Result<Vec<u8>, JournalError> {
        let (shelf, name) = (&self.shelf, self.name.blocks());
        let covers = |(content, known): &(u64, Range<u64>)| {
            *content == self.name.content && known.start <= range.start && range.end <= known.end
        };
        let fetched = match shelf.fetched.find(covers) {
            Some(fetched) => fetched,
            None => {
                // Searches read backwards, and backtests forwards.
                let start = range.start - range.start % ARCHIVE_READ_BYTES;
                let end = range.end.next_multiple_of(ARCHIVE_READ_BYTES).min(self.summary.bytes);
                let bytes = shelf.fetch(&name, Some(start..end))?;
                let known = start..start + bytes.len() as u64;
                shelf.fetched.insert((self.name.content, known), (start, bytes))
            }
        };
        let (start, bytes) = &*fetched;
        let bytes = bytes.get((range.start - start) as usize..(range.end - start) as usize);
        Ok(bytes.ok_or_else(|| self.corrupted(range.start, "the archive has less"))?.to_vec())
    }

    /// Returns the records of a block, or its other frames.
    pub fn frames(&self, block: &Block, part: Part) -> Result<Arc<Vec<Frame>>, JournalError> {
        let range = block.range(part);
        if range.is_empty() {
            return Ok(Arc::default());
        }
        let key = (self.name.content, range.start);
        let load = || self.read_part(range);
        match part {
            Part::Records => self.shelf.records.load(key, load),
            Part::Others => self.shelf.others.load(key, load),
        }
    }

    /// Returns the kind and the payload of the frame at an offset.
    pub fn frame(&self, offset: u32) -> Result<(u8, Vec<u8>), JournalError> {
        let table = self.table()?;
        let block = table.get(table.partition_point(|block| block.end <= offset));
        for (block, part) in
            block.into_iter().flat_map(|it| [(it, Part::Others), (it, Part::Records)])
        {
            let frames = self.frames(block, part)?;
            if let Ok(found) = frames.binary_search_by_key(&offset, |frame| frame.offsets.start) {
                return Ok((frames[found].kind, frames[found].payload.clone()));
            }
        }
        Err(self.corrupted(offset.into(), "no record stands there"))
    }

    /// Returns the offset of a record.
    pub fn find_id(&self, id: DecisionId) -> Result<Option<u32>, JournalError> {
        let table = self.table()?;
        // The id of an imported event may have any time, but the index of requests has it.
        let imported = match self.index.span.has_imports() {
            true => self.offsets_of_request(import_key(id.0))?,
            false => Vec::new(),
        };
        let mut start = 0;
        for block in table.iter() {
            let offsets = std::mem::replace(&mut start, block.end)..block.end;
            if (block.id_min..=block.id_max).contains(&id.at().0)
                || imported.iter().any(|offset| offsets.contains(offset))
            {
                let frames = self.frames(block, Part::Records)?;
                if let Some(frame) = frames.iter().find(|frame| frame.id == Some(id.0)) {
                    return Ok(Some(frame.offsets.start));
                }
            }
        }
        Ok(None)
    }
}

fn decode_term(bytes: &[u8; TERM_BYTES]) -> (u64, u32) {
    let mut whole = [0; 16];
    whole[..TERM_BYTES].copy_from_slice(bytes);
    let whole = u128::from_le_bytes(whole);
    ((whole >> 32) as u64, whole as u32)
}
