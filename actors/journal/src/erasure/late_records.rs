//! The records that a node has written between the order of an erasure and its arrival.
//!
//! They share the unit's key, so they are erased too. Valkey keeps their events, but no later label or
//! backfill can count them. So the unit's windows get a mark, and each such label renews it.
//!
//! No frame links one of these records to its unit. A label finds the unit by its record's time.

use verdict_config::TimestampMs;
use verdict_experiments::event::UnitId;
use verdict_windows::UnitTag;
use verdict_windows::valkey::{Entry, Key};

use crate::columns::Columns;
use crate::core::JournalCore;
use crate::head::{WindowEventsHead, read_head, window_events_key};
use crate::segment_tree::{Extent, Order};
use crate::tombstones::Tombstone;
use crate::windows::MARK_FLOW;
use crate::{DecisionId, Journal, JournalError, Sensitive};

/// The records that one erasure reads. Beyond them, it assumes that its unit has one.
const READS_MAX: usize = 20_000;

/// Returns the id of the frame by which an order has marked its unit.
fn mark_id(unit_id: UnitId, ordered_ms: i64) -> u128 {
    u128::from_le_bytes(unit_id.0) ^ u128::from(ordered_ms.cast_unsigned())
}

/// Reads the bytes after the head of a mark: the unit, and a time whose erasure ends the mark.
fn read_note(note: &[u8]) -> Option<(UnitTag, TimestampMs)> {
    let bits = u128::from_le_bytes(*note.first_chunk()?);
    Some((UnitTag::of(bits), TimestampMs(bits as i64)))
}

/// Returns the entry that the frame of a mark has for Valkey.
pub fn entry_of_mark(head: &WindowEventsHead, note: &[u8]) -> Option<(Key, Entry)> {
    let (tag, recorded) = read_note(note)?;
    Some((Key::of_unit(tag), Entry::mark(TimestampMs(head.received_ms), recorded)))
}

impl Journal {
    /// Marks each unit whose late erasure may have taken a record of `source` from a time. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append`], or an index cannot be read.
    pub fn renew_erasure_marks(
        &self,
        source: &Self,
        recorded: TimestampMs,
    ) -> Result<(), JournalError> {
        let source = source.core();
        if self.valkey().start().is_none() {
            return Ok(());
        }

        for (unit_id, ordered_ms) in source.tombstones.in_transit_at(recorded.0) {
            let id = mark_id(unit_id, ordered_ms);
            if let Some(tag) = source.marked_since(id, recorded.0)? {
                // Under the same id, it would hide the time at which the erasure arrived.
                self.core().write_mark(!id, tag, recorded)?;
            }
        }
        Ok(())
    }
}

impl JournalCore {
    /// Marks a unit if its records from after an order are erased. Its key must be gone, and the order's
    /// tombstone must follow. Blocking.
    pub(super) fn mark_late_erasure(
        &self,
        unit: &str,
        unit_id: UnitId,
        tag: UnitTag,
        order: Tombstone,
    ) -> Result<(), JournalError> {
        // A read that fails must not stop an erasure.
        let is_late = self.valkey.start().is_some()
            && self.erases_later_record(unit, unit_id, order).unwrap_or(true);
        if !is_late {
            return Ok(());
        }

        self.write_mark(mark_id(unit_id, order.ordered_ms), tag, self.now())
    }

    fn write_mark(
        &self,
        id: u128,
        tag: UnitTag,
        recorded: TimestampMs,
    ) -> Result<(), JournalError> {
        let _turn = self.windows.frame_turn.lock();
        let head = WindowEventsHead {
            id,
            takes_out: false,
            received_ms: self.now().0,
            flow: MARK_FLOW.to_owned(),
            windows: Vec::new(),
        };

        let note = tag.put_on(recorded.0.cast_unsigned().into());
        self.write_window_events(&head, &note.to_le_bytes(), || {}).map(drop)
    }

    /// Returns the unit of a mark, if it was written from a time on.
    fn marked_since(&self, id: u128, since_ms: i64) -> Result<Option<UnitTag>, JournalError> {
        let Some((segment, row)) = self.find_outcome(window_events_key(id, false))? else {
            return Ok(None);
        };

        let (_, payload) = segment.frame(row.offset)?;
        let (head, note) = read_head::<WindowEventsHead>(&payload)
            .map_err(|detail| JournalError::corrupted(&segment.path, row.offset.into(), detail))?;
        Ok(read_note(note).filter(|_| head.received_ms >= since_ms).map(|(tag, _)| tag))
    }

    fn erases_later_record(
        &self,
        unit: &str,
        unit_id: UnitId,
        Tombstone { ordered_ms, until_ms, .. }: Tombstone,
    ) -> Result<bool, JournalError> {
        // The previous order may have arrived after this one was given, and taken the record.
        if let Some(previous) = self.tombstones.get(unit_id)
            && self.marked_since(mark_id(unit_id, previous.ordered_ms), ordered_ms)?.is_some()
        {
            return Ok(true);
        }

        let later = self.records_after(ordered_ms)?;
        if later.len() > READS_MAX {
            return Ok(true);
        }

        let retention = self.retention();
        for id in later {
            let Some(stored) = self.get(id)? else { continue };
            let is_taken = if stored.sensitive == Sensitive::Erased {
                // A compacted record no longer names the unit of its key.
                let key = self.record_head(id)?.and_then(|(_, head)| head.key);
                key.is_some_and(|key| key.unit == 0 || key.unit == self.keys.unit_hash(unit))
            } else {
                stored.at.0 <= until_ms
                    && self.facts_of(&stored, &retention.policy).unit == Some(unit_id)
            };
            if is_taken {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the records after a time, without tests. It stops with the segment that passes the limit.
    fn records_after(&self, after_ms: i64) -> Result<Vec<DecisionId>, JournalError> {
        let is_later = |extent: &Extent| extent.at_max > after_ms;

        let mut ids = Vec::new();
        for segment in self.segments_where(0..u64::MAX, Order::NewestFirst, is_later) {
            self.with_columns(&segment, |columns: &Columns| {
                let rows = columns.rows.iter().filter(|row| row.at_ms > after_ms && !row.test);
                ids.extend(rows.map(|row| DecisionId(row.id)));
            })?;
            if ids.len() > READS_MAX {
                break;
            }
        }
        Ok(ids)
    }
}
