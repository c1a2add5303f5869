//! The rules for events that Valkey may count twice after a restore. They are pure.
//!
//! Each such event opens a doubt, or extends the open one. An operator's acceptance covers only the events
//! that arrived before it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::MINUTE_MS;
use verdict_rules::window::WindowSpan;

/// The time of further events that a stored doubt covers, so that a long replay seldom writes the ledger.
const MARGIN_MS: i64 = MINUTE_MS;

/// A time for each flow, such as the one until which its counts in Valkey may be wrong.
pub(crate) type FlowMarks = BTreeMap<String, i64>;

/// An event that Valkey counts, although it may have counted it before.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UncheckedEvent {
    pub received_ms: i64,
    pub kind: UncheckedKind,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum UncheckedKind {
    /// A request. If it repeats another one, that one arrived at `original_ms` or later.
    Request { original_ms: i64 },
    /// A label, with the time of its observation and the arrival of its decision.
    Label { observed_ms: i64, decided_ms: i64 },
    /// A label of a key that has forgotten earlier ones.
    LabelOfBusyKey { span: WindowSpan },
}

impl UncheckedEvent {
    const fn is_request(self) -> bool {
        matches!(self.kind, UncheckedKind::Request { .. })
    }
}

/// A flow that has had a doubt.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct DoubtedFlow {
    /// The time until which an event may have counted twice, unless that is accepted.
    until_ms: Option<i64>,
    /// The time until which its requests may have been repeats. Their labels then have new ids.
    requests_until_ms: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Doubts {
    /// For each node, the time until which Valkey has counts of records that it has lost.
    lost_ms: BTreeMap<u64, i64>,
    flows: BTreeMap<String, DoubtedFlow>,
    /// The start of the open doubt, which names its loss.
    opened_ms: Option<i64>,
    /// The time until which events are accepted.
    accepted_ms: Option<i64>,
}

impl Doubts {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn lost_ms(&self, node: u64) -> Option<i64> {
        self.lost_ms.get(&node).copied()
    }

    pub fn newest_loss_ms(&self) -> Option<i64> {
        self.lost_ms.values().max().copied()
    }

    pub fn set_lost_ms(&mut self, node: u64, until_ms: Option<i64>) {
        match until_ms {
            Some(until_ms) => self.lost_ms.insert(node, until_ms),
            None => self.lost_ms.remove(&node),
        };

        if self.lost_ms.is_empty() {
            *self = Self::default();
        }
    }

    pub fn doubted_ms(&self, flow: &str) -> Option<i64> {
        self.flows.get(flow)?.until_ms
    }

    pub const fn opened_ms(&self) -> Option<i64> {
        self.opened_ms
    }

    /// Returns whether an event may repeat a lost one. Senders repeat a request within `resend_ms`.
    pub fn may_repeat(&self, flow: &str, event: UncheckedEvent, resend_ms: i64) -> bool {
        let Some(lost_ms) = self.newest_loss_ms() else { return false };
        let received_ms = event.received_ms;

        match event.kind {
            UncheckedKind::Request { original_ms } => original_ms <= lost_ms,
            UncheckedKind::Label { observed_ms, decided_ms } => {
                let Some(flow) = self.flows.get(flow) else { return false };
                let may_be_resent =
                    decided_ms > lost_ms && Some(decided_ms) <= flow.requests_until_ms;
                observed_ms <= lost_ms || (may_be_resent && received_ms - decided_ms <= resend_ms)
            }
            UncheckedKind::LabelOfBusyKey { span } => {
                // Each new label of such a key looks like this, so a late acceptance covers the later ones.
                let is_accepted = self.accepted_ms >= Some(received_ms.min(lost_ms + resend_ms));
                let leaves_ms = span.leaves_at(TimestampMs(lost_ms)).0;
                !is_accepted && (lost_ms..leaves_ms).contains(&received_ms)
            }
        }
    }

    /// Returns whether the open doubt includes an event.
    pub fn covers(&self, flow: &str, event: UncheckedEvent) -> bool {
        let Some(flow) = self.flows.get(flow) else { return false };
        let received_ms = Some(event.received_ms);
        received_ms <= flow.until_ms
            && (!event.is_request() || received_ms <= flow.requests_until_ms)
    }

    pub fn add_event(&mut self, flow: &str, event: UncheckedEvent, now_ms: i64) {
        let until_ms = event.received_ms + MARGIN_MS;
        self.raise(flow, until_ms, now_ms);

        if let Some(flow) = self.flows.get_mut(flow).filter(|_| event.is_request()) {
            flow.requests_until_ms = flow.requests_until_ms.max(Some(until_ms));
        }
    }

    pub fn raise(&mut self, flow: &str, until_ms: i64, now_ms: i64) {
        self.opened_ms.get_or_insert(now_ms);

        let flow = self.flows.entry(flow.to_owned()).or_default();
        flow.until_ms = flow.until_ms.max(Some(until_ms));
    }

    /// Ends the open doubt. A new one begins for the flows whose newest cause is after `covered_ms`.
    pub fn accept(&mut self, covered_ms: i64, newest_causes: &FlowMarks, now_ms: i64) {
        self.accepted_ms = self.accepted_ms.max(Some(covered_ms));
        self.opened_ms = None;

        for (name, flow) in &mut self.flows {
            let has_later_cause = newest_causes.get(name).is_some_and(|at_ms| *at_ms > covered_ms);
            flow.until_ms = flow.until_ms.filter(|_| has_later_cause);
            self.opened_ms = self.opened_ms.or(flow.until_ms.and(Some(now_ms)));
        }
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::time::{DAY_MS, HOUR_MS};

    use super::*;

    const REQUEST: UncheckedKind = UncheckedKind::Request { original_ms: 0 };

    fn restored() -> Doubts {
        let mut doubts = Doubts::default();
        doubts.set_lost_ms(1, Some(0));
        doubts
    }

    /// Returns whether the flow has a mark afterwards.
    fn send(doubts: &mut Doubts, received_ms: i64, kind: UncheckedKind) -> bool {
        let event = UncheckedEvent { received_ms, kind };
        if doubts.may_repeat("pay", event, DAY_MS) && !doubts.covers("pay", event) {
            doubts.add_event("pay", event, received_ms);
        }
        doubts.doubted_ms("pay").is_some()
    }

    fn accept(doubts: &mut Doubts, now_ms: i64) {
        doubts.accept(now_ms, &FlowMarks::new(), now_ms);
        assert_eq!(doubts.doubted_ms("pay"), None);
    }

    #[test]
    fn one_doubt_follows_the_traffic_and_its_acceptance_covers_no_later_request() {
        let mut doubts = restored();
        assert!(!send(&mut doubts, 1, UncheckedKind::Request { original_ms: 1 }));

        for hour in 1..=20 {
            assert!(send(&mut doubts, hour * HOUR_MS, REQUEST));
            assert!(doubts.doubted_ms("pay") >= Some(hour * HOUR_MS));
        }
        assert_eq!(doubts.opened_ms(), Some(HOUR_MS));

        accept(&mut doubts, 20 * HOUR_MS + 1);
        assert!(send(&mut doubts, 20 * HOUR_MS + 2, REQUEST));
        assert_eq!(doubts.opened_ms(), Some(20 * HOUR_MS + 2));
    }

    #[test]
    fn an_event_between_the_acceptance_and_its_detection_opens_a_new_doubt() {
        let mut doubts = restored();
        send(&mut doubts, 10, REQUEST);
        doubts.raise("refund", 10, 10);

        let causes = FlowMarks::from([("pay".to_owned(), 21), ("refund".to_owned(), 10)]);
        doubts.accept(20, &causes, 22);
        assert!(doubts.doubted_ms("pay").is_some());
        assert_eq!(doubts.doubted_ms("refund"), None);
        assert_eq!(doubts.opened_ms(), Some(22));
    }

    #[test]
    fn only_a_label_that_may_follow_a_resent_payment_opens_the_doubt_again() {
        let label = |observed_ms, decided_ms| UncheckedKind::Label { observed_ms, decided_ms };
        let mut doubts = restored();
        assert!(!send(&mut doubts, 5, label(-5, -9)));

        send(&mut doubts, HOUR_MS, REQUEST);
        accept(&mut doubts, HOUR_MS + 1);

        let later_ms = 3 * HOUR_MS;
        assert!(!send(&mut doubts, later_ms, label(later_ms, -9)));
        assert!(!send(&mut doubts, later_ms, label(later_ms, 2 * HOUR_MS)));
        assert!(send(&mut doubts, later_ms, label(later_ms, HOUR_MS)));
        accept(&mut doubts, later_ms + 1);

        assert!(!send(&mut doubts, 9 * DAY_MS, label(9 * DAY_MS, HOUR_MS)));
        assert!(send(&mut doubts, 9 * DAY_MS, label(-5, HOUR_MS)));
    }

    #[test]
    fn only_a_late_acceptance_covers_later_labels_of_a_busy_key_and_no_later_restore() {
        let span = WindowSpan::new(30 * DAY_MS.cast_unsigned()).unwrap();
        let busy = UncheckedKind::LabelOfBusyKey { span };
        let mut doubts = restored();

        assert!(send(&mut doubts, 10, busy));
        accept(&mut doubts, 20);
        assert!(!send(&mut doubts, 10, busy));
        assert!(send(&mut doubts, 2 * DAY_MS, busy));

        accept(&mut doubts, 2 * DAY_MS + 1);
        assert!(!send(&mut doubts, 3 * DAY_MS, busy));

        doubts.set_lost_ms(2, Some(4 * DAY_MS));
        assert!(send(&mut doubts, 5 * DAY_MS, busy));
    }
}
