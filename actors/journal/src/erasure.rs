//! Erasure of a unit: its key, and its events.

pub(crate) mod late_records;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLockReadGuard;
use verdict_config::{TimestampMs, Value};
use verdict_decisions::WindowEvent;
use verdict_experiments::event::{Event, EventKind, UnitId};
use verdict_supervision::spawn;
use verdict_windows::UnitTag;

use super::core::JournalCore;
use super::event_part::NewEvents;
use super::frame::KIND_ERASURE;
use super::head::ErasureHead;
use super::keys::{CLOCK_DIFFERENCE_MAX_MS, notes, unit_tag};
use super::tombstones::Tombstone;
use super::{Appended, ErasureNote, Journal, JournalError, JournalRole, SearchQuery};

impl JournalCore {
    fn append_erasure(&self, unit: &str, events: &[Event]) -> Result<Appended, JournalError> {
        let head = ErasureHead { unit: self.keys.unit_hash(unit), at_ms: self.now().0 };
        let events = NewEvents { received_ms: head.at_ms, events };
        let position = self.write(KIND_ERASURE, events, &head, |_| {}, |_, _| {})?;
        Ok(Appended { position })
    }

    fn tombstone_of(&self, unit: &str) -> Option<Tombstone> {
        self.tombstones.get(UnitId::new(&self.retention().policy.unit_key?, unit))
    }

    fn erased_until_ms(&self, id: UnitId, note: &ErasureNote) -> i64 {
        note.until_ms.max(self.tombstones.until_ms(id).unwrap_or(i64::MIN))
    }

    /// Makes tombstones of the erasures that were noted in the folder. Those of a copy stay in memory,
    /// because its files are its owner's.
    pub fn apply_erasure_notes(&self) -> Result<(), JournalError> {
        let path = self.folder.join(notes::FILE_NAME);
        if !path.exists() {
            return Ok(());
        }
        self.keys.forget_cached();
        let notes = notes::read(&self.folder)?;
        let is_copy = self.role == JournalRole::Copy;
        // Searches skip these units. A copy or a backup may have a tombstone before its new indexes.
        self.update_retention(|retention| {
            for (id, note) in notes.iter().filter_map(|note| Some((note.id?, note))) {
                let known = retention.unscrubbed.entry(id).or_insert(i64::MIN);
                *known = self.erased_until_ms(id, note).max(*known);
                retention.policy.keep_unit_fields(&note.unit_fields);
            }
        })?;
        for note in &notes {
            let is_new = |id: &UnitId| !self.tombstones.has_order(*id, note.ordered_ms);
            let Some(id) = note.id.filter(is_new) else { continue };
            // A restore takes the windows from memory.
            for tag in note.tags() {
                let store = &self.windows.store;
                store.erase(&store.series_of_unit(tag), TimestampMs(note.ordered_ms));
            }
            let until_ms = self.erased_until_ms(id, note);
            let (ordered_ms, segment) = (note.ordered_ms, self.newest());
            let tombstone = Tombstone { ordered_ms, until_ms, segment };
            if is_copy {
                self.tombstones.remember(id, tombstone);
            } else {
                self.tombstones.add(id, tombstone)?;
            }
        }
        if is_copy {
            return Ok(());
        }
        std::fs::remove_file(&path).map_err(|error| JournalError::io(&path, &error))
    }
}

impl Journal {
    /// Hides from the readers of an open copy what was erased in its folder. Blocking.
    ///
    /// # Errors
    /// The disk fails.
    pub fn apply_erasure_notes(&self) -> Result<(), JournalError> {
        self.core().apply_erasure_notes()
    }

    /// Repeats the erasures of some notes. Blocking.
    ///
    /// # Errors
    /// The disk fails.
    pub fn erase_by_notes(&self, notes: &[ErasureNote]) -> Result<(), JournalError> {
        notes::erase_in_open(self.folder(), &self.core().keys, notes)?;
        for note in notes {
            let is_done = |id| self.core().tombstones.has_order(id, note.ordered_ms);
            for tag in note.tags().filter(|_| !note.id.is_some_and(is_done)) {
                self.core().erase_series(tag, TimestampMs(note.ordered_ms))?;
            }
        }
        self.apply_erasure_notes()?;
        self.core().note_change();
        self.core().maintenance.wake();
        Ok(())
    }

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

    /// Returns whether a unit has a key, or a decision that names it without one. Blocking.
    #[must_use]
    pub fn has_unit(&self, unit: &str) -> bool {
        let (has_key, unit) = (self.core().keys.has_unit(unit), Some(unit.to_owned()));
        let mut query = SearchQuery { unit, include_test: true, limit: 1, ..Default::default() };
        // A search that fails must not stop an erasure.
        while !has_key && let Ok(page) = self.search(&query) {
            if !page.hits.is_empty() || page.next.is_none() {
                return !page.hits.is_empty();
            }
            query.cursor = page.next;
        }
        has_key
    }

    /// Returns the erased units that the indexes still have, each with the last time that is erased.
    #[must_use]
    pub fn unscrubbed_units(&self) -> BTreeMap<UnitId, i64> {
        self.core().retention().unscrubbed.clone()
    }

    /// Returns the number of erased units that the journal remembers.
    #[must_use]
    pub fn erased_units(&self) -> usize {
        self.core().tombstones.count()
    }

    /// Returns the time for a new order to erase a unit. It is later than that of every earlier
    /// order.
    #[must_use]
    pub fn next_erasure_time(&self, unit: &str) -> TimestampMs {
        let core = self.core();
        let by_key = core.keys.next_erasure_time(unit);
        let Some(last) = core.tombstone_of(unit) else { return by_key };
        by_key.max(TimestampMs(last.next_order_ms(core.now().0)))
    }

    /// Returns whether a unit's last erasure has a later date than an order.
    #[must_use]
    pub fn has_later_erasure(&self, unit: &str, ordered: TimestampMs) -> bool {
        self.core().tombstone_of(unit).is_some_and(|last| last.ordered_ms > ordered.0)
    }

    /// Makes erasures wait. Hold the guard from the read of an old record until windows have its events,
    /// or these could follow their erasure. A thread may hold only one. Blocking.
    pub fn delay_erasures(&self) -> RwLockReadGuard<'_, ()> {
        self.core().windows.erasure_turn.read()
    }

    /// Returns the tags of the series that keep a unit's last texts. Their names lack the unit's own tag,
    /// so each one is the beginning of a single name.
    #[must_use]
    pub fn last_text_tags(&self, unit: &str) -> Vec<UnitTag> {
        let mut keys = vec![Value::Text(unit.into())];
        let number = unit.parse::<i64>().ok().filter(|number| number.to_string() == unit);
        keys.extend(number.map(Value::Int));

        let windows = self.core().retention().policy.last_texts.clone();
        let mut tags = Vec::new();
        for (flow, read) in &windows {
            tags.extend(keys.iter().map(|key| UnitTag::of(self.series(flow, read, key).name())));
        }
        tags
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
        let turn = core.windows.erasure_turn.write();
        let now = core.now();
        let next_ms = core.tombstones.get(id).map_or(now.0, |last| last.next_order_ms(now.0));
        let ordered_ms = ordered.map_or(next_ms, |ordered| ordered.0);
        // This node's clock may be ahead of the one that dated the order, as for keys.
        let until_ms = now.0.min(ordered_ms.saturating_add(CLOCK_DIFFERENCE_MAX_MS));
        let order = Tombstone { ordered_ms, until_ms, segment: core.newest() };

        if !core.tombstones.has_performed(id, ordered_ms) {
            let tag = unit_tag(unit, |domain, parts| core.keys.window_hash(domain, parts));
            for erased in std::iter::once(tag).chain(self.last_text_tags(unit)) {
                if core.tombstones.covers(id, ordered_ms) {
                    core.erase_series(erased, TimestampMs(ordered_ms))?;
                } else {
                    // A crash may have left only the frame, and a backfill may have read the records since.
                    core.force_erase_series(erased, TimestampMs(ordered_ms))?;
                }
            }
            core.mark_late_erasure(unit, id, tag, order)?;
        }

        // A request in progress may write to the next segment.
        core.tombstones.add(id, Tombstone { segment: core.newest() + 1, ..order })?;
        drop(turn);

        core.note_change();
        // An order that arrives again has left the tombstone as it was.
        let erased_ms = core.tombstones.until_ms(id).unwrap_or(until_ms);
        core.update_retention(|retention| _ = retention.unscrubbed.insert(id, erased_ms))?;
        core.maintenance.wake();
        let event = Event { unit: id, at_ms: ordered_ms, kind: EventKind::Erasure };
        core.append_erasure(unit, &[event])
    }

    /// Returns the units whose erasure was ordered or performed from a time on, each with the time
    /// of its order in milliseconds.
    pub fn erased_since(&self, since: TimestampMs) -> Vec<(UnitId, i64)> {
        self.core().tombstones.since(since.0)
    }

    /// Does what [`Self::is_erased`] does, for the name of a unit.
    pub fn is_name_erased(&self, unit: &str, received: TimestampMs) -> bool {
        self.core().is_name_erased(unit, received)
    }

    /// Returns whether the unit in an event's key was erased after its record was written. The record
    /// itself may belong to another unit, and still have the key.
    pub fn is_event_erased(&self, event: &WindowEvent, recorded: TimestampMs) -> bool {
        self.core().tombstones.may_cover(recorded.0)
            && event
                .read
                .unit_in(&event.key)
                .is_some_and(|unit| self.is_name_erased(&unit, recorded))
    }

    /// Returns whether an erasure covers what this node received of a unit at a time.
    pub fn is_erased(&self, unit: UnitId, received: TimestampMs) -> bool {
        self.core().tombstones.covers(unit, received.0)
    }
}
