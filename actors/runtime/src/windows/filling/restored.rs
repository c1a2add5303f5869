//! The counts that a restore has put into one node's part, as the other members see them.
//!
//! Another member may own their journals later. So that node forwards the restored coverages, and all
//! members note if it loses the counts.

use verdict_journal::Journal;

use super::book::Book;
use super::coverage::{Coverage, Note, Part, coverage_of, forwarded_id};
use super::inherited::{Announced, Pass, Selection, in_doubt};
use super::ledger::{Cursor, RestoredCounts, WindowId};

/// The id of a restored cluster's first node.
pub(super) const FIRST_NODE: u16 = 1;
/// The origins from here on have the coverages of a restored cluster.
const FIRST_RESTORED_ORIGIN: u64 = 1 << 63;

const fn is_restored(origin: u64) -> bool {
    origin >= FIRST_RESTORED_ORIGIN
}

/// Returns the restored entries that no own note supersedes. Ids are hashes, so it cannot pick the offsets.
pub(super) fn forwarded(own: &Journal, is_superseded: impl Fn(&WindowId) -> bool) -> Coverage {
    let origins = own.windows().origins().into_iter().filter(|origin| is_restored(*origin));
    let entries = origins.flat_map(|origin| coverage_of(own, Some(origin)));

    let mut found = Coverage::new();
    for (id, part) in entries.filter(|(id, _)| !is_superseded(id)) {
        let value = part.missing_until_ms;
        let known = found.entry(forwarded_id(id)).or_insert(Part::note(value));
        if value.cast_unsigned() > known.missing_until_ms.cast_unsigned() {
            known.missing_until_ms = value;
        }
    }
    found
}

/// Returns the coverages of this cluster's other nodes, also removed ones.
pub(super) fn of_members(own: &Journal) -> Announced {
    let origins = own.windows().origins().into_iter().filter(|origin| !is_restored(*origin));
    Announced(origins.map(|origin| coverage_of(own, Some(origin))).collect())
}

/// Returns whether the first node has restored counts; `None` if that is unknown.
fn has_restored_counts(own: &Journal) -> Option<bool> {
    if own.id().node() == FIRST_NODE {
        return Some(own.windows().origins().into_iter().any(is_restored));
    }

    let first = coverage_of(own, Some(FIRST_NODE.into()));
    let has_notes = first.contains_key(&Note::Writes.id(0, 0));
    has_notes.then(|| first.contains_key(&Note::RestoreHeld.id(0, 0)))
}

impl Book {
    /// Marks the journals of a restored cluster, once the first node has lost their counts. Returns
    /// whether a cursor has changed.
    pub fn follow_restored_counts(&mut self, own: &Journal) -> bool {
        let members = of_members(own);
        let is_reported = members.values(Note::RestoreLost.id(0, 0)).next().is_some();
        let known = self.ledger.restored_counts;
        let found = match has_restored_counts(own) {
            _ if is_reported => Some(RestoredCounts::Lost),
            Some(true) => Some(RestoredCounts::Held),
            Some(false) => known.and(Some(RestoredCounts::Lost)),
            None => None,
        };

        self.ledger.restored_counts = known.max(found);
        if self.ledger.restored_counts != Some(RestoredCounts::Lost) {
            return false;
        }

        let before = self.progress.len();
        for pass in self.passes.clone() {
            // This cursor keeps an accepted doubt from returning.
            let checked = Note::RestoreLost.id(pass.journal.id().0, 0);
            let is_new = self.progress.insert(checked, Cursor::default()).is_none();
            if is_new && self.relies_on_restore(&pass, &members) {
                self.doubt(&pass);
            }
        }
        self.progress.len() > before
    }

    /// Returns whether a journal is from before the restore, and no owner has recounted or marked it.
    fn relies_on_restore(&self, pass: &Pass, members: &Announced) -> bool {
        let id = pass.journal.id().0;
        let keeps = Note::Keeps.id(id, 0);
        let is_of_member = self.ledger.writers.values().any(|known| *known == id)
            || members.values(keeps).any(|closed_ms| closed_ms == i64::MAX);
        let was_checked = members.0.iter().any(|coverage| {
            coverage.contains_key(&keeps) && coverage.contains_key(&Note::RestoreLost.id(0, 0))
        });

        pass.selection != Selection::All && !is_of_member && !was_checked
    }

    /// Marks the windows that have events of a journal.
    pub fn doubt(&mut self, pass: &Pass) {
        // Valkey keeps its counts when a node loses its own.
        for (&window, entry) in self.ledger.windows.iter().filter(|(_, entry)| !entry.in_valkey) {
            if let Some(loss) = in_doubt(&pass.journal, entry).loss {
                loss.raise(&mut self.progress.entry(pass.cursor_id(window)).or_default().loss);
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use tempfile::TempDir;
    use verdict_journal::{JournalOptions, Place};
    use verdict_supervision::clock;
    use verdict_windows::RestoredParts;

    use super::*;
    use crate::migrations::window_ages::WindowAges;
    use crate::windows::filling::{Plan, coverage};

    const KEY: [u8; 32] = [7; 32];

    pub fn open(folder: &TempDir, name: &str, node: u16) -> Journal {
        let path = folder.path().join(name);
        std::fs::create_dir(&path).unwrap();

        let options = JournalOptions::default();
        let (journal, _) = Journal::open(&path, options, node, Arc::new(clock::now)).unwrap();
        journal.install_window_key(KEY).unwrap();
        journal.share_windows(true).unwrap();
        journal
    }

    pub fn book_of(journal: &Journal) -> Book {
        let ages = WindowAges::open(journal.folder(), journal.clone());
        Book::open(journal, &KEY, &Plan::default(), &ages)
    }

    fn restore(old: &Journal, first: &Journal) {
        let mut parts = RestoredParts::default();
        parts.add(old.id().node().into(), old.windows());
        parts.merge_into(first.windows(), clock::now());
    }

    pub fn send(first: &Journal, to: &Journal) {
        let mut book = book_of(first);
        book.follow_restored_counts(first);
        assert!(first.windows().set_coverage(book.encode_coverage(first)));

        let batch = first.windows().batch(&to.windows().cursor(1), &|_| true, 1 << 20);
        assert!(to.apply_window_batch(1, &batch).unwrap().is_end);
    }

    #[test]
    fn members_get_the_offset_of_a_window_that_stopped_before_the_restore() {
        let folder = tempfile::tempdir().unwrap();
        let old = open(&folder, "old", 3);
        let notes = Coverage::from([(Note::Offset.id(old.id().0, 7), Part::note(40))]);
        assert!(old.windows().set_coverage(coverage::encode(&notes)));

        let first = open(&folder, "first", 1);
        let heir = open(&folder, "heir", 2);
        restore(&old, &first);
        send(&first, &heir);

        assert_eq!(Announced::read(&heir).offset(old.id().0, 7), Some(Place(40)));
        assert_eq!(Announced::read(&heir).offset(old.id().0, 8), None);
    }

    #[test]
    fn a_recovered_journal_is_doubted_once_after_the_restored_counts_are_lost() {
        let folder = tempfile::tempdir().unwrap();
        let old = open(&folder, "old", 3);
        let first = open(&folder, "first", 1);
        let owner = open(&folder, "owner", 2);
        restore(&old, &first);
        send(&first, &owner);

        let mut book = book_of(&owner);
        book.plan_inherited(&owner, &[old]);
        assert!(!book.follow_restored_counts(&owner));

        send(&open(&folder, "empty", 1), &owner);
        assert!(book.relies_on_restore(&book.passes[0], &of_members(&owner)));
        assert!(book.follow_restored_counts(&owner));
        assert!(!book.follow_restored_counts(&owner));
    }
}
