//! The scans of inherited journals. A rebuild and the backfill of a new window are the same scan, and
//! differ only in the share with which they begin.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verdict_journal::{Journal, Place as Offset};
use verdict_supervision::clock;
use verdict_windows::Scope;

use super::coverage::Note;
use super::inventory::{Inventory, Share, Shares, Skipped, WHOLE};
use super::ledger::{Cause, Cursor, Entry, Loss, WindowId, oldest_needed_ms};
use super::tracker::{Tracker, last_record_ms};

/// A journal of another node, of which this node's part has counts. The checkpoint of the windows has it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Inheritance {
    /// What the windows had when this node got the counts. Cursors have the progress since.
    pub shares: Shares,
    /// `None` until this node has the journal, and gives it cursors.
    pub end: Option<JournalEnd>,
}

/// The end of a journal at its inheritance. Only outcomes follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JournalEnd {
    #[serde(rename = "place")]
    pub offset: Offset,
    /// A time that is not before any of its records; `None` if it never had one.
    pub at_ms: Option<i64>,
}

/// An inherited journal in which each window has a cursor.
#[derive(Clone)]
pub(super) struct Pass {
    pub journal: Journal,
    pub end: JournalEnd,
}

impl Pass {
    pub fn cursor_id(&self, window: WindowId) -> WindowId {
        Note::Offset.id(self.journal.id().0, window)
    }
}

fn first_cursor(journal: &Journal, entry: &Entry, share: Share) -> Cursor {
    let is_empty = |flow: &str| {
        last_record_ms(journal, flow).is_none()
            && journal.dropped_after(flow, Offset::default()).is_none()
    };
    if share.offset != WHOLE && entry.flow.as_deref().is_some_and(is_empty) {
        return Cursor { filled: WHOLE, loss: None };
    }

    let loss = share.missing_until_ms.map(|until_ms| Loss { until_ms, cause: Cause::Inherited });
    Cursor { filled: share.offset, loss }
}

/// Returns the share of a window that has a journal up to an offset, and no running scan.
fn share_at(entry: &Entry, offset: Offset, missing_until_ms: Option<i64>) -> Share {
    let oldest_ms = oldest_needed_ms(entry.window_ms, clock::now().0);
    Share {
        flow: entry.flow.as_deref().map(Scope::of_flow),
        in_valkey: entry.in_valkey,
        offset,
        skipped: Skipped::Counted,
        is_backfilling: false,
        missing_until_ms: missing_until_ms.filter(|until_ms| *until_ms > oldest_ms),
        last_step: entry.last_step,
    }
}

/// Returns the share of a window whose scan has not ended. No heir can continue that of a stopped one.
fn unfinished(entry: &Entry, share: Share) -> Share {
    match entry.stopped {
        Some((_, stopped_ms)) => Share { missing_until_ms: Some(stopped_ms), ..share },
        None => Share { is_backfilling: true, ..share },
    }
}

impl Tracker {
    /// Begins to count a journal, from the newest description that this node or another one has.
    pub fn begin_journal(&mut self, own: &Journal, journal: &Journal, others: &[&Inventory]) {
        let id = journal.id().0;
        let announced = others.iter().filter_map(|inventory| inventory.journals.get(&id));
        let known = self.inheritances.get(&id).map(|known| &known.shares);
        let mut shares = match announced.chain(known).max_by_key(|shares| shares.heirs) {
            _ if journal.window_key() != own.window_key() => Shares::default(),
            Some(shares) => shares.clone(),
            None => self.shares_without_part(),
        };
        shares.heirs += 1;

        let offset = journal.places().end;
        for share in shares.windows.values_mut().chain([&mut shares.others]) {
            if let Skipped::Frozen { before, .. } = &mut share.skipped {
                *before = offset.min(*before);
            }
        }

        let at_ms = journal.last_frame_ms(offset).max(self.expired_ms(journal));
        self.inheritances
            .insert(id, Inheritance { shares, end: Some(JournalEnd { offset, at_ms }) });
    }

    /// Returns the shares of a journal whose embedded counts are gone. Valkey keeps its own.
    fn shares_without_part(&self) -> Shares {
        let in_valkey = self.ledger.windows.iter().filter(|(_, entry)| entry.in_valkey);
        let windows = in_valkey.map(|(window, entry)| (*window, share_at(entry, WHOLE, None)));
        Shares { windows: windows.collect(), ..Shares::default() }
    }

    pub fn has_begun(&self, journal: u64) -> bool {
        self.inheritances.get(&journal).is_some_and(|known| known.end.is_some())
    }

    /// Gives each window a cursor in each journal that has begun. Returns whether a cursor has changed.
    pub fn plan_inherited(&mut self, inherited: &[Journal]) -> bool {
        let before = self.progress.clone();
        self.passes.clear();

        for journal in inherited {
            let Some(known) = self.inheritances.get_mut(&journal.id().0) else { continue };
            let Some(end) = known.end else { continue };
            known.shares.absent_since_ms = None;

            let pass = Pass { journal: journal.clone(), end };
            for (&window, entry) in &self.ledger.windows {
                let first = || first_cursor(journal, entry, known.shares.of(window));
                let cursor = self.progress.entry(pass.cursor_id(window)).or_insert_with(first);

                if entry.stopped.is_some() {
                    // The journal still gets outcomes, which a stopped window does not count.
                    cursor.filled = cursor.filled.min(journal.places().end);
                }
            }
            self.passes.push(pass);
        }
        self.progress != before
    }

    /// Freezes the counts of deleted journals, and drops the cursors that no window needs. The shares of
    /// an absent journal stay as long as its counts, because `recover --journal` may bring it back.
    pub fn forget_cursors(&mut self, inherited: &[Journal]) {
        let now_ms = clock::now().0;
        let longest_ms = self.ledger.windows.values().map(|entry| entry.window_ms).max();
        let oldest_ms = oldest_needed_ms(longest_ms.unwrap_or_default(), now_ms);

        self.inheritances.retain(|id, known| {
            if inherited.iter().any(|journal| journal.id().0 == *id) {
                return true;
            }
            self.ledger.frozen_ms = self.ledger.frozen_ms.max(known.end.and_then(|end| end.at_ms));
            *known.shares.absent_since_ms.get_or_insert(now_ms) >= oldest_ms
        });

        let mut kept: BTreeSet<WindowId> = self.ledger.windows.keys().copied().collect();
        for &id in self.inheritances.keys() {
            kept.extend(self.ledger.windows.keys().map(|window| Note::Offset.id(id, *window)));
        }
        self.progress.retain(|id, _| kept.contains(id));
    }

    /// Returns a window's cursor in each pass.
    pub fn inherited_cursors(&self, window: WindowId) -> impl Iterator<Item = (&Pass, &Cursor)> {
        let passes = self.passes.iter();
        passes.filter_map(move |pass| Some((pass, self.progress.get(&pass.cursor_id(window))?)))
    }

    /// Returns the share with which a window's scan of a journal began. `None` is this node's own journal.
    pub fn first_share(&self, own: &Journal, pass: Option<&Pass>, window: WindowId) -> Share {
        let as_counted = Share { skipped: Skipped::Counted, ..Share::default() };
        let Some(pass) = pass else { return as_counted };
        let Some(known) = self.inheritances.get(&pass.journal.id().0) else { return as_counted };
        if pass.journal.window_key() != own.window_key() {
            return Share::default();
        }

        // The heir sends the events in the journal's frames to Valkey in any case.
        let share = known.shares.of(window);
        let in_valkey = self.ledger.windows.get(&window).is_some_and(|entry| entry.in_valkey);
        if in_valkey { Share { skipped: Skipped::Counted, ..share } } else { share }
    }

    /// Returns what the windows have counted of each journal by now.
    pub fn list_shares(&self, own: &Journal) -> BTreeMap<u64, Shares> {
        let mut written = Shares::default();
        for (&window, entry) in &self.ledger.windows {
            let offset = entry.stopped.map_or(WHOLE, |(offset, _)| offset);
            let share = share_at(entry, offset, self.own_loss(window).map(|loss| loss.until_ms));
            let is_done = self.next_gap(window).is_none();
            written.windows.insert(window, if is_done { share } else { unfinished(entry, share) });
        }

        let inherited = self.inheritances.iter().map(|(id, known)| (*id, self.advance(*id, known)));
        inherited.chain([(own.id().0, written)]).collect()
    }

    fn advance(&self, journal: u64, known: &Inheritance) -> Shares {
        let mut shares = known.shares.clone();
        let Some(end) = known.end else { return shares };

        for (&window, entry) in &self.ledger.windows {
            let Some(cursor) = self.progress.get(&Note::Offset.id(journal, window)) else {
                continue;
            };
            let is_running = entry.stopped.is_none() && shares.absent_since_ms.is_none();
            if !is_running && cursor.filled == shares.of(window).offset {
                continue;
            }

            let missing_until_ms = cursor.loss.as_ref().map(|loss| loss.until_ms);
            let share = share_at(entry, cursor.filled.max(end.offset), missing_until_ms);
            let is_done =
                if is_running { cursor.filled == WHOLE } else { cursor.filled >= end.offset };
            shares.windows.insert(window, if is_done { share } else { unfinished(entry, share) });
        }
        shares
    }
}
