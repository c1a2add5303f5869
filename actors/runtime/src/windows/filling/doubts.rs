//! The rules for events that Valkey may count twice after a restore, or after the loss of a member's
//! records. They are pure.
//!
//! Each such event opens a doubt, or extends the open one. An operator's acceptance covers only the events
//! that arrived before it.

use std::collections::{BTreeMap, BTreeSet};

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
    /// The same for a request that cannot count twice itself, but whose labels can.
    RequestBeforeLabel { original_ms: i64 },
    /// A label, with the time of its observation and the arrival of its decision.
    Label { observed_ms: i64, decided_ms: i64 },
    /// A label of a key that has forgotten earlier ones.
    LabelOfBusyKey { span: WindowSpan },
}

impl UncheckedEvent {
    pub const fn opens_doubt(self) -> bool {
        !matches!(self.kind, UncheckedKind::RequestBeforeLabel { .. })
    }

    const fn is_request(self) -> bool {
        matches!(
            self.kind,
            UncheckedKind::Request { .. } | UncheckedKind::RequestBeforeLabel { .. }
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Period {
    from_ms: i64,
    until_ms: i64,
}

impl Period {
    fn contains(self, at_ms: i64) -> bool {
        (self.from_ms..=self.until_ms).contains(&at_ms)
    }
}

/// What a node needs to recognise a repeat. Valkey has a copy, because the risk outlasts nodes and restores.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RepeatRisk {
    /// The time until which Valkey has counts of lost records.
    lost_ms: Option<i64>,
    /// For each flow, the arrivals of the requests that may be repeats. Their labels have new ids.
    suspects: BTreeMap<String, Period>,
    /// The flows with a key that has forgotten labels.
    busy_flows: BTreeSet<String>,
}

impl RepeatRisk {
    pub fn merge(&mut self, other: &Self) {
        self.lost_ms = self.lost_ms.max(other.lost_ms);
        self.busy_flows.extend(other.busy_flows.iter().cloned());
        for (flow, period) in &other.suspects {
            self.add_suspects(flow, *period);
        }
    }

    fn add_suspects(&mut self, flow: &str, added: Period) {
        let period = self.suspects.entry(flow.to_owned()).or_insert(added);
        period.from_ms = period.from_ms.min(added.from_ms);
        period.until_ms = period.until_ms.max(added.until_ms);
    }

    fn is_suspect(&self, flow: &str, decided_ms: i64) -> bool {
        self.suspects.get(flow).is_some_and(|period| period.contains(decided_ms))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Doubts {
    /// For each node, the time until which Valkey has counts of records that it has lost.
    lost_ms: BTreeMap<u64, i64>,
    /// This node's suspects, and those that it has read in Valkey.
    risk: RepeatRisk,
    /// For each flow, the time until which an event may have counted twice, unless that is accepted.
    doubted_ms: FlowMarks,
    /// The start of the open doubt, which names its loss.
    opened_ms: Option<i64>,
    /// The time until which events are accepted.
    accepted_ms: Option<i64>,
    /// The time of the last doubt about a resend of a removed member's lost request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resent_ms: Option<i64>,
}

impl Doubts {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn lost_ms(&self, node: u64) -> Option<i64> {
        self.lost_ms.get(&node).copied()
    }

    pub fn newest_loss_ms(&self) -> Option<i64> {
        self.lost_ms.values().max().copied().max(self.risk.lost_ms)
    }

    pub fn set_lost_ms(&mut self, node: u64, until_ms: Option<i64>) {
        match until_ms {
            Some(until_ms) => self.lost_ms.insert(node, until_ms),
            None => self.lost_ms.remove(&node),
        };
        self.forget_without_loss();
    }

    /// Takes what Valkey has stored, and returns this node's part of it.
    pub fn exchange_risk(&mut self, node: u64, stored: &RepeatRisk) -> Option<RepeatRisk> {
        // Only the node with the loss writes its time again, so that the time ends when Valkey is emptied.
        self.risk.merge(stored);
        self.risk.lost_ms = stored.lost_ms;
        self.forget_without_loss();

        let own = RepeatRisk { lost_ms: self.lost_ms(node), ..self.risk.clone() };
        (own != RepeatRisk::default()).then_some(own)
    }

    fn forget_without_loss(&mut self) {
        if self.newest_loss_ms().is_some() {
            return;
        }

        match self.resent_ms {
            Some(_) => self.risk = RepeatRisk::default(),
            None => *self = Self::default(),
        }
    }

    pub const fn has_resends(&self) -> bool {
        self.resent_ms.is_some()
    }

    /// Returns whether [`Self::add_resend`] is not needed for an event.
    pub fn covers_resend(&self, flow: &str, at_ms: i64) -> bool {
        self.has_resends() && Some(at_ms) <= self.doubted_ms(flow)
    }

    /// Notes a resend of a removed member's lost request, which a key may count twice or not at all.
    pub fn add_resend(&mut self, flow: &str, at_ms: i64, now_ms: i64) {
        self.raise(flow, at_ms + MARGIN_MS, now_ms);
        self.resent_ms = Some(now_ms);
    }

    /// Ends those doubts if Valkey has been emptied since, because a refill counts each request once.
    pub fn end_resends_before(&mut self, born_ms: i64) {
        self.resent_ms.take_if(|resent_ms| *resent_ms < born_ms);
    }

    /// Forgets the losses of removed members, which never announce their end. Valkey has their times.
    pub fn retain_nodes(&mut self, is_member: impl Fn(u64) -> bool) {
        self.lost_ms.retain(|node, _| is_member(*node));
    }

    /// Returns the time of a loss that Valkey had stored, and now lacks.
    pub fn find_vanished_loss(&self, stored: &RepeatRisk) -> Option<i64> {
        self.risk.lost_ms.filter(|_| stored.lost_ms.is_none())
    }

    pub fn doubted_ms(&self, flow: &str) -> Option<i64> {
        self.doubted_ms.get(flow).copied()
    }

    pub const fn opened_ms(&self) -> Option<i64> {
        self.opened_ms
    }

    /// Returns whether an event may repeat a lost one. Senders repeat a request within `resend_ms`.
    pub fn may_repeat(&self, flow: &str, event: UncheckedEvent, resend_ms: i64) -> bool {
        let Some(lost_ms) = self.newest_loss_ms() else { return false };
        let received_ms = event.received_ms;

        match event.kind {
            UncheckedKind::Request { original_ms }
            | UncheckedKind::RequestBeforeLabel { original_ms } => original_ms <= lost_ms,
            UncheckedKind::Label { observed_ms, decided_ms } => {
                let is_dated_before = observed_ms <= lost_ms;
                let follows_decision = received_ms - decided_ms <= resend_ms;
                let has_busy_key = self.risk.busy_flows.contains(flow);

                (is_dated_before && has_busy_key)
                    || (self.risk.is_suspect(flow, decided_ms)
                        && (is_dated_before || follows_decision))
            }
            UncheckedKind::LabelOfBusyKey { span } => {
                // Each new label of such a key looks like this, so a late acceptance covers the later ones.
                let is_accepted = self.accepted_ms >= Some(received_ms.min(lost_ms + resend_ms));
                let leaves_ms = span.leaves_at(TimestampMs(lost_ms)).0;
                !is_accepted && (lost_ms..leaves_ms).contains(&received_ms)
            }
        }
    }

    /// Returns whether [`Self::add_event`] is not needed for an event.
    pub fn covers(&self, flow: &str, event: UncheckedEvent) -> bool {
        let is_doubted = !event.opens_doubt() || Some(event.received_ms) <= self.doubted_ms(flow);
        is_doubted && (!event.is_request() || self.risk.is_suspect(flow, event.received_ms))
    }

    pub fn add_event(&mut self, flow: &str, event: UncheckedEvent, now_ms: i64) {
        let until_ms = event.received_ms + MARGIN_MS;
        if event.opens_doubt() {
            self.raise(flow, until_ms, now_ms);
        }

        if event.is_request() {
            self.risk.add_suspects(flow, Period { from_ms: event.received_ms, until_ms });
        } else if matches!(event.kind, UncheckedKind::LabelOfBusyKey { .. }) {
            self.risk.busy_flows.insert(flow.to_owned());
        }
    }

    pub fn raise(&mut self, flow: &str, until_ms: i64, now_ms: i64) {
        self.opened_ms.get_or_insert(now_ms);

        let known_ms = self.doubted_ms.entry(flow.to_owned()).or_insert(until_ms);
        *known_ms = until_ms.max(*known_ms);
    }

    /// Ends the open doubt. A new one begins for the flows whose newest cause is after `covered_ms`.
    pub fn accept(&mut self, covered_ms: i64, newest_causes: &FlowMarks, now_ms: i64) {
        self.accepted_ms = self.accepted_ms.max(Some(covered_ms));
        self.doubted_ms.retain(|flow, _| newest_causes.get(flow) > Some(&covered_ms));
        self.opened_ms = (!self.doubted_ms.is_empty()).then_some(now_ms);
        self.resent_ms.take_if(|_| self.doubted_ms.is_empty());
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
    fn a_doubted_resend_lasts_without_a_restore_until_it_is_accepted_or_valkey_is_emptied() {
        let is_doubted_after = |doubts: &mut Doubts, born_ms| {
            doubts.end_resends_before(born_ms);
            doubts.exchange_risk(1, &RepeatRisk::default());
            doubts.doubted_ms("pay").is_some()
        };

        let mut doubts = Doubts::default();
        doubts.add_resend("pay", 10, 20);
        assert!(is_doubted_after(&mut doubts, 5));
        assert!(!is_doubted_after(&mut doubts.clone(), 21));

        accept(&mut doubts, 30);
        assert!(!is_doubted_after(&mut doubts, 5));
        assert!(doubts.is_empty());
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
    fn a_new_node_takes_the_risk_from_valkey_until_that_is_emptied() {
        let mut first = restored();
        assert!(!send(&mut first, 10, UncheckedKind::RequestBeforeLabel { original_ms: 0 }));
        let stored = first.exchange_risk(1, &RepeatRisk::default()).unwrap();

        let mut later = Doubts::default();
        assert_eq!(later.exchange_risk(2, &stored).unwrap().lost_ms, None);
        assert!(send(&mut later, 20, UncheckedKind::Label { observed_ms: 20, decided_ms: 10 }));

        assert_eq!(later.find_vanished_loss(&stored), None);
        assert_eq!(later.find_vanished_loss(&RepeatRisk::default()), Some(0));
        assert_eq!(later.exchange_risk(2, &RepeatRisk::default()), None);
        assert!(later.is_empty());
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
        assert!(send(
            &mut doubts,
            3 * DAY_MS,
            UncheckedKind::Label { observed_ms: -5, decided_ms: -9 }
        ));
        accept(&mut doubts, 3 * DAY_MS + 1);

        doubts.set_lost_ms(2, Some(4 * DAY_MS));
        assert!(send(&mut doubts, 5 * DAY_MS, busy));
    }
}
