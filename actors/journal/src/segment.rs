//! One segment: its file, and its index in memory or in a sidecar file.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use super::columns::{Row, request_of};
use super::event_part::Parts;
use super::frame::{self, HEADER_BYTES, Header};
use super::head::{RecordHead, read_head};
use super::index::{Index, OutcomeRow, Span};
use super::pack::{Pack, Shelf};
use super::segment_tree::Extent;
use super::sidecar::{IdKind, Sidecar};
use super::{DecisionId, JournalError};

/// `ENFILE` and `EMFILE`. They say nothing about the disk, and end when files are closed.
const NO_FREE_DESCRIPTOR: [i32; 2] = [23, 24];

/// The file of a copy's active segment, which lasts until the copy is opened again.
pub const OVERLAY_NAME: &str = "overlay";

/// The index of a segment.
#[derive(Debug)]
pub enum SegmentIndex {
    /// In memory, while the segment is active or not yet sealed.
    Live(Index),
    /// In a sidecar file.
    Sealed(Sidecar),
    /// In the index of a compacted segment. It is never replaced, so no reader waits for its lock.
    Packed(Box<Pack>),
}

/// A record in the index of requests.
#[derive(Debug, Clone, Copy)]
pub struct KnownRequest {
    pub id: u128,
    pub at_ms: i64,
    /// The low half of the body's hash.
    pub body: u64,
}

impl From<Row> for KnownRequest {
    fn from(row: Row) -> Self {
        Self { id: row.id, at_ms: row.at_ms, body: row.body as u64 }
    }
}

pub struct Segment {
    pub number: u64,
    pub path: PathBuf,
    /// `None` if it is compacted.
    file: Option<File>,
    /// The offset after its last frame, also if it is compacted.
    pub bytes: AtomicU64,
    pub index: RwLock<SegmentIndex>,
    shelf: Arc<Shelf>,
}

impl std::fmt::Debug for Segment {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}", self.path.display())
    }
}

/// Returns the name of a segment's file.
pub fn name(number: u64) -> String {
    format!("segment-{number:010}.vj")
}

impl Segment {
    /// Creates a segment's file with its head. Its name is not yet durable.
    pub fn create(shelf: &Arc<Shelf>, number: u64) -> Result<Self, JournalError> {
        Self::create_as(shelf, &name(number), number)
    }

    pub fn create_as(shelf: &Arc<Shelf>, name: &str, number: u64) -> Result<Self, JournalError> {
        let path = shelf.folder.join(name);
        // An existing file of this name has no acknowledged record: a process ended while creating
        // it.
        let make = || {
            let file = OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&path)?;
            file.write_all_at(&frame::file_head(number), 0)?;
            Ok(file)
        };
        let file = make().map_err(|error: std::io::Error| match error.raw_os_error() {
            Some(code) if NO_FREE_DESCRIPTOR.contains(&code) => JournalError::io(&path, &error),
            _ => JournalError::Failed(format!("{}: {error}", path.display())),
        })?;
        let bytes = AtomicU64::new(frame::FILE_HEAD_BYTES as u64);
        let index = RwLock::new(SegmentIndex::Live(Index::default()));
        Ok(Self { number, path, file: Some(file), bytes, index, shelf: Arc::clone(shelf) })
    }

    pub fn open(
        shelf: &Arc<Shelf>,
        number: u64,
        index: SegmentIndex,
    ) -> Result<Self, JournalError> {
        let path = shelf.folder.join(name(number));
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(&path)
            .map_err(|error| JournalError::io(&path, &error))?;
        let bytes = file.metadata().map_err(|error| JournalError::io(&path, &error))?.len();
        let (bytes, index) = (AtomicU64::new(bytes), RwLock::new(index));
        Ok(Self { number, path, file: Some(file), bytes, index, shelf: Arc::clone(shelf) })
    }

    pub fn packed(shelf: &Arc<Shelf>, pack: Pack) -> Self {
        let (number, path) = (pack.name.number, shelf.folder.join(pack.name.blocks()));
        let bytes = AtomicU64::new(pack.index.segment_bytes);
        Self {
            number,
            path,
            file: None,
            bytes,
            index: RwLock::new(SegmentIndex::Packed(pack.into())),
            shelf: Arc::clone(shelf),
        }
    }

    /// Returns the file of a segment that is not compacted.
    pub fn file(&self) -> std::io::Result<&File> {
        self.file.as_ref().ok_or_else(|| std::io::ErrorKind::Unsupported.into())
    }

    /// Makes the written frames durable. Those of a compacted segment are.
    pub fn sync(&self) -> std::io::Result<()> {
        self.file.as_ref().map_or(Ok(()), File::sync_data)
    }

    /// Calls `read` if the segment is compacted.
    pub fn with_pack<T>(&self, read: impl FnOnce(&Pack) -> T) -> Option<T> {
        match &*self.index.read() {
            SegmentIndex::Packed(pack) => Some(read(pack)),
            SegmentIndex::Live(_) | SegmentIndex::Sealed(_) => None,
        }
    }

    /// Calls `read` if the segment's index is in a file.
    pub fn with_sidecar<T>(&self, read: impl FnOnce(&Sidecar) -> T) -> Option<T> {
        match &*self.index.read() {
            SegmentIndex::Live(_) => None,
            SegmentIndex::Sealed(sidecar) => Some(read(sidecar)),
            SegmentIndex::Packed(pack) => Some(read(&pack.index)),
        }
    }

    /// Returns the [`Sidecar::stamp`] of its index file.
    pub fn stamp(&self, kind: IdKind) -> Option<u64> {
        self.with_sidecar(|sidecar| sidecar.stamp(kind))?
    }

    /// Reads its keys for the id index; `None` without an intact index file.
    pub fn id_keys(&self, kind: IdKind) -> Option<Vec<u128>> {
        let keys = match kind {
            IdKind::Request => self
                .with_pack(Pack::request_terms)
                .or_else(|| self.with_sidecar(Sidecar::request_terms)),
            IdKind::Outcome => self.with_sidecar(Sidecar::outcome_keys),
        };
        keys?.ok()
    }

    /// Returns the summary of a closed segment, which compaction has yet to examine.
    pub fn extent(&self) -> Extent {
        let span = self.span();
        let id_times = self.with_pack(|pack| pack.id_times.clone());
        let (id_min, id_max) = id_times.unwrap_or(span.id_min..=span.id_max).into_inner();
        let has_outcomes = self.with_sidecar(|sidecar| sidecar.stamp(IdKind::Outcome).is_some());

        Extent {
            disk_bytes: self.disk_bytes(),
            at_max: span.at_max,
            id_min,
            id_max,
            due_ms: i64::MIN,
            has_imports: span.has_imports(),
            has_outcomes: has_outcomes.unwrap_or(true),
            has_events: self.events_end() > 0,
            has_local: self.with_pack(Pack::is_local).unwrap_or(true),
            has_plain: self.file.is_some(),
        }
    }

    pub fn disk_bytes(&self) -> u64 {
        self.with_pack(Pack::disk_bytes).unwrap_or_else(|| self.length())
    }

    /// Returns whether it may have records or imported events of a flow.
    pub fn may_have_flow(&self, flow: &str) -> bool {
        let is_flow =
            |name: &String| name.strip_prefix(super::IMPORT_PREFIX).unwrap_or(name) == flow;
        match &*self.index.read() {
            SegmentIndex::Live(index) => index.columns.names.iter().any(is_flow),
            SegmentIndex::Sealed(_) => true,
            SegmentIndex::Packed(pack) => pack.summary.flows.iter().any(|it| is_flow(&it.name)),
        }
    }

    pub fn length(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    pub fn span(&self) -> Span {
        match &*self.index.read() {
            SegmentIndex::Live(index) => index.span,
            SegmentIndex::Sealed(sidecar) => sidecar.span,
            SegmentIndex::Packed(pack) => pack.index.span,
        }
    }

    /// Returns the end of the last frame with events; 0 without one.
    pub fn events_end(&self) -> u64 {
        match &*self.index.read() {
            SegmentIndex::Live(index) => index.events_end.into(),
            SegmentIndex::Sealed(sidecar) => sidecar.events_end.into(),
            SegmentIndex::Packed(pack) => pack.index.events_end.into(),
        }
    }

    /// Returns the offset of a record.
    pub fn find_id(&self, id: DecisionId) -> Result<Option<u32>, JournalError> {
        let has_time = |span: Span| (span.id_min..=span.id_max).contains(&id.at().0);
        let row = match &*self.index.read() {
            SegmentIndex::Live(index) => {
                index.find_id(id.0).and_then(|row| index.columns.rows.get(row)).copied()
            }
            SegmentIndex::Sealed(sidecar) if has_time(sidecar.span) => sidecar.find_id(id.0)?,
            SegmentIndex::Packed(pack) if has_time(pack.index.span) => return pack.find_id(id),
            SegmentIndex::Sealed(_) | SegmentIndex::Packed(_) => None,
        };
        Ok(row.map(|row| row.offset))
    }

    /// Returns the newest record of a request.
    pub fn find_request(&self, request: u128) -> Result<Option<KnownRequest>, JournalError> {
        let row = match &*self.index.read() {
            SegmentIndex::Live(index) => {
                index.find_request(request).and_then(|row| index.columns.rows.get(row)).copied()
            }
            SegmentIndex::Sealed(sidecar) => {
                // A request has several rows only if its id was forgotten in between. Except for tiny
                // segments, that takes longer than a segment is active.
                let newest = sidecar.rows_of_request(request, 1_000)?.pop();
                return Ok(newest.map(|row| self.verify_request(request, row)));
            }
            SegmentIndex::Packed(pack) => return Ok(requests_in(pack, request, 1)?.pop()),
        };
        Ok(row.map(Into::into))
    }

    /// Returns the ids of at most `limit` records of a request.
    pub fn ids_of_request(&self, request: u128, limit: usize) -> Result<Vec<u128>, JournalError> {
        match &*self.index.read() {
            SegmentIndex::Live(index) => Ok(index.ids_of_request(request, limit)),
            SegmentIndex::Sealed(sidecar) => {
                let rows = sidecar.rows_of_request(request, limit)?;
                Ok(rows.into_iter().map(|row| self.verify_request(request, row).id).collect())
            }
            SegmentIndex::Packed(pack) => {
                Ok(requests_in(pack, request, limit)?.iter().map(|known| known.id).collect())
            }
        }
    }

    /// Prefers the frame to its row in a sidecar, which is read without a checksum.
    fn verify_request(&self, request: u128, row: Row) -> KnownRequest {
        let frame = self.frame(row.offset).ok();
        let known = frame.and_then(|(kind, payload)| read_request(kind, &payload, request));
        known.unwrap_or_else(|| row.into())
    }

    /// Returns a reported outcome by the hash of its id.
    pub fn find_outcome(&self, id: u128) -> Result<Option<OutcomeRow>, JournalError> {
        match &*self.index.read() {
            SegmentIndex::Live(index) => Ok(index.find_outcome(id)),
            SegmentIndex::Sealed(sidecar) => sidecar.find_outcome(id),
            SegmentIndex::Packed(pack) => pack.index.find_outcome(id),
        }
    }

    /// Returns the offsets of a target's reported outcomes.
    pub fn outcomes_of(&self, target: u128, limit: usize) -> Result<Vec<u32>, JournalError> {
        match &*self.index.read() {
            SegmentIndex::Live(index) => Ok(index.outcomes_of(target)),
            SegmentIndex::Sealed(sidecar) => sidecar.outcomes_of(target, limit),
            SegmentIndex::Packed(pack) => pack.index.outcomes_of(target, limit),
        }
    }

    /// Returns the kind and the payload of the frame at an offset.
    pub fn frame(&self, offset: u32) -> Result<(u8, Vec<u8>), JournalError> {
        let Some(file) = &self.file else {
            return self.with_pack(|pack| pack.frame(offset)).unwrap_or(Err(JournalError::Closed));
        };
        self.read_frame(file, offset.into()).inspect_err(|_| self.shelf.suspect(self.number))
    }

    fn read_frame(&self, file: &File, at: u64) -> Result<(u8, Vec<u8>), JournalError> {
        let io = |error: std::io::Error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => {
                JournalError::corrupted(&self.path, at, "the file ends within the record")
            }
            _ => JournalError::io(&self.path, &error),
        };
        let mut header = [0; HEADER_BYTES];
        file.read_exact_at(&mut header, at).map_err(io)?;
        let header = Header::read(&header)
            .ok_or_else(|| JournalError::corrupted(&self.path, at, "no record stands there"))?;
        let mut payload = vec![0; header.length];
        file.read_exact_at(&mut payload, at + HEADER_BYTES as u64).map_err(io)?;
        if header.fits(&payload) {
            Ok((header.kind, payload))
        } else {
            Err(JournalError::corrupted(&self.path, at, "the checksum does not fit"))
        }
    }
}

/// Returns the newest records of a request in a compacted segment, whose heads have half of each hash.
fn requests_in(
    pack: &Pack,
    request: u128,
    limit: usize,
) -> Result<Vec<KnownRequest>, JournalError> {
    let mut found = Vec::new();
    for offset in pack.offsets_of_request(request)?.into_iter().rev().take(limit) {
        let (kind, payload) = pack.frame(offset)?;
        found.extend(read_request(kind, &payload, request));
    }
    Ok(found)
}

/// Reads the record in a frame, if it has the low half of a request's hash.
fn read_request(kind: u8, payload: &[u8], request: u128) -> Option<KnownRequest> {
    let parts = Parts::split(kind, payload).ok()?;
    let (head, _) = read_head::<RecordHead>(parts.plain).ok()?;
    let (_, body) = request_of(&head).filter(|(it, _)| *it as u64 == request as u64)?;
    Some(KnownRequest { id: head.id, at_ms: head.at_ms, body: body as u64 })
}
