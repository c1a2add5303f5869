//! The effects of members on windows: a join, an orderly stop, a lost journal and a removal.

use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_journal::JournalId;
use verdict_supervision::clock;
use verdict_windows::lag::{Departure, Holding};
use verdict_windows::{Frozen, Scope};

use super::Backfill;
use super::coverage::{BACKFILLING, Coverage, Note, coverage_of, inventory_of};
use super::handover::Inventories;
use super::inventory::WHOLE;
use super::ledger::{Adoption, Entry, WindowId};
use super::tracker::Tracker;
use crate::peers::WindowPeer;

/// The time after which the coverage of a new member counts, even if it lacks a window.
const JOINING_MAX: Duration = Duration::from_secs(30);
/// The most abandoned journals in the ledger.
const ABANDONED_MAX: usize = 4_096;

fn is_filled(coverage: &Coverage, window: WindowId) -> bool {
    coverage.get(&window).is_some_and(|part| part.missing_until_ms != BACKFILLING)
}

/// The calls for the exchange with other members: joins, orderly stops, and backfills from replicas.
pub struct Members<'a> {
    pub(crate) backfill: &'a Backfill,
}

impl Members<'_> {
    /// Returns whether the members may lack request ids from the time in which this node was alone.
    pub fn owes_requests(&self) -> bool {
        let known = self.backfill.known.lock();
        known.tracker.as_ref().is_some_and(|tracker| tracker.ledger.owes_requests)
    }

    /// Stores the result of [`Self::owes_requests`]. Blocking.
    pub fn set_owes_requests(&self, owes_requests: bool) {
        if let Some(tracker) = &mut self.backfill.known.lock().tracker {
            tracker.ledger.owes_requests = owes_requests;
            tracker.store(&self.backfill.journal);
        }
    }

    /// Ends this node's decisions, and waits for the records that are being written. Blocking.
    pub fn stop_deciding(&self) {
        let _plan = self.backfill.plan.write();
        self.backfill.has_stopped.store(true, Ordering::Release);
    }

    /// Announces the stop behind this node's last events. Returns whether it did. Blocking.
    pub fn announce_stop(&self) -> bool {
        let Some(tracker) = &mut self.backfill.known.lock().tracker else { return false };

        // The members rely on the wait of the next start, so the ledger must have the stop first.
        tracker.ledger.has_stopped = true;
        tracker.store(&self.backfill.journal);
        tracker.ledger.has_stopped = tracker.is_stored();

        self.backfill.announce(tracker);
        tracker.ledger.has_stopped
    }

    /// Returns whether a member's last batch has announced its stop.
    pub fn has_announced_stop(&self, node_id: u64) -> bool {
        coverage_of(&self.backfill.journal, Some(node_id)).contains_key(&Note::Stopped.id(0, 0))
    }

    /// Returns whether members may rely on this node to wait at its start.
    pub fn starts_quiet(&self) -> bool {
        self.backfill.starts_quiet.load(Ordering::Acquire)
    }

    /// Returns the other nodes that have ever sent this node a batch. Blocking.
    pub fn known_origins(&self) -> Vec<u64> {
        [self.backfill.journal.windows().origins(), self.backfill.known_writers()].concat()
    }
}

impl Backfill {
    /// Returns whether no further decision may be recorded. Call it under the plan's lock.
    pub fn has_stopped(&self) -> bool {
        self.has_stopped.load(Ordering::Acquire)
    }

    /// Notes the journal that a member writes, and the end of its join.
    pub(super) fn follow_member(
        &self,
        tracker: &mut Tracker,
        peer: &WindowPeer,
        coverage: &Coverage,
    ) {
        if let Some(journal) =
            inventory_of(&self.journal, Some(peer.node_id)).and_then(|inventory| inventory.written)
        {
            let earlier = tracker.ledger.writers.insert(peer.node_id, journal);

            // The transfer of the member's new parts has dropped the counts of its earlier journal.
            if let Some(earlier) = earlier.filter(|earlier| *earlier != journal)
                && tracker.ledger.abandoned.len() < ABANDONED_MAX
            {
                tracker.ledger.abandoned.insert(earlier, clock::now().0);
            }
        }

        if peer.quiet.is_new() {
            let has_all = self.plan.read().counters.keys().all(|id| is_filled(coverage, *id));
            let is_late = peer.quiet.until().unwrap_or_default() + JOINING_MAX < self.peers.now();
            if has_all || is_late {
                self.peers.end_joining(peer);
            }
        }
    }

    /// Sets and ends the marks of removed members.
    pub(super) fn follow_departures(&self, tracker: &mut Tracker, others: &Inventories) {
        tracker.ledger.windows.values_mut().for_each(|entry| entry.removal_ms = None);

        for gone in self.peers.departures().iter() {
            let adoption = others.find_adoption(tracker, gone.node_id);
            if let Some(adoption) = adoption
                && self.journal.windows().is_adopted(gone.node_id)
                && !self.peers.is_settled(gone.node_id)
            {
                self.follow_heir(tracker, gone, adoption);
            }

            if !self.peers.is_settled(gone.node_id) {
                self.mark_unfilled(tracker, gone, adoption);
            }
        }
    }

    /// Notes that the heir's part has brought the counts of a removed member.
    fn follow_heir(&self, tracker: &Tracker, gone: &Departure, adoption: Adoption) {
        let mut adopted = gone.clone();
        let received =
            if adoption.frozen == Frozen::All { Holding::Complete } else { Holding::Partial };
        for (flow, holding) in &mut adopted.flows {
            if *holding == Holding::Absent {
                *holding = received;
            }
            if self.is_imported(tracker, gone, flow) {
                *holding = Holding::Complete;
            }
        }

        let stored = match adoption.is_settled {
            true => self.peers.settle(gone.node_id),
            false => self.peers.merge_departure(adopted),
        };
        if let Err(error) = stored {
            tracing::warn!(%error, "the list of removed members cannot be written: check the disk");
        }
    }

    /// Returns the other nodes that have sent a batch, also if a crash has lost it. Blocking.
    pub(super) fn known_writers(&self) -> Vec<u64> {
        let known = self.known.lock();
        known.tracker.iter().flat_map(|tracker| tracker.ledger.writers.keys()).copied().collect()
    }

    /// Marks the windows that lack records of a removed member, until an owner's scan marks them.
    fn mark_unfilled(&self, tracker: &mut Tracker, gone: &Departure, adoption: Option<Adoption>) {
        let store = self.journal.windows();
        let had_batches = tracker.ledger.writers.contains_key(&gone.node_id)
            || store.cursor(gone.node_id).epoch() != 0;
        let coverage = coverage_of(&self.journal, Some(gone.node_id));

        let of_member = tracker
            .inheritances
            .iter()
            .filter(|(id, _)| u64::from(JournalId(**id).node()) == gone.node_id);
        let absent: Vec<_> = of_member.filter(|(_, known)| known.end.is_none()).collect();
        let lacks_past = |window: WindowId| match adoption {
            Some(_)
                if store.is_adopted(gone.node_id)
                    || tracker.ledger.adoptions.contains_key(&gone.node_id) =>
            {
                absent.iter().any(|(_, known)| known.shares.of(window).offset != WHOLE)
            }
            // Without batches, the members that had them announce what it lacked.
            _ => had_batches && !is_filled(&coverage, window),
        };

        for (window, entry) in &mut tracker.ledger.windows {
            let Some(flow) = &entry.flow else { continue };
            let first_ms = tracker.ledger.first_events_ms.get(flow).copied();
            if first_ms <= Some(gone.removed_at.0) && lacks_past(*window) {
                entry.removal_ms = entry.removal_ms.max(Some(gone.removed_at.0));
            }
        }
    }

    /// Returns whether an import has completed a flow since the last event of a removed member.
    fn is_imported(&self, tracker: &Tracker, gone: &Departure, flow: &str) -> bool {
        let newest = self.journal.windows().newest_event(gone.node_id, Scope::of_flow(flow));
        let gap_start = newest.unwrap_or(gone.removed_at);

        let covers_gap = |entry: &Entry| {
            let statement = entry.statement.filter(|_| entry.flow.as_deref() == Some(flow));
            statement.is_some_and(|statement| {
                statement.from_ms <= gap_start.0 && gone.removed_at.0 <= statement.at_ms
            })
        };
        tracker.ledger.windows.values().any(covers_gap)
    }
}
