//! Doubles: the later decisions of requests that two nodes have decided.
//!
//! The frame that takes a double out of the windows also marks it for every reader, in copies too.

use std::collections::BTreeSet;
use std::ops::Range;

use verdict_config::time::HOUR_MS;

use super::core::JournalCore;
use super::head::{WindowEventsHead, read_head, window_events_key};
use super::index::WINDOW_EVENTS_BODY;
use super::places::PlacePage;
use super::{Cursor, DecisionId, Items, Journal, JournalError, OutcomeTarget, Place, Progress};

/// A double, and its first decision if the frame names that.
type Double = (DecisionId, Option<DecisionId>);

impl JournalCore {
    /// Returns the first decision that another node has announced for the request of a record.
    pub fn announced_first(&self, id: DecisionId) -> Option<DecisionId> {
        let open = self.decode(&self.get(id).ok()??)?.open;
        let request = self.shared_request(&open.flow, &open.request.as_ref()?.request_id)?;
        let first = self.windows.store.first_decision(request, id.at())?;
        Some(DecisionId(first.decision))
    }
}

impl Journal {
    /// Returns the time within which two decisions with one request id belong to one request, in
    /// milliseconds.
    #[must_use]
    pub fn request_known_ms(&self) -> i64 {
        i64::from(self.core().options.request_hours) * HOUR_MS
    }

    /// Returns whether counts leave a record out, because another node decided its request first.
    /// Blocking.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn is_double(&self, id: DecisionId) -> Result<bool, JournalError> {
        // In this order, a double that gets its frame meanwhile is found.
        if self.windows().is_waiting_double(id.0) {
            return Ok(true);
        }
        Ok(self.is_taken_out(id)? && self.is_replaced(id, self.first_of_double(id)?)?)
    }

    /// Returns whether the first decision stands for a double. An older program named none, so the
    /// outcomes of its doubles would label nothing.
    fn is_replaced(&self, id: DecisionId, first: Option<DecisionId>) -> Result<bool, JournalError> {
        Ok(first.is_some() || self.outcomes_of(OutcomeTarget::Decision(id))?.is_empty())
    }

    /// Returns the decision that counts in place of a double. Returns `None` for any other record,
    /// and for a double that an older program has marked. Blocking.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn first_of_double(&self, id: DecisionId) -> Result<Option<DecisionId>, JournalError> {
        if self.windows().is_waiting_double(id.0) {
            return Ok(self.core().announced_first(id));
        }
        let key = window_events_key(id.0, true);
        let Some((segment, row)) = self.core().find_outcome(key)? else { return Ok(None) };
        let double = self.double_at(Place::new(segment.number, row.offset))?;
        Ok(double.and_then(|(_, first)| first))
    }

    /// Adds the ids of the doubles that the frames of a range mark.
    pub(super) fn add_doubles(
        &self,
        mut range: Range<Place>,
        doubles: &mut BTreeSet<u128>,
    ) -> Result<(), JournalError> {
        while !range.is_empty() {
            let page = self.doubles_in(&range)?;
            for (_, (id, first)) in page.rows {
                if self.is_replaced(id, first)? {
                    doubles.insert(id.0);
                }
            }
            range.start = page.next;
        }
        Ok(())
    }

    /// Returns a page of the doubles that the frames after a cursor mark. Blocking.
    ///
    /// # Errors
    /// An index or a frame cannot be read.
    pub fn doubles_after(&self, from: Cursor) -> Result<(Vec<Double>, Progress), JournalError> {
        let (items, progress) = self.follow_page(Items::WindowEvents, from)?;

        let mut doubles = Vec::new();
        for item in items {
            doubles.extend(self.double_at(item.place)?);
        }

        Ok((doubles, progress))
    }

    /// Returns the first page of the doubles that the frames of a range mark.
    fn doubles_in(&self, range: &Range<Place>) -> Result<PlacePage<Double>, JournalError> {
        let page = self.outcome_rows(range)?;
        let mut rows = Vec::new();
        for (place, _) in page.rows.into_iter().filter(|(_, row)| row.body == WINDOW_EVENTS_BODY) {
            rows.extend(self.double_at(place)?.map(|double| (place, double)));
        }
        Ok(PlacePage { rows, next: page.next })
    }

    /// Returns the double that a frame of window events marks, with its first decision.
    fn double_at(&self, place: Place) -> Result<Option<Double>, JournalError> {
        let Some((_, payload)) = self.frame_at(place)? else { return Ok(None) };
        let Ok((head, rest)) = read_head::<WindowEventsHead>(&payload) else { return Ok(None) };
        let first = rest.first_chunk::<16>().map(|bytes| DecisionId(u128::from_le_bytes(*bytes)));
        Ok(head.takes_out.then_some((DecisionId(head.id), first)))
    }
}
