//! The journal as the source of windows in Valkey: frames of fills, and the reading of old entries.

use std::ops::Range;
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_windows::UnitTag;
use verdict_windows::valkey::{Entry, Key, Placed, Source};

use super::columns::Columns;
use super::event_part::Parts;
use super::frame::KIND_WINDOW_EVENTS;
use super::head::{RecordHead, WindowEventsHead, read_head, split_part, window_events_key};
use super::index::WINDOW_EVENTS_BODY;
use super::places::PlacePage;
use super::valkey_outbox::{ValkeyOutbox, ValkeyStart, entries_of_record};
use super::{Journal, JournalError, JournalRole, NewWindowEvent, PastEvents, Place, events};

/// The entries of some frames.
#[derive(Debug, Default)]
pub struct ValkeyPage {
    /// In the order of their frames.
    pub entries: Vec<Placed>,
    /// The start of the next page.
    pub next: Place,
    /// Whether a frame or an index could not be read.
    pub has_loss: bool,
}

/// One segment in a [`ValkeyExtent`].
#[derive(Debug, Clone, Copy)]
pub struct ValkeySegment {
    /// Its number.
    pub number: u64,
    /// The bytes of all earlier segments, before compaction.
    pub bytes_before: u64,
    /// The newest time of receipt in it or in an earlier segment.
    pub newest_ms: i64,
}

/// The sizes and times of a journal, from which a refill of Valkey is planned.
#[derive(Debug)]
pub struct ValkeyExtent {
    /// The oldest first.
    pub segments: Vec<ValkeySegment>,
    /// The offset up to which it describes the journal.
    pub end: Place,
    /// The time of its oldest frame.
    pub oldest_ms: i64,
    /// The most by which an event of this process was ahead of its receipt.
    pub ahead_ms: i64,
    /// The most by which any event may be ahead.
    pub ahead_ms_max: i64,
    /// The time until which other processes have written frames, if any has.
    pub opened_ms: Option<i64>,
}

impl Journal {
    /// Describes the frames before an offset.
    #[must_use]
    pub fn valkey_extent(&self, end: Place) -> ValkeyExtent {
        let outbox = self.valkey();
        let mut oldest_ms = i64::MAX;
        let mut segments = Vec::new();
        let mut bytes_before = 0;
        let mut newest_ms = 0;

        let all = self.core().newest_first();
        for segment in all.iter().rev().take_while(|segment| segment.number <= end.segment()) {
            let span = segment.span();
            oldest_ms = span.at_min.min(oldest_ms);
            newest_ms = span.at_max.max(newest_ms);
            segments.push(ValkeySegment { number: segment.number, bytes_before, newest_ms });
            bytes_before += segment.length();
        }

        let has_earlier_frames = self.role() != JournalRole::Own || oldest_ms < outbox.opened_at.0;
        ValkeyExtent {
            segments,
            end,
            oldest_ms,
            ahead_ms: outbox.waiting.ahead_ms(),
            ahead_ms_max: self.core().options.window_ahead_ms_max.cast_signed(),
            opened_ms: has_earlier_frames.then_some(outbox.opened_at.0),
        }
    }

    /// Returns the time of the newest frame in the segments up to an offset.
    #[must_use]
    pub fn last_frame_ms(&self, end: Place) -> Option<i64> {
        let before = self.core().segments_until(end.segment());
        before.map(|segment| segment.span().at_max).find(|at_ms| *at_ms > 0)
    }

    /// Returns the entries that wait for Valkey.
    #[must_use]
    pub fn valkey(&self) -> &ValkeyOutbox {
        &self.core().valkey
    }

    /// Notes durably that frames may have entries from a place on, unless that is noted. Blocking.
    pub fn start_valkey(&self, place: Place) {
        // A power loss may cut the segment, and later frames would then lie before the place.
        let start =
            ValkeyStart { place: Place::new(place.segment(), 0), at_ms: self.core().now().0 };
        if let Err(error) = self.valkey().store_start(self.folder(), start) {
            tracing::warn!(%error, "the start of windows in Valkey cannot be written: check the disk");
        }
    }

    /// Returns the first place that may have an entry under the present window key.
    #[must_use]
    pub fn valkey_from(&self) -> Place {
        let since =
            self.core().keys.window_key().map(|key| Place::new(key.since.0, key.since.1 as u32));
        since.max(self.valkey().start().map(|start| start.place)).unwrap_or_default()
    }

    /// Returns the entries that a record with these events will have.
    #[must_use]
    pub fn valkey_entries(
        &self,
        source: Source,
        given: &[NewWindowEvent<'_>],
    ) -> Vec<(Key, Entry)> {
        let (events, _) = events::events_of(&self.core().keys, given, self.latest_event_time());
        Entry::of_frame(source, &events)
    }

    /// Writes an erasure for Valkey that a restored journal has only as a note. Blocking.
    pub fn erase_in_valkey(&self, unit: UnitTag, ordered: TimestampMs) -> Result<(), JournalError> {
        self.start_valkey(Place::default());
        self.core().erase_series(unit, ordered)
    }

    fn fill_id(&self, window: u64, from: Place) -> u128 {
        self.core()
            .keys
            .window_hash(b"window fill", &[&window.to_le_bytes(), &from.0.to_le_bytes()])
    }

    /// Writes the step of a window's fill that begins at a place, with the cursor after it. Blocking.
    pub fn append_fill(
        &self,
        flow: &str,
        window: u64,
        from: Place,
        past: &PastEvents,
        cursor: &[u8],
    ) -> Result<(), JournalError> {
        let core = self.core();
        let id = self.fill_id(window, from);
        let head = WindowEventsHead {
            id,
            takes_out: false,
            received_ms: core.now().0,
            flow: flow.to_owned(),
            windows: events::encode_later(
                &core.keys,
                id,
                &past.events,
                past.recorded.iter().copied(),
            ),
        };
        core.write_window_events(&head, cursor, || {}).map(drop)
    }

    /// Returns the place and the cursor of such a step, if it is written. Blocking.
    pub fn find_fill(
        &self,
        window: u64,
        from: Place,
    ) -> Result<Option<(Place, Vec<u8>)>, JournalError> {
        let key = window_events_key(self.fill_id(window, from), false);
        let Some((segment, row)) = self.core().find_outcome(key)? else { return Ok(None) };
        let (_, payload) = segment.frame(row.offset)?;
        let place = Place::new(segment.number, row.offset);
        Ok(split_part(&payload).map(|(_, cursor)| (place, cursor.to_vec())))
    }

    /// Returns the first page of the entries in a range. Blocking.
    pub fn valkey_page(&self, range: &Range<Place>) -> Result<ValkeyPage, JournalError> {
        let Some(segment) = self.first_segment(range) else {
            return Ok(ValkeyPage { next: range.end, ..ValkeyPage::default() });
        };
        let of_records = |columns: &Columns| {
            PlacePage::of(segment.number, &columns.rows, |row| row.offset, range)
        };
        let records = self.core().with_columns(&segment, of_records)?;
        let others = self.outcome_rows(range)?;
        let mut page = ValkeyPage { next: records.next.min(others.next), ..ValkeyPage::default() };
        let others = others.rows.iter().filter(|(_, row)| row.body == WINDOW_EVENTS_BODY);
        let mut places: Vec<Place> = others.map(|(place, _)| *place).collect();
        places.extend(records.rows.iter().map(|(place, _)| *place));
        places.retain(|place| *place < page.next);
        places.sort_unstable();
        for place in places {
            let frame = self.frame_at(place)?;
            let entries = frame.and_then(|(kind, payload)| self.entries_of(kind, &payload));
            page.has_loss |= entries.is_none();
            let placed = |(key, entry)| Placed { place: place.0, key, entry: Arc::new(entry) };
            page.entries.extend(entries.into_iter().flatten().map(placed));
        }
        Ok(page)
    }

    fn entries_of(&self, kind: u8, payload: &[u8]) -> Option<Vec<(Key, Entry)>> {
        let keys = &self.core().keys;
        if kind == KIND_WINDOW_EVENTS {
            let (head, rest) = read_head::<WindowEventsHead>(payload).ok()?;
            return self.core().entries_of_events(&head, rest);
        }
        let (head, _) = read_head::<RecordHead>(Parts::split(kind, payload).ok()?.plain).ok()?;
        if events::stripped_windows(&head.windows).is_some() {
            return Some(Vec::new());
        }
        Some(entries_of_record(keys, &head, &events::decode(keys, head.id, &head.windows)?, None))
    }
}
