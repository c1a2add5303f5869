//! Events that are sent again after a restore, while Valkey still has their counts.
//!
//! Neither Valkey nor a journal has their ids. So the first event that may be a repeat marks its
//! flow's windows, until an operator accepts that doubt or empties Valkey.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_rules::window::WindowSpan;
use verdict_supervision::spawn;

use super::Filling;

/// An event that Valkey cannot compare with those that it has counted.
#[derive(Debug, Clone, Copy)]
pub(crate) enum UncheckedEvent {
    /// A request that names its own time.
    Request { as_of: TimestampMs },
    /// A label of a key that has forgotten earlier ones.
    Label { received_ms: i64, span: WindowSpan },
}

impl UncheckedEvent {
    fn may_repeat(self, lost_until: TimestampMs) -> bool {
        match self {
            Self::Request { as_of } => as_of <= lost_until,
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

    /// Returns the doubt that an event adds.
    fn new_doubt_ms(&self, flow: &str, event: UncheckedEvent) -> Option<i64> {
        let until_ms = *self.lost_ms.values().max()?;
        let known_ms = self.doubted_ms(flow).max(self.accepted_ms);
        (event.may_repeat(TimestampMs(until_ms)) && known_ms < Some(until_ms)).then_some(until_ms)
    }
}

impl Filling {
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
        book.ledger.replays.doubted_ms.insert(flow, until_ms);
        self.announce(book);
    }
}
