//! The position up to which events are delivered, and the count of those that were dropped before.
//!
//! The file is `[segment u64][offset u64][dropped u64][crc32]`. Its position may be out of date,
//! which only keeps records for longer.

use std::path::Path;

use parking_lot::Mutex;
use verdict_disk::parse_numbers;
use verdict_disk::state_files::RELEASED;

use super::{CorruptedRange, EventCursor, JournalError, files};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct State {
    cursor: EventCursor,
    dropped: u64,
}

/// The progress of the delivery of events.
pub struct Release(Mutex<State>);

impl Release {
    pub fn open(folder: &Path, damage: &mut Vec<CorruptedRange>) -> Result<Self, JournalError> {
        let stored = RELEASED.try_read(folder, parse_numbers::<3>)?;
        if stored.is_corrupted() {
            damage.push(CorruptedRange::of_state_file(&RELEASED));
        }

        let [segment, offset, dropped] = stored.intact().unwrap_or_default();
        let state = State { cursor: EventCursor { segment, offset }, dropped };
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
        let bytes = RELEASED.encode(numbers.map(u64::to_le_bytes).as_flattened());
        files::ensure_file(folder, RELEASED.name, &bytes)
    }
}
