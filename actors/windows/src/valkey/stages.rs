//! The plan of a refill: what it skips, and the stages that restore short windows first. It is pure.

use std::ops::Range;

use verdict_config::time::DAY_MS;
use verdict_journal::{Place as Offset, ValkeyExtent};
use verdict_rules::window::past_needed_ms;

use super::cursor::{Cursor, Gap};
use crate::backfill::ValkeyWindows;

/// The fewest bytes of the journal that a stage must put off. Fewer take only a moment.
const DEFERRED_BYTES_MIN: u64 = 1 << 20;
/// A reserve for the rounding of buckets, and for frames that are written during the planning.
const RESERVE_MS: i64 = 1_000;

#[derive(Debug, Clone, Copy)]
struct Stage {
    after_ms: i64,
    /// The offset before which all frames are older.
    offset: u64,
}

pub(super) struct Plan {
    extent: ValkeyExtent,
    /// The offset before which all entries have expired.
    needed_from: u64,
    /// The shortest first, and without the last stage, which takes all that is left.
    stages: Vec<Stage>,
}

impl Plan {
    pub fn new(extent: ValkeyExtent, windows: &ValkeyWindows, now_ms: i64) -> Self {
        let mut plan = Self { extent, needed_from: 0, stages: Vec::new() };
        let start_of = |window_ms: u64| now_ms.saturating_sub_unsigned(past_needed_ms(window_ms));

        if let Some(longest_ms) = windows.longest_ms {
            let grace_ms = longest_ms.cast_signed().min(DAY_MS);
            plan.needed_from = plan.stage_from(start_of(longest_ms) - grace_ms - RESERVE_MS).offset;
        }

        // After a step of the clock, all new entries would wait for the gap.
        if plan.newest_ms() > now_ms + RESERVE_MS {
            return plan;
        }

        // Each stage reads at most half as much as the next, so all read at most twice the last.
        let mut next = plan.needed_from;
        for window_ms in windows.counting_ms.iter().rev() {
            let stage = plan.stage_from(start_of(*window_ms));
            if plan.is_worthwhile(stage, next) {
                next = stage.offset;
                plan.stages.insert(0, stage);
            }
        }
        plan
    }

    fn newest_ms(&self) -> i64 {
        self.extent.segments.last().map_or(i64::MIN, |segment| segment.newest_ms)
    }

    /// Returns the stage that has all events after a time.
    fn stage_from(&self, events_ms: i64) -> Stage {
        let extent = &self.extent;
        let reaches_earlier_process =
            extent.opened_ms.is_some_and(|at_ms| at_ms + extent.ahead_ms_max > events_ms);
        let ahead_ms = if reaches_earlier_process { extent.ahead_ms_max } else { extent.ahead_ms };
        let after_ms = events_ms - ahead_ms.max(extent.ahead_ms);

        let first = extent.segments.iter().find(|segment| segment.newest_ms > after_ms);
        let offset = first.map_or(extent.end, |segment| Offset::new(segment.number, 0));
        Stage { after_ms, offset: offset.0 }
    }

    /// Returns the newest time of an event that was received by a time.
    fn events_ms(&self, received_ms: i64) -> i64 {
        let extent = &self.extent;
        let earlier = extent.opened_ms.map(|at_ms| at_ms.min(received_ms) + extent.ahead_ms_max);
        (received_ms + extent.ahead_ms).max(earlier.unwrap_or(i64::MIN))
    }

    /// Returns the bytes of the journal before an offset.
    fn position(&self, offset: u64) -> u64 {
        let offset = Offset(offset).min(self.extent.end);
        let segments = &self.extent.segments;
        match segments.get(segments.partition_point(|one| one.number < offset.segment())) {
            Some(one) if one.number == offset.segment() => {
                one.bytes_before + u64::from(offset.offset())
            }
            Some(later) => later.bytes_before,
            None => 0,
        }
    }

    pub fn bytes_in(&self, range: Range<u64>) -> u64 {
        self.position(range.end).saturating_sub(self.position(range.start))
    }

    fn is_worthwhile(&self, stage: Stage, start: u64) -> bool {
        let own_bytes = self.bytes_in(stage.offset..self.extent.end.0);
        self.bytes_in(start..stage.offset) >= own_bytes.max(DEFERRED_BYTES_MIN)
    }

    /// Returns the gap of the entries in a range that were received by a time, at its first stage.
    fn gap(&self, Range { start, end }: Range<u64>, received_ms: i64) -> Gap {
        let last = Stage { after_ms: i64::MIN, offset: start.max(self.needed_from) };
        let is_next =
            |stage: &Stage| stage.after_ms < received_ms && self.is_worthwhile(*stage, last.offset);
        let stage = self.stages.iter().copied().find(is_next).unwrap_or(last);

        Gap {
            start,
            end,
            received_ms,
            events_ms: self.events_ms(received_ms),
            stage_after_ms: stage.after_ms,
            stage_offset: stage.offset.min(end),
        }
    }

    fn after_stage(&self, gap: &Gap) -> Option<Gap> {
        (gap.stage_after_ms != i64::MIN).then(|| self.gap(gap.start..gap.end, gap.stage_after_ms))
    }

    /// Returns the next cursor if a lane can move on without entries: it skips, opens a gap, or ends
    /// a stage. The outbox has the entries from `floor` on.
    pub fn jump(&self, cursor: Cursor, floor: u64) -> Option<Cursor> {
        if let Some(gap) = cursor.gap {
            let has_ended = gap.stage_offset >= gap.end;
            return has_ended.then(|| Cursor { gap: self.after_stage(&gap), ..cursor });
        }

        let end = floor.min(self.extent.end.0);
        if cursor.offset < self.needed_from.min(end) {
            return Some(Cursor { offset: self.needed_from.min(end), ..cursor });
        }

        let has_stage = self.stages.iter().any(|stage| self.is_worthwhile(*stage, cursor.offset));
        let is_long = self.bytes_in(cursor.offset..end) >= DEFERRED_BYTES_MIN;
        (has_stage && is_long && cursor.entries_end.is_some()).then(|| Cursor {
            offset: end,
            entries_end: Some(end),
            gap: Some(self.gap(cursor.offset..end, self.newest_ms())),
            ..cursor
        })
    }

    /// Returns the bytes of the journal that a lane still needs to be read.
    pub fn bytes_left(&self, cursor: &Cursor, floor: u64) -> u64 {
        let stages = std::iter::successors(cursor.gap, |gap| self.after_stage(gap));
        let of_stages: u64 = stages.map(|gap| self.bytes_in(gap.stage_offset..gap.end)).sum();
        of_stages + self.bytes_in(cursor.offset.max(self.needed_from)..floor)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use verdict_config::TimestampMs;
    use verdict_journal::ValkeySegment;
    use verdict_rules::window::{WindowMeasure, WindowSpan};
    use verdict_windows::Event;
    use verdict_windows::valkey::{Entry, Placed, Source};

    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    /// The journal has one segment for each hour.
    const HOURS: u64 = 1_000;
    const NOW_MS: i64 = HOURS.cast_signed() * HOUR_MS;

    fn offset(hour: u64) -> u64 {
        Offset::new(hour, 0).0
    }

    fn plan(window_hours: &[u64]) -> Plan {
        let segment = |number: u64| ValkeySegment {
            number,
            bytes_before: number << 20,
            newest_ms: number.cast_signed() * HOUR_MS,
        };
        let extent = ValkeyExtent {
            segments: (1..=HOURS).map(segment).collect(),
            end: Offset::new(HOURS, 9),
            oldest_ms: 0,
            ahead_ms: 0,
            ahead_ms_max: 300_000,
            opened_ms: Some(NOW_MS),
        };
        let counting_ms: Vec<u64> = window_hours.iter().map(|hours| hours * 3_600_000).collect();
        let windows = ValkeyWindows { longest_ms: counting_ms.last().copied(), counting_ms };
        Plan::new(extent, &windows, NOW_MS)
    }

    /// Returns an entry in the segment of `hour`. A removal has the earlier hour of its addition.
    fn entry(hour: u64, received_hour: u64) -> Placed {
        let received_ms = received_hour.cast_signed() * HOUR_MS;
        let event = Event {
            series: 1,
            span: WindowSpan::delayed(3_600_000, 0).unwrap(),
            measure: WindowMeasure::Events,
            at: TimestampMs(received_ms),
            value: None,
            settled: None,
            in_valkey: true,
        };
        let (key, entry) = Entry::of_frame(Source::new(1, None, received_ms), &[event]).remove(0);
        Placed { place: offset(hour), key, entry: Arc::new(entry) }
    }

    #[test]
    fn a_released_cursor_skips_what_has_expired_and_gets_no_gap() {
        let plan = plan(&[1, 8]);
        let skipped = plan.jump(Cursor::default(), u64::MAX).unwrap();

        // Nine hours of buckets, and eight of grace.
        assert_eq!(skipped.offset, offset(HOURS - 17));
        assert_eq!(plan.jump(skipped, u64::MAX), None);
    }

    #[test]
    fn stages_send_each_entry_once_with_short_windows_first_and_removals_last() {
        let plan = plan(&[1, 24, 2_000]);
        let floor = plan.extent.end.0;
        let mut journal: Vec<Placed> = (1..=HOURS).map(|hour| entry(hour, hour)).collect();
        let empty = Cursor { offset: offset(1), entries_end: Some(0), ..Cursor::default() };
        let mut cursor = plan.jump(empty, floor).unwrap();

        // A new payment goes at once, and the removal of an old one waits.
        let mut sent = vec![entry(HOURS + 1, HOURS + 1), entry(HOURS + 2, 5)];
        journal.extend(sent.clone());
        cursor.advance(&mut sent, offset(HOURS + 3));

        let mut sent_by_stage = Vec::new();
        while let Some(gap) = cursor.gap {
            let is_sent = |one: &&Placed| sent.iter().any(|known| known.place == one.place);
            let mut missing = journal.iter().filter(|one| !is_sent(one));
            assert!(missing.all(|one| one.entry.source.received_ms + 300_000 <= gap.events_ms));
            assert!(journal.iter().all(|one| gap.contains(one) != is_sent(&one)));

            let range = gap.stage_offset..gap.stage_offset + offset(100);
            let mut page = journal.clone();
            page.retain(|one| range.contains(&one.place));
            cursor.advance_stage(&mut page, range.end);
            sent.extend(page);

            if let Some(next) = plan.jump(cursor, floor) {
                sent_by_stage.push(sent.len());
                cursor = next;
            }
        }

        assert_eq!(sent_by_stage, [3, 29, journal.len()]);
        assert_eq!(sent.last().unwrap().place, offset(HOURS + 2));
        assert_eq!(plan.bytes_left(&cursor, floor), 0);
    }
}
