//! The marks of events that are sent again after a restore, while Valkey still has their counts.
//!
//! The journal has lost their ids, and Valkey has only some. So an event that may be a repeat marks its
//! flow's windows, until an operator accepts that doubt or empties Valkey. So do a backfill, and the
//! marks that Valkey's counts had before the restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_supervision::{clock, spawn};

use super::Filling;
use super::book::Book;
use super::coverage::partial_until_ms;
use super::doubts::{FlowMarks, RepeatRisk, UncheckedEvent};
use crate::windows::peers::WindowPeer;

/// The changes that a node makes to the marks in Valkey.
pub(crate) struct SharedMarks {
    pub own: FlowMarks,
    /// The other journals whose marks are now among this node's.
    pub adopted: Vec<u64>,
}

impl Filling {
    /// Returns whether Valkey has counts of records that a node has lost.
    pub(crate) fn has_counts_of_lost_records(&self) -> bool {
        self.doubts.read().newest_loss_ms().is_some()
    }

    /// Marks the windows in Valkey that count a flow, if the event may be a repeat. Returns whether it
    /// has marked them.
    pub(crate) async fn mark_replay(self: &Arc<Self>, flow: &str, event: UncheckedEvent) -> bool {
        if !self.note_arrival(flow, event) {
            return false;
        }

        if !self.doubts.read().covers(flow, event) {
            let filling = Arc::clone(self);
            let flow = flow.to_owned();
            _ = spawn::blocking("valkey", move || filling.store_doubt(&flow, event)).await;
        }
        event.opens_doubt()
    }

    /// Like [`Self::mark_replay`]. Blocking.
    pub(crate) fn mark_replay_blocking(&self, flow: &str, event: UncheckedEvent) {
        if self.note_arrival(flow, event) && !self.doubts.read().covers(flow, event) {
            self.store_doubt(flow, event);
        }
    }

    /// Returns whether this node has a doubt about resends of a removed member's lost requests.
    pub(crate) fn has_doubted_resends(&self) -> bool {
        self.doubts.read().has_resends()
    }

    /// Marks the windows in Valkey that count a flow, because a busy key cannot show whether it has the
    /// lost first count of a resend. Blocking.
    pub(crate) fn mark_unchecked_resend(&self, flow: &str, at_ms: i64) {
        let now_ms = clock::now().0;
        self.note_cause(flow, now_ms);

        let Some(book) = &mut self.known.lock().book else { return };
        if !book.ledger.doubts.covers_resend(flow, at_ms) {
            book.ledger.doubts.add_resend(flow, at_ms, now_ms);
            self.announce(book);
        }
    }

    /// Notes the arrival of an event that may be a repeat. Returns whether it may.
    fn note_arrival(&self, flow: &str, event: UncheckedEvent) -> bool {
        let may_repeat =
            self.doubts.read().may_repeat(flow, event, self.journal.request_known_ms());
        if may_repeat && event.opens_doubt() {
            self.note_cause(flow, event.received_ms);
        }
        may_repeat
    }

    fn note_cause(&self, flow: &str, at_ms: i64) {
        let mut causes = self.newest_causes.lock();
        let known_ms = causes.entry(flow.to_owned()).or_insert(at_ms);
        *known_ms = at_ms.max(*known_ms);
    }

    /// Blocking.
    fn store_doubt(&self, flow: &str, event: UncheckedEvent) {
        let Some(book) = &mut self.known.lock().book else { return };

        // Parallel requests wait here, and the first one stores a doubt that covers them all.
        if !book.ledger.doubts.covers(flow, event) {
            book.ledger.doubts.add_event(flow, event, clock::now().0);
            self.announce(book);
        }
    }

    fn raise_doubt(&self, book: &mut Book, flow: &str, until_ms: i64) {
        let now_ms = clock::now().0;
        self.note_cause(flow, now_ms);
        book.ledger.doubts.raise(flow, until_ms, now_ms);
    }

    /// Ends the doubt that began at `opened`, for the events that arrived until `covered`. Blocking.
    pub(crate) fn accept_valkey_doubt(&self, opened: TimestampMs, covered: TimestampMs) {
        let Some(book) = &mut self.known.lock().book else { return };
        if book.ledger.doubts.opened_ms() != Some(opened.0) {
            return;
        }

        // Under this lock, a parallel event is either among the causes, or finds the doubt closed.
        let causes = self.newest_causes.lock();
        book.ledger.doubts.accept(covered.0, &causes, clock::now().0);
        self.doubts.write().clone_from(&book.ledger.doubts);
        drop(causes);

        self.announce(book);
    }

    /// Records that a backfill sends events, which it may also have sent before the restore. Blocking.
    pub(super) fn note_backfill(&self, flow: &str) {
        let Some(book) = &mut self.known.lock().book else { return };

        if let Some(lost_ms) = book.ledger.doubts.newest_loss_ms() {
            self.raise_doubt(book, flow, lost_ms);
        }
        if self.lost_until_ms().is_some() && !book.ledger.valkey_knows_more {
            book.ledger.refilled.insert(flow.to_owned());
        }

        if !book.is_stored() {
            self.announce(book);
        }
    }

    /// Takes the risk that a Valkey from `born_ms` has stored, and returns this node's part of it. Blocking.
    pub(crate) fn exchange_risk(&self, stored: &RepeatRisk, born_ms: i64) -> Option<RepeatRisk> {
        let mut known = self.known.lock();
        let book = known.book.as_mut()?;
        let own_node = u64::from(self.journal.id().node());

        // The node that lost the records detects this too, but it may have been replaced.
        let vanished_ms = book.ledger.doubts.find_vanished_loss(stored);
        if let Some(lost_ms) = vanished_ms.filter(|_| vanished_ms != self.lost_until_ms()) {
            let now_ms = clock::now().0;
            let emptied_ms = if born_ms > lost_ms { born_ms } else { now_ms };
            book.ledger.lose_kept_counts(lost_ms, emptied_ms, now_ms);
        }

        book.ledger.doubts.end_resends_before(born_ms);
        book.ledger.doubts.retain_nodes(|node| !self.is_removed(node));
        let own = book.ledger.doubts.exchange_risk(own_node, stored);
        if !book.is_stored() {
            self.announce(book);
        }
        own
    }

    pub(super) fn is_removed(&self, node: u64) -> bool {
        self.peers.departures().iter().any(|gone| gone.node_id == node)
    }

    /// Turns the marks of a removed node, or from before a restore, into doubts. Returns `None` without a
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

        // A new node cannot tell whose marks are orphans until it has heard all members.
        let is_heard = |peer: &WindowPeer| book.ledger.writers.contains_key(&peer.node_id);
        let knows_members =
            self.peers.roster_version() > 0 && self.peers.roster().iter().all(is_heard);
        let has_loss = book.ledger.doubts.newest_loss_ms().is_some();
        let may_adopt = book.ledger.valkey_knows_more || (has_loss && knows_members);

        let mut adopted = Vec::new();
        for (journal, marks) in stored {
            let mut writers = book.ledger.writers.iter();
            let is_of_member =
                writers.any(|(node, written)| *written == journal && !self.is_removed(*node));
            let is_forgotten = if journal == own_id { may_be_old_copy } else { !is_of_member };
            if !is_forgotten || !may_adopt {
                continue;
            }

            for (flow, until_ms) in marks {
                self.raise_doubt(book, &flow, until_ms);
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
