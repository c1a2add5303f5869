//! The events of decisions and labels that were sent again, after a node had counted and lost them.
//!
//! A window that was rolled back to still has the lost count, and must not get the resend. Valkey can
//! lose that count at any time, so a refill needs the resend in a frame.

use std::slice;

use verdict_config::TimestampMs;
use verdict_decisions::{DecisionRecord, WindowEvent};
use verdict_journal::{DecisionId, Place, SeriesId, StoredRecord, content_hash};

use super::Scan;
use crate::error::RuntimeError;
use crate::windows::filling::inherited::Selection;
use crate::windows::filling::ledger::WindowId;
use crate::windows::filling::lost_counts::{LostCounts, LostFrame};
use crate::windows::labels::LabelEvents;

/// A stand-in or a resent label.
struct Resend {
    id: u128,
    recorded: TimestampMs,
    lost: LostFrame,
    /// The series that a refill already finds in a frame.
    framed: Vec<SeriesId>,
}

impl Resend {
    fn refill_id(&self, window: WindowId) -> u128 {
        content_hash(&[b"refill", &self.id.to_le_bytes()[..], &window.to_le_bytes()].concat())
    }
}

impl Scan<'_> {
    /// Adds a stand-in to the windows that have neither it nor its lost decision.
    pub(super) fn add_stand_in(
        &mut self,
        place: Place,
        stored: &StoredRecord,
        record: &DecisionRecord,
        lost: DecisionId,
    ) -> Result<(), RuntimeError> {
        let own = self.own;
        let mut counted = own.series_of_stand_in(stored.id)?;
        if self.job.selection() != Selection::All {
            counted.extend(self.journal.series_of_stand_in(stored.id)?);
        }

        let readers = self.job.readers.iter();
        let mut events: Vec<_> = readers.flat_map(|reader| reader.window_events(record)).collect();
        events
            .retain(|event| !counted.contains(&own.series(&stored.flow, &event.read, &event.key)));

        let resend = Resend {
            id: stored.id.0,
            recorded: stored.written_at(),
            lost: LostFrame::of_decision(lost),
            framed: self.journal.refill_series_of_stand_in(stored.id)?,
        };
        let events = self.without_lost(&resend, events)?;

        self.add_events(place, stored.written_at(), &Vec::new().into(), |_| events.clone());
        Ok(())
    }

    /// Returns a label's events, without those that another node has counted and lost.
    pub(super) fn label_without_lost(
        &self,
        label: &LabelEvents,
        recorded: TimestampMs,
    ) -> Result<Vec<WindowEvent>, RuntimeError> {
        let writer = u64::from(self.journal.id().node());
        let first = label.announcement(self.own, &self.job.flow);
        let Some(first) = first.filter(|first| first.origin != writer) else {
            return Ok(label.events.clone());
        };
        if self.job.selection() != Selection::Uncounted {
            return Ok(label.events.clone());
        }

        let mut framed = self.own.window_events_once(label.once)?.unwrap_or_default();
        framed.extend(self.journal.window_events_once(label.once)?.unwrap_or_default());

        let at = DecisionId(first.decision).at();
        let lost = LostFrame { id: label.once, node: first.origin, at, is_label: true };
        let resend = Resend { id: label.once, recorded, lost, framed };
        self.without_lost(&resend, label.events.clone())
    }

    /// Removes the events whose windows have the lost count.
    fn without_lost(
        &self,
        resend: &Resend,
        mut events: Vec<WindowEvent>,
    ) -> Result<Vec<WindowEvent>, RuntimeError> {
        let job = self.job;
        let lost = LostCounts::read(self.own, &job.departures, resend.lost.node);

        for counter in &job.counters {
            let in_valkey = counter.read.storage.in_valkey;
            let Some(event) = events.iter().find(|event| event.read == counter.read) else {
                continue;
            };

            if lost.are_in(counter.id, in_valkey) == Some(true)
                && (!in_valkey || self.keep_for_refill(resend, counter.id, event)?)
            {
                events.retain(|event| event.read != counter.read);
            }
        }
        Ok(events)
    }

    /// Stores an event for refills. Returns `false` if Valkey needs it now instead.
    fn keep_for_refill(
        &self,
        resend: &Resend,
        window: WindowId,
        event: &WindowEvent,
    ) -> Result<bool, RuntimeError> {
        let flow = &self.job.flow;
        let id = resend.refill_id(window);
        let series = self.own.series(flow, &event.read, &event.key);
        let Some(valkey) = self.sources.claims else { return Ok(true) };

        // A step that a crash has interrupted may have written the frame.
        let has_frame = resend.framed.contains(&series)
            || self.own.window_events_once(id)?.is_some()
            || self.journal.window_events_once(id)?.is_some();
        if has_frame {
            return Ok(true);
        }

        let evidence =
            valkey.find_lost(series, resend.lost).ok_or(RuntimeError::WindowsUnavailable)?;
        if self.sources.filling.lacks_in_valkey(flow, window, resend.lost, &evidence) {
            return Ok(false);
        }

        let named = self.own.name_events(flow, resend.recorded, slice::from_ref(event));
        self.own.append_for_refill(id, flow, resend.recorded, resend.lost.at, &named)?;
        Ok(true)
    }
}
