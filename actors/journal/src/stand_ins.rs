//! Stand-ins: doubles whose first decisions are lost, although the live windows count those.
//!
//! Whatever rebuilds a window counts the stand-in instead. A frame marks it, and has its events for a
//! refill of Valkey. A backfill computes them from the record.

use std::iter::repeat_n;

use verdict_decisions::WindowEvent;

use super::head::WindowEventsHead;
use super::{DecisionId, Journal, JournalError, NewWindowEvent, StoredRecord};
use super::{content_hash, events};

/// The start of the bytes after the head of such a frame. The id of the lost decision follows.
const NOTE_TAG: &[u8] = b"stand-in";

fn frame_id(double: DecisionId) -> u128 {
    content_hash(&[NOTE_TAG, &double.0.to_le_bytes()].concat())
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

        let named: Vec<_> = (events.iter())
            .filter(|event| event.read.storage.in_valkey && !self.is_event_erased(event, recorded))
            .map(|event| {
                NewWindowEvent::of(self.series(&double.flow, &event.read, &event.key), event)
            })
            .collect();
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
