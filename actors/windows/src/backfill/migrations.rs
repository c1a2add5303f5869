//! The counts of removed members and inherited journals, as earlier releases described them.
//!
//! Those releases kept a removed member's part on every node, and had notes in place of an inventory.

use std::collections::BTreeMap;

use verdict_journal::{Journal, JournalId, Place as Offset};
use verdict_windows::lag::{Departure, Holding};
use verdict_windows::{RESTORED_ORIGINS, Scope};

use super::coverage::{BACKFILLING, COMPLETE, Coverage, Note, coverage_of};
use super::inherited::{Inheritance, JournalEnd};
use super::inventory::{Inventory, Share, Shares, Skipped, WHOLE};
use super::ledger::WindowId;
use super::tracker::Tracker;

fn counted_share(offset: Offset, missing_until_ms: Option<i64>) -> Share {
    Share {
        offset,
        skipped: Skipped::Counted,
        is_backfilling: missing_until_ms == Some(BACKFILLING),
        missing_until_ms: missing_until_ms.filter(|at_ms| ![COMPLETE, BACKFILLING].contains(at_ms)),
        ..Share::default()
    }
}

/// Converts the notes of a coverage. Their ids are hashes, so it finds only the windows that counted,
/// and the `known` ones.
pub(super) fn read_inventory(coverage: &Coverage, known: &[WindowId]) -> Inventory {
    let value = |note: Note, subject, window| {
        Some(coverage.get(&note.id(subject, window))?.missing_until_ms)
    };
    let written = value(Note::Writes, 0, 0).map(i64::cast_unsigned);
    let inherited = (0..).map_while(|position| value(Note::Inherits, position, 0));

    let mut journals = BTreeMap::new();
    for id in inherited.map(i64::cast_unsigned).chain(written) {
        let windows = coverage.keys().chain(known).filter_map(|&window| {
            let offset = Offset(value(Note::Offset, id, window)?.cast_unsigned());
            Some((window, counted_share(offset, value(Note::Loss, id, window))))
        });
        let heirs = u32::from(Some(id) != written);
        journals.insert(id, Shares { windows: windows.collect(), heirs, ..Shares::default() });
    }
    Inventory { written, journals, is_migrated: true, ..Inventory::default() }
}

/// Converts the coverage of an origin for its heir, with what the heir's ledger has about the windows.
pub(super) fn complete_inventory(
    own: &Journal,
    tracker: &Tracker,
    origin: u64,
    inherited: &[Journal],
) -> Inventory {
    let coverage = coverage_of(own, Some(origin));
    let known: Vec<WindowId> = tracker.ledger.windows.keys().copied().collect();
    let mut inventory = read_inventory(&coverage, &known);

    // The first coverages named no journal.
    let node_id = origin.checked_sub(RESTORED_ORIGINS.start).unwrap_or(origin);
    let written = inherited.iter().find(|journal| u64::from(journal.id().node()) == node_id);
    if let Some(journal) = written.filter(|_| inventory.written.is_none()) {
        let windows = coverage
            .iter()
            .map(|(window, part)| (*window, counted_share(WHOLE, Some(part.missing_until_ms))));
        inventory.written = Some(journal.id().0);
        inventory
            .journals
            .insert(journal.id().0, Shares { windows: windows.collect(), ..Shares::default() });
    }

    for (window, share) in inventory.journals.values_mut().flat_map(|shares| &mut shares.windows) {
        if let Some(entry) = tracker.ledger.windows.get(window) {
            share.flow = entry.flow.as_deref().map(Scope::of_flow);
            share.in_valkey = entry.in_valkey;
        }
    }
    inventory
}

/// Returns whether an earlier release has left a removed member's part to count as it is.
pub(super) fn keeps_part(tracker: &Tracker, gone: &Departure, is_settled: bool) -> bool {
    let is_of_member = |id: &u64| u64::from(JournalId(*id).node()) == gone.node_id;
    is_settled
        || gone.flows.values().any(|holding| *holding == Holding::Complete)
        || tracker.inheritances.keys().any(|id| is_of_member(id) && tracker.has_begun(*id))
}

/// Describes the journals that an earlier release has inherited. Their cursors stay as they are.
pub(super) fn add_inheritances(tracker: &mut Tracker, inherited: &[Journal]) {
    for journal in inherited {
        let id = journal.id().0;
        let has_cursors = tracker.progress.contains_key(&Note::Keeps.id(id, 0));
        if !has_cursors && tracker.ledger.writers.values().any(|written| *written == id) {
            // The inheritance of its writer has not begun.
            continue;
        }

        let mut shares = Shares { heirs: 1, ..Shares::default() };
        if !tracker.ledger.abandoned.contains_key(&id) {
            shares.others.skipped = Skipped::Counted;
        }
        for (&window, entry) in tracker.ledger.windows.iter().filter(|_| !has_cursors) {
            if entry.stopped.is_none() && entry.inherited_ms.max(entry.removal_ms).is_none() {
                shares.windows.insert(window, counted_share(WHOLE, None));
            }
        }

        let offset = journal.places().end;
        let end = JournalEnd {
            offset,
            at_ms: journal.last_frame_ms(offset).max(tracker.expired_ms(journal)),
        };
        tracker.inheritances.insert(id, Inheritance { shares, end: Some(end) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backfill::coverage::Part;

    #[test]
    fn the_notes_of_a_coverage_give_the_shares_of_its_windows() {
        let (written, inherited, window) = (5, 6, 7);
        let notes = [
            (window, COMPLETE),
            (Note::Writes.id(0, 0), 5),
            (Note::Inherits.id(0, 0), 6),
            (Note::Offset.id(written, window), WHOLE.0.cast_signed()),
            (Note::Offset.id(inherited, window), 40),
            (Note::Loss.id(inherited, window), BACKFILLING),
        ];
        let inventory =
            read_inventory(&notes.map(|(id, value)| (id, Part::note(value))).into(), &[]);

        assert_eq!(inventory.owned().collect::<Vec<_>>(), [written, inherited]);
        assert_eq!(inventory.journals[&written].of(window), counted_share(WHOLE, None));
        assert!(inventory.journals[&inherited].of(window).is_backfilling);
        assert_eq!(inventory.journals[&written].of(8), Share::default());
    }
}
