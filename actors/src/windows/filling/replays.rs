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

/// The least time of further events that one event's doubt covers. It doubles, so that a long replay
/// reports few losses.
const MARGIN_MS_MIN: i64 = 10 * MINUTE_MS;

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
    RequestId { received_ms: i64, known_from_ms: i64 },
    /// A request whose id a key got at `first_ms`, and which the journal lacks.
    Resent { received_ms: i64, known_from_ms: i64, first_ms: i64 },
    /// A label of a key that has forgotten earlier ones.
    Label { received_ms: i64, span: WindowSpan },
}

impl UncheckedEvent {
    /// Returns the time of its arrival, unless it names the time at which it counts.
    const fn received_ms(self) -> Option<i64> {
        match self {
            Self::Request { .. } => None,
            Self::RequestId { received_ms, .. }
            | Self::Resent { received_ms, .. }
            | Self::Label { received_ms, .. } => Some(received_ms),
        }
    }

    fn may_repeat(self, lost_until: TimestampMs) -> bool {
        match self {
            Self::Request { as_of } => as_of <= lost_until,
            Self::RequestId { known_from_ms, .. } => known_from_ms <= lost_until.0,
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
        let is_new_loss = until_ms > self.lost_ms.values().max().copied();
        if let Some(until_ms) = until_ms.filter(|_| is_new_loss) {
            // The margin of an accepted doubt must not cover a later restore.
            let accepted_ms = self.accepted_ms;
            self.doubted_ms.retain(|_, doubted_ms| Some(*doubted_ms) > accepted_ms);
            self.accepted_ms = accepted_ms.map(|accepted_ms| accepted_ms.min(until_ms - 1));
        }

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

        // No acceptance covers a certain repeat.
        let is_certain = matches!(event, UncheckedEvent::Resent { .. });
        if !is_certain && self.accepted_ms >= Some(lost_ms) {
            return None;
        }

        // An event that counts at its arrival outlasts its original.
        let doubted_ms = self.doubted_ms(flow);
        let Some(received_ms) = event.received_ms() else {
            return (doubted_ms < Some(lost_ms)).then_some(lost_ms);
        };
        let margin_ms = MARGIN_MS_MIN.max(received_ms - lost_ms);
        (doubted_ms < Some(received_ms)).then_some(received_ms + margin_ms)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends a request that no key rules out. Returns the doubt that it adds.
    fn send(replays: &mut Replays, received_ms: i64) -> Option<i64> {
        let event = UncheckedEvent::RequestId { received_ms, known_from_ms: 0 };
        let until_ms = replays.new_doubt_ms("pay", event)?;
        replays.raise_doubt("pay", until_ms);
        Some(until_ms)
    }

    #[test]
    fn a_doubt_follows_the_traffic_until_it_is_accepted_and_covers_no_later_restore() {
        let mut replays = Replays::default();
        replays.set_lost_ms(1, Some(0));

        let minutes = (1..=24 * 60).map(|minute| minute * MINUTE_MS);
        let doubts: Vec<i64> = minutes.filter_map(|at_ms| send(&mut replays, at_ms)).collect();
        assert_eq!(doubts.len(), 8);
        assert!(doubts[7] >= 24 * 60 * MINUTE_MS);

        replays.accept(doubts[7]);
        assert_eq!(send(&mut replays, doubts[7] + 1), None);

        replays.set_lost_ms(1, Some(doubts[6]));
        assert_eq!(replays.doubted_ms("pay"), None);
        assert!(send(&mut replays, doubts[6] + 1).is_some());
    }
}
