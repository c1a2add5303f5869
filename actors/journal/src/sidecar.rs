//! Index file of a sealed segment. Its head stays in memory, and its filters until the id index has it.
//!
//! `[head][crc32 of the head]`, then sections whose place, length and checksum are in the head.
//! They are filters of decision ids, requests, outcome ids and outcome targets; the same keys
//! sorted, with row numbers; rows; names and the reasons' numbers; reported outcomes. A lookup asks
//! the filter and then does a binary search in one section.

mod pages;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

use super::bloom::Bloom;
use super::columns::{Columns, Row, TermKind, import_key, term};
use super::index::{Index, OutcomeRow, Span};
use super::{IMPORT_PREFIX, JournalError, files};

const MAGIC: [u8; 8] = *b"VERDICTX";
const VERSION: u32 = 1;
const SECTIONS: usize = 11;
const HEAD_BYTES: usize = 8 + 4 + 4 + 8 + 4 * 8 + SECTIONS * 16 + 4;
/// Offset of the end of events in the head. Older programs wrote 0 there, and no events.
const EVENTS_END_OFFSET: usize = 12;
/// Offset of the segment's length in the head.
const SEGMENT_BYTES_OFFSET: usize = 16;
const ENTRY_BYTES: usize = 20;
const ROW_BYTES: usize = 72;
const OUTCOME_BYTES: usize = 52;

const ID_FILTER: usize = 0;
const REQUEST_FILTER: usize = 1;
const OUTCOME_FILTER: usize = 2;
const TARGET_FILTER: usize = 3;
const IDS: usize = 4;
const REQUESTS: usize = 5;
const OUTCOME_IDS: usize = 6;
const TARGETS: usize = 7;
const ROWS: usize = 8;
const NAMES: usize = 9;
const OUTCOMES: usize = 10;
/// The sections with a checksum for each page.
const PAGED: [usize; 5] = [IDS, REQUESTS, OUTCOME_IDS, TARGETS, OUTCOMES];

#[derive(Debug, Clone, Copy, Default)]
struct Section {
    start: u64,
    length: u32,
    checksum: u32,
}

impl Section {
    fn end(&self) -> u64 {
        self.start + u64::from(self.length)
    }
}

/// The ids that have an index across segments. Outcomes are far fewer, so they have their own.
#[derive(Debug, Clone, Copy)]
pub enum IdKind {
    Request,
    /// The ids and the targets in the index of outcomes.
    Outcome,
}

impl IdKind {
    pub const ALL: [Self; 2] = [Self::Request, Self::Outcome];

    pub const fn file_prefix(self) -> &'static str {
        match self {
            Self::Request => "requests-",
            Self::Outcome => "outcomes-",
        }
    }

    const fn filters(self) -> &'static [usize] {
        match self {
            Self::Request => &[REQUEST_FILTER],
            Self::Outcome => &[OUTCOME_FILTER, TARGET_FILTER],
        }
    }
}

#[derive(Debug, Default)]
enum Filter {
    #[default]
    Unread,
    Loaded(Bloom),
    /// The id index sends only such lookups to the segment that it can answer.
    Unneeded,
}

#[derive(Debug)]
pub struct Sidecar {
    /// The file, while a reader holds it open.
    file: Mutex<Weak<File>>,
    /// The sidecar of a plain segment stays open. Compacted segments are too many for that.
    kept: Option<Arc<File>>,
    is_damaged: AtomicBool,
    /// A flag of the journal, which the first damage sets.
    pub damage_signal: Option<Arc<AtomicBool>>,
    /// The length of the segment.
    pub segment_bytes: u64,
    path: PathBuf,
    sections: [Section; SECTIONS],
    filters: [RwLock<Filter>; 4],
    /// The checksums of pages that the file lacks, by section.
    computed_checksums: Mutex<Vec<(usize, Vec<u8>)>>,
    pub span: Span,
    /// End of the last frame with events; 0 without one.
    pub events_end: u32,
}

/// Returns the name of a segment's sidecar.
pub fn name(number: u64) -> String {
    format!("segment-{number:010}.vx")
}

/// Writes the sidecar of an index. `segment_bytes` ties it to the segment's file.
pub fn write(
    folder: &Path,
    number: u64,
    segment_bytes: u64,
    index: &Index,
) -> Result<(), JournalError> {
    let columns = &index.columns;
    let ids = sort_keys(columns.rows.iter().map(|row| row.id));
    let requests = sort_keys(columns.rows.iter().map(|row| row.request));
    let requests: Vec<_> = requests.into_iter().filter(|(request, _)| *request != 0).collect();
    let rows = columns.rows.iter().flat_map(encode_row).collect();
    let of_records = [
        filter(&ids),
        filter(&requests),
        entries(&ids),
        entries(&requests),
        rows,
        encode_names(columns),
    ];
    files::replace_file(folder, &name(number), &encode(VERSION, segment_bytes, index, of_records))
}

fn filter(entries: &[(u128, u32)]) -> Vec<u8> {
    Bloom::from_keys(entries.iter().map(|(key, _)| *key)).to_bytes()
}

/// Returns an index file. Its version says what the sections about records hold.
pub fn encode(
    version: u32,
    segment_bytes: u64,
    index: &Index,
    of_records: [Vec<u8>; 6],
) -> Vec<u8> {
    let outcome_ids = sort_keys(index.outcomes.iter().map(|row| row.id));
    let targets = sort_keys(index.outcomes.iter().map(|row| row.target));
    let [id_filter, request_filter, ids, requests, rows, names] = of_records;
    let parts: [Vec<u8>; SECTIONS] = [
        id_filter,
        request_filter,
        filter(&outcome_ids),
        filter(&targets),
        ids,
        requests,
        entries(&outcome_ids),
        entries(&targets),
        rows,
        names,
        index.outcomes.iter().flat_map(encode_outcome).collect(),
    ];
    let mut head = MAGIC.to_vec();
    head.extend_from_slice(&version.to_le_bytes());
    head.extend_from_slice(&index.events_end.to_le_bytes());
    head.extend_from_slice(&segment_bytes.to_le_bytes());
    for time in [index.span.at_min, index.span.at_max, index.span.id_min, index.span.id_max] {
        head.extend_from_slice(&time.to_le_bytes());
    }

    let mut body = Vec::new();
    for (section, part) in parts.iter().enumerate() {
        if PAGED.contains(&section) {
            body.extend(pages::stored_checksums(part));
        }

        let start = (HEAD_BYTES + body.len()) as u64;
        head.extend_from_slice(&start.to_le_bytes());
        head.extend_from_slice(&u32::try_from(part.len()).unwrap_or(u32::MAX).to_le_bytes());
        head.extend_from_slice(&crc32fast::hash(part).to_le_bytes());
        body.extend_from_slice(part);
    }
    head.extend_from_slice(&crc32fast::hash(&head).to_le_bytes());
    [head, body].concat()
}

fn sort_keys(keys: impl Iterator<Item = u128>) -> Vec<(u128, u32)> {
    let mut entries: Vec<(u128, u32)> = keys.zip(0u32..).collect();
    entries.sort_unstable();
    entries
}

fn entries(entries: &[(u128, u32)]) -> Vec<u8> {
    let bytes = |(key, row): &(u128, u32)| {
        let mut bytes = [0; ENTRY_BYTES];
        bytes[..16].copy_from_slice(&key.to_le_bytes());
        bytes[16..].copy_from_slice(&row.to_le_bytes());
        bytes
    };
    entries.iter().flat_map(bytes).collect()
}

/// Returns a key and the number of its row.
fn decode_entry(bytes: &[u8; ENTRY_BYTES]) -> (u128, usize) {
    let mut fields = Fields(bytes);
    (u128::from_le_bytes(fields.take()), u32::from_le_bytes(fields.take()) as usize)
}

fn encode_row(row: &Row) -> [u8; ROW_BYTES] {
    let mut bytes = [0; ROW_BYTES];
    bytes[..16].copy_from_slice(&row.id.to_le_bytes());
    bytes[16..32].copy_from_slice(&row.request.to_le_bytes());
    bytes[32..48].copy_from_slice(&row.body.to_le_bytes());
    bytes[48..56].copy_from_slice(&row.at_ms.to_le_bytes());
    bytes[56..60].copy_from_slice(&row.offset.to_le_bytes());
    bytes[60..64].copy_from_slice(&row.reasons_start.to_le_bytes());
    bytes[64..66].copy_from_slice(&row.flow.to_le_bytes());
    bytes[66..68].copy_from_slice(&row.reasons.to_le_bytes());
    (bytes[68], bytes[69]) = (row.outcome, u8::from(row.test));
    bytes
}

/// Reader of little-endian numbers in a record of fixed size.
struct Fields<'bytes>(&'bytes [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> [u8; N] {
        match self.0.split_first_chunk::<N>() {
            Some((taken, rest)) => {
                self.0 = rest;
                *taken
            }
            None => [0; N],
        }
    }
}

fn decode_row(bytes: &[u8; ROW_BYTES]) -> Row {
    let mut fields = Fields(bytes);
    Row {
        id: u128::from_le_bytes(fields.take()),
        request: u128::from_le_bytes(fields.take()),
        body: u128::from_le_bytes(fields.take()),
        at_ms: i64::from_le_bytes(fields.take()),
        offset: u32::from_le_bytes(fields.take()),
        reasons_start: u32::from_le_bytes(fields.take()),
        flow: u16::from_le_bytes(fields.take()),
        reasons: u16::from_le_bytes(fields.take()),
        outcome: u8::from_le_bytes(fields.take()),
        test: fields.take::<1>() != [0],
        tags: 0,
        score: None,
        amount: 0,
        mark: 0,
    }
}

fn encode_outcome(row: &OutcomeRow) -> [u8; OUTCOME_BYTES] {
    let mut bytes = [0; OUTCOME_BYTES];
    bytes[..16].copy_from_slice(&row.id.to_le_bytes());
    bytes[16..32].copy_from_slice(&row.body.to_le_bytes());
    bytes[32..48].copy_from_slice(&row.target.to_le_bytes());
    bytes[48..].copy_from_slice(&row.offset.to_le_bytes());
    bytes
}

fn decode_outcome(bytes: &[u8; OUTCOME_BYTES]) -> OutcomeRow {
    let mut fields = Fields(bytes);
    OutcomeRow {
        id: u128::from_le_bytes(fields.take()),
        body: u128::from_le_bytes(fields.take()),
        target: u128::from_le_bytes(fields.take()),
        offset: u32::from_le_bytes(fields.take()),
    }
}

/// Encodes the count of names (u32), the names with their lengths, then the reasons' numbers.
fn encode_names(columns: &Columns) -> Vec<u8> {
    let mut bytes = u32::try_from(columns.names.len()).unwrap_or(u32::MAX).to_le_bytes().to_vec();
    for name in &columns.names {
        super::head::push_part(&mut bytes, name.as_bytes());
    }
    bytes.extend(columns.reasons.iter().flat_map(|reason| reason.to_le_bytes()));
    bytes
}

fn decode_names(bytes: &[u8]) -> Option<(Vec<String>, Vec<u16>)> {
    let (count, mut rest) = bytes.split_first_chunk::<4>()?;
    let mut names = Vec::new();
    for _ in 0..u32::from_le_bytes(*count) {
        let (name, behind) = super::head::split_part(rest)?;
        names.push(String::from_utf8(name.to_vec()).ok()?);
        rest = behind;
    }
    let reasons = rest.as_chunks::<2>().0.iter().map(|bytes| u16::from_le_bytes(*bytes)).collect();
    Some((names, reasons))
}

/// Reads a sidecar's head and checks it.
fn read_head(file: &File, version: u32) -> Option<[u8; HEAD_BYTES]> {
    let mut head = [0; HEAD_BYTES];
    file.read_exact_at(&mut head, 0).ok()?;
    let (body, checksum) = head.split_last_chunk::<4>()?;
    let whole = crc32fast::hash(body) == u32::from_le_bytes(*checksum);
    let mut fields = Fields(body);
    let known = fields.take::<8>() == MAGIC && u32::from_le_bytes(fields.take()) == version;
    (whole && known).then_some(head)
}

/// Returns whether the head and all sections of an index file match their checksums.
pub fn is_intact(file: &[u8]) -> bool {
    let Some(head) = file.get(..HEAD_BYTES).and_then(super::head::strip_checksum) else {
        return false;
    };
    let mut fields = Fields(&head[head.len() - SECTIONS * 16..]);
    (0..SECTIONS).all(|_| {
        let start = u64::from_le_bytes(fields.take()) as usize;
        let length = u32::from_le_bytes(fields.take()) as usize;
        let section = file.get(start..).and_then(|rest| rest.get(..length));
        section.map(crc32fast::hash) == Some(u32::from_le_bytes(fields.take()))
    })
}

impl Sidecar {
    /// Returns the length that the segment had when its sidecar was written.
    pub fn described_bytes(folder: &Path, number: u64) -> Option<u64> {
        let head = read_head(&File::open(folder.join(name(number))).ok()?, VERSION)?;
        Some(u64::from_le_bytes(Fields(&head[SEGMENT_BYTES_OFFSET..]).take()))
    }

    /// Opens the sidecar of a segment with this length. Returns `None` if there is no intact one.
    pub fn open(folder: &Path, number: u64, segment_bytes: u64) -> Option<Self> {
        let mut sidecar = Self::open_file(folder.join(name(number)), VERSION)
            .filter(|sidecar| sidecar.segment_bytes == segment_bytes)?;
        sidecar.kept = Some(sidecar.hold().ok()?);
        for filter in [ID_FILTER, REQUEST_FILTER, OUTCOME_FILTER, TARGET_FILTER] {
            let bloom = Bloom::from_bytes(&sidecar.section(filter).ok()?);
            *sidecar.filters[filter].get_mut() = Filter::Loaded(bloom);
        }
        sidecar.indexes_imports()?.then_some(sidecar)
    }

    /// Opens an index file of a version, for its outcomes and its sections.
    pub fn open_file(path: PathBuf, version: u32) -> Option<Self> {
        let open = Arc::new(File::open(&path).ok()?);
        let head = read_head(&open, version)?;
        let mut fields = Fields(&head[EVENTS_END_OFFSET..]);
        let events_end = u32::from_le_bytes(fields.take());
        let segment_bytes = u64::from_le_bytes(fields.take());
        let span = Span {
            at_min: i64::from_le_bytes(fields.take()),
            at_max: i64::from_le_bytes(fields.take()),
            id_min: i64::from_le_bytes(fields.take()),
            id_max: i64::from_le_bytes(fields.take()),
        };
        let sections = std::array::from_fn(|_| Section {
            start: u64::from_le_bytes(fields.take()),
            length: u32::from_le_bytes(fields.take()),
            checksum: u32::from_le_bytes(fields.take()),
        });
        let (file, (kept, is_damaged, filters)) =
            (Mutex::new(Arc::downgrade(&open)), Default::default());
        let sidecar = Self {
            file,
            kept,
            is_damaged,
            damage_signal: None,
            segment_bytes,
            path,
            sections,
            filters,
            computed_checksums: Mutex::default(),
            span,
            events_end,
        };
        Some(sidecar).filter(|it| open.metadata().is_ok_and(|file| file.len() >= it.file_bytes()))
    }

    pub fn file_bytes(&self) -> u64 {
        self.sections[SECTIONS - 1].end()
    }

    /// Returns whether a read has found a wrong checksum.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    pub fn note_damaged(&self) {
        if !self.is_damaged.swap(true, Ordering::Relaxed)
            && let Some(signal) = &self.damage_signal
        {
            signal.store(true, Ordering::Release);
        }
    }

    /// Returns a number that changes with the segment's ids of a kind; `None` if it has none.
    pub fn stamp(&self, kind: IdKind) -> Option<u64> {
        // A compacted segment has all its terms in the section of requests.
        let Section { length, checksum, .. } = match kind {
            IdKind::Request => self.sections[REQUESTS],
            IdKind::Outcome => self.sections[OUTCOMES],
        };
        let has_ids = kind.filters().iter().any(|filter| self.sections[*filter].length > 0);
        has_ids.then_some((u64::from(checksum) << 32) | u64::from(length))
    }

    /// Frees the filters of a kind while the id index covers the segment.
    pub fn set_indexed(&self, kind: IdKind, is_indexed: bool) {
        for &section in kind.filters() {
            let mut filter = self.filters[section].write();
            if is_indexed {
                *filter = Filter::Unneeded;
            } else if matches!(*filter, Filter::Unneeded) {
                *filter = Filter::Unread;
            }
        }
    }

    /// Returns whether a key may be present, by the filter in a section; `false` is certain.
    pub fn may_contain(&self, section: usize, key: u128) -> bool {
        match &*self.filters[section].read() {
            Filter::Loaded(bloom) => return bloom.may_contain(key),
            Filter::Unneeded => return self.sections[section].length > 0,
            Filter::Unread => {}
        }

        // A damaged filter must not refuse every decision with a request id.
        let Ok(bytes) = self.section(section) else { return true };
        let bloom = Bloom::from_bytes(&bytes);
        let may_contain = bloom.may_contain(key);

        let mut filter = self.filters[section].write();
        if matches!(*filter, Filter::Unread) {
            *filter = Filter::Loaded(bloom);
        }
        may_contain
    }

    /// Reads the terms of all requests of a segment that is not compacted.
    pub fn request_terms(&self) -> Result<Vec<u128>, JournalError> {
        let term_of = |entry: &[u8; ENTRY_BYTES]| {
            u128::from(term(u128::from_le_bytes(Fields(entry).take()), TermKind::Request))
        };
        Ok(self.section(REQUESTS)?.as_chunks().0.iter().map(term_of).collect())
    }

    /// Reads the ids and the targets of all outcomes.
    pub fn outcome_keys(&self) -> Result<Vec<u128>, JournalError> {
        let bytes = self.section(OUTCOMES)?;
        let rows = bytes.as_chunks().0.iter().map(decode_outcome);
        Ok(rows.flat_map(|row| [row.id, row.target]).collect())
    }

    /// Opens the file. Reads use it for as long as the result exists.
    pub fn hold(&self) -> Result<Arc<File>, JournalError> {
        let mut file = self.file.lock();
        if let Some(open) = file.upgrade() {
            return Ok(open);
        }
        let open = File::open(&self.path).map_err(|error| JournalError::io(&self.path, &error))?;
        let open = Arc::new(open);
        *file = Arc::downgrade(&open);
        Ok(open)
    }

    /// Reads the bytes of a range that a section has. The caller verifies them.
    pub fn read_unverified(
        &self,
        section: usize,
        range: std::ops::Range<usize>,
    ) -> Result<Vec<u8>, JournalError> {
        let Section { start, length, .. } = self.sections[section];
        let mut bytes = vec![0; range.end.min(length as usize).saturating_sub(range.start)];
        self.read_at(&mut bytes, start + range.start as u64)?;
        Ok(bytes)
    }

    /// Returns whether the index of requests has the segment's imported events. That of release
    /// 39e9d03b lacks them, so the start builds it again.
    fn indexes_imports(&self) -> Option<bool> {
        if let Some(first) = self.entries(REQUESTS).ok()?.get(0).ok()? {
            let (least, _) = decode_entry(first);
            if least == import_key(least) {
                return Some(true);
            }
        }
        let (names, _) = decode_names(&self.section(NAMES).ok()?)?;
        Some(!names.iter().any(|name| name.starts_with(IMPORT_PREFIX)))
    }

    /// Reads a whole section and checks it.
    pub fn section(&self, section: usize) -> Result<Vec<u8>, JournalError> {
        let Section { start, length, checksum } = self.sections[section];
        let mut bytes = vec![0; length as usize];
        self.read_at(&mut bytes, start)?;
        if crc32fast::hash(&bytes) != checksum {
            return Err(self.report_corrupted(section));
        }
        Ok(bytes)
    }

    /// Notes that a section is corrupted, so that the index is built again. Returns the reader's error.
    pub fn report_corrupted(&self, section: usize) -> JournalError {
        self.note_damaged();
        let remedy = if self.kept.is_some() {
            // Move the file away, so that the next start rebuilds it.
            let _ = std::fs::rename(&self.path, self.path.with_extension("vx.damaged"));
            "it is built again at the next start"
        } else {
            "the node builds it again, so repeat the request in a minute"
        };

        let detail = format!("section {section} of the index; {remedy}. No restore is needed");
        JournalError::corrupted(&self.path, self.sections[section].start, detail)
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> Result<(), JournalError> {
        self.hold()?.read_exact_at(bytes, at).map_err(|error| JournalError::io(&self.path, &error))
    }

    fn count(&self, section: usize, each: usize) -> usize {
        self.sections[section].length as usize / each
    }

    /// Returns at most `limit` rows of a key in a sorted section.
    fn lookup(
        &self,
        filter: usize,
        section: usize,
        key: u128,
        limit: usize,
    ) -> Result<Vec<usize>, JournalError> {
        if !self.may_contain(filter, key) {
            return Ok(Vec::new());
        }

        let mut entries = self.entries(section)?;
        let first = entries.partition_point(|entry| decode_entry(entry).0 < key)?;

        let mut rows = Vec::new();
        while rows.len() < limit
            && let Some((found, row)) = entries.get(first + rows.len())?.map(decode_entry)
            && found == key
        {
            rows.push(row);
        }
        Ok(rows)
    }

    fn row(&self, row: usize) -> Result<Row, JournalError> {
        let mut bytes = [0; ROW_BYTES];
        self.read_at(&mut bytes, self.sections[ROWS].start + (row * ROW_BYTES) as u64)?;
        Ok(decode_row(&bytes))
    }

    fn outcome(&self, row: usize) -> Result<OutcomeRow, JournalError> {
        let outcome = self.entries(OUTCOMES)?.get(row)?.map(decode_outcome);
        outcome.ok_or_else(|| JournalError::corrupted(&self.path, 0, "an outcome has no row"))
    }

    pub fn find_id(&self, id: u128) -> Result<Option<Row>, JournalError> {
        let row = self.lookup(ID_FILTER, IDS, id, 1)?.first().copied();
        row.map(|row| self.row(row)).transpose()
    }

    /// Returns at most `limit` rows of a request, oldest first.
    pub fn rows_of_request(&self, request: u128, limit: usize) -> Result<Vec<Row>, JournalError> {
        let rows = self.lookup(REQUEST_FILTER, REQUESTS, request, limit)?;
        rows.into_iter().map(|row| self.row(row)).collect()
    }

    /// Returns a reported outcome by the hash of its id.
    pub fn find_outcome(&self, id: u128) -> Result<Option<OutcomeRow>, JournalError> {
        // An outcome has a second row if it got its events when it was sent again.
        let row = self.lookup(OUTCOME_FILTER, OUTCOME_IDS, id, 2)?.last().copied();
        row.map(|row| self.outcome(row)).transpose()
    }

    /// Returns the offsets of a target's reported outcomes.
    pub fn outcomes_of(&self, target: u128, limit: usize) -> Result<Vec<u32>, JournalError> {
        let rows = self.lookup(TARGET_FILTER, TARGETS, target, limit)?;
        rows.into_iter().map(|row| self.outcome(row).map(|outcome| outcome.offset)).collect()
    }

    /// Returns at most `limit` rows of outcomes, from an offset in the segment on.
    pub fn outcomes_from(
        &self,
        offset: u32,
        limit: usize,
    ) -> Result<Vec<OutcomeRow>, JournalError> {
        // A reader may pass many segments without outcomes. That must open no file.
        if self.count(OUTCOMES, OUTCOME_BYTES) == 0 {
            return Ok(Vec::new());
        }

        let mut rows = self.entries(OUTCOMES)?;
        let first = rows.partition_point(|row| decode_outcome(row).offset < offset)?;
        Ok(rows.read(first..first + limit)?.iter().map(decode_outcome).collect())
    }

    /// Reads the columns for a search.
    pub fn columns(&self) -> Result<Columns, JournalError> {
        let rows: Vec<Row> =
            self.section(ROWS)?.as_chunks::<ROW_BYTES>().0.iter().map(decode_row).collect();
        let names = self.section(NAMES)?;
        let (names, reasons) = decode_names(&names).ok_or_else(|| {
            JournalError::corrupted(&self.path, self.sections[NAMES].start, "names of the index")
        })?;
        let requests = rows.iter().filter(|row| row.request != 0);
        let terms =
            requests.map(|row| (term(row.request, TermKind::Request), row.offset)).collect();
        Ok(Columns { rows, reasons, names, terms })
    }
}
