//! The effects of imported events on windows: their order, their age and their corrections.

use parking_lot::MutexGuard;
use verdict_config::TimestampMs;
use verdict_journal::{Journal, JournalError, Place as Offset};
use verdict_supervision::clock;

use super::claims::ImportClaims;
use super::imported::FirstDecisions;
use super::ledger::Statement;
use super::{Backfill, tracker};

/// The calls for imports of history.
pub struct Imports<'a> {
    pub(crate) backfill: &'a Backfill,
}

impl<'a> Imports<'a> {
    /// Takes the lock that is held while imported events are stored, so that each is stored once. Blocking.
    pub fn lock(&self) -> MutexGuard<'a, FirstDecisions> {
        self.backfill.import_turn.lock()
    }

    /// Returns the ids that are being imported.
    pub fn claims(&self) -> &'a ImportClaims {
        &self.backfill.import_claims
    }

    /// Returns the time before which retention has dropped records of a flow, if it has. Blocking.
    pub fn expired_before(&self, flow: &str, inherited: &[Journal]) -> Option<TimestampMs> {
        // An inherited journal does not say when a flow began, so it counts if it has the flow at all.
        let with_flow = inherited.iter().filter(|old| tracker::last_record_ms(old, flow).is_some());
        let dropped = with_flow.filter_map(|old| old.dropped_after(flow, Offset::default()));

        dropped.chain(self.own_expired_before(flow)).max()
    }

    fn own_expired_before(&self, flow: &str) -> Option<TimestampMs> {
        let known = self.backfill.known.lock();
        let start = known.tracker.as_ref()?.ledger.flows.get(flow).copied().unwrap_or_default();
        self.backfill.journal.dropped_after(flow, start.offset)
    }

    /// Records the time of the oldest event of an import. Blocking.
    pub fn note_import(&self, flow: &str, oldest: TimestampMs) {
        if self.backfill.first_events.lower(flow, oldest)
            && let Some(tracker) = &mut self.backfill.known.lock().tracker
        {
            self.backfill.announce(tracker);
        }
    }

    /// Records that imports have completed the windows that count a flow. Blocking.
    pub fn state_complete(&self, flow: &str, from: TimestampMs) -> Result<(), JournalError> {
        let known = &mut *self.backfill.known.lock();
        let Some(tracker) = &mut known.tracker else { return Ok(()) };
        self.backfill.first_events.lower(flow, from);
        let statement = Statement { at_ms: clock::now().0, from_ms: from.0 };
        for counter in self.backfill.plan.read().counters.values().filter(|it| it.flow() == flow) {
            tracker.adopt(counter.id, statement);
        }
        let stored = tracker.try_store(&self.backfill.journal);
        self.backfill.announce(tracker);
        stored
    }

    /// Runs the correction of an imported event while no window starts or stops. Returns `None` during
    /// a backfill, which may or may not have counted the event. Blocking.
    pub fn correct<T>(
        &self,
        flow: &str,
        imported: TimestampMs,
        correct: impl FnOnce() -> T,
    ) -> Result<Option<T>, JournalError> {
        let known = &mut *self.backfill.known.lock();
        if let Some(tracker) = &mut known.tracker {
            let plan = self.backfill.plan.read();
            let mut of_flow = plan.counters.values().filter(|counter| counter.flow() == flow);
            if of_flow.any(|counter| tracker.next_gap(counter.id).is_some()) {
                return Ok(None);
            }
            tracker.ledger.miss_correction(flow, imported.0, clock::now().0);
            tracker.try_store(&self.backfill.journal)?;
        }
        Ok(Some(correct()))
    }
}
