//! Sequential reads of the events in segments, for their delivery and for exports.
//!
//! Each index has the end of its segment's last frame with events. So a journal without events
//! costs a reader no disk access.

use std::ops::{ControlFlow, Range};
use std::os::unix::fs::FileExt;

use verdict_config::TimestampMs;
use verdict_experiments::event::Event;

use super::core::JournalCore;
use super::event_part::Parts;
use super::frame::{FILE_HEAD_BYTES, HEADER_BYTES, Header, KIND_RECORD, WITH_EVENTS};
use super::head::{RecordHead, read_head};
use super::pack::Pack;
use super::pack::blocks::Part;
use super::segment::Segment;
use super::segment_tree::{Extent, Order};
use super::{Appended, EventCursor, Journal, JournalError, StoredOutcome};

/// Bytes of one read, unless a frame is larger.
const CHUNK_BYTES: u64 = 256 << 10;
/// Bytes after which a scan returns to its caller.
const SCAN_BYTES_MAX: u64 = 16 << 20;

/// Events in the order of the journal.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EventBatch {
    /// The events, without those of erased units. A batch may be empty before the end.
    pub events: Vec<Event>,
    /// The position after them.
    pub next: EventCursor,
    /// Whether the journal had no further events.
    pub is_end: bool,
    /// At the end the time of the read; else the time of the last event, or 0 without one.
    pub reached: TimestampMs,
    /// Events that retention has dropped before their release, since the journal was created.
    pub dropped: u64,
    /// Corrupted ranges that this read skipped.
    pub unreadable: u64,
}

/// The events of one record or reported outcome.
pub struct EventFrame<'a> {
    /// The time by which exports select the events.
    pub recorded_at: TimestampMs,
    /// The events, without those of erased units.
    pub events: Vec<Event>,
    parts: Parts<'a>,
    core: &'a JournalCore,
}

impl EventFrame<'_> {
    /// Returns the flow if the frame is the record of a decision.
    pub fn flow(&self) -> Option<String> {
        let plain = (self.parts.kind == KIND_RECORD).then_some(self.parts.plain)?;
        Some(read_head::<RecordHead>(plain).ok()?.0.flow.into_owned())
    }

    /// Reads the frame as a reported outcome; `None` if its unit was erased.
    pub fn outcome(&self) -> Result<Option<StoredOutcome>, String> {
        self.core.read_outcome(&self.parts)
    }
}

/// The progress of a scan.
#[derive(Debug, Clone, Copy, Default)]
pub struct Scan {
    pub next: EventCursor,
    pub is_end: bool,
    /// Corrupted ranges that the scan skipped.
    pub unreadable: u64,
    bytes: u64,
    /// Whether the scan is searching for the next header.
    in_gap: bool,
}

type Visitor<'a> = &'a mut dyn FnMut(EventFrame<'_>) -> ControlFlow<()>;

impl Journal {
    /// Returns the position after the last event. It moves only when events are written.
    #[must_use]
    pub fn events_end(&self) -> EventCursor {
        self.core().writer.lock().events_end
    }

    /// Returns the bytes that a reader at `cursor` still has to read.
    #[must_use]
    pub fn event_bytes_after(&self, cursor: EventCursor) -> u64 {
        let numbers = cursor.segment..u64::MAX;
        let segments =
            self.core().segments_where(numbers, Order::OldestFirst, |extent| extent.has_events);
        let unread = segments.filter_map(|segment| unread_range(&segment, cursor));
        unread.map(|range| range.end - range.start).sum()
    }

    /// Waits until there are events after `cursor`.
    pub async fn wait_for_events(&self, cursor: EventCursor) {
        loop {
            let written = self.core().events_written.notified();
            if self.events_end() > cursor {
                return;
            }
            written.await;
        }
    }

    /// Reads the events after `cursor`, and stops after the frame that completes `max` of them.
    /// Blocking, unless the cursor is at the end.
    ///
    /// Wait for [`Journal::synced`] with the second result before you use the batch. Otherwise a
    /// power loss could cut the file before a stored cursor, which would then skip new events.
    ///
    /// # Errors
    /// A segment cannot be read.
    pub fn read_events(
        &self,
        cursor: EventCursor,
        max: usize,
    ) -> Result<(EventBatch, Appended), JournalError> {
        self.read_selected(cursor, max, i64::MIN, &mut |frame| frame.events)
    }

    /// Reads like [`Self::read_events`], but only what `select` takes from the frames of `since_ms`
    /// or later.
    pub fn read_selected(
        &self,
        cursor: EventCursor,
        max: usize,
        since_ms: i64,
        select: &mut dyn FnMut(EventFrame<'_>) -> Vec<Event>,
    ) -> Result<(EventBatch, Appended), JournalError> {
        let core = self.core();
        let (now, mut events, mut last) = (core.now(), Vec::new(), TimestampMs(0));
        let scan = self.scan_events(cursor, &(since_ms..i64::MAX), &mut |frame| {
            last = frame.recorded_at;
            events.extend(select(frame));
            if events.len() < max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let Scan { next, is_end, unreadable, .. } = scan;
        let (reached, dropped) = (if is_end { now } else { last }, core.release.dropped());
        let batch = EventBatch { events, next, is_end, reached, dropped, unreadable };
        Ok((batch, Appended { position: core.writer.lock().events_position }))
    }

    /// Lets retention drop the events before `cursor` by their age.
    pub fn release_events(&self, cursor: EventCursor) {
        self.core().release.set(cursor);
    }

    /// Gives all later frames a time from `until` on, so that an export up to it stays complete.
    pub fn close_period(&self, until: TimestampMs) {
        let mut writer = self.core().writer.lock();
        writer.recorded_min_ms = writer.recorded_min_ms.max(until.0);
    }

    /// Returns the time before which retention has dropped records, if any were after `cursor`.
    pub fn retained_since(&self, cursor: EventCursor) -> Option<TimestampMs> {
        self.core().dropped_since(cursor.segment, |_| true)
    }

    /// Visits the frames after `cursor` whose time is in `period`, within a budget. Blocking.
    pub fn scan_events(
        &self,
        cursor: EventCursor,
        period: &Range<i64>,
        visit: Visitor<'_>,
    ) -> Result<Scan, JournalError> {
        let (core, end) = (self.core(), self.events_end());
        let mut scan = Scan { next: cursor, ..Scan::default() };
        let mut visit_in_period = |frame: EventFrame<'_>| {
            let is_wanted = period.contains(&frame.recorded_at.0);
            if is_wanted { visit(frame) } else { ControlFlow::Continue(()) }
        };
        // Segments before that of `end` are complete. A later one could follow one that grew
        // during this scan.
        let numbers = cursor.segment..end.segment + 1;
        let has_events = |extent: &Extent| extent.has_events && extent.at_max >= period.start;
        for segment in core.segments_where(numbers, Order::OldestFirst, has_events) {
            let span = segment.span();
            if span.at_max < period.start || span.at_min >= period.end {
                continue;
            }
            let skipped = scan.unreadable;
            let flow = core.scan_segment(&segment, &mut scan, &mut visit_in_period)?;
            if scan.unreadable > skipped {
                core.await_repair(&super::JournalPart::Segment(segment.number))?;
            }
            if flow.is_break() {
                return Ok(Scan { is_end: scan.next >= end, ..scan });
            }
        }
        Ok(Scan { next: scan.next.max(end), is_end: true, ..scan })
    }
}

/// Returns the offsets in a segment from `cursor` to the end of its events, unless there are none.
pub(super) fn unread_range(segment: &Segment, cursor: EventCursor) -> Option<Range<u64>> {
    let start = cursor.max(EventCursor { segment: segment.number, offset: FILE_HEAD_BYTES as u64 });
    let range = start.offset..segment.events_end();
    (start.segment == segment.number && !range.is_empty()).then_some(range)
}

impl JournalCore {
    /// Returns the time before which records of some flows are gone, if any were in a segment from
    /// `first` on.
    pub(super) fn dropped_since(
        &self,
        first: u64,
        is_flow: impl Fn(&str) -> bool,
    ) -> Option<TimestampMs> {
        let oldest = self.segments.read().first().filter(|one| one.number > first.max(1)).cloned();
        let retention = self.retention();
        let expired = retention.expired.iter().filter(|(flow, it)| it.0 >= first && is_flow(flow));
        let times = expired.map(|(_, it)| it.1).chain(oldest.map(|oldest| oldest.span().at_min));
        Some(TimestampMs(times.max()?.min(self.now().0)))
    }

    /// Counts the events of a segment after `cursor`. A corrupted range counts as one.
    pub(super) fn count_events(&self, segment: &Segment, cursor: EventCursor) -> u64 {
        let (mut scan, mut count) = (Scan { next: cursor, ..Scan::default() }, 0);
        let mut add = |frame: EventFrame<'_>| {
            count += frame.events.len() as u64;
            ControlFlow::Continue(())
        };
        loop {
            match self.scan_segment(segment, &mut scan, &mut add) {
                Ok(ControlFlow::Break(())) => scan.bytes = 0,
                ended => return count + scan.unreadable + u64::from(ended.is_err()),
            }
        }
    }

    fn scan_segment(
        &self,
        segment: &Segment,
        scan: &mut Scan,
        visit: Visitor<'_>,
    ) -> Result<ControlFlow<()>, JournalError> {
        let Some(range) = unread_range(segment, scan.next) else {
            return Ok(ControlFlow::Continue(()));
        };
        scan.next = EventCursor { segment: segment.number, offset: range.start };
        if let Some(scanned) =
            segment.with_pack(|pack| self.scan_pack(pack, range.end, scan, visit))
        {
            return scanned;
        }
        while scan.next.offset < range.end {
            if scan.bytes >= SCAN_BYTES_MAX {
                return Ok(ControlFlow::Break(()));
            }
            let chunk = read_chunk(segment, scan.next.offset..range.end)?;
            scan.bytes += chunk.len() as u64;
            let start = scan.next.offset;
            if self.scan_chunk(&chunk, scan, visit).is_break() {
                return Ok(ControlFlow::Break(()));
            }
            if scan.next.offset == start {
                // The rest is shorter than a frame.
                scan.unreadable += u64::from(!scan.in_gap);
                scan.next.offset = range.end;
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn scan_pack(
        &self,
        pack: &Pack,
        end: u64,
        scan: &mut Scan,
        visit: Visitor<'_>,
    ) -> Result<ControlFlow<()>, JournalError> {
        let (table, start) = (pack.table()?, scan.next.offset);
        for block in table.iter().filter(|block| u64::from(block.end) > start) {
            if scan.next.offset >= end {
                break;
            } else if scan.bytes >= SCAN_BYTES_MAX {
                return Ok(ControlFlow::Break(()));
            }
            let mut parts = Vec::new();
            for part in [Part::Records, Part::Others] {
                match pack.frames(block, part) {
                    Err(JournalError::Corrupted { .. }) => scan.unreadable += 1,
                    frames => parts.push(frames?),
                }
            }
            let mut frames: Vec<_> = parts.iter().flat_map(|frames| frames.iter()).collect();
            frames.retain(|frame| (start..end).contains(&u64::from(frame.offsets.start)));
            frames.sort_by_key(|frame| frame.offsets.start);
            for frame in frames {
                scan.bytes += frame.payload.len() as u64;
                scan.next.offset = frame.offsets.end.into();
                if frame.kind & WITH_EVENTS != 0 {
                    match self.event_frame(frame.kind, &frame.payload).map(&mut *visit) {
                        Some(ControlFlow::Break(())) => return Ok(ControlFlow::Break(())),
                        visited => scan.unreadable += u64::from(visited.is_none()),
                    }
                }
            }
            scan.next.offset = end.min(block.end.into());
        }
        scan.next.offset = end;
        Ok(ControlFlow::Continue(()))
    }

    /// Visits the whole frames of a chunk, and moves the scan past them.
    fn scan_chunk(&self, mut chunk: &[u8], scan: &mut Scan, visit: Visitor<'_>) -> ControlFlow<()> {
        while chunk.len() >= HEADER_BYTES {
            let Some(header) = Header::read(chunk) else {
                scan.unreadable += u64::from(!scan.in_gap);
                scan.in_gap = true;
                scan.next.offset += 1;
                chunk = &chunk[1..];
                continue;
            };
            let Some((frame, rest)) = chunk.split_at_checked(HEADER_BYTES + header.length) else {
                break;
            };
            chunk = rest;
            scan.in_gap = false;
            scan.next.offset += frame.len() as u64;
            if header.kind & WITH_EVENTS != 0 {
                let payload = Some(&frame[HEADER_BYTES..]).filter(|payload| header.fits(payload));
                match payload.and_then(|payload| self.event_frame(header.kind, payload)) {
                    Some(frame) => visit(frame)?,
                    None => scan.unreadable += 1,
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn event_frame<'a>(&'a self, kind: u8, payload: &'a [u8]) -> Option<EventFrame<'a>> {
        let parts = Parts::split(kind, payload).ok()?;
        let events = self.tombstones.filter(parts.decode_events(&self.keys)?);
        Some(EventFrame { recorded_at: TimestampMs(parts.recorded_ms?), events, parts, core: self })
    }
}

/// Reads the start of a range, with at least its first frame.
pub(super) fn read_chunk(segment: &Segment, range: Range<u64>) -> Result<Vec<u8>, JournalError> {
    let read = |bytes: u64| {
        let mut chunk = vec![0; bytes.min(range.end - range.start) as usize];
        let result = segment.file().and_then(|file| file.read_exact_at(&mut chunk, range.start));
        result.map(|()| chunk).map_err(|error| JournalError::io(&segment.path, &error))
    };
    let chunk = read(CHUNK_BYTES)?;
    match Header::read(&chunk).map(|header| HEADER_BYTES + header.length) {
        Some(bytes) if bytes > chunk.len() => read(bytes as u64),
        _ => Ok(chunk),
    }
}
