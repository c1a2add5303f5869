//! One segment: its file, and its index in memory or in a sidecar file.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use super::columns::Row;
use super::frame::{self, HEADER_BYTES, Header};
use super::index::{Index, OutcomeRow, Span};
use super::sidecar::Sidecar;
use super::{DecisionId, JournalError};

/// `ENFILE` and `EMFILE`. They say nothing about the disk, and end when files are closed.
const NO_FREE_DESCRIPTOR: [i32; 2] = [23, 24];

/// The index of a segment.
#[derive(Debug)]
pub enum SegmentIndex {
    /// In memory, while the segment is active or not yet sealed.
    Live(Index),
    /// In a sidecar file.
    Sealed(Sidecar),
}

#[derive(Debug)]
pub struct Segment {
    pub number: u64,
    pub path: PathBuf,
    pub file: File,
    pub bytes: AtomicU64,
    pub index: RwLock<SegmentIndex>,
}

/// Returns the name of a segment's file.
pub fn name(number: u64) -> String {
    format!("segment-{number:010}.vj")
}

impl Segment {
    /// Creates a segment's file with its head. Its name is not yet durable.
    pub fn create(folder: &Path, number: u64) -> Result<Self, JournalError> {
        let path = folder.join(name(number));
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
        Ok(Self { number, path, file, bytes, index })
    }

    pub fn open(folder: &Path, number: u64, index: SegmentIndex) -> Result<Self, JournalError> {
        let path = folder.join(name(number));
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(&path)
            .map_err(|error| JournalError::io(&path, &error))?;
        let bytes = file.metadata().map_err(|error| JournalError::io(&path, &error))?.len();
        let (bytes, index) = (AtomicU64::new(bytes), RwLock::new(index));
        Ok(Self { number, path, file, bytes, index })
    }

    pub fn length(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    pub fn span(&self) -> Span {
        match &*self.index.read() {
            SegmentIndex::Live(index) => index.span,
            SegmentIndex::Sealed(sidecar) => sidecar.span,
        }
    }

    /// Returns the end of the last frame with events; 0 without one.
    pub fn events_end(&self) -> u64 {
        match &*self.index.read() {
            SegmentIndex::Live(index) => index.events_end.into(),
            SegmentIndex::Sealed(sidecar) => sidecar.events_end.into(),
        }
    }

    pub fn find_id(&self, id: DecisionId) -> Result<Option<Row>, JournalError> {
        match &*self.index.read() {
            SegmentIndex::Live(index) => {
                Ok(index.find_id(id.0).and_then(|row| index.columns.rows.get(row)).copied())
            }
            SegmentIndex::Sealed(sidecar) => {
                let at = id.at().0;
                let span = sidecar.span;
                if at < span.id_min || at > span.id_max { Ok(None) } else { sidecar.find_id(id.0) }
            }
        }
    }

    /// Returns the newest row of a request.
    pub fn find_request(&self, request: u128) -> Result<Option<Row>, JournalError> {
        match &*self.index.read() {
            SegmentIndex::Live(index) => {
                let row = index.find_request(request);
                Ok(row.and_then(|row| index.columns.rows.get(row)).copied())
            }
            SegmentIndex::Sealed(sidecar) => sidecar.find_request(request),
        }
    }

    /// Returns a reported outcome by the hash of its id.
    pub fn find_outcome(&self, id: u128) -> Result<Option<OutcomeRow>, JournalError> {
        match &*self.index.read() {
            SegmentIndex::Live(index) => Ok(index.find_outcome(id)),
            SegmentIndex::Sealed(sidecar) => sidecar.find_outcome(id),
        }
    }

    /// Returns the offsets of a target's reported outcomes.
    pub fn outcomes_of(&self, target: u128, limit: usize) -> Result<Vec<u32>, JournalError> {
        match &*self.index.read() {
            SegmentIndex::Live(index) => Ok(index.outcomes_of(target)),
            SegmentIndex::Sealed(sidecar) => sidecar.outcomes_of(target, limit),
        }
    }

    /// Returns the kind and the payload of the frame at an offset.
    pub fn frame(&self, offset: u32) -> Result<(u8, Vec<u8>), JournalError> {
        let at = u64::from(offset);
        let io = |error: std::io::Error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => {
                JournalError::corrupted(&self.path, at, "the file ends within the record")
            }
            _ => JournalError::io(&self.path, &error),
        };
        let mut header = [0; HEADER_BYTES];
        self.file.read_exact_at(&mut header, at).map_err(io)?;
        let header = Header::read(&header)
            .ok_or_else(|| JournalError::corrupted(&self.path, at, "no record stands there"))?;
        let mut payload = vec![0; header.length];
        self.file.read_exact_at(&mut payload, at + HEADER_BYTES as u64).map_err(io)?;
        if header.fits(&payload) {
            Ok((header.kind, payload))
        } else {
            Err(JournalError::corrupted(&self.path, at, "the checksum does not fit"))
        }
    }
}
