//! An heir's wait for the batches of removed members, and its new start after a lost checkpoint.
//!
//! Another member may have counts of an inherited journal that the heir lacks. So the heir first fetches
//! them from all members, and then backfills only the rest.

use verdict_journal::{Journal, JournalError};
use verdict_supervision::clock;
use verdict_windows::SentOffsets;
use verdict_windows::lag::{Departure, Holding};

use super::Filling;
use super::book::Book;
use super::coverage::{self, Note, coverage_of};
use super::inherited::{Announced, WHOLE, cursor_at, in_doubt};
use super::restored::FIRST_NODE;

/// The time of a recount that no loss of a member has caused, so that it ends no member's mark.
const WITHOUT_LOSS_MS: i64 = 0;

impl Book {
    /// Notes that the counts from inherited journals are gone with the checkpoint.
    pub fn note_lost_cursors(&mut self, own: &Journal, inherited: &[Journal]) {
        // A backfill counts all records of a journal with another key in any case.
        for journal in inherited.iter().filter(|journal| journal.window_key() == own.window_key()) {
            let id = journal.id().0;
            self.ledger.uncounted.insert(id, clock::now().0);

            // Valkey keeps its counts when a node loses its own.
            for (&window, _) in self.ledger.windows.iter().filter(|(_, entry)| entry.in_valkey) {
                self.progress.insert(Note::Offset.id(id, window), cursor_at(WHOLE));
            }
        }
        own.windows().set_note(coverage::encode(&self.progress));
    }
}

impl Filling {
    /// Returns whether another member may have a newer account of what is counted of a journal.
    pub(super) fn waits_for_batches(&self, book: &Book, journal: &Journal) -> bool {
        let keeps = Note::Keeps.id(journal.id().0, 0);
        let was_silent_owner = |gone: &Departure| {
            // A silent member may have inherited the journal after its last batch.
            let was_silent = gone.flows.values().any(|holding| *holding == Holding::Partial);

            !self.peers.is_settled(gone.node_id)
                && !book.fetched.contains(&gone.node_id)
                && !gone.flows.values().any(|holding| *holding == Holding::Complete)
                && (was_silent
                    || coverage_of(&self.journal, Some(gone.node_id)).contains_key(&keeps))
        };

        let is_planned = book.progress.contains_key(&keeps);
        book.ledger.uncounted.contains_key(&journal.id().0)
            || (!is_planned && self.peers.departures().iter().any(was_silent_owner))
    }

    /// Ends the wait, after all members have passed on their batches of the `fetched` ones. Blocking.
    pub(crate) fn resume_inherited(&self, fetched: Vec<u64>) -> Result<(), JournalError> {
        let inherited = self.inherited.lock().clone();
        if let Some(book) = &mut self.known.lock().book {
            for journal in &inherited {
                if book.ledger.uncounted.contains_key(&journal.id().0) {
                    self.plan_recount(book, journal)?;
                }
            }
            self.journal.windows().set_note(coverage::encode(&book.progress));
        }

        // After a crash, the ledger must not rely on batches that the checkpoint lacks.
        self.journal.checkpoint_windows()?;

        let Some(book) = &mut self.known.lock().book else { return Ok(()) };
        book.ledger.uncounted.clear();
        book.fetched = fetched;
        self.announce(book);
        Ok(())
    }

    /// Chooses what the backfill takes from a journal whose cursors are lost.
    fn plan_recount(&self, book: &mut Book, journal: &Journal) -> Result<(), JournalError> {
        let id = journal.id().0;
        let writer = u64::from(journal.id().node());
        let store = self.journal.windows();

        if let Some(closed_ms) = Announced::read(&self.journal).values(Note::Keeps.id(id, 0)).min()
        {
            let is_first_heir = closed_ms == i64::MAX;
            if is_first_heir && store.sent_offsets(writer) != SentOffsets::UNKNOWN {
                book.ledger.unsent.insert(id);
            }
            return Ok(());
        }

        if self.may_be_counted_elsewhere(book, journal) {
            for (&window, entry) in &book.ledger.windows {
                let cursor = book.progress.entry(Note::Offset.id(id, window));
                cursor.or_insert_with(|| in_doubt(journal, entry));
            }
            return Ok(());
        }

        // No member has counts of the journal, so this node counts all its records.
        book.ledger.abandoned.entry(id).or_insert(WITHOUT_LOSS_MS);
        let departures = self.peers.departures();
        let Some(mut gone) = departures.iter().find(|gone| gone.node_id == writer).cloned() else {
            return Ok(());
        };

        // The list of losses then ends the mark, as for a member that was silent.
        store.add_empty_origin(writer);
        gone.flows.values_mut().for_each(|holding| *holding = Holding::Partial);
        self.peers.merge_departure(gone)
    }

    /// Returns whether another node's part may have counts of a journal that no coverage names.
    fn may_be_counted_elsewhere(&self, book: &Book, journal: &Journal) -> bool {
        let id = journal.id().0;
        let ledger = &book.ledger;
        if ledger.abandoned.contains_key(&id) || ledger.writers.values().any(|known| *known == id) {
            return false;
        }

        let is_of_earlier_release = |gone: &Departure| {
            let coverage = coverage_of(&self.journal, Some(gone.node_id));
            !coverage.is_empty() && !coverage.contains_key(&Note::Writes.id(0, 0))
        };
        if self.peers.departures().iter().any(is_of_earlier_release) {
            return true;
        }

        // A restore gives all counts to the first node, apart from those of other regions.
        let has_regions = journal.policy().flows.values().any(|flow| !flow.regions.is_empty());
        let had_all_counts = self.journal.id().node() == FIRST_NODE && !has_regions;
        let mut others = self.journal.windows().origins().into_iter();
        !had_all_counts && others.any(|origin| !coverage_of(&self.journal, Some(origin)).is_empty())
    }
}
