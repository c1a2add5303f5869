//! The backfill from inherited journals, and the offsets that keep it from counting a record twice.
//!
//! The counts of a removed member stay in every store, and a record does not show that a backfill has
//! counted it. So each node announces in its coverage up to which offset each window has each of its
//! journals. The heir continues from the highest offset, and adds the events to its own part.

use std::collections::BTreeSet;

use verdict_journal::{Journal, Place};
use verdict_supervision::clock;
use verdict_windows::Scope;

use super::book::{Book, last_record_ms};
use super::coverage::{self, Coverage, FILLING, Note, Part, coverage_of};
use super::ledger::{Cause, Cursor, Entry, Loss, WindowId, oldest_needed_ms};
use super::plan::Plan;

/// The offset of a window that has a whole journal, and counts its later frames as they come.
pub(super) const WHOLE: Place = Place(u64::MAX);

/// The events that a backfill takes from an inherited journal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    /// Those that their records have not counted.
    Uncounted,
    /// The same from a writer that announced no offsets. A counted record is then a reason for doubt.
    Unannounced,
    /// All, because the writer's counts are gone.
    All,
    /// The counted ones that are newer than the writer's last batch.
    Unsent,
}

/// One pass over an inherited journal. Each window has a cursor for it.
#[derive(Clone)]
pub(super) struct Pass {
    pub journal: Journal,
    pub selection: Selection,
    /// The time of its first inheritance, after which it got no record.
    pub closed_ms: i64,
}

impl Pass {
    pub fn cursor_id(&self, window: WindowId) -> WindowId {
        let note = if self.selection == Selection::Unsent { Note::Unsent } else { Note::Offset };
        note.id(self.journal.id().0, window)
    }

    /// Returns the time of the newest event of a flow that the journal's writer has sent.
    pub fn sent_until_ms(&self, own: &Journal, flow: &str) -> i64 {
        let writer = self.journal.id().node().into();
        own.windows().newest_event(writer, Scope::of_flow(flow)).map_or(i64::MIN, |at| at.0)
    }
}

/// What the other nodes have announced, also removed ones and those of a restored cluster.
struct Announced(Vec<Coverage>);

impl Announced {
    fn read(own: &Journal) -> Self {
        let origins = own.windows().origins().into_iter();
        Self(origins.map(|origin| coverage_of(own, Some(origin))).collect())
    }

    fn values(&self, id: WindowId) -> impl Iterator<Item = i64> {
        self.0.iter().filter_map(move |coverage| Some(coverage.get(&id)?.missing_until_ms))
    }

    /// Returns the cursor at which the earlier owners of a journal have left a window.
    fn cursor(&self, journal: &Journal, window: WindowId, entry: &Entry) -> Option<Cursor> {
        let offsets = self.values(Note::Offset.id(journal.id().0, window));
        let filled = Place(offsets.map(i64::cast_unsigned).max()?);

        Some(match self.values(Note::Loss.id(journal.id().0, window)).max() {
            Some(FILLING) => in_doubt(journal, entry),
            until_ms => Cursor { filled, loss: until_ms.map(inherited_loss) },
        })
    }
}

const fn inherited_loss(until_ms: i64) -> Loss {
    Loss { until_ms, cause: Cause::Inherited }
}

const fn cursor_at(filled: Place) -> Cursor {
    Cursor { filled, loss: None }
}

/// Returns the cursor of a window that has an unknown share of a journal.
fn in_doubt(journal: &Journal, entry: &Entry) -> Cursor {
    // Labels arrive long after their records.
    let last_ms = entry.flow.as_deref().and_then(|flow| last_record_ms(journal, flow));
    Cursor { filled: WHOLE, loss: last_ms.map(|_| inherited_loss(clock::now().0)) }
}

/// Returns the first cursor in a journal of an earlier release, by what this node's ledger has noted.
fn unannounced_cursor(own: &Journal, journal: &Journal, window: WindowId, entry: &Entry) -> Cursor {
    let last_ms = entry.flow.as_deref().and_then(|flow| last_record_ms(journal, flow));
    let may_lack = last_ms <= entry.inherited_ms.max(entry.removal_ms);
    let writer = coverage_of(own, Some(journal.id().node().into()));

    if !may_lack && entry.stopped.is_none() {
        cursor_at(WHOLE)
    } else if writer.contains_key(&window) && !writer.contains_key(&Note::Writes.id(0, 0)) {
        in_doubt(journal, entry)
    } else {
        Cursor::default()
    }
}

/// Returns the first cursor of the search for events that no batch has brought.
fn unsent_cursor(own: &Journal, pass: &Pass, plan: &Plan, window: WindowId) -> Cursor {
    // The heir sends the journal's events to Valkey in any case.
    let Some(counter) =
        plan.counters.get(&window).filter(|counter| !counter.read.storage.in_valkey)
    else {
        return cursor_at(WHOLE);
    };

    let sent_ms = pass.sent_until_ms(own, counter.flow());
    let may_have_more = last_record_ms(&pass.journal, counter.flow())
        .is_some_and(|last_ms| last_ms > sent_ms || counter.read.counts_labels());
    cursor_at(if may_have_more { pass.journal.place_before(sent_ms) } else { WHOLE })
}

impl Book {
    /// Gives each window a cursor in each inherited journal. Returns whether a cursor has changed.
    pub fn plan_inherited(&mut self, own: &Journal, plan: &Plan, inherited: &[Journal]) -> bool {
        self.passes.clear();
        let has_lost_counts = std::mem::take(&mut self.has_lost_counts);
        if has_lost_counts {
            self.ledger.unsent.clear();
        }
        if inherited.is_empty() {
            return false;
        }

        let before = self.progress.clone();
        let announced = Announced::read(own);
        for journal in inherited {
            let pass = self.plan_journal(own, journal, &announced, has_lost_counts);
            self.passes.push(pass.clone());

            if self.ledger.unsent.contains(&journal.id().0) {
                let pass = Pass { selection: Selection::Unsent, ..pass };
                for &window in self.ledger.windows.keys() {
                    let cursor = self.progress.entry(pass.cursor_id(window));
                    cursor.or_insert_with(|| unsent_cursor(own, &pass, plan, window));
                }
                self.passes.push(pass);
            }
        }

        // The marks of earlier releases have become cursors.
        self.ledger.windows.values_mut().for_each(|entry| entry.inherited_ms = None);
        own.windows().set_note(coverage::encode(&self.progress));
        self.progress != before
    }

    fn plan_journal(
        &mut self,
        own: &Journal,
        journal: &Journal,
        announced: &Announced,
        has_lost_counts: bool,
    ) -> Pass {
        let id = journal.id().0;
        let keeps = Note::Keeps.id(id, 0);
        let has_other_key = journal.window_key() != own.window_key();
        let selection = if has_other_key || self.ledger.abandoned.contains_key(&id) {
            Selection::All
        } else if announced.values(keeps).next().is_some() {
            Selection::Uncounted
        } else {
            Selection::Unannounced
        };

        // The cursor of the journal itself holds a time.
        let is_first_plan = !self.progress.contains_key(&keeps);
        let first_ms = announced.values(keeps).fold(clock::now().0, i64::min);
        let closed =
            self.progress.entry(keeps).or_insert(cursor_at(Place(first_ms.cast_unsigned())));
        let pass =
            Pass { journal: journal.clone(), selection, closed_ms: closed.filled.0.cast_signed() };

        for (&window, entry) in &self.ledger.windows {
            let first_cursor = || match (announced.cursor(journal, window, entry), selection) {
                (Some(cursor), _) => cursor,
                _ if !is_first_plan || has_other_key => Cursor::default(),
                // Valkey keeps its counts when a node loses its own.
                _ if entry.in_valkey && (has_lost_counts || selection == Selection::All) => {
                    cursor_at(WHOLE)
                }
                _ if has_lost_counts => in_doubt(journal, entry),
                (None, Selection::Unannounced) => unannounced_cursor(own, journal, window, entry),
                (None, _) => Cursor::default(),
            };
            let cursor = self.progress.entry(pass.cursor_id(window)).or_insert_with(first_cursor);

            if entry.stopped.is_some() {
                // The journal still gets outcomes, which a stopped window does not count.
                cursor.filled = cursor.filled.min(journal.places().end);
            }
        }
        pass
    }

    /// Drops the cursors of windows that the ledger has forgotten.
    pub fn forget_cursors(&mut self, inherited: &[Journal]) {
        let mut kept: BTreeSet<WindowId> = self.ledger.windows.keys().copied().collect();
        for id in inherited.iter().map(|journal| journal.id().0) {
            kept.insert(Note::Keeps.id(id, 0));
            for &window in self.ledger.windows.keys() {
                kept.extend([Note::Offset.id(id, window), Note::Unsent.id(id, window)]);
            }
        }
        self.progress.retain(|id, _| kept.contains(id));
    }

    /// Returns a window's cursor in each pass.
    pub fn inherited_cursors(&self, window: WindowId) -> impl Iterator<Item = (&Pass, &Cursor)> {
        let passes = self.passes.iter();
        passes.filter_map(move |pass| Some((pass, self.progress.get(&pass.cursor_id(window))?)))
    }

    /// Returns what the next owner of this node's journals must know about them.
    pub fn offsets(&self, own: &Journal) -> Coverage {
        let mut notes = Coverage::new();
        let now_ms = clock::now().0;

        for (&window, entry) in &self.ledger.windows {
            let lacks_until_ms = self.loss(window).map(|loss| loss.until_ms);
            let mut add =
                |journal: &Journal, offset: Place, is_filling: bool, cursor: Option<&Cursor>| {
                    let id = journal.id().0;
                    notes.insert(Note::Offset.id(id, window), Part::note(offset.0.cast_signed()));

                    let of_fill_ms = cursor.and_then(|cursor| Some(cursor.loss.as_ref()?.until_ms));
                    let until_ms =
                        if is_filling { Some(FILLING) } else { of_fill_ms.min(lacks_until_ms) };
                    if let Some(until_ms) = until_ms
                        && until_ms > oldest_needed_ms(entry.window_ms, now_ms)
                    {
                        notes.insert(Note::Loss.id(id, window), Part::note(until_ms));
                    }
                };

            let offset = entry.stopped.map_or(WHOLE, |(place, _)| place);
            add(own, offset, self.next_gap(window).is_some(), self.progress.get(&window));
            for (pass, cursor) in self.inherited_cursors(window) {
                if pass.selection != Selection::Unsent {
                    let is_filling = entry.stopped.is_none() && cursor.filled != WHOLE;
                    add(&pass.journal, cursor.filled, is_filling, Some(cursor));
                }
            }
        }

        notes.insert(Note::Keeps.id(own.id().0, 0), Part::note(i64::MAX));
        for pass in &self.passes {
            let id = pass.journal.id();
            notes.insert(Note::Keeps.id(id.0, 0), Part::note(pass.closed_ms));
            if let Some(&at_ms) = self.ledger.abandoned.get(&id.0) {
                let known = notes
                    .entry(Note::Recounts.id(id.node().into(), 0))
                    .or_insert(Part::note(at_ms));
                known.missing_until_ms = known.missing_until_ms.max(at_ms);
            }
        }
        notes
    }
}
