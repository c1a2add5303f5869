//! The members as witnesses of backfills, so that no heir repeats a part of a lost member's backfill.
//!
//! No count leaves a node without a witness. A member that has received counts ahead of their coverage
//! reports that. Valkey may lose its claims, so the members store a backfill's range before Valkey gets any
//! of it. An heir continues at an announced offset only if no member has witnessed anything beyond it.

use std::collections::BTreeSet;

use verdict_journal::{Journal, Place};
use verdict_windows::lag::Departure;

use super::Filling;
use super::book::Book;
use super::coverage::{Coverage, Note, Part, coverage_of, listed_journals};
use super::inherited::{Announced, WHOLE, raise_note};
use super::ledger::{Entry, Ledger, WindowId};
use super::scan::Job;

/// Removals that a node notices within this time may have happened in either order.
const SIMULTANEOUS_MS: i64 = 10_000;

/// Returns whether an unfinished relay is newer than the heir's coverage, and may have lost its sender.
fn is_relay_lost(
    departures: &[Departure],
    gone: &Departure,
    relayed: Option<u64>,
    covered: u64,
) -> bool {
    let since_ms = gone.removed_at.0.saturating_sub(SIMULTANEOUS_MS);
    let may_be_sender =
        |other: &Departure| other.node_id != gone.node_id && other.removed_at.0 >= since_ms;
    relayed > Some(covered) && departures.iter().any(may_be_sender)
}

/// Returns whether a lost owner of a journal may have published counts of the frames from `offset` on.
pub(super) fn may_be_published(
    announced: &Announced,
    journal: u64,
    window: WindowId,
    entry: &Entry,
    offset: Place,
    has_backlog: bool,
) -> bool {
    if !entry.in_valkey {
        return has_backlog && offset != WHOLE;
    }

    let reported = announced.values(Note::Begun.id(journal, window));
    let reported = reported.map(i64::cast_unsigned).max().map(Place);
    let end = reported.max(entry.witnessed.get(&journal).copied());

    // After a crash, the heir finds the steps of its own backfill in its journal.
    Some(offset) < end && !entry.begun.contains_key(&journal)
}

/// Returns the notes of the ranges in a stored ledger.
pub(super) fn list_ranges(ledger: &Ledger) -> Coverage {
    let mut notes = Coverage::new();
    for (&window, entry) in &ledger.windows {
        for (&journal, end) in entry.begun.iter().chain(&entry.witnessed) {
            raise_note(&mut notes, Note::Begun.id(journal, window), end.0.cast_signed());
        }
    }

    // A coverage that is too large for its offsets names these journals nowhere else.
    let journals: BTreeSet<u64> =
        ledger.windows.values().flat_map(|entry| entry.begun.keys()).copied().collect();
    for (position, journal) in (0_u64..).zip(journals) {
        notes.insert(Note::Backfills.id(position, 0), Part::note(journal.cast_signed()));
    }
    notes
}

fn range_end(coverage: &Coverage, journal: u64, window: WindowId) -> Option<Place> {
    let part = coverage.get(&Note::Begun.id(journal, window))?;
    Some(Place(part.missing_until_ms.cast_unsigned()))
}

fn written_journal(coverage: &Coverage) -> Option<u64> {
    Some(coverage.get(&Note::Writes.id(0, 0))?.missing_until_ms.cast_unsigned())
}

/// Adds the ranges that a member has announced for its journals.
pub(super) fn witness_ranges(ledger: &mut Ledger, coverage: &Coverage) {
    for journal in listed_journals(coverage, Note::Backfills) {
        for (&window, entry) in ledger.windows.iter_mut().filter(|(_, entry)| entry.in_valkey) {
            if let Some(end) = range_end(coverage, journal, window) {
                let known = entry.witnessed.entry(journal).or_default();
                *known = end.max(*known);
            }
        }
    }
}

impl Book {
    /// Returns this node's report on each removed member.
    pub fn list_backlogs(&self, own: &Journal) -> Coverage {
        let report = |gone: &Departure| {
            let is_in_backlog = own.windows().cursor(gone.node_id).is_in_backlog();
            (Note::Backlog.id(gone.node_id, 0), Part::note(is_in_backlog.into()))
        };
        let relays = self.departures.iter().filter_map(|gone| {
            let sequence = own.windows().unfinished_relay(gone.node_id)?;
            Some((Note::Relay.id(gone.node_id, 0), Part::note(sequence.cast_signed())))
        });
        self.departures.iter().map(report).chain(relays).collect()
    }

    /// Returns whether any node has counts without their coverage from a member that may have owned a journal.
    pub fn has_backlog(&self, own: &Journal, announced: &Announced, journal: u64) -> bool {
        let is_writer = |gone: &&Departure| {
            written_journal(&coverage_of(own, Some(gone.node_id))) == Some(journal)
        };
        let removed_ms = self.departures.iter().find(is_writer).map(|gone| gone.removed_at.0);
        let closed_ms = removed_ms.or_else(|| self.ledger.abandoned.get(&journal).copied());

        // A member that left before the writer cannot have inherited the journal.
        let mut owners = self.departures.iter().filter(|gone| Some(gone.removed_at.0) >= closed_ms);
        owners.any(|gone| {
            let cursor = own.windows().cursor(gone.node_id);
            let reported =
                announced.values(Note::Relay.id(gone.node_id, 0)).map(i64::cast_unsigned);
            let relayed = reported.chain(own.windows().unfinished_relay(gone.node_id)).max();

            cursor.is_in_backlog()
                || is_relay_lost(&self.departures, gone, relayed, cursor.sequence())
                || announced.values(Note::Backlog.id(gone.node_id, 0)).any(|value| value != 0)
        })
    }
}

impl Filling {
    /// Returns whether every member has reported on a removed one.
    pub(super) fn has_all_reports(&self, removed: u64) -> bool {
        let note = Note::Backlog.id(removed, 0);
        let roster = self.peers.roster();
        roster.iter().all(|peer| coverage_of(&self.journal, Some(peer.node_id)).contains_key(&note))
    }

    pub(super) fn journal_of(&self, job: &Job) -> u64 {
        job.pass.as_ref().map_or(&self.journal, |pass| &pass.journal).id().0
    }

    /// Announces the range of a job for Valkey. Returns whether its next step was in none. Blocking.
    pub(super) fn announce_range(&self, job: &Job) -> bool {
        let known = &mut *self.known.lock();
        let Some(book) = known.book.as_mut() else {
            return false;
        };

        let journal = self.journal_of(job);
        let mut is_new = false;
        for counter in &job.counters {
            if let Some(entry) = book.ledger.windows.get_mut(&counter.id)
                && entry.begun.get(&journal) <= Some(&job.range.start)
                && !job.range.is_empty()
            {
                entry.begun.insert(journal, job.range.end);
                is_new = true;
            }
        }

        if is_new {
            self.announce(book);
        }
        is_new
    }

    /// Returns the windows of a job whose next step is in an announced range.
    pub(super) fn announced_windows(&self, job: &Job) -> Vec<WindowId> {
        let known = self.known.lock();
        let Some(book) = &known.book else { return Vec::new() };

        let journal = self.journal_of(job);
        let is_announced = |window: &WindowId| {
            let entry = book.ledger.windows.get(window);
            entry.and_then(|entry| entry.begun.get(&journal)) > Some(&job.range.start)
        };
        job.counters.iter().map(|counter| counter.id).filter(is_announced).collect()
    }

    /// Returns whether a job's announced range is stored by no member, or not by all that respond.
    pub(super) fn waits_for_witnesses(&self, job: &Job) -> bool {
        let windows = self.announced_windows(job);
        if windows.is_empty() {
            return false;
        }

        let known = self.known.lock();
        let Some(book) = &known.book else { return false };
        let journal = self.journal_of(job);

        // Just after a start, the roster is empty in a cluster too.
        let lacks_roster = self.peers.roster_version() == 0 && !book.ledger.writers.is_empty();
        let roster = self.peers.roster();
        let mut lacks_witness = lacks_roster || !roster.is_empty();
        for peer in roster.iter() {
            let coverage = coverage_of(&self.journal, Some(peer.node_id));
            let has_range =
                |window: &WindowId| range_end(&coverage, journal, *window) > Some(job.range.start);
            let lag = self.peers.lag_of(peer.node_id);

            if windows.iter().all(has_range) {
                lacks_witness = false;
            } else if lag.is_some_and(|lag| lag < self.peers.last_counts_wait()) {
                return true;
            }
        }
        lacks_witness
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use verdict_config::TimestampMs;

    use super::*;

    const JOURNAL: u64 = 7;
    const WINDOW: WindowId = 3;

    fn ledger_of(entry: &Entry) -> Ledger {
        Ledger { windows: BTreeMap::from([(WINDOW, entry.clone())]), ..Ledger::default() }
    }

    #[test]
    fn an_heir_doubts_only_a_newer_relay_whose_sender_may_be_gone() {
        let departures = [(1, 10), (2, 60_000)].map(|(node_id, at_ms)| Departure {
            node_id,
            removed_at: TimestampMs(at_ms),
            flows: BTreeMap::new(),
        });
        let [first, last] = &departures;

        assert!(is_relay_lost(&departures, first, Some(6), 5));
        assert!(!is_relay_lost(&departures, first, None, 0));
        assert!(!is_relay_lost(&departures, first, Some(6), 6), "the heir has that coverage");
        assert!(!is_relay_lost(&departures, last, Some(6), 5), "the sender is still a member");

        let at_once =
            Departure { node_id: 3, removed_at: TimestampMs(60_001), flows: BTreeMap::new() };
        assert!(is_relay_lost(&departures, &at_once, Some(6), 5));
    }

    #[test]
    fn an_heir_continues_only_beyond_all_that_members_have_witnessed() {
        let doubts = |reports: &[Coverage], entry: &Entry, offset: Place, has_backlog: bool| {
            let announced = Announced(reports.to_vec());
            may_be_published(&announced, JOURNAL, WINDOW, entry, offset, has_backlog)
        };

        let in_memory = Entry::default();
        assert!(!doubts(&[], &in_memory, Place(0), false), "the owner was down");
        assert!(doubts(&[], &in_memory, Place(0), true));
        assert!(!doubts(&[], &in_memory, WHOLE, true), "the backfill was complete");

        let in_valkey = Entry { in_valkey: true, ..Entry::default() };
        let owner = Entry { begun: BTreeMap::from([(JOURNAL, Place(50))]), ..in_valkey.clone() };
        assert!(!doubts(&[], &in_valkey, Place(0), true), "the owner was down");

        // The ranges need no other note, so they also work in a coverage without offsets.
        let coverage = list_ranges(&ledger_of(&owner));
        let mut witness = ledger_of(&in_valkey);
        witness_ranges(&mut witness, &coverage);
        assert!(doubts(&[], &witness.windows[&WINDOW], Place(0), false));

        let reports = [list_ranges(&witness)];
        assert!(doubts(&reports, &in_valkey, Place(0), false));
        assert!(doubts(&reports, &in_valkey, Place(20), false), "the window had returned");
        assert!(!doubts(&reports, &in_valkey, Place(50), false), "it was removed afterwards");
        assert!(!doubts(&reports, &in_valkey, WHOLE, false));
        assert!(!doubts(&reports, &owner, Place(0), false), "the backfill is the heir's own");
    }
}
