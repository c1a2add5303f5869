//! A table as a sequence of changes, for disks and for other homes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Applied, Remainder, Room, Table, unpack};
use crate::event::{DecodeError, Event, EventKind, Reader, TextHash, UnitId, Writer, decode};
use crate::row::Row;

/// The size at which a snapshot begins another change. One corrupted byte costs no more than this.
const CHUNK_BYTES: usize = 256 << 10;

/// A change of a table. Replaying it needs no design.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Decisions and outcomes, as [`crate::event::encode`] writes them.
    Events(Vec<u8>),
    /// Packed rows of a snapshot, each after its unit and its length.
    Rows(Vec<u8>),
    /// An addition to the remainder. It is the only change that must not be applied twice.
    Removed(Remainder),
    /// The remainder of another copy of the shard.
    Merged(Remainder),
}

/// The first event that an export has not returned yet. It stays valid while the table changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExportCursor {
    unit: UnitId,
    event: EventKey,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum EventKey {
    Decision([u8; 16]),
    Outcome(TextHash),
}

impl Table {
    /// Applies a change of this table, or of another copy of its shard.
    ///
    /// # Errors
    /// [`DecodeError`] for invalid bytes, or for a row of a snapshot that the table has already.
    pub fn replay(&mut self, change: &Change) -> Result<(), DecodeError> {
        match change {
            Change::Events(bytes) => {
                let (events, mut room) = (decode(bytes)?, Room::UNLIMITED);
                let events: Vec<&Event> = events.iter().collect();
                self.apply(&events, &mut room, &mut Applied::default());
            }
            Change::Rows(bytes) => self.load(bytes)?,
            Change::Removed(remainder) => {
                self.delete_erased(remainder);
                self.remainder.add(remainder);
            }
            Change::Merged(remainder) => {
                self.delete_erased(remainder);
                self.remainder.merge(remainder);
            }
        }
        Ok(())
    }

    fn load(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        let mut reader = Reader(bytes);
        while !reader.0.is_empty() {
            let (unit, bytes) = (UnitId(reader.array()?), reader.sized()?);
            if self.packed.last_key_value().is_some_and(|(last, _)| *last >= unit) {
                return Err(DecodeError);
            }
            let row = Row::unpack(bytes)?;
            let due_ms = self.count(&row, self.now_ms, 1);
            self.schedule(unit, due_ms);
            self.note_unexposed(&row);
            self.put(unit, bytes.into());
        }
        Ok(())
    }

    /// Returns the changes that turn an empty table into this one.
    pub fn snapshot(&mut self) -> Vec<Change> {
        self.close_all();
        let (mut changes, mut chunk) = (Vec::new(), Vec::new());
        if self.remainder != Remainder::default() {
            changes.push(Change::Removed(self.remainder.clone()));
        }
        for (position, (unit, bytes)) in self.packed.iter().enumerate() {
            let mut writer = Writer(&mut chunk);
            writer.bytes(&unit.0);
            writer.unsigned(bytes.len() as u64);
            writer.bytes(bytes);
            if chunk.len() >= CHUNK_BYTES || position + 1 == self.packed.len() {
                changes.push(Change::Rows(std::mem::take(&mut chunk)));
            }
        }
        changes
    }

    /// Returns events from a cursor on, and the next cursor. They exceed `bytes_max` by at most one
    /// event.
    ///
    /// The last piece also has the remainder. So a unit that is erased during the export ends up in
    /// the sums once, whether an earlier piece had its row or not.
    pub fn export(
        &mut self,
        from: Option<ExportCursor>,
        bytes_max: usize,
    ) -> (Vec<Change>, Option<ExportCursor>) {
        self.close_all();
        let mut bytes = Vec::new();
        for (&unit, packed) in self.packed.range(from.map_or(UnitId([0; 16]), |from| from.unit)..) {
            let row = unpack(packed);
            let decisions = row.decisions.into_iter().map(|(id, (at_ms, decision))| {
                (EventKey::Decision(id.to_be_bytes()), at_ms, EventKind::Decision(decision))
            });
            let outcomes = row.outcomes.into_iter().map(|(id, (at_ms, outcome))| {
                (EventKey::Outcome(id), at_ms, EventKind::Outcome(outcome))
            });
            for (event, at_ms, kind) in decisions.chain(outcomes) {
                let cursor = Some(ExportCursor { unit, event });
                if bytes.len() >= bytes_max.max(1) {
                    return (vec![Change::Events(bytes)], cursor);
                }
                if cursor >= from {
                    crate::event::encode(&Event { unit, at_ms, kind }, &mut bytes);
                }
            }
        }
        (vec![Change::Events(bytes), Change::Merged(self.remainder.clone())], None)
    }

    /// Adds to each decision in `found` the units whose rows have it. It reads all rows.
    pub fn find_decisions(&mut self, found: &mut BTreeMap<u128, Vec<UnitId>>) {
        self.close_all();
        for (unit, bytes) in &self.packed {
            let mut reader = Reader(bytes);
            // The decisions are the first events of a row.
            while let Ok((_, EventKind::Decision(decision))) = reader.body() {
                found.entry(decision.id).and_modify(|units| units.push(*unit));
            }
        }
    }
}
