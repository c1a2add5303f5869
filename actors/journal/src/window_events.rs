//! Frames of window events without a decision: those of later labels, and the removal of a double.
//!
//! Each frame has an id and counts once. It uses the index of reported outcomes, under a key that no
//! client can send, so the id is known for as long as the frame is retained.

use std::iter::repeat_n;

use verdict_config::TimestampMs;
use verdict_decisions::WindowEvent;
use verdict_rules::window::WindowMeasure;
use verdict_windows::valkey::{Entry, Key};
use verdict_windows::{Event, UnitTag};

use super::core::JournalCore;
use super::erasure::late_records::entry_of_mark;
use super::event_part::{NewEvents, Parts};
use super::events;
use super::frame::KIND_WINDOW_EVENTS;
use super::head::{RecordHead, WindowEventsHead, read_head, window_events_key};
use super::windows::{ERASURE_FLOW, MARK_FLOW};
use super::{
    Appended, DecisionId, Journal, JournalError, NewWindowEvent, Place, SeriesId, StoredRecord,
    content_hash,
};

/// Maximum doubles that one call takes out.
const DOUBLES_MAX: usize = 4_096;
/// Maximum events of one frame.
const EVENTS_MAX: usize = 16_384;

/// A source of the events that a record adds to windows.
type EventsOf<'a> = &'a dyn Fn(&StoredRecord) -> Vec<WindowEvent>;

/// Returns the bytes after the head of a removal: the decision that counts instead, and the time at which
/// the node received the removed events. By that time, an erasure in Valkey drops both or neither.
fn removal_note(instead: Option<DecisionId>, received_ms: i64) -> Vec<u8> {
    let id = instead.into_iter().flat_map(|id| id.0.to_le_bytes());
    id.chain(received_ms.to_le_bytes()).collect()
}

fn erasure_id(unit: UnitTag, ordered_ms: i64) -> u128 {
    unit.put_on(ordered_ms.cast_unsigned().into())
}

impl Journal {
    /// Writes and counts events of windows that count `flow`, one for each series. Returns `None` and
    /// adds nothing if a frame with the id `once` exists. When this returns, the events survive a
    /// process crash. `recorded` is the time at which their record was written. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append`], more than 16,384 events, or an unreadable index.
    pub fn append_window_events(
        &self,
        once: u128,
        flow: &str,
        recorded: TimestampMs,
        events: &[NewWindowEvent<'_>],
    ) -> Result<Option<Appended>, JournalError> {
        if events.len() > EVENTS_MAX {
            let (bytes, limit) = (size_of_val(events), size_of_val(&events[..EVENTS_MAX]));
            return Err(JournalError::TooLarge { what: "a set of window events", bytes, limit });
        }
        let core = self.core();
        let _turn = core.windows.frame_turn.lock();
        if core.has_window_events(once, false)? {
            return Ok(None);
        }
        let events = core.window_events_of(events);
        let head = WindowEventsHead {
            id: once,
            takes_out: false,
            received_ms: core.now().0,
            flow: flow.to_owned(),
            windows: events::encode_later(
                &core.keys,
                once,
                &events,
                repeat_n(recorded, events.len()),
            ),
        };
        core.write_window_events(&head, &[], || core.count_events_of(flow, &events)).map(Some)
    }

    /// Names the series of events whose record was written at a time, and leaves out erased ones.
    #[must_use]
    pub fn name_events<'a>(
        &self,
        flow: &str,
        recorded: TimestampMs,
        events: &'a [WindowEvent],
    ) -> Vec<NewWindowEvent<'a>> {
        (events.iter())
            .filter(|event| !self.is_event_erased(event, recorded))
            .map(|event| NewWindowEvent::of(self.series(flow, &event.read, &event.key), event))
            .collect()
    }

    /// Returns the series that the frame with the id `once` counted; `None` without one. Blocking.
    ///
    /// # Errors
    /// An index or the frame cannot be read.
    pub fn window_events_once(&self, once: u128) -> Result<Option<Vec<SeriesId>>, JournalError> {
        let found = self.core().counted_once(once)?;
        Ok(found.map(|(_, _, events)| events.iter().map(|event| SeriesId(event.series)).collect()))
    }

    /// Returns the offset of the frame with the id `once`. Blocking.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn place_of_window_events(&self, once: u128) -> Result<Option<Place>, JournalError> {
        self.core().find_window_events(once, false)
    }

    /// Returns the offset and the events of a label's frame in an inherited journal, without erased ones.
    /// Returns `None` if the label is of another flow, or was taken out. Blocking.
    ///
    /// # Errors
    /// An index or the frame cannot be read.
    pub fn inherited_label(
        &self,
        inherited: &Self,
        once: u128,
        flow: &str,
    ) -> Result<Option<(Place, Vec<Event>)>, JournalError> {
        let old = inherited.core();
        let Some((place, head, events)) = old.counted_once(once)? else { return Ok(None) };
        if head.flow != flow
            || inherited.window_key() != self.window_key()
            || old.has_window_events(once, true)?
        {
            return Ok(None);
        }

        let events = old.without_erased(events, place, head.received_ms)?;
        Ok(Some((place, self.core().without_erased(events, Place::default(), head.received_ms)?)))
    }

    /// Takes the events of the frame with the id `once` out of their windows, once. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append`], or an index or the frame cannot be read.
    pub fn take_out_window_events(&self, once: u128) -> Result<(), JournalError> {
        self.take_out_with_backfilled(once, &[])
    }

    /// Does the same, and also takes out the events that a backfill has counted beside the frame.
    ///
    /// # Errors
    /// The errors of [`Self::take_out_window_events`].
    pub fn take_out_with_backfilled(
        &self,
        once: u128,
        backfilled: &[NewWindowEvent<'_>],
    ) -> Result<(), JournalError> {
        let core = self.core();
        let _erasures = core.windows.erasure_turn.read_recursive();
        let _turn = core.windows.frame_turn.lock();
        let Some((place, mut head, mut counted)) = core.counted_once(once)? else { return Ok(()) };
        counted.extend(core.window_events_of(backfilled));
        if counted.is_empty() || core.has_window_events(once, true)? {
            return Ok(());
        }

        let recorded = events::record_times(&head.windows).first().copied();
        let events = core.without_erased(counted, place, head.received_ms)?;
        head.windows = events::encode_later(
            &core.keys,
            once,
            &events,
            repeat_n(recorded, events.len()).flatten(),
        );

        let note = removal_note(None, head.received_ms);
        let head = WindowEventsHead { takes_out: true, received_ms: core.now().0, ..head };
        core.write_window_events(&head, &note, || core.windows.store.take_out(once, &events))
            .map(drop)
    }

    /// Returns up to 4,096 own decisions that another node made first, and that still count.
    #[must_use]
    pub fn counted_doubles(&self) -> Vec<DecisionId> {
        self.windows().doubles(DOUBLES_MAX).into_iter().map(DecisionId).collect()
    }

    /// Takes the events that backfills have added of a double out of their windows, once. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append`], or an unreadable index.
    pub fn take_out_backfilled(
        &self,
        double: &StoredRecord,
        events: &[WindowEvent],
    ) -> Result<(), JournalError> {
        let core = self.core();
        let id = content_hash(&[b"backfilled", &double.id.0.to_le_bytes()[..]].concat());
        let recorded = double.written_at();

        let _turn = core.windows.frame_turn.lock();
        if core.has_window_events(id, true)? {
            return Ok(());
        }

        let events = core.window_events_of(&self.name_events(&double.flow, recorded, events));
        let times = repeat_n(recorded, events.len());
        let head = WindowEventsHead {
            id,
            takes_out: true,
            received_ms: core.now().0,
            flow: double.flow.clone(),
            windows: events::encode_later(&core.keys, id, &events, times),
        };

        let take_out = || core.windows.store.take_out(id, &events);
        core.write_window_events(&head, &removal_note(None, recorded.0), take_out).map(drop)
    }

    /// Takes the events of doubles out of the windows that counted them on arrival. Returns how many
    /// had events. The removal survives a process crash, and happens once. A compacted record lacks its
    /// events, so `events_of` computes them. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append`], or an unreadable index. The next call tries again.
    pub fn take_out_doubles(
        &self,
        doubles: &[DecisionId],
        events_of: EventsOf<'_>,
    ) -> Result<u64, JournalError> {
        let mut count = 0;
        for &double in doubles {
            match self.core().take_out(double, events_of) {
                Ok(had_events) => count += u64::from(had_events),
                Err(error) if count == 0 => return Err(error),
                // The caller counts the removals so far, and meets the error at its next call.
                Err(_) => break,
            }
        }
        Ok(count)
    }

    /// Makes an imported event a double of its correction, and takes its `events` out. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append`].
    pub fn replace_import(
        &self,
        stored: &StoredRecord,
        events: &[NewWindowEvent<'_>],
        correction: DecisionId,
    ) -> Result<(), JournalError> {
        let core = self.core();
        let _turn = core.windows.frame_turn.lock();
        let events = core.window_events_of(events);
        let head = WindowEventsHead {
            id: stored.id.0,
            takes_out: true,
            received_ms: core.now().0,
            flow: stored.flow.clone(),
            windows: events::encode(&core.keys, stored.id.0, &events, &[]),
        };
        let take_out = || core.windows.store.take_out(head.id, &events);
        let note = removal_note(Some(correction), stored.written_at().0);
        core.write_window_events(&head, &note, take_out).map(drop)
    }

    /// Returns whether the events of a decision were taken out as a double. Blocking.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn is_taken_out(&self, id: DecisionId) -> Result<bool, JournalError> {
        self.core().has_window_events(id.0, true)
    }
}

impl JournalCore {
    /// Erases the series with a tag, once for each order. The frame repeats that after a crash.
    pub fn erase_series(&self, unit: UnitTag, ordered: TimestampMs) -> Result<(), JournalError> {
        if self.has_window_events(erasure_id(unit, ordered.0), false)? {
            return Ok(());
        }
        self.force_erase_series(unit, ordered)
    }

    /// Does the same, even if the order has a frame already.
    pub fn force_erase_series(
        &self,
        unit: UnitTag,
        ordered: TimestampMs,
    ) -> Result<(), JournalError> {
        let names = self.windows.store.series_of_unit(unit);
        if names.is_empty() && self.valkey.start().is_none() {
            return Ok(());
        }

        let _turn = self.windows.frame_turn.lock();
        let head = WindowEventsHead {
            id: erasure_id(unit, ordered.0),
            takes_out: false,
            received_ms: self.now().0,
            flow: ERASURE_FLOW.to_owned(),
            windows: Vec::new(),
        };
        self.write_window_events(&head, &[], || self.windows.store.erase(&names, ordered)).map(drop)
    }

    /// Drops the events of the frame at `place` that a later erasure has removed from the embedded store.
    /// Taking them out would subtract from the unit's new events. The caller delays erasures.
    fn without_erased(
        &self,
        mut events: Vec<Event>,
        place: Place,
        received_ms: i64,
    ) -> Result<Vec<Event>, JournalError> {
        let unit_of = |event: &Event| {
            let is_erasable = event.span.is_long() || event.measure == WindowMeasure::Last;
            (!event.in_valkey && is_erasable).then_some(UnitTag::of(event.series))
        };
        let mut units: Vec<UnitTag> = events.iter().filter_map(unit_of).collect();
        units.dedup();

        // A tombstone lacks the unit's tag, so any order may be this unit's.
        for unit in units {
            for (_, ordered_ms) in self.tombstones.since(received_ms) {
                if self.find_window_events(erasure_id(unit, ordered_ms), false)? > Some(place) {
                    events.retain(|event| unit_of(event) != Some(unit));
                }
            }
        }
        Ok(events)
    }

    /// Returns the frame with the id `once`, and those of its events that the windows have counted.
    fn counted_once(
        &self,
        once: u128,
    ) -> Result<Option<(Place, WindowEventsHead, Vec<Event>)>, JournalError> {
        let key = window_events_key(once, false);
        let Some((segment, row)) = self.find_outcome(key)? else { return Ok(None) };
        let corrupted = || {
            let detail = "its window events cannot be read";
            JournalError::corrupted(&segment.path, row.offset.into(), detail)
        };
        let (_, payload) = segment.frame(row.offset)?;
        let (head, _) = read_head::<WindowEventsHead>(&payload).map_err(|_| corrupted())?;
        let events = events::decode(&self.keys, once, &head.windows).ok_or_else(corrupted)?;
        let is_counted = segment.number >= self.windows.counted_from;
        let counted = events.into_iter().filter(|it| is_counted || it.in_valkey).collect();
        Ok(Some((Place::new(segment.number, row.offset), head, counted)))
    }

    pub fn has_window_events(&self, id: u128, takes_out: bool) -> Result<bool, JournalError> {
        Ok(self.find_window_events(id, takes_out)?.is_some())
    }

    fn find_window_events(&self, id: u128, takes_out: bool) -> Result<Option<Place>, JournalError> {
        let key = window_events_key(id, takes_out);
        Ok(self.find_outcome(key)?.map(|(segment, row)| Place::new(segment.number, row.offset)))
    }

    /// Returns the entries that a frame has for Valkey; `None` if they cannot be read.
    pub(super) fn entries_of_events(
        &self,
        head: &WindowEventsHead,
        rest: &[u8],
    ) -> Option<Vec<(Key, Entry)>> {
        if head.flow == MARK_FLOW {
            return Some(vec![entry_of_mark(head, rest)?]);
        }

        let removed_ms =
            if head.takes_out { self.removed_receipt(head.id, rest).ok()? } else { None };
        let received_ms = removed_ms.unwrap_or(head.received_ms);
        let mut entries = super::valkey_outbox::entries_of_events(&self.keys, head, received_ms)?;

        let has_cursor = !head.takes_out && !rest.is_empty();
        if has_cursor {
            for (_, entry) in &mut entries {
                entry.source = entry.source.of_backfill();
            }
        }
        Some(entries)
    }

    /// Returns the time in a [`removal_note`]. Earlier releases wrote none, so the removed frame gives it.
    fn removed_receipt(&self, id: u128, note: &[u8]) -> Result<Option<i64>, JournalError> {
        let (_, time) = note.as_chunks::<16>();
        if let Some(time) = time.first_chunk() {
            return Ok(Some(i64::from_le_bytes(*time)));
        }

        if let Some((_, label, _)) = self.counted_once(id)? {
            return Ok(Some(label.received_ms));
        }
        Ok(self.record_head(DecisionId(id))?.map(|(_, record)| record.written_ms()))
    }

    /// Writes a frame, and runs `count` before another frame is written. `rest` follows the head,
    /// where older programs ignore it: a [`removal_note`], the unit of a mark, or the cursor of a fill.
    pub(super) fn write_window_events(
        &self,
        head: &WindowEventsHead,
        rest: &[u8],
        count: impl FnOnce(),
    ) -> Result<Appended, JournalError> {
        let for_valkey = self.entries_of_events(head, rest).unwrap_or_default();

        let none = NewEvents { received_ms: head.received_ms, events: &[] };
        let position = self.write(
            KIND_WINDOW_EVENTS,
            none,
            head,
            |buffer| buffer.extend_from_slice(rest),
            |index, offset| {
                index.push_window_events(head, offset);
                self.valkey.push(offset, for_valkey);
                count();
            },
        )?;
        Ok(Appended { position })
    }

    /// Takes out the events of a double, and returns whether it had any. A double without events gets
    /// its frame too, so that a window that is filled later does not count it.
    fn take_out(&self, id: DecisionId, events_of: EventsOf<'_>) -> Result<bool, JournalError> {
        let _erasures = self.windows.erasure_turn.read_recursive();
        let _turn = self.windows.frame_turn.lock();
        let store = &self.windows.store;
        let record = if self.has_window_events(id.0, true)? { None } else { self.record_head(id)? };
        let Some((place, record)) = record else {
            store.take_out(id.0, &[]);
            return Ok(false);
        };

        let written_ms = record.written_ms();
        let note = removal_note(self.announced_first(id), written_ms);
        let RecordHead { flow, mut windows, .. } = record;
        if let Some(counted) = events::stripped_windows(&windows) {
            let mut found = self.get(id)?.map(|stored| events_of(&stored)).unwrap_or_default();
            found.retain(|event| counted.contains(&events::window_id(&flow, &event.read)));
            let name = |it: &WindowEvent| events::series_of(&self.keys, &flow, &it.read, &it.key);
            let given: Vec<_> = found.iter().map(|it| NewWindowEvent::of(name(it), it)).collect();
            windows = events::encode(&self.keys, id.0, &self.window_events_of(&given), &[]);
        }

        let added = events::decode(&self.keys, id.0, &windows).unwrap_or_default();
        let added_count = added.len();
        let events = self.without_erased(added, place, written_ms)?;
        let windows = events::encode(&self.keys, id.0, &events, &[]);

        let (received_ms, flow) = (self.now().0, flow.into_owned());
        let head = WindowEventsHead { id: id.0, takes_out: true, received_ms, flow, windows };
        self.write_window_events(&head, &note, || store.take_out(id.0, &events))?;
        Ok(added_count > 0)
    }

    /// Returns the head of a record; `None` if it is gone. A corrupted record is reported and counts
    /// as gone, because it would otherwise block all later doubles.
    pub(super) fn record_head(
        &self,
        id: DecisionId,
    ) -> Result<Option<(Place, RecordHead<'static>)>, JournalError> {
        let Some((segment, offset)) = self.find_record(id)? else { return Ok(None) };
        let head = segment.frame(offset).and_then(|(kind, payload)| {
            let head = Parts::split(kind, &payload).and_then(|parts| read_head(parts.plain));
            head.map(|(head, _)| head)
                .map_err(|detail| JournalError::corrupted(&segment.path, offset.into(), detail))
        });
        if let Err(error @ JournalError::Corrupted { .. }) = &head {
            tracing::warn!(
                code = %error.code(),
                %error,
                decision = %id,
                "a request that was decided twice stays counted twice: check the disk"
            );
            return Ok(None);
        }
        head.map(|head| Some((Place::new(segment.number, offset), head)))
    }
}
