//! The effects of members on windows: a join, an orderly stop, a lost journal and a removal.

use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_journal::{Journal, JournalError};
use verdict_supervision::clock;
use verdict_windows::Scope;
use verdict_windows::lag::{Departure, Holding};

use super::Filling;
use super::book::{Book, last_record_ms};
use super::coverage::{self, Coverage, FILLING, Note, coverage_of};
use super::ledger::{Entry, WindowId};
use super::witnesses::witness_ranges;
use crate::windows::peers::WindowPeer;

/// The time after which the coverage of a new member counts, even if it lacks a window.
const JOINING_MAX: Duration = Duration::from_secs(30);
/// The most abandoned journals in the ledger.
const ABANDONED_MAX: usize = 4_096;

fn is_filled(coverage: &Coverage, window: WindowId) -> bool {
    coverage.get(&window).is_some_and(|part| part.missing_until_ms != FILLING)
}

impl Filling {
    /// Returns whether the members may lack request ids from the time in which this node was alone.
    pub(crate) fn owes_requests(&self) -> bool {
        self.known.lock().book.as_ref().is_some_and(|book| book.ledger.owes_requests)
    }

    /// Stores the result of [`Self::owes_requests`]. Blocking.
    pub(crate) fn set_owes_requests(&self, owes_requests: bool) {
        if let Some(book) = &mut self.known.lock().book {
            book.ledger.owes_requests = owes_requests;
            book.store(&self.journal);
        }
    }

    /// Ends this node's decisions, and waits for the records that are being written. Blocking.
    pub(crate) fn stop_deciding(&self) {
        let _plan = self.plan.write();
        self.has_stopped.store(true, Ordering::Release);
    }

    /// Returns whether no further decision may be recorded. Call it under the plan's lock.
    pub(crate) fn has_stopped(&self) -> bool {
        self.has_stopped.load(Ordering::Acquire)
    }

    /// Announces the stop behind this node's last events. Returns whether it did. Blocking.
    pub(crate) fn announce_stop(&self) -> bool {
        let Some(book) = &mut self.known.lock().book else { return false };

        // The members rely on the wait of the next start, so the ledger must have the stop first.
        book.ledger.has_stopped = true;
        book.store(&self.journal);
        book.ledger.has_stopped = book.is_stored();

        self.announce(book);
        book.ledger.has_stopped
    }

    /// Returns whether a member's last batch has announced its stop.
    pub(crate) fn has_announced_stop(&self, node_id: u64) -> bool {
        coverage_of(&self.journal, Some(node_id)).contains_key(&Note::Stopped.id(0, 0))
    }

    /// Notes the journal that a member writes, its backfills, and the end of its join.
    pub(super) fn follow_member(&self, book: &mut Book, peer: &WindowPeer, coverage: &Coverage) {
        if let Some(part) = coverage.get(&Note::Writes.id(0, 0)) {
            let lost = coverage.get(&Note::OnlyInValkey.id(0, 0));
            book.ledger.doubts.set_lost_ms(peer.node_id, lost.map(|note| note.missing_until_ms));

            let journal = part.missing_until_ms.cast_unsigned();
            let earlier = book.ledger.writers.insert(peer.node_id, journal);

            // The transfer of the member's new parts has dropped the counts of its earlier journal.
            if let Some(earlier) = earlier.filter(|earlier| *earlier != journal)
                && book.ledger.abandoned.len() < ABANDONED_MAX
            {
                book.ledger.abandoned.insert(earlier, clock::now().0);
            }
        }

        witness_ranges(&mut book.ledger, coverage);

        if peer.quiet.is_new() {
            let has_all = self.plan.read().counters.keys().all(|id| is_filled(coverage, *id));
            let is_late = peer.quiet.until().unwrap_or_default() + JOINING_MAX < self.peers.now();
            if has_all || is_late {
                self.peers.end_joining(peer);
            }
        }
    }

    /// Plans the backfill from inherited journals, and marks the windows that wait for an heir.
    pub(super) fn follow_records(&self, book: &mut Book, mut inherited: Vec<Journal>) {
        book.departures = self.peers.departures();

        let count = inherited.len();
        inherited.retain(|journal| !self.waits_for_batches(book, journal));

        // A member passes on the batches of a removed one only after it has noted the removal.
        let is_reported = |gone: &Departure| {
            self.peers.is_settled(gone.node_id) || self.has_all_reports(gone.node_id)
        };
        let must_fetch = inherited.len() < count && book.departures.iter().all(is_reported);
        self.needs_batches.store(must_fetch, Ordering::Release);

        inherited.retain(|journal| self.has_final_offsets(book, journal));
        if book.plan_inherited(&self.journal, &inherited) {
            self.needs_checkpoint.store(true, Ordering::Release);
        }

        let is_doubled = book.follow_recovered_counts(&self.journal);
        if book.follow_restored_counts(&self.journal) || is_doubled {
            self.journal.windows().set_note(coverage::encode(&book.progress));
            self.needs_checkpoint.store(true, Ordering::Release);
        }

        book.ledger.windows.values_mut().for_each(|entry| entry.removal_ms = None);
        for gone in self.peers.departures().iter() {
            if !self.peers.is_settled(gone.node_id) {
                self.mark_unsettled(book, gone);
                self.apply_statements(book, gone);
            }
        }
    }

    /// Returns whether this node has all that it will learn about what a journal's writer has counted.
    fn has_final_offsets(&self, book: &Book, journal: &Journal) -> bool {
        let writer = u64::from(journal.id().node());
        if book.ledger.writers.get(&writer) != Some(&journal.id().0) {
            return true;
        }

        // After a crash of this node, only other members may have the writer's batches.
        let has_batches = !coverage_of(&self.journal, Some(writer)).is_empty();
        let has_left = self.peers.roster().iter().all(|peer| peer.node_id != writer);
        has_left && (has_batches || self.peers.is_settled(writer))
    }

    /// Returns the journal that a member wrote last, if this node has inherited it.
    fn inherited_from(&self, book: &Book, node_id: u64) -> Option<Journal> {
        let written = *book.ledger.writers.get(&node_id)?;
        self.inherited.lock().iter().find(|journal| journal.id().0 == written).cloned()
    }

    /// Returns the other nodes that have sent a batch, also if a crash has lost it. Blocking.
    pub(crate) fn known_writers(&self) -> Vec<u64> {
        let known = self.known.lock();
        known.book.iter().flat_map(|book| book.ledger.writers.keys()).copied().collect()
    }

    /// Marks the windows that a removed member had not filled. Its heir also marks those that may
    /// lack the member's last events, because only the heir can add them.
    fn mark_unsettled(&self, book: &mut Book, gone: &Departure) {
        let coverage = coverage_of(&self.journal, Some(gone.node_id));
        let had_batches = book.ledger.writers.contains_key(&gone.node_id)
            || self.journal.windows().cursor(gone.node_id).epoch() != 0;
        if !had_batches {
            // The members that had its batches announce what it lacked, and may have settled it long ago.
            return;
        }

        let inherited = self.inherited_from(book, gone.node_id);
        let was_current = gone.flows.values().any(|holding| *holding == Holding::Complete);
        for (id, entry) in &mut book.ledger.windows {
            let Some(flow) = &entry.flow else { continue };
            let first_ms = book.ledger.first_events_ms.get(flow).copied();
            let lacks_past = !is_filled(&coverage, *id) && first_ms <= Some(gone.removed_at.0);
            let lacks_end = inherited.as_ref().is_some_and(|journal| match gone.flows.get(flow) {
                Some(holding) => *holding == Holding::Partial,
                None => !entry.in_valkey && !was_current && last_record_ms(journal, flow).is_some(),
            });

            if lacks_past || lacks_end {
                entry.removal_ms = entry.removal_ms.max(Some(gone.removed_at.0));
            }
        }
    }

    /// Ends the gap of a removed member in the flows that an import has completed since.
    fn apply_statements(&self, book: &Book, gone: &Departure) {
        let mut stated = gone.clone();
        for (flow, holding) in &mut stated.flows {
            let newest = self.journal.windows().newest_event(gone.node_id, Scope::of_flow(flow));
            let gap_start = newest.unwrap_or(gone.removed_at);
            let covers_gap = |entry: &Entry| {
                let statement = entry.statement.filter(|_| entry.flow.as_ref() == Some(flow));
                statement.is_some_and(|statement| {
                    statement.from_ms <= gap_start.0 && gone.removed_at.0 <= statement.at_ms
                })
            };

            if *holding == Holding::Partial && book.ledger.windows.values().any(covers_gap) {
                *holding = Holding::Complete;
            }
        }

        if let Err(error) = self.peers.merge_departure(stated) {
            tracing::warn!(%error, "the list of removed members cannot be written: check the disk");
        }
    }

    /// Ends the marks of a removed member. If its last batches `may_be_missing`, its heir first begins
    /// to count their events from the journal. Blocking.
    pub(crate) fn settle(
        &self,
        mut gone: Departure,
        may_be_missing: bool,
    ) -> Result<(), JournalError> {
        if may_be_missing {
            self.journal.checkpoint_windows()?;
        }

        let Some(book) = &mut self.known.lock().book else { return Ok(()) };
        if let Some(journal) = self.inherited_from(book, gone.node_id).filter(|_| may_be_missing) {
            if self.journal.windows().origins().contains(&gone.node_id) {
                book.ledger.unsent.insert(journal.id().0);
            } else {
                book.ledger.abandoned.insert(journal.id().0, clock::now().0);
            }
            book.try_store(&self.journal)?;
        }

        self.peers.settle(gone.node_id)?;
        self.announce(book);

        for holding in gone.flows.values_mut().filter(|holding| **holding == Holding::Partial) {
            *holding = Holding::Complete;
        }
        self.peers.merge_departure(gone)
    }
}
