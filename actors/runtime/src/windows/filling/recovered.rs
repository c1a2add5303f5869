//! The notes that keep `recover --journal` from counting a journal twice without a mark.
//!
//! The command stores a note in the same checkpoint as the counts, so a second run adds nothing. A run on
//! another stopped node cannot see that note. So readers mark their decisions, and the owner names a loss.

use std::collections::BTreeSet;

use verdict_journal::{Journal, JournalId};
use verdict_windows::{RestoredParts, Scope};

use super::book::Book;
use super::coverage::{Coverage, Note, Part, coverage_of, decode, encode, holds_recovered};
use super::inherited::Announced;
use super::ledger::{Cursor, Progress};
use super::restored::of_members;

/// Adds the note that a node gets the counts of a journal with these parts.
pub fn note_recovered(own: &Journal, journal: JournalId, parts: &mut RestoredParts) {
    let notes = Coverage::from([(Note::Recovered.id(journal.0, own.id().0), Part::note(0))]);
    parts.add_coverage(encode(&notes));
}

fn has_recovered(own: &Journal, announced: &Announced, journal: u64) -> bool {
    announced.values(Note::Recovered.id(journal, own.id().0)).next().is_some()
}

/// Returns whether a node's windows have a flow's counts from an owner of a journal, or from a backup.
#[must_use]
pub fn has_counts_of(own: &Journal, journal: JournalId, flow: Scope) -> bool {
    let has_events = |origin: &u64| own.windows().newest_event(*origin, flow).is_some();
    let has_counted = |member| {
        let coverage = coverage_of(own, member);
        coverage.contains_key(&Note::Keeps.id(journal.0, 0))
            || holds_recovered(&coverage, journal.0)
    };

    // The cursors outlast a deleted journal.
    let progress: Progress = decode(&own.windows().note());

    let senders = own.windows().origins().into_iter().filter(has_events);
    senders.map(Some).chain([None]).any(has_counted)
        || progress.contains_key(&Note::Keeps.id(journal.0, 0))
        || has_recovered(own, &Announced::read(own), journal.0)
}

impl Book {
    /// Marks the journals whose counts two nodes have recovered. Returns whether a cursor has changed.
    pub fn follow_recovered_counts(&mut self, own: &Journal) -> bool {
        if self.passes.is_empty() {
            return false;
        }

        let announced = Announced::read(own);
        let members = of_members(own);
        let before = self.progress.len();
        for pass in self.passes.clone() {
            let id = pass.journal.id().0;
            let others = members.0.iter().filter(|coverage| holds_recovered(coverage, id));
            let holders = others.count() + usize::from(has_recovered(own, &announced, id));

            // This cursor keeps an accepted doubt from returning.
            let checked = Note::Doubled.id(id, 0);
            if holders > 1 && self.progress.insert(checked, Cursor::default()).is_none() {
                self.doubt(&pass);
            }
        }
        self.progress.len() > before
    }

    /// Returns the notes by which a reader detects that a journal may count twice.
    pub fn list_inherited(&self) -> Coverage {
        let ids: BTreeSet<u64> = self.passes.iter().map(|pass| pass.journal.id().0).collect();

        let mut notes = Coverage::new();
        for (position, id) in (0_u64..).zip(ids) {
            notes.insert(Note::Inherits.id(position, 0), Part::note(id.cast_signed()));

            let doubled = Note::Doubled.id(id, 0);
            if self.progress.contains_key(&doubled) {
                notes.insert(doubled, Part::note(0));
            }
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use verdict_supervision::clock;

    use super::*;
    use crate::windows::filling::coverage::may_count_twice;
    use crate::windows::filling::inherited::{WHOLE, cursor_at};
    use crate::windows::filling::ledger::Entry;
    use crate::windows::filling::restored::tests::{book_of, open, send};

    fn recover(old: &Journal, own: &Journal) {
        let mut parts = RestoredParts::default();
        note_recovered(own, old.id(), &mut parts);
        parts.merge_into(own.windows(), clock::now());
    }

    fn inherit(old: &Journal, own: &Journal) -> Book {
        let mut book = book_of(own);
        book.plan_inherited(own, std::slice::from_ref(old));
        book
    }

    fn announce(book: &Book, own: &Journal) -> Coverage {
        decode(&book.encode_coverage(own))
    }

    #[test]
    fn the_cursors_of_a_deleted_journal_stay_as_long_as_its_counts() {
        let folder = tempfile::tempdir().unwrap();
        let old = open(&folder, "old", 3);
        let own = open(&folder, "own", 1);
        let id = old.id().0;
        let offset = Note::Offset.id(id, 7);

        let mut book = inherit(&old, &own);
        book.ledger.windows.insert(7, Entry { window_ms: 3_600_000, ..Entry::default() });
        book.progress.insert(offset, cursor_at(WHOLE));

        book.forget_cursors(&[]);
        book.plan_inherited(&own, &[]);
        assert!(has_counts_of(&own, old.id(), Scope::of_flow("pay")));
        assert_eq!(Announced(vec![announce(&book, &own)]).offset(id, 7), Some(WHOLE));

        book.plan_inherited(&own, &[old]);
        assert_eq!(book.progress[&offset], cursor_at(WHOLE));

        book.ledger.planned.insert(id, Some(0));
        book.forget_cursors(&[]);
        assert!(!book.progress.contains_key(&offset));
    }

    #[test]
    fn a_reader_detects_two_owners_of_one_journal() {
        let folder = tempfile::tempdir().unwrap();
        let old = open(&folder, "old", 3);
        let first = open(&folder, "first", 1);
        let second = open(&folder, "second", 2);
        let of_first = announce(&inherit(&old, &first), &first);

        assert!(!may_count_twice(&[&of_first, &announce(&book_of(&second), &second)]));
        assert!(may_count_twice(&[&of_first, &announce(&inherit(&old, &second), &second)]));
    }

    #[test]
    fn counts_on_a_node_without_their_journal_are_doubted_once() {
        let folder = tempfile::tempdir().unwrap();
        let old = open(&folder, "old", 3);
        let first = open(&folder, "first", 1);
        let owner = open(&folder, "owner", 2);

        let flow = Scope::of_flow("pay");
        assert!(!has_counts_of(&first, old.id(), flow));
        recover(&old, &first);
        assert!(has_counts_of(&first, old.id(), flow));

        recover(&old, &owner);
        let mut book = inherit(&old, &owner);
        assert!(!book.follow_recovered_counts(&owner));

        send(&first, &owner);
        let of_first = coverage_of(&owner, Some(1));
        assert!(may_count_twice(&[&of_first, &announce(&book, &owner)]));

        assert!(book.follow_recovered_counts(&owner));
        book.forget_cursors(&[old]);
        assert!(!book.follow_recovered_counts(&owner));
        assert!(!may_count_twice(&[&of_first, &announce(&book, &owner)]));
    }
}
