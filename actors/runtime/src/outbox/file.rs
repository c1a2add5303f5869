//! File of the outbox: a head, then frames in the journal's format.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_journal::frame::{self, Frames, HEADER_BYTES, Header, Step};
use verdict_journal::{JournalError, content_hash, files};

use super::OutboxEntry;

const NAME: &str = "outbox";
/// The payload format of a kind never changes. A new format gets a new kind.
const KIND_PUT: u8 = 1;
const KIND_DONE: u8 = 2;
/// Start of the file: magic and version.
const HEAD: [u8; 12] = *b"VERDICTO\x01\0\0\0";
/// Minimum file size for a rewrite.
const COMPACT_BYTES: u64 = 1 << 20;

/// Position and properties of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    /// Sequence number, higher than that of every earlier entry.
    pub sequence: u64,
    /// Arrival time.
    pub at: TimestampMs,
    /// Hash of its node and content.
    pub content: u128,
    /// The hashed name of an outcome; `None` for an erasure.
    pub outcome: Option<u64>,
    /// Size of its frame in bytes.
    pub bytes: u64,
    offset: u64,
}

#[derive(Serialize, Deserialize)]
struct PutPayload {
    sequence: u64,
    node_id: u64,
    at: TimestampMs,
    kept: OutboxEntry,
}

#[derive(Serialize, Deserialize)]
struct DonePayload {
    node_id: u64,
    through: u64,
}

/// An entry that is not written yet.
pub struct Frame {
    put: PutPayload,
    length: usize,
    pub content: u128,
}

impl Frame {
    pub fn put(node_id: u64, at: TimestampMs, kept: &OutboxEntry) -> Result<Self, JournalError> {
        // The longest sequence number gives the size before the real number is known.
        let put = PutPayload { sequence: u64::MAX, node_id, at, kept: kept.clone() };
        let length = HEADER_BYTES + encode(&put)?.len();
        Ok(Self { put, length, content: content_hash_for_node(node_id, kept)? })
    }

    pub fn bytes(&self) -> u64 {
        self.length as u64
    }
}

pub(super) fn content_hash_for_node(
    node_id: u64,
    kept: &OutboxEntry,
) -> Result<u128, JournalError> {
    Ok(content_hash(&encode(&(node_id, kept))?))
}

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, JournalError> {
    serde_json::to_vec(value).map_err(|error| JournalError::Io {
        file: NAME.to_owned(),
        detail: format!(
            "an entry cannot be written: {}",
            verdict_config::error_messages::plain_json_error_at(&error)
        ),
    })
}

/// Result of opening the file.
#[derive(Default)]
pub struct RecoveredEntries {
    pub rows: Vec<(u64, Row)>,
    pub next_sequence: u64,
    pub damaged: u64,
}

pub struct OutboxFile {
    folder: PathBuf,
    path: PathBuf,
    file: Arc<File>,
    length: u64,
}

impl OutboxFile {
    pub fn open(folder: &Path) -> Result<(Self, RecoveredEntries), JournalError> {
        files::make_folder(folder)?;
        let path = folder.join(NAME);
        let file = files::open_private(&path)?;
        let bytes = std::fs::read(&path).map_err(|error| JournalError::io(&path, &error))?;
        let (found, length) = match bytes.get(..HEAD.len()) {
            Some(head) if head == HEAD => recover(&bytes)?,
            // The process ended while it created the file, so no entry was acknowledged.
            _ if bytes.len() < HEAD.len() => {
                files::replace_file(folder, NAME, &HEAD)?;
                (
                    RecoveredEntries { next_sequence: 1, ..RecoveredEntries::default() },
                    HEAD.len() as u64,
                )
            }
            _ if bytes.starts_with(&HEAD[..8]) => {
                let found = bytes.get(8..12).and_then(|version| version.try_into().ok());
                let found = found.map_or(0, u32::from_le_bytes);
                let folder = folder.display().to_string();
                return Err(JournalError::Newer { folder, found, known: 1 });
            }
            _ => return Err(JournalError::corrupted(&path, 0, "this is no outbox")),
        };
        drop(file);
        let file = Arc::new(files::open_private(&path)?);
        // A shorter entry would leave the rest of a cut one, which looks like damage.
        file.set_len(length).map_err(|error| JournalError::io(&path, &error))?;
        Ok((Self { folder: folder.to_owned(), path, file, length }, found))
    }

    /// Returns the file, for syncing or reading.
    pub fn handle(&self) -> Arc<File> {
        Arc::clone(&self.file)
    }

    /// Appends entries with sequence numbers from `first` on.
    pub fn append(&mut self, frames: &mut [Frame], first: u64) -> Result<Vec<Row>, JournalError> {
        let (mut bytes, mut rows) = (Vec::new(), Vec::with_capacity(frames.len()));
        for (sequence, frame) in (first..).zip(frames) {
            frame.put.sequence = sequence;
            let offset = self.length + bytes.len() as u64;
            let written = push_frame(&mut bytes, KIND_PUT, &encode(&frame.put)?);
            rows.push(Row {
                sequence,
                at: frame.put.at,
                content: frame.content,
                outcome: frame.put.kept.outcome_hash(),
                bytes: written,
                offset,
            });
        }
        self.write(&bytes)?;
        Ok(rows)
    }

    /// Records that the entries of a node up to a sequence number are done.
    pub fn done(&mut self, node_id: u64, through: u64) -> Result<(), JournalError> {
        let mut bytes = Vec::new();
        push_frame(&mut bytes, KIND_DONE, &encode(&DonePayload { node_id, through })?);
        self.write(&bytes)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), JournalError> {
        if let Err(error) = self.file.write_all_at(bytes, self.length) {
            // Remove what a full disk accepted of these bytes. The next write starts at the same
            // place.
            let _ = self.file.set_len(self.length);
            return Err(JournalError::io(&self.path, &error));
        }
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// Rewrites the file if most of it is done.
    pub fn compact(&mut self, rows: &mut BTreeMap<u64, VecDeque<Row>>) -> Result<(), JournalError> {
        let live: u64 = rows.values().flatten().map(|row| row.bytes).sum();
        // An empty outbox is rewritten at once, so that no unit's name remains.
        if !rows.is_empty() && self.length < COMPACT_BYTES.max(2 * live) {
            return Ok(());
        }
        let mut bytes = HEAD.to_vec();
        let mut moved = rows.clone();
        for row in moved.values_mut().flatten() {
            let start = bytes.len();
            bytes.resize(start + usize::try_from(row.bytes).unwrap_or(usize::MAX), 0);
            let read = self.file.read_exact_at(&mut bytes[start..], row.offset);
            read.map_err(|error| JournalError::io(&self.path, &error))?;
            row.offset = start as u64;
        }
        files::replace_file(&self.folder, NAME, &bytes)?;
        self.file = Arc::new(files::open_private(&self.path)?);
        self.length = bytes.len() as u64;
        *rows = moved;
        Ok(())
    }
}

pub fn read(file: &File, row: &Row, folder: &Path) -> Result<OutboxEntry, JournalError> {
    let path = folder.join(NAME);
    let mut bytes = vec![0; usize::try_from(row.bytes).unwrap_or(usize::MAX)];
    file.read_exact_at(&mut bytes, row.offset).map_err(|error| JournalError::io(&path, &error))?;
    match Frames::new(&bytes, 0).next() {
        Some(Step::Frame { header, payload, .. }) if header.kind == KIND_PUT => {
            let put: Result<PutPayload, _> = serde_json::from_slice(payload);
            put.map(|put| put.kept).map_err(|error| {
                JournalError::corrupted(
                    &path,
                    row.offset,
                    verdict_config::error_messages::plain_json_error_at(&error),
                )
            })
        }
        _ => Err(JournalError::corrupted(&path, row.offset, "expected an entry")),
    }
}

fn push_frame(bytes: &mut Vec<u8>, kind: u8, payload: &[u8]) -> u64 {
    let mut buffer = Vec::with_capacity(HEADER_BYTES + payload.len());
    frame::begin(&mut buffer);
    buffer.extend_from_slice(payload);
    let checksum = frame::checksum(&buffer);
    frame::finish(&mut buffer, kind, 0, checksum);
    bytes.extend_from_slice(&buffer);
    buffer.len() as u64
}

/// Reads the frames of a file. Also returns the end of the last intact one.
fn recover(bytes: &[u8]) -> Result<(RecoveredEntries, u64), JournalError> {
    let mut rows: BTreeMap<u64, Vec<Row>> = BTreeMap::new();
    let mut found = RecoveredEntries { next_sequence: 1, ..RecoveredEntries::default() };
    let mut end = HEAD.len() as u64;
    let mut frames = Frames::new(bytes, HEAD.len()).peekable();
    while let Some(step) = frames.next() {
        match step {
            Step::Frame { at, header, payload } if header.kind == KIND_PUT => {
                end = (at + HEADER_BYTES + header.length) as u64;
                let Ok(put) = serde_json::from_slice::<PutPayload>(payload) else {
                    found.damaged += 1;
                    continue;
                };
                found.next_sequence = found.next_sequence.max(put.sequence + 1);
                let row = Row {
                    sequence: put.sequence,
                    at: put.at,
                    content: content_hash_for_node(put.node_id, &put.kept)?,
                    outcome: put.kept.outcome_hash(),
                    bytes: (HEADER_BYTES + header.length) as u64,
                    offset: at as u64,
                };
                rows.entry(put.node_id).or_default().push(row);
            }
            Step::Frame { at, header, payload } => {
                end = (at + HEADER_BYTES + header.length) as u64;
                match serde_json::from_slice::<DonePayload>(payload) {
                    Ok(done) if header.kind == KIND_DONE => {
                        found.next_sequence =
                            found.next_sequence.max(done.through.saturating_add(1));
                        if let Some(rows) = rows.get_mut(&done.node_id) {
                            rows.retain(|row| row.sequence > done.through);
                        }
                    }
                    _ => found.damaged += 1,
                }
            }
            // A write that a crash has cut was not acknowledged. It leaves a start, or zeros.
            Step::Gap { at, .. } if frames.peek().is_none() => {
                let rest = bytes.get(at..).unwrap_or_default();
                let wanted = HEADER_BYTES + Header::read(rest).map_or(0, |header| header.length);
                found.damaged += u64::from(wanted <= rest.len() && rest.last() != Some(&0));
            }
            Step::Gap { .. } => found.damaged += 1,
        }
    }
    let flat = rows
        .into_iter()
        .flat_map(|(node_id, rows)| rows.into_iter().map(move |row| (node_id, row)));
    found.rows = flat.collect();
    Ok((found, end))
}
