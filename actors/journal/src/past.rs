//! Events of the past in windows, and the reads that find them.
//!
//! They get no frames of their own, because their records are in the journal already. A checkpoint
//! has them together with the caller's note, so a crash loses both or neither.

use std::ops::Range;

use verdict_config::TimestampMs;
use verdict_decisions::WindowEvent;
use verdict_rules::WindowRead;
use verdict_windows::Scope;

use super::columns::import_key;
use super::event_part::Parts;
use super::events::{self, SeriesEvent};
use super::head::{RecordHead, read_head};
use super::{
    CorruptedRange, DecisionId, IMPORT_PREFIX, Journal, JournalError, NewWindowEvent, Place,
    SeriesId, segment,
};

/// Maximum records of one request that a search returns.
const REQUEST_RECORDS_MAX: usize = 16;

/// What a frame has counted.
#[derive(Debug, Default)]
pub struct Counted {
    /// The series, if the frame still has them.
    pub series: Vec<SeriesId>,
    /// The windows of a compacted record.
    windows: Vec<u64>,
}

impl From<Vec<SeriesId>> for Counted {
    fn from(series: Vec<SeriesId>) -> Self {
        Self { series, windows: Vec::new() }
    }
}

impl Counted {
    /// Returns whether the frame's event is in a series of a flow's window.
    #[must_use]
    pub fn contains(&self, flow: &str, read: &WindowRead, series: SeriesId) -> bool {
        self.series.contains(&series) || self.windows.contains(&events::window_id(flow, read))
    }
}

/// Changes of this node's series that old records ask for.
#[derive(Debug, Default)]
pub struct PastEvents {
    pub(super) events: Vec<SeriesEvent>,
    /// The time of each event's record; empty unless an erasure in Valkey can need it.
    pub(super) recorded: Vec<TimestampMs>,
    /// Series under the node's own name, each with its new name unless it is dropped.
    old_series: Vec<(SeriesId, Option<SeriesId>)>,
}

impl PastEvents {
    /// Adds an event to a series.
    pub fn add(&mut self, journal: &Journal, series: SeriesId, event: &WindowEvent) {
        self.events.extend(journal.core().window_events_of(&[NewWindowEvent::of(series, event)]));
    }

    /// Adds an event that names its series.
    pub fn add_named(&mut self, event: SeriesEvent) {
        self.events.push(event);
    }

    /// Adds an event for Valkey, with the time at which its record was written. All must be of one window.
    pub fn add_for_valkey(
        &mut self,
        journal: &Journal,
        series: SeriesId,
        event: &WindowEvent,
        recorded: TimestampMs,
    ) {
        self.add(journal, series, event);
        if event.read.storage.unit_position.is_some() {
            self.recorded.resize(self.events.len(), recorded);
        }
    }

    /// Moves what is left under an old name to a new one. A repetition changes nothing.
    pub fn rename(&mut self, old: SeriesId, new: SeriesId) {
        self.old_series.push((old, Some(new)));
    }

    /// Drops what is left under an old name.
    pub fn drop_series(&mut self, old: Option<SeriesId>) {
        self.old_series.extend(old.map(|old| (old, None)));
    }

    /// Returns the added events.
    #[must_use]
    pub fn into_events(self) -> Vec<SeriesEvent> {
        self.events
    }

    /// Returns whether there is nothing to store.
    pub const fn is_empty(&self) -> bool {
        self.events.is_empty() && self.old_series.is_empty()
    }
}

impl<'a> NewWindowEvent<'a> {
    /// Creates the event of a series that ends no ticket.
    pub fn of(series: SeriesId, event: &'a WindowEvent) -> Self {
        let WindowEvent { read, value, at, .. } = event;
        Self { read, series, value: value.as_ref(), at: *at, settled: None }
    }
}

impl Journal {
    /// Changes series that count `flow` and replaces the note, with no checkpoint in between.
    pub fn add_past(&self, flow: &str, past: PastEvents, note: Option<Vec<u8>>) {
        let (core, store) = (self.core(), self.windows());
        let _writer = core.writer.lock();
        for (old, new) in past.old_series {
            if let Some((series, new)) = store.take_own(old.0).zip(new) {
                store.merge_own(new.0, Scope::of_flow(flow), &series, core.now());
            }
        }
        core.count_events_of(flow, &past.events);
        note.into_iter().for_each(|note| store.set_note(note));
    }

    /// Returns what the record at a place counted; `None` if it is dropped or corrupted.
    pub fn counted_at(&self, place: Place) -> Result<Option<Counted>, JournalError> {
        let core = self.core();
        let read = |(kind, payload): (u8, Vec<u8>)| {
            let (head, _) =
                read_head::<RecordHead>(Parts::split(kind, &payload).ok()?.plain).ok()?;
            let is_counted = place.segment() >= core.windows.counted_from;
            if let Some(mut windows) = events::stripped_windows(&head.windows) {
                let position = (place.segment(), place.offset().into());
                windows.retain(|_| {
                    is_counted && core.keys.window_key().is_some_and(|key| position >= key.since)
                });
                return Some(Counted { series: Vec::new(), windows });
            }
            let mut events = events::decode(&core.keys, head.id, &head.windows)?;
            events.retain(|event| is_counted || event.in_valkey);
            Some(events.iter().map(|event| SeriesId(event.series)).collect::<Vec<_>>().into())
        };
        Ok(self.frame_at(place)?.and_then(read))
    }

    /// Returns the time before which retention has dropped records of a flow, if any were after a place.
    pub fn dropped_after(&self, flow: &str, place: Place) -> Option<TimestampMs> {
        let is_flow = |name: &str| name.strip_prefix(IMPORT_PREFIX).unwrap_or(name) == flow;
        self.core().dropped_since(place.segment(), is_flow)
    }

    /// Returns a time that is not before that of the frame at a place.
    pub fn newest_time_at(&self, place: Place) -> TimestampMs {
        let segment = self.first_segment(&(place..place.after()));
        segment.map_or_else(|| self.core().now(), |segment| TimestampMs(segment.span().at_max))
    }

    /// Returns the places of the segments in which recovery has skipped records.
    pub fn corrupted_segments(&self, damage: &[CorruptedRange]) -> Vec<Range<Place>> {
        let has_lost = |number: &u64| {
            damage.iter().any(|it| {
                it.records != Some(0)
                    && it.file.starts_with(segment::name(*number).trim_end_matches(".vj"))
            })
        };
        let numbers = self.core().newest_first().into_iter().map(|segment| segment.number);
        numbers.filter(has_lost).map(|it| Place::new(it, 0)..Place::new(it + 1, 0)).collect()
    }

    /// Returns the number of retained segments that a range touches.
    pub fn segments_in(&self, range: &Range<Place>) -> usize {
        let segments = self.core().segments.read();
        let first = segments.partition_point(|segment| segment.number < range.start.segment());
        segments[first..].partition_point(|segment| segment.number <= range.end.segment())
    }

    /// Returns the id of an imported event's record. It is keyed, because the client's id may be a
    /// hash of the input, which must not be guessed after an erasure.
    pub fn import_id(&self, request: u128, at: TimestampMs) -> DecisionId {
        let hash = self.core().keys.hash(b"imported event", &[&request.to_le_bytes()]);
        DecisionId::new(at, self.core().node, hash as u64)
    }

    /// Returns the retained decisions and imported events with a request's hash; at most 16.
    pub fn records_of_request(&self, request: u128) -> Result<Vec<DecisionId>, JournalError> {
        let keys = [request, import_key(self.import_id(request, TimestampMs(0)).0)];

        let mut candidates = Vec::new();
        for key in keys {
            let segments = self.core().segments_with_request(key, i64::MIN);
            candidates.extend(segments.into_iter().map(|segment| (segment, key)));
        }
        candidates.sort_by_key(|(segment, _)| std::cmp::Reverse(segment.number));

        let mut ids = Vec::new();
        for (segment, key) in candidates {
            let found = segment.ids_of_request(key, REQUEST_RECORDS_MAX - ids.len())?;
            ids.extend(found.into_iter().map(DecisionId));
        }
        Ok(ids)
    }

    /// Returns whether any retained decision has a request's hash, however old it is.
    pub fn has_request(&self, request: u128) -> Result<bool, JournalError> {
        for segment in self.core().segments_with_request(request, i64::MIN) {
            if segment.find_request(request)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
