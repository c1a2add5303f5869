//! Events that are sent again after a restore, while Valkey still has their counts.
//!
//! The journal has lost their ids, and Valkey has only some. So an event that may be a repeat marks its
//! flow's windows, until an operator accepts that doubt or empties Valkey. So do a backfill, and the
//! marks that Valkey's counts had before the restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::MINUTE_MS;
use verdict_rules::window::WindowSpan;
use verdict_supervision::{clock, spawn};

use super::Filling;
use super::book::Book;
use super::coverage::partial_until_ms;

/// The time of further repeats that the doubt of one covers, so that a replay reports few losses.
const RESENDING_MS: i64 = 10 * MINUTE_MS;

/// For each flow, the time until which its counts in Valkey may be wrong.
pub(crate) type FlowMarks = BTreeMap<String, i64>;

/// The changes that a node makes to the marks in Valkey.
pub(crate) struct SharedMarks {
    pub own: FlowMarks,
    /// The other journals whose marks are now among this node's.
    pub adopted: Vec<u64>,
}

/// An event that Valkey counts, although it may have counted it before.
#[derive(Debug, Clone, Copy)]
pub(crate) enum UncheckedEvent {
    /// A request that names its own time.
    Request { as_of: TimestampMs },
    /// A request whose id no key can rule out. It repeats nothing that ended before `known_from_ms`.
    RequestId { known_from_ms: i64 },
    /// A request whose id a key got at `first_ms`, and which the journal lacks.
    Resent { received_ms: i64, known_from_ms: i64, first_ms: i64 },
    /// A label of a key that has forgotten earlier ones.
    Label { received_ms: i64, span: WindowSpan },
}

impl UncheckedEvent {
    fn may_repeat(self, lost_until: TimestampMs) -> bool {
        match self {
            Self::Request { as_of } => as_of <= lost_until,
            Self::RequestId { known_from_ms } => known_from_ms <= lost_until.0,
            Self::Resent { known_from_ms, first_ms, .. } => {
                known_from_ms.max(first_ms) <= lost_until.0
            }
            Self::Label { received_ms, span } => {
                (lost_until.0..span.leaves_at(lost_until).0).contains(&received_ms)
            }
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Replays {
    /// For each node, the time until which Valkey has counts of records that it has lost.
    lost_ms: BTreeMap<u64, i64>,
    /// For each flow, the time until which an event may have counted twice.
    doubted_ms: BTreeMap<String, i64>,
    accepted_ms: Option<i64>,
}

impl Replays {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn lost_ms(&self, node: u64) -> Option<i64> {
        self.lost_ms.get(&node).copied()
    }

    pub fn set_lost_ms(&mut self, node: u64, until_ms: Option<i64>) {
        match until_ms {
            Some(until_ms) => self.lost_ms.insert(node, until_ms),
            None => self.lost_ms.remove(&node),
        };
        if self.lost_ms.is_empty() {
            self.doubted_ms.clear();
        }
    }

    pub fn doubted_ms(&self, flow: &str) -> Option<i64> {
        self.doubted_ms.get(flow).copied().filter(|until_ms| Some(*until_ms) > self.accepted_ms)
    }

    pub fn accept(&mut self, accepted_ms: i64) {
        let covered = self.doubted_ms.values().filter(|until_ms| **until_ms <= accepted_ms);
        self.accepted_ms = self.accepted_ms.max(covered.max().copied());
    }

    /// Opens a doubt that no earlier acceptance covers.
    pub fn raise_doubt(&mut self, flow: &str, until_ms: i64) {
        let unaccepted_ms = self.accepted_ms.map(|accepted_ms| accepted_ms.saturating_add(1));
        let until_ms = until_ms.max(unaccepted_ms.unwrap_or(until_ms));

        let known_ms = self.doubted_ms.entry(flow.to_owned()).or_insert(until_ms);
        *known_ms = until_ms.max(*known_ms);
    }

    /// Returns the doubt that an event adds.
    fn new_doubt_ms(&self, flow: &str, event: UncheckedEvent) -> Option<i64> {
        let lost_ms = *self.lost_ms.values().max()?;
        if !event.may_repeat(TimestampMs(lost_ms)) {
            return None;
        }

        let doubted_ms = self.doubted_ms(flow);
        if let UncheckedEvent::Resent { received_ms, .. } = event {
            // No acceptance covers a certain repeat, and its event outlasts the original's.
            return (doubted_ms < Some(received_ms)).then_some(received_ms + RESENDING_MS);
        }
        (doubted_ms.max(self.accepted_ms) < Some(lost_ms)).then_some(lost_ms)
    }
}

impl Filling {
    /// Returns whether Valkey has counts of records that a node has lost.
    pub(crate) fn has_counts_of_lost_records(&self) -> bool {
        !self.replays.read().lost_ms.is_empty()
    }

    /// Marks the windows in Valkey that count a flow, if the event is the first that may be a repeat.
    /// Returns whether it is.
    pub(crate) async fn mark_replay(self: &Arc<Self>, flow: &str, event: UncheckedEvent) -> bool {
        let Some(until_ms) = self.replays.read().new_doubt_ms(flow, event) else { return false };

        let filling = Arc::clone(self);
        let flow = flow.to_owned();
        _ = spawn::blocking("valkey", move || filling.store_doubt(flow, until_ms)).await;
        true
    }

    /// Blocking.
    fn store_doubt(&self, flow: String, until_ms: i64) {
        let Some(book) = &mut self.known.lock().book else { return };
        book.ledger.replays.raise_doubt(&flow, until_ms);
        self.announce(book);
    }

    /// Records that a backfill sends events, which it may also have sent before the restore. Blocking.
    pub(super) fn note_backfill(&self, flow: &str) {
        let Some(lost_ms) = self.lost_until_ms() else { return };
        let Some(book) = &mut self.known.lock().book else { return };

        if book.ledger.valkey_knows_more {
            book.ledger.replays.raise_doubt(flow, lost_ms);
        } else {
            book.ledger.refilled.insert(flow.to_owned());
        }

        if !book.is_stored() {
            self.announce(book);
        }
    }

    /// Turns the marks that Valkey has from before a restore into doubts. Returns `None` without a
    /// window key. Blocking.
    pub(crate) fn adopt_marks(
        &self,
        stored: BTreeMap<u64, FlowMarks>,
        is_first: bool,
    ) -> Option<SharedMarks> {
        let mut known = self.known.lock();
        let book = known.book.as_mut()?;
        let own_id = self.journal.id().0;

        // An old copy of a state folder has the same journal, and has forgotten its later marks.
        let may_be_old_copy = is_first && self.lost_until_ms() > book.ledger.accepted_ms;

        let mut adopted = Vec::new();
        for (journal, marks) in stored {
            let is_of_member = book.ledger.writers.values().any(|writer| *writer == journal);
            let is_forgotten = if journal == own_id { may_be_old_copy } else { !is_of_member };
            if !is_forgotten || !book.ledger.valkey_knows_more {
                continue;
            }

            for (flow, until_ms) in marks {
                book.ledger.replays.raise_doubt(&flow, until_ms);
            }
            adopted.extend((journal != own_id).then_some(journal));
        }

        if !book.is_stored() {
            self.announce(book);
        }
        Some(SharedMarks { own: self.list_valkey_marks(book), adopted })
    }

    fn list_valkey_marks(&self, book: &Book) -> FlowMarks {
        let now_ms = clock::now().0;
        let mut marks = FlowMarks::new();

        for counter in self.plan.read().counters.values() {
            if let Some(until_ms) = book.valkey_mark_ms(counter.id)
                && partial_until_ms(counter.read.span(), until_ms) > now_ms
            {
                let known_ms = marks.entry(counter.flow().to_owned()).or_insert(until_ms);
                *known_ms = until_ms.max(*known_ms);
            }
        }
        marks
    }
}
