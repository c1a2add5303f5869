//! Erasure of a unit: its key, and its events.

use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_experiments::event::{Event, EventKind, UnitId};
use verdict_supervision::spawn;

use super::core::JournalCore;
use super::event_part::NewEvents;
use super::frame::KIND_ERASURE;
use super::head::ErasureHead;
use super::keys::CLOCK_DIFFERENCE_MAX_MS;
use super::tombstones::Tombstone;
use super::{Appended, Journal, JournalError};

impl JournalCore {
    fn append_erasure(&self, unit: &str, events: &[Event]) -> Result<Appended, JournalError> {
        let head = ErasureHead { unit: self.keys.unit_hash(unit), at_ms: self.now().0 };
        let events = NewEvents { received_ms: head.at_ms, events };
        let position = self.write(KIND_ERASURE, events, &head, |_| {}, |_, _| {})?;
        Ok(Appended { position })
    }
}

impl Journal {
    /// Destroys the key of a unit. Returns, once it is gone from the disk, whether there was one.
    ///
    /// # Errors
    /// [`JournalError::Failed`].
    pub async fn erase_unit(&self, unit: &str) -> Result<bool, JournalError> {
        self.erase_unit_before(unit, None).await
    }

    /// Destroys the key of a unit as [`Self::erase_unit`] does, but keeps a key made after
    /// `ordered`, because its data is newer than the erasure. Small differences between nodes'
    /// clocks are tolerated.
    ///
    /// # Errors
    /// [`JournalError::Failed`].
    pub async fn erase_unit_before(
        &self,
        unit: &str,
        ordered: Option<TimestampMs>,
    ) -> Result<bool, JournalError> {
        let (core, owned) = (Arc::clone(self.core()), unit.to_owned());
        let erased = spawn::blocking("erasure", move || core.keys.erase(&owned, ordered)).await;
        let erased = erased.map_err(|error| JournalError::Failed(error.to_string()))??;
        if erased {
            let appended = self.core().append_erasure(unit, &[])?;
            self.synced(appended).await?;
        }
        Ok(erased)
    }

    /// Returns the time for a new order to erase a unit. It is later than that of every earlier
    /// order.
    #[must_use]
    pub fn next_erasure_time(&self, unit: &str) -> TimestampMs {
        self.core().keys.next_erasure_time(unit)
    }

    /// Hides the events of a unit from all readers, and writes the event that deletes its rows.
    /// `ordered` is the time of the order; now if absent. Blocking.
    ///
    /// # Errors
    /// The disk fails.
    pub fn erase_events(
        &self,
        unit: &str,
        id: UnitId,
        ordered: Option<TimestampMs>,
    ) -> Result<Appended, JournalError> {
        let core = self.core();
        let now = core.now();
        let ordered_ms = ordered.unwrap_or(now).0;
        // This node's clock may be ahead of the one that dated the order, as for keys.
        let until_ms = now.0.min(ordered_ms.saturating_add(CLOCK_DIFFERENCE_MAX_MS));
        // A request in progress may write to the next segment.
        core.tombstones.add(id, Tombstone { ordered_ms, until_ms, segment: core.newest() + 1 })?;
        let event = Event { unit: id, at_ms: ordered_ms, kind: EventKind::Erasure };
        core.append_erasure(unit, &[event])
    }

    /// Returns the units whose erasure was ordered or performed from a time on, each with the time
    /// of its order in milliseconds.
    pub fn erased_since(&self, since: TimestampMs) -> Vec<(UnitId, i64)> {
        self.core().tombstones.since(since.0)
    }

    /// Returns whether an erasure covers what this node received of a unit at a time.
    pub fn is_erased(&self, unit: UnitId, received: TimestampMs) -> bool {
        self.core().tombstones.covers(unit, received.0)
    }
}
