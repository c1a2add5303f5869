//! The backfill from inherited journals, and the offsets that keep it from counting a record twice.
//!
//! The counts of a removed member stay in every store, and a record does not show that a backfill has
//! counted it. So each node announces in its coverage up to which offset each window has each of its
//! journals. The heir continues from the highest offset, and adds the events to its own part.

use std::collections::BTreeSet;

use verdict_config::TimestampMs;
use verdict_journal::{Journal, Place};
use verdict_supervision::clock;
use verdict_windows::{Scope, SentOffsets};

use super::book::{Book, last_record_ms};
use super::coverage::{self, Coverage, FILLING, Note, Part, coverage_of, forwarded_id};
use super::ledger::{Cause, Cursor, Entry, Loss, RestoredCounts, WindowId, oldest_needed_ms};
use super::witnesses::may_be_published;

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

    /// Returns what the journal's writer has sent of a flow, if this pass looks for the other events.
    pub fn sent(&self, own: &Journal, flow: &str) -> Option<Sent> {
        let writer = self.journal.id().node().into();
        (self.selection == Selection::Unsent).then(|| Sent {
            offsets: own.windows().sent_offsets(writer),
            newest: own.windows().newest_event(writer, Scope::of_flow(flow)),
        })
    }
}

/// The events of one flow that the batches of a lost node have brought.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub offsets: SentOffsets,
    newest: Option<TimestampMs>,
}

impl Sent {
    /// Returns the offset from which a scan meets all other events.
    pub const fn scan_start(self, counts_labels: bool) -> Place {
        let first = Place(self.offsets.all_before);

        // A scan finds the frame of a label by its outcome, which comes a little earlier.
        if counts_labels { Place::new(first.segment().saturating_sub(1), 0) } else { first }
    }

    /// Returns whether the batches lack the event of a frame; `None` if that is unknown.
    pub fn lacks(self, frame: Place, at: TimestampMs) -> Option<bool> {
        if frame.0 < self.offsets.all_before {
            return Some(false);
        }
        (frame.0 >= self.offsets.none_from || Some(at) > self.newest).then_some(true)
    }
}

/// What the other nodes have announced, also removed ones and those of a restored cluster.
pub(super) struct Announced(pub Vec<Coverage>);

impl Announced {
    pub fn read(own: &Journal) -> Self {
        let origins = own.windows().origins().into_iter();
        Self(origins.map(|origin| coverage_of(own, Some(origin))).collect())
    }

    pub fn values(&self, id: WindowId) -> impl Iterator<Item = i64> {
        self.0.iter().filter_map(move |coverage| Some(coverage.get(&id)?.missing_until_ms))
    }

    fn lists(&self, journal: u64, window: WindowId) -> bool {
        self.values(Note::Offset.id(journal, window)).next().is_some()
    }

    /// Returns the id of a note: a forwarded one, unless an owner of the journal lists the window.
    fn id_of(&self, note: Note, journal: u64, window: WindowId) -> WindowId {
        let id = note.id(journal, window);
        if self.lists(journal, window) { id } else { forwarded_id(id) }
    }

    /// Returns the offset before which the owners of a journal have counted it in a window.
    pub fn offset(&self, journal: u64, window: WindowId) -> Option<Place> {
        let offsets = self.values(self.id_of(Note::Offset, journal, window));
        offsets.map(i64::cast_unsigned).max().map(Place)
    }

    /// Returns the cursor at which the earlier owners of a journal have left a window.
    fn cursor(&self, journal: &Journal, window: WindowId, entry: &Entry) -> Option<Cursor> {
        let filled = self.offset(journal.id().0, window)?;

        Some(match self.values(self.id_of(Note::Loss, journal.id().0, window)).max() {
            Some(FILLING) => in_doubt(journal, entry),
            until_ms => Cursor { filled, loss: until_ms.map(inherited_loss) },
        })
    }
}

const fn inherited_loss(until_ms: i64) -> Loss {
    Loss { until_ms, cause: Cause::Inherited }
}

pub(super) const fn cursor_at(filled: Place) -> Cursor {
    Cursor { filled, loss: None }
}

/// Returns the cursor of a window that has an unknown share of a journal.
pub(super) fn in_doubt(journal: &Journal, entry: &Entry) -> Cursor {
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

impl Book {
    /// Gives each window a cursor in each inherited journal. Returns whether a cursor has changed.
    pub fn plan_inherited(&mut self, own: &Journal, inherited: &[Journal]) -> bool {
        self.passes.clear();
        if inherited.is_empty() {
            return false;
        }

        let before = self.progress.clone();
        let announced = Announced::read(own);
        for journal in inherited {
            let pass = self.plan_journal(own, journal, &announced);
            self.passes.push(pass.clone());
            self.ledger.planned.insert(journal.id().0, None);

            if self.ledger.unsent.contains(&journal.id().0) && pass.selection != Selection::All {
                let pass = Pass { selection: Selection::Unsent, ..pass };
                for (&window, entry) in &self.ledger.windows {
                    // The heir sends the journal's events to Valkey in any case.
                    let first = if entry.in_valkey { WHOLE } else { Place::default() };
                    self.progress.entry(pass.cursor_id(window)).or_insert(cursor_at(first));
                }
                self.passes.push(pass);
            }
        }

        // The marks of earlier releases have become cursors.
        self.ledger.windows.values_mut().for_each(|entry| entry.inherited_ms = None);
        own.windows().set_note(coverage::encode(&self.progress));
        self.progress != before
    }

    fn plan_journal(&mut self, own: &Journal, journal: &Journal, announced: &Announced) -> Pass {
        let id = journal.id().0;
        let keeps = Note::Keeps.id(id, 0);
        let has_other_key = journal.window_key() != own.window_key();
        let has_owner = announced.values(keeps).next().is_some();
        let has_offsets =
            has_owner && announced.values(Note::Unannounced.id(id, 0)).next().is_none();
        let is_abandoned = self.ledger.abandoned.contains_key(&id);
        let selection = if has_other_key || is_abandoned {
            Selection::All
        } else if has_offsets {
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

        // A window that starts after the first plan is newer than every lost owner's last batch.
        let has_backlog = is_first_plan && self.has_backlog(own, announced, id);

        for (&window, entry) in &self.ledger.windows {
            let first_cursor = || match (announced.cursor(journal, window, entry), selection) {
                // A forwarded offset says nothing about counts that were lost since the restore.
                (Some(cursor), _) if !is_abandoned || announced.lists(id, window) => cursor,
                _ if !is_first_plan || has_other_key => Cursor::default(),
                // Valkey keeps its counts when a node loses its own.
                (_, Selection::All) if entry.in_valkey => cursor_at(WHOLE),
                (None, Selection::Unannounced) if !has_owner => {
                    unannounced_cursor(own, journal, window, entry)
                }
                _ => Cursor::default(),
            };
            let is_new = !self.progress.contains_key(&pass.cursor_id(window));
            let cursor = self.progress.entry(pass.cursor_id(window)).or_insert_with(first_cursor);
            if is_new && may_be_published(announced, id, window, entry, cursor.filled, has_backlog)
            {
                *cursor = in_doubt(journal, entry);
            }

            if entry.stopped.is_some() {
                // The journal still gets outcomes, which a stopped window does not count.
                cursor.filled = cursor.filled.min(journal.places().end);
            }
        }
        pass
    }

    /// Drops the cursors of windows that the ledger has forgotten. Those of a deleted journal stay as
    /// long as its counts, because `recover --journal` may bring it back.
    pub fn forget_cursors(&mut self, inherited: &[Journal]) {
        let present: BTreeSet<u64> = inherited.iter().map(|journal| journal.id().0).collect();
        let now_ms = clock::now().0;
        let longest_ms = self.ledger.windows.values().map(|entry| entry.window_ms).max();
        let oldest_ms = oldest_needed_ms(longest_ms.unwrap_or_default(), now_ms);
        self.ledger.planned.retain(|id, gone_ms| {
            present.contains(id) || *gone_ms.get_or_insert(now_ms) >= oldest_ms
        });

        let mut kept: BTreeSet<WindowId> = self.ledger.windows.keys().copied().collect();
        for &id in present.iter().chain(self.ledger.planned.keys()) {
            kept.extend([Note::Keeps, Note::RestoreLost, Note::Doubled].map(|note| note.id(id, 0)));
            for &window in self.ledger.windows.keys() {
                kept.extend([Note::Offset.id(id, window), Note::Unsent.id(id, window)]);
            }
        }
        self.progress.retain(|id, _| kept.contains(id));
        self.ledger.uncounted.retain(|id, _| present.contains(id));
    }

    /// Returns the offsets in deleted journals, for another node that recovers them.
    fn list_deleted(&self) -> Coverage {
        let mut notes = Coverage::new();
        for (&id, _) in self.ledger.planned.iter().filter(|(_, gone_ms)| gone_ms.is_some()) {
            for &window in self.ledger.windows.keys() {
                let offset = Note::Offset.id(id, window);
                let Some(cursor) = self.progress.get(&offset) else { continue };
                notes.insert(offset, Part::note(cursor.filled.0.cast_signed()));

                let unsent = self.progress.get(&Note::Unsent.id(id, window));
                for cursor in unsent.into_iter().chain([cursor]) {
                    if cursor.filled != WHOLE {
                        raise_note(&mut notes, Note::Loss.id(id, window), FILLING);
                    } else if let Some(loss) = &cursor.loss {
                        raise_note(&mut notes, Note::Loss.id(id, window), loss.until_ms);
                    }
                }
            }
        }
        notes
    }

    /// Returns a window's cursor in each pass.
    pub fn inherited_cursors(&self, window: WindowId) -> impl Iterator<Item = (&Pass, &Cursor)> {
        let passes = self.passes.iter();
        passes.filter_map(move |pass| Some((pass, self.progress.get(&pass.cursor_id(window))?)))
    }

    /// Returns what the next owner of this node's journals must know about them.
    pub fn offsets(&self, own: &Journal) -> Coverage {
        let mut notes = self.list_inherited();
        notes.extend(self.list_deleted());
        let now_ms = clock::now().0;

        for (&window, entry) in &self.ledger.windows {
            let lacks_until_ms = self.loss(window).map(|loss| loss.until_ms);
            let mut add =
                |journal: &Journal, offset: Place, is_filling: bool, cursor: Option<&Cursor>| {
                    let id = journal.id().0;
                    // The first pass over a journal has its offset.
                    let offset = Part::note(offset.0.cast_signed());
                    notes.entry(Note::Offset.id(id, window)).or_insert(offset);

                    let of_fill_ms = cursor.and_then(|cursor| Some(cursor.loss.as_ref()?.until_ms));
                    let until_ms =
                        if is_filling { Some(FILLING) } else { of_fill_ms.min(lacks_until_ms) };
                    if let Some(until_ms) = until_ms
                        && until_ms > oldest_needed_ms(entry.window_ms, now_ms)
                    {
                        raise_note(&mut notes, Note::Loss.id(id, window), until_ms);
                    }
                };

            let offset = entry.stopped.map_or(WHOLE, |(place, _)| place);
            add(own, offset, self.next_gap(window).is_some(), self.progress.get(&window));
            for (pass, cursor) in self.inherited_cursors(window) {
                // The next owner does not look for unsent events, so it must doubt an open search.
                let must_end = entry.stopped.is_none() || pass.selection == Selection::Unsent;
                add(&pass.journal, cursor.filled, must_end && cursor.filled != WHOLE, Some(cursor));
            }
        }

        notes.insert(Note::Keeps.id(own.id().0, 0), Part::note(i64::MAX));
        for pass in &self.passes {
            let id = pass.journal.id();
            notes.insert(Note::Keeps.id(id.0, 0), Part::note(pass.closed_ms));
            if pass.selection == Selection::Unannounced {
                notes.insert(Note::Unannounced.id(id.0, 0), Part::note(0));
            }
            if let Some(&at_ms) = self.ledger.abandoned.get(&id.0) {
                raise_note(&mut notes, Note::Recounts.id(id.node().into(), 0), at_ms);
            }
        }

        if let Some(counts) = self.ledger.restored_counts {
            let note = match counts {
                RestoredCounts::Held => Note::RestoreHeld,
                RestoredCounts::Lost => Note::RestoreLost,
            };
            notes.insert(note.id(0, 0), Part::note(0));
        }
        notes
    }
}

pub(super) fn raise_note(notes: &mut Coverage, id: WindowId, value: i64) {
    let known = notes.entry(id).or_insert(Part::note(value));
    known.missing_until_ms = known.missing_until_ms.max(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_event_within_a_partly_sent_backlog_is_in_doubt() {
        let offsets = SentOffsets { all_before: 10, none_from: 20 };
        let sent = Sent { offsets, newest: Some(TimestampMs(500)) };
        let lacks = |frame, at_ms| sent.lacks(Place(frame), TimestampMs(at_ms));

        assert_eq!(lacks(9, 100), Some(false));
        assert_eq!(lacks(10, 100), None);
        assert_eq!(lacks(10, 501), Some(true));
        assert_eq!(lacks(20, 100), Some(true));
    }
}
