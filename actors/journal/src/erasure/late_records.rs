//! The records that a node has written between the order of an erasure and its arrival.
//!
//! They share the unit's key, so they are erased too. Valkey keeps their events, but no later label or
//! backfill can count them. So the unit's windows need a mark.

use verdict_experiments::event::UnitId;

use crate::columns::Columns;
use crate::core::JournalCore;
use crate::segment_tree::{Extent, Order};
use crate::{DecisionId, JournalError, Sensitive};

/// The records that one erasure reads. Beyond them, it assumes that its unit has one.
const READS_MAX: usize = 20_000;

impl JournalCore {
    /// Returns whether an erasure takes a record from after its order. Its key must be gone, and its
    /// tombstone must follow. Blocking.
    pub(super) fn erases_later_record(
        &self,
        unit: &str,
        unit_id: UnitId,
        ordered_ms: i64,
        until_ms: i64,
    ) -> Result<bool, JournalError> {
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
