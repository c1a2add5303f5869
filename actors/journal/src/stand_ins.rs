//! Stand-ins: doubles whose first decisions are lost, although the live windows count those.
//!
//! Whatever rebuilds a window counts the stand-in instead. A frame marks it, and has its events for a
//! refill of Valkey. A backfill computes them from the record. The windows that already lack the lost
//! decision get the stand-in from a second frame.

use std::iter::repeat_n;

use verdict_decisions::WindowEvent;

use super::head::WindowEventsHead;
use super::{DecisionId, Journal, JournalError, NewWindowEvent, SeriesId, StoredRecord};
use super::{content_hash, events};

/// The start of the bytes after the head of such a frame. The id of the lost decision follows.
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
        let core = self.core();
        let id = frame_id(double.id);
        let recorded = double.written_at();

        let _turn = core.windows.frame_turn.lock();
        if core.has_window_events(id, false)? {
            return Ok(());
        }

        let mut named = self.name_events(double, events);
        named.retain(|event| event.read.storage.in_valkey);
        let events = core.window_events_of(&named);

        let head = WindowEventsHead {
            id,
            takes_out: false,
            received_ms: core.now().0,
            flow: double.flow.clone(),
            windows: events::encode_later(
                &core.keys,
                id,
                &events,
                repeat_n(recorded, events.len()),
            ),
        };
        let note = [NOTE_TAG, &lost.0.to_le_bytes()].concat();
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
        let named = self.name_events(double, events);
        self.append_window_events(id, &double.flow, double.written_at(), &named).map(drop)
    }

    /// Returns the series that [`Self::count_stand_in`] has counted. Blocking.
    ///
    /// # Errors
    /// An index or the frame cannot be read.
    pub fn series_of_stand_in(&self, id: DecisionId) -> Result<Vec<SeriesId>, JournalError> {
        Ok(self.window_events_once(count_id(id))?.unwrap_or_default())
    }

    pub(super) fn name_events<'a>(
        &self,
        double: &StoredRecord,
        events: &'a [WindowEvent],
    ) -> Vec<NewWindowEvent<'a>> {
        let series = |event: &WindowEvent| self.series(&double.flow, &event.read, &event.key);

        (events.iter())
            .filter(|event| !self.is_event_erased(event, double.written_at()))
            .map(|event| NewWindowEvent::of(series(event), event))
            .collect()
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
