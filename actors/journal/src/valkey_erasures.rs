//! The erasures that a refill of Valkey reads ahead, so that it sends no erased event. Such an event
//! could share a bucket with the unit's new events before its erasure arrives.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use verdict_windows::UnitTag;
use verdict_windows::valkey::{Key, Placed};

use super::head::{WindowEventsHead, read_head};
use super::index::WINDOW_EVENTS_BODY;
use super::segment_tree::{Extent, Order};
use super::windows::ERASURE_FLOW;
use super::{Journal, JournalError, JournalId, Place};

/// The erasures in the newest part of some journals. It grows as their tombstones do.
#[derive(Debug, Default)]
pub struct ValkeyErasures {
    ordered_ms: HashMap<Key, i64>,
    scanned: BTreeMap<JournalId, Range<Place>>,
}

impl ValkeyErasures {
    /// Returns whether an entry has erased events.
    #[must_use]
    pub fn covers(&self, placed: &Placed) -> bool {
        let ordered_ms = self.ordered_ms.get(&placed.key.unit()).copied();
        !placed.entry.is_erasure() && Some(placed.entry.source.recorded_ms()) <= ordered_ms
    }

    /// Reads the new frames of a journal, and one older segment. Returns whether it then has all
    /// erasures from a time on. Blocking.
    ///
    /// # Errors
    /// The disk or the archive fails.
    pub fn read_back(&mut self, journal: &Journal, since_ms: i64) -> Result<bool, JournalError> {
        let end = journal.places().end;
        let active = Place::new(end.segment(), 0);
        let mut scanned = self.scanned.get(&journal.id()).cloned().unwrap_or(active..active);
        self.read(journal, scanned.end..end)?;
        scanned.end = end;

        let numbers = 0..scanned.start.segment();
        let is_recent = |extent: &Extent| extent.at_max >= since_ms;
        let older = journal.core().segments_where(numbers, Order::NewestFirst, is_recent).next();
        if let Some(segment) = &older {
            let start = Place::new(segment.number, 0);
            self.read(journal, start..scanned.start)?;
            scanned.start = start;
        }

        self.scanned.insert(journal.id(), scanned);
        Ok(older.is_none())
    }

    fn read(&mut self, journal: &Journal, mut range: Range<Place>) -> Result<(), JournalError> {
        while !range.is_empty() {
            range.start = match self.read_page(journal, &range) {
                // The refill records that loss when it reaches the segment.
                Err(JournalError::Corrupted { .. }) => Place::new(range.start.segment() + 1, 0),
                next => next?,
            };
        }
        Ok(())
    }

    /// Returns the start of the next page.
    fn read_page(
        &mut self,
        journal: &Journal,
        range: &Range<Place>,
    ) -> Result<Place, JournalError> {
        let page = journal.outcome_rows(range)?;
        for (place, _) in page.rows.iter().filter(|(_, row)| row.body == WINDOW_EVENTS_BODY) {
            if let Some((_, payload)) = journal.frame_at(*place)?
                && let Ok((head, _)) = read_head::<WindowEventsHead>(&payload)
                && head.flow == ERASURE_FLOW
            {
                let unit = Key::of_unit(UnitTag::of(head.id));
                let latest_ms = self.ordered_ms.entry(unit).or_default();
                *latest_ms = (head.id as i64).max(*latest_ms);
            }
        }
        Ok(page.next)
    }
}

impl Journal {
    /// Returns whether any erasure can cover what this journal received at a time.
    #[must_use]
    pub fn may_have_erased(&self, received_ms: i64) -> bool {
        self.core().tombstones.may_cover(received_ms)
    }
}
