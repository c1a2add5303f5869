//! The reading of a journal from a [`Cursor`], for cases, streams, labels and duplicates.
//!
//! The same cursor works in the journal, in its copy, and after an inheritance or a restore. If the
//! journal no longer has the row that the cursor names, the read begins before the first frame that
//! may be new. Items then come again, and none is skipped.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use verdict_config::time::DAY_MS;

use super::columns::{Columns, Row};
use super::event_part::Parts;
use super::frame::FILE_HEAD_BYTES;
use super::index::{OutcomeRow, WINDOW_EVENTS_BODY, is_reported};
use super::places::{PAGE_ROWS_MAX, PlacePage};
use super::segment::Segment;
use super::segment_tree::{Extent, Order};
use super::{CheckedEnd, Cursor, Journal, JournalError, JournalRole, Place, StoredOutcome};

/// The rows after which a read returns to its caller.
const ROWS_MAX: usize = 32 * PAGE_ROWS_MAX;

/// The items that a follower reads. A cursor is valid for one kind.
#[derive(Debug, Clone, Copy)]
pub enum Items<'a> {
    /// The records of some flows, without tests.
    Records(&'a [&'a str]),
    /// The outcomes that clients sent.
    Outcomes,
    /// The frames that change windows without a record. Some of them mark a duplicate decision.
    WindowEvents,
}

/// An item, as the index has it.
#[derive(Debug, Clone, Copy, Default)]
pub struct FollowedItem {
    /// The place of its frame.
    pub place: Place,
    /// The id of a record, or the target of an outcome.
    pub id: u128,
    /// The time of a record.
    pub at_ms: i64,
    /// The number of a record's outcome.
    pub outcome: u8,
}

/// The result of a read, apart from its items.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The cursor of the next read.
    pub next: Cursor,
    /// Whether the journal goes on.
    pub more: bool,
    /// Whether the journal has dropped or lost frames after the given cursor.
    pub has_gap: bool,
}

/// A row of the follower's index.
#[derive(Clone, Copy)]
struct Entry {
    mark: u32,
    /// `None` if the follower passes the row.
    item: Option<FollowedItem>,
}

/// One read of a journal.
struct Reading<'a> {
    journal: &'a Journal,
    items: Items<'a>,
    end: Place,
}

impl Journal {
    /// Passes the items between a cursor and `end` to `take`, until that returns `false` for an item
    /// that it leaves to the next read. `end` comes from [`Self::sync_to_end`]. Blocking.
    ///
    /// # Errors
    /// An index cannot be read, or `take` fails.
    pub fn follow<E: From<JournalError>>(
        &self,
        items: Items<'_>,
        (from, end): (Cursor, Place),
        take: &mut dyn FnMut(FollowedItem) -> Result<bool, E>,
    ) -> Result<Progress, E> {
        let is_copy = self.role() == JournalRole::Copy;
        let end = if is_copy { self.copied_end() } else { end };
        let is_ahead = from.place > end || self.core().has_holes;
        if is_copy && is_ahead && from != Cursor::END {
            // The owner or the heir will show whether the frames in between still exist.
            return Ok(Progress { next: from, ..Progress::default() });
        }
        // A repair may bring back items that this read would pass.
        let lacking = self.first_lacking(from.place);
        let end = lacking.map_or(end, |lacking| end.min(lacking));
        if lacking.is_some_and(|lacking| lacking <= from.place) {
            return Ok(Progress { next: from, ..Progress::default() });
        }
        let reading = Reading { journal: self, items, end };
        let mut progress = reading.resume(from)?;
        reading.read(&mut progress, take)?;
        Ok(progress)
    }

    /// Like [`Self::follow`], but returns a page of at most [`PAGE_ROWS_MAX`] items.
    pub(super) fn follow_page(
        &self,
        items: Items<'_>,
        from: Cursor,
    ) -> Result<(Vec<FollowedItem>, Progress), JournalError> {
        let mut page = Vec::new();
        let mut take = |item: FollowedItem| -> Result<bool, JournalError> {
            let has_room = page.len() < PAGE_ROWS_MAX;
            page.extend(has_room.then_some(item));
            Ok(has_room)
        };

        let progress = self.follow(items, (from, self.places().end), &mut take)?;
        Ok((page, progress))
    }

    /// Returns the value that [`Self::is_unchanged_before`] needs for a place. Blocking.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn checked_end(&self, end: Place) -> Result<CheckedEnd, JournalError> {
        let reading = Reading { journal: self, items: Items::Outcomes, end };
        Ok(CheckedEnd { end, last_row: reading.cursor_at(end)? })
    }

    /// Returns whether the journal still has the same outcomes and samples before an end, apart from
    /// retention. An unreadable index counts as a change. Blocking.
    #[must_use]
    pub fn is_unchanged_before(&self, checked: CheckedEnd) -> bool {
        let CheckedEnd { end, last_row } = checked;
        let reading = Reading { journal: self, items: Items::Outcomes, end: self.places().end };
        if end > reading.end || reading.continues(last_row) != Ok(true) {
            return false;
        }

        // If only records were lost, new rows may lie between the last row and the end.
        reading.cursor_at(end).is_ok_and(|found| found.mark == 0 || found.place <= last_row.place)
    }

    /// Reads an outcome that [`Self::follow`] has found; `None` if its unit is erased.
    ///
    /// # Errors
    /// [`JournalError::Corrupted`] if its frame is corrupted or gone, or the disk fails.
    pub fn reported_at(&self, place: Place) -> Result<Option<StoredOutcome>, JournalError> {
        let at = u64::from(place.offset());
        let corrupted = |detail: String| JournalError::corrupted(self.folder(), at, detail);
        let frame = self.frame_at(place)?;
        let (kind, payload) = frame.ok_or_else(|| corrupted("no outcome is there".to_owned()))?;
        let parts = Parts::split(kind, &payload).map_err(corrupted)?;
        self.core().read_outcome(&parts).map_err(corrupted)
    }

    /// Returns the time before which retention may have dropped the records of a flow.
    #[must_use]
    pub fn expired_before(&self, flow: &str) -> i64 {
        let core = self.core();
        let days = core.retention().policy.keep_days(flow, core.options.days_max);
        let by_age = core.now().0.saturating_sub(i64::from(days) * DAY_MS);
        core.dropped_since(0, |name| name == flow).map_or(by_age, |until| until.0.max(by_age))
    }

    /// Returns the end of what a copy has from its owner. Its active segment is not the owner's.
    fn copied_end(&self) -> Place {
        let segments = self.core().segments.read();
        let Some(last) = segments.iter().nth_back(1) else { return Place::default() };
        Place::new(last.number, u32::try_from(last.length()).unwrap_or(u32::MAX))
    }
}

impl Reading<'_> {
    /// Returns the first page of the follower's index in a range.
    fn entries(&self, range: &Range<Place>) -> Result<PlacePage<Entry>, JournalError> {
        let Items::Records(flows) = self.items else {
            let is_wanted = |row: &OutcomeRow| match self.items {
                Items::WindowEvents => row.body == WINDOW_EVENTS_BODY,
                _ => is_reported(row),
            };
            let entry = |row: OutcomeRow| Entry {
                mark: row.id.wrapping_add(row.body) as u32 | 1,
                item: is_wanted(&row)
                    .then(|| FollowedItem { id: row.target, ..FollowedItem::default() }),
            };
            return Ok(self.journal.outcome_rows(range)?.select(|row| Some(entry(row))));
        };
        let Some(segment) = self.journal.first_segment(range) else {
            return Ok(PlacePage { rows: Vec::new(), next: range.end });
        };
        let page = |columns: &Columns| {
            let flows: Vec<_> = flows.iter().filter_map(|flow| columns.number_of(flow)).collect();
            PlacePage::of(segment.number, &columns.rows, |row| row.offset, range).select(|row| {
                let Row { id, at_ms, outcome, .. } = row;
                let item = FollowedItem { place: Place::default(), id, at_ms, outcome };
                let is_wanted = flows.contains(&row.flow) && !row.test;
                Some(Entry { mark: id as u32 | 1, item: is_wanted.then_some(item) })
            })
        };
        self.journal.core().with_columns(&segment, page)
    }

    /// Moves a cursor directly after a row of a segment.
    fn pass(&self, cursor: &mut Cursor, segment: &Segment, (place, entry): (Place, Entry)) {
        let span = segment.span();
        let written_ms = span.at_max.max(span.id_max).min(self.journal.core().now().0);
        cursor.written_s = u32::try_from(written_ms / 1_000).unwrap_or(0);
        cursor.place = place.after();
        cursor.mark = entry.mark;
    }

    /// Returns a cursor that goes on from a place, and names the last row before it.
    fn cursor_at(&self, place: Place) -> Result<Cursor, JournalError> {
        let mut cursor = Cursor::at(place);
        for segment in self.journal.core().segments_until(place.segment()) {
            let start = Place::new(segment.number, 0);
            let mut range = start..place.min(Place::new(segment.number + 1, 0));
            let mut last = None;
            while !range.is_empty() {
                let page = match self.entries(&range) {
                    // Corrupted rows before the place must not hold up those after it.
                    Err(JournalError::Corrupted { .. }) => return Ok(cursor),
                    page => page?,
                };
                last = page.rows.last().copied().or(last);
                range.start = page.next;
            }
            if let Some(last) = last {
                self.pass(&mut cursor, &segment, last);
                break;
            }
            cursor.place = start;
        }
        Ok(cursor)
    }

    /// Returns whether the journal still has what it had before a cursor, apart from retention.
    fn continues(&self, cursor: Cursor) -> Result<bool, JournalError> {
        if cursor.place > self.end || cursor.mark == 0 {
            return Ok(cursor.place <= self.end);
        }
        let row = Place(cursor.place.0.saturating_sub(1))..cursor.place;
        let found = match self.entries(&row) {
            Err(JournalError::Corrupted { .. }) => return Ok(true),
            page => page?.rows.first().map(|(_, entry)| entry.mark),
        };
        let has_expired =
            || self.journal.core().dropped_since(cursor.place.segment(), |_| true).is_some();
        Ok(found.map_or_else(has_expired, |mark| mark == cursor.mark))
    }

    /// Returns the checksum of what retention has dropped of the flows, and the newest such segment.
    fn expiry(&self) -> (u32, u64) {
        let Items::Records(flows) = self.items else { return (0, 0) };
        let retention = self.journal.core().retention();
        let expired = flows.iter().filter_map(|flow| retention.expired.get(*flow));
        expired.fold((0_u32, 0_u64), |(sum, newest), (segment, until_ms)| {
            (sum.wrapping_add(*until_ms as u32), newest.max(*segment))
        })
    }

    /// Returns the cursor from which no item of this journal is skipped.
    fn resume(&self, from: Cursor) -> Result<Progress, JournalError> {
        let (expiry, expired_segment) = self.expiry();
        // Only the cursor of an older program has no checksum.
        let expiry = (expiry << 1) | 1;
        let has_expired = from.expiry != 0 && from.expiry != expiry;
        let mut has_gap = has_expired && expired_segment >= u64::from(from.reached);
        let mut next = from;
        if from == Cursor::END || from == Cursor::default() {
            let start = self.journal.places().start;
            next = self.cursor_at(from.place.max(start).min(self.end))?;
        } else if !self.continues(from)? {
            let mut start = Place::new(from.place.min(self.end).segment(), 0);
            if from.written_s > 0 {
                start = start.min(self.journal.place_before(i64::from(from.written_s) * 1_000));
            }
            next = self.cursor_at(start)?;
            // Older programs took the empty segment after a copy for its end, and nothing is lost.
            has_gap |= from.mark != 0 || from.place.offset() as usize > FILE_HEAD_BYTES;
        } else if from.mark == 0 {
            next = Cursor { reached: from.reached, ..self.cursor_at(from.place)? };
        }
        Ok(Progress { next: Cursor { expiry, ..next }, more: false, has_gap })
    }

    /// Returns whether the segments from `first` up to the present one had items of the follower.
    fn has_lost(&self, first: u64, present: u64) -> bool {
        let core = self.journal.core();
        // Retention also drops a later segment if it has only flows with fewer days.
        let is_expired = || core.retention().expired.values().any(|(last, _)| *last >= first);
        first < present && (present == core.oldest() || !is_expired())
    }

    fn read<E: From<JournalError>>(
        &self,
        progress: &mut Progress,
        take: &mut dyn FnMut(FollowedItem) -> Result<bool, E>,
    ) -> Result<(), E> {
        let Progress { next, more, has_gap } = progress;
        let (mut range, mut rows) = (next.place..self.end, 0);
        let mut expected = u64::from(next.reached).max(1);
        while let Some(segment) = self.journal.first_segment(&range) {
            *has_gap |= self.has_lost(expected, segment.number);
            expected = expected.max(segment.number + 1);
            let is_passed = segment.number < u64::from(next.reached);
            next.reached = next.reached.max(segment.number as u32);
            let page = match self.entries(&range) {
                Err(JournalError::Corrupted { .. }) if is_passed => {
                    PlacePage { rows: Vec::new(), next: Place::new(segment.number + 1, 0) }
                }
                page => page?,
            };
            let mut last = None;
            for (place, entry) in page.rows {
                let item = entry.item.map(|item| FollowedItem { place, ..item });
                *more = rows == ROWS_MAX || !item.map_or(Ok(true), &mut *take)?;
                if *more {
                    break;
                }
                last = Some((place, entry));
                rows += 1;
            }
            if let Some(last) = last {
                self.pass(next, &segment, last);
            }
            if *more {
                break;
            }
            range.start = self.skip_empty(page.next, next.reached.into());
        }
        Ok(())
    }

    /// Moves a place past segments without rows. A cursor stays at its last row, so each read would
    /// pass them again. It stops at `reached`, from which a missing segment is a gap.
    fn skip_empty(&self, place: Place, reached: u64) -> Place {
        if matches!(self.items, Items::Records(_)) {
            return place;
        }

        let has_rows = |extent: &Extent| extent.has_outcomes;
        let segments = self.journal.core().segments.read();
        let found = segments.tree.find(place.segment()..=reached, Order::OldestFirst, &has_rows);
        place.max(Place::new(found.unwrap_or(reached), 0))
    }
}
