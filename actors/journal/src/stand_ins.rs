//! Stand-ins: doubles whose first decisions are lost, although the live windows count those.
//!
//! Whatever rebuilds a window counts the stand-in instead. A frame marks it, and has its events for a
//! refill of Valkey. A backfill computes them from the record. The windows that already lack the lost
//! decision get the stand-in from a second frame.

use std::iter::repeat_n;

use verdict_config::TimestampMs;
use verdict_decisions::WindowEvent;

use super::head::WindowEventsHead;
use super::{DecisionId, Journal, JournalError, NewWindowEvent, SeriesId, StoredRecord};
use super::{content_hash, events};

/// The start of the bytes after the head of such a frame. An id with the lost frame's time follows.
const NOTE_TAG: &[u8] = b"stand-in";

fn frame_id(double: DecisionId) -> u128 {
    content_hash(&[NOTE_TAG, &double.0.to_le_bytes()].concat())
}

fn count_id(double: DecisionId) -> u128 {
    content_hash(&frame_id(double).to_le_bytes())
}

/// Returns the lost decision that the bytes after a head name; `None` for any other frame.
pub(super) fn lost_decision(rest: &[u8]) -> Option<DecisionId> {
    let id = rest.strip_prefix(NOTE_TAG)?.try_into().ok()?;
    Some(DecisionId(u128::from_le_bytes(id)))
}

impl Journal {
    /// Makes a double with these events a stand-in, once. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append`], or an unreadable index.
    pub fn mark_stand_in(
        &self,
        double: &StoredRecord,
        events: &[WindowEvent],
    ) -> Result<(), JournalError> {
        let Some(lost) = self.first_of_double(double.id)? else { return Ok(()) };

        let named = self.name_events(&double.flow, double.written_at(), events);
        self.append_for_refill(
            frame_id(double.id),
            &double.flow,
            double.written_at(),
            lost.at(),
            &named,
        )
    }

    /// Stores events that Valkey has from a lost frame, once for an id. Only a refill that reaches back
    /// to `lost_at` sends them. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append`], or an unreadable index.
    pub fn append_for_refill(
        &self,
        id: u128,
        flow: &str,
        recorded: TimestampMs,
        lost_at: TimestampMs,
        events: &[NewWindowEvent<'_>],
    ) -> Result<(), JournalError> {
        let core = self.core();
        let _turn = core.windows.frame_turn.lock();
        if core.has_window_events(id, false)? {
            return Ok(());
        }

        let mut events = core.window_events_of(events);
        events.retain(|event| event.in_valkey);

        let times = repeat_n(recorded, events.len());
        let head = WindowEventsHead {
            id,
            takes_out: false,
            received_ms: core.now().0,
            flow: flow.to_owned(),
            windows: events::encode_later(&core.keys, id, &events, times),
        };
        let note = [NOTE_TAG, &DecisionId::new(lost_at, 0, 0).0.to_le_bytes()].concat();
        core.write_window_events(&head, &note, || {}).map(drop)
    }

    /// Counts events of a double whose lost decision their windows lack, once. Blocking.
    ///
    /// # Errors
    /// The errors of [`Self::append_window_events`].
    pub fn count_stand_in(
        &self,
        double: &StoredRecord,
        events: &[WindowEvent],
    ) -> Result<(), JournalError> {
        if events.is_empty() {
            return Ok(());
        }

        let id = count_id(double.id);
        let named = self.name_events(&double.flow, double.written_at(), events);
        self.append_window_events(id, &double.flow, double.written_at(), &named).map(drop)
    }

    /// Returns the series that [`Self::count_stand_in`] has counted. Blocking.
    ///
    /// # Errors
    /// An index or the frame cannot be read.
    pub fn series_of_stand_in(&self, id: DecisionId) -> Result<Vec<SeriesId>, JournalError> {
        Ok(self.window_events_once(count_id(id))?.unwrap_or_default())
    }

    /// Returns the series that [`Self::mark_stand_in`] has stored for a refill. Blocking.
    ///
    /// # Errors
    /// An index or the frame cannot be read.
    pub fn refill_series_of_stand_in(&self, id: DecisionId) -> Result<Vec<SeriesId>, JournalError> {
        Ok(self.window_events_once(frame_id(id))?.unwrap_or_default())
    }

    /// Returns the lost decision for which a record stands in. Blocking.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn stands_in_for(&self, id: DecisionId) -> Result<Option<DecisionId>, JournalError> {
        if !self.core().has_window_events(frame_id(id), false)? {
            return Ok(None);
        }
        self.first_of_double(id)
    }
}
