//! Deferred insertion into large rows.
//!
//! A change of a row costs as much as the row is large. So new events wait until they are a fixed
//! part of the row, or until something reads it. A row is a set, so the delay changes no result.

use super::Table;
use crate::event::{Event, EventKind, UnitId, Writer};

const LARGE_ROW_BYTES: usize = 1_024;
/// Deferred events enter a row when they are one part in this many of it.
const DEFERRED_PARTS: usize = 4;

impl Table {
    /// Defers the given parts of events if the unit's row is large and packed. Returns whether it is.
    pub(super) fn defer(&mut self, unit: UnitId, events: &[(&Event, EventKind)]) -> bool {
        let row_bytes = self.packed.get(&unit).map_or(0, |row| row.len());
        if row_bytes < LARGE_ROW_BYTES || self.open.contains_key(&unit) {
            return false;
        }
        let deferred = self.deferred.entry(unit).or_default();
        let before = deferred.len();
        events.iter().for_each(|(event, kind)| Writer(deferred).body(event.at_ms, kind));
        self.packed_bytes += deferred.len() - before;
        if deferred.len() >= row_bytes / DEFERRED_PARTS {
            self.close_unit(unit);
        }
        true
    }
}
