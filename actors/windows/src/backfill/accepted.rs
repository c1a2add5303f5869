//! The end of the marks that lost records cause, after their repair or an accepted loss.

use std::sync::atomic::Ordering;

use verdict_config::TimestampMs;
use verdict_journal::{Journal, JournalId, Place as Offset};
use verdict_supervision::clock;

use super::coverage::{self, Note, coverage_of};
use super::ledger::{Cause, Entry, Loss};
use super::tracker::Tracker;
use super::{Backfill, Recovery};

/// What this node's windows lack because its state folder was restored, old or lost.
#[derive(Debug, Clone, Copy, Default)]
pub struct LostEvents {
    /// The time until which events are lost, unless that is accepted.
    pub until_ms: Option<i64>,
    /// Whether a window is still partial for that reason.
    pub is_marked: bool,
    /// The time until which losses are accepted.
    pub accepted_ms: Option<i64>,
    /// When this node last lost a journal that another member counts again.
    pub recounted_ms: Option<i64>,
}

/// Returns the expired records before an accepted loss. A cursor has only its newest loss, which hid them.
fn hidden_loss(journal: &Journal, entry: &Entry, until_ms: i64) -> Option<Loss> {
    let dropped = journal.dropped_after(entry.flow.as_deref()?, Offset::default())?;
    Some(Loss { until_ms: dropped.0.min(until_ms), cause: Cause::Retention })
}

impl Backfill {
    /// Returns `None` without a window key. Blocking.
    fn lost_events(&self) -> Option<LostEvents> {
        let known = self.known.lock();
        let tracker = known.tracker.as_ref()?;
        let accepted_ms = tracker.ledger.accepted_ms;
        let until_ms = self.lost_until_ms().filter(|until_ms| Some(*until_ms) > accepted_ms);

        let note = Note::Recounts.id(self.journal.id().node().into(), 0);
        let roster = self.peers.roster();
        let recounts = roster.iter().filter(|_| until_ms.is_some()).filter_map(|peer| {
            Some(coverage_of(&self.journal, Some(peer.node_id)).get(&note)?.missing_until_ms)
        });
        let recounted_ms = recounts.max();

        Some(LostEvents {
            until_ms,
            is_marked: self.is_marked(tracker, &Cause::Restored),
            accepted_ms,
            recounted_ms,
        })
    }

    /// Returns whether a window is partial for a cause.
    fn is_marked(&self, tracker: &Tracker, cause: &Cause) -> bool {
        let now_ms = clock::now().0;
        self.plan.read().counters.values().any(|counter| {
            let loss = tracker.loss(counter.id).filter(|loss| loss.cause == *cause);
            loss.is_some_and(|loss| {
                coverage::partial_until_ms(counter.read.span(), loss.until_ms) > now_ms
            })
        })
    }

    /// Ends the marks of the damage that this start has found, as far as it is repaired. Blocking.
    pub(super) fn follow_repairs(&self) {
        let repaired = self.journal.take_repaired();
        if repaired.is_empty() {
            return;
        }

        let Some(tracker) = &mut self.known.lock().tracker else { return };
        tracker.ledger.corrupted.retain(|segment| !repaired.contains(&segment.start.segment()));

        // The time comes first, so that it includes no loss that is recorded after the check.
        let until_ms = self.lost_until_ms();
        if self.journal.has_recounted_after(tracker.ledger.accepted_ms.unwrap_or(i64::MIN)) {
            tracker.ledger.accepted_ms = tracker.ledger.accepted_ms.max(until_ms);
        }
        self.announce(tracker);
    }

    /// Ends the marks of a journal's unreadable records until a time. Blocking.
    fn accept_unreadable(&self, id: JournalId, until: TimestampMs) {
        let Some(tracker) = &mut self.known.lock().tracker else { return };
        let pass = tracker.passes.iter().find(|pass| pass.journal.id() == id);
        let journal = pass.map_or(&self.journal, |pass| &pass.journal);
        if journal.id() != id {
            return;
        }

        let mut has_changed = false;
        for (&window, entry) in &tracker.ledger.windows {
            let cursor_id = pass.map_or(window, |pass| pass.cursor_id(window));
            if let Some(cursor) = tracker.progress.get_mut(&cursor_id)
                && let Some(Loss { until_ms, cause: Cause::Unreadable }) = cursor.loss
                && until_ms <= until.0
            {
                cursor.loss = hidden_loss(journal, entry, until_ms);
                has_changed = true;
            }
        }

        if has_changed {
            self.announce(tracker);
        }
    }
}

impl Recovery<'_> {
    /// Records that the journal lacks events until a time. Blocking.
    pub fn record_lost_events(&self, until: TimestampMs) {
        if self.backfill.lost_ms.load(Ordering::SeqCst) >= until.0 {
            return;
        }

        self.backfill.journal.record_lost_events(until);
        self.backfill.lost_ms.fetch_max(until.0, Ordering::SeqCst);
        if let Some(tracker) = &mut self.backfill.known.lock().tracker {
            self.backfill.announce(tracker);
        }
    }

    /// Ends the mark of the events that were lost until a time. Blocking.
    pub fn accept_lost_events(&self, until_ms: i64) {
        if let Some(tracker) = &mut self.backfill.known.lock().tracker {
            tracker.ledger.accepted_ms = tracker.ledger.accepted_ms.max(Some(until_ms));
            self.backfill.announce(tracker);
        }
    }

    /// Ends the marks of each journal's unreadable records until its time. Then returns what the
    /// windows lack because of this node's state folder; `None` without a window key. Blocking.
    pub fn review_losses(&self, accepted: &[(JournalId, TimestampMs)]) -> Option<LostEvents> {
        for &(journal, until) in accepted {
            self.backfill.accept_unreadable(journal, until);
        }

        self.backfill.follow_repairs();
        self.backfill.lost_events()
    }
}
