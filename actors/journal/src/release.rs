//! The position up to which events are delivered, and the count of those that were dropped before.
//!
//! The file is `[segment u64][offset u64][dropped u64][crc32]`. Its position may be out of date,
//! which only keeps records for longer.

use std::path::Path;

use parking_lot::Mutex;

use super::{CorruptedRange, EventCursor, JournalError, files};

const FILE_NAME: &str = "released";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct State {
    cursor: EventCursor,
    dropped: u64,
}

/// The progress of the delivery of events.
pub struct Release(Mutex<State>);

impl Release {
    pub fn open(folder: &Path, damage: &mut Vec<CorruptedRange>) -> Result<Self, JournalError> {
        let state = match files::read_if_present(folder, FILE_NAME)? {
            None => State::default(),
            Some(bytes) => decode(&bytes).unwrap_or_else(|| {
                damage.push(CorruptedRange {
                    file: FILE_NAME.to_owned(),
                    offset: 0,
                    bytes: bytes.len() as u64,
                    records: Some(0),
                    detail: "the count of dropped events starts at 0 again".to_owned(),
                });
                State::default()
            }),
        };
        Ok(Self(Mutex::new(state)))
    }

    pub fn cursor(&self) -> EventCursor {
        self.0.lock().cursor
    }

    pub fn set(&self, cursor: EventCursor) {
        self.0.lock().cursor = cursor;
    }

    pub fn dropped(&self) -> u64 {
        self.0.lock().dropped
    }

    pub fn count_dropped(&self, events: u64) {
        self.0.lock().dropped += events;
        metrics::counter!("verdict_journal_events_dropped_total").increment(events);
        tracing::error!(
            events,
            "the journal is full and drops events of experiments before their delivery: start or \
             remove the nodes that are away, or raise journal.retention_bytes"
        );
    }

    /// Writes the file if the state has changed. The caller syncs the folder.
    pub fn store(&self, folder: &Path) -> Result<(), JournalError> {
        let state = *self.0.lock();
        if state == State::default() {
            return Ok(());
        }
        let numbers = [state.cursor.segment, state.cursor.offset, state.dropped];
        let mut bytes = numbers.map(u64::to_le_bytes).concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        files::ensure_file(folder, FILE_NAME, &bytes)
    }
}

fn decode(bytes: &[u8]) -> Option<State> {
    let (body, checksum) = bytes.split_last_chunk()?;
    let numbers: [[u8; 8]; 3] = body.as_chunks().0.try_into().ok()?;
    let [segment, offset, dropped] = numbers.map(u64::from_le_bytes);
    let state = State { cursor: EventCursor { segment, offset }, dropped };
    (crc32fast::hash(body) == u32::from_le_bytes(*checksum)).then_some(state)
}
