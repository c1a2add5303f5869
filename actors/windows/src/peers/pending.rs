//! The acknowledged outcomes that wait in the outboxes of all members. It is pure.
//!
//! Only the owner of a decision's journal counts its label, so windows lack it until the delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_journal::content_hash;
use verdict_windows::Origin;

/// The most names in a set. Clients choose the names, and every batch carries the set.
const NAMES_MAX: usize = 64;
/// The hash that stands for all names in a set that would be larger.
const ANY_NAME: u64 = 0;

/// The hashed names of outcomes, such as `chargeback`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeNames(BTreeSet<u64>);

impl OutcomeNames {
    /// Returns the hash of an outcome's name.
    #[must_use]
    pub fn hash_name(name: &str) -> u64 {
        content_hash(name.as_bytes()) as u64
    }

    /// Creates a set from different hashes.
    pub fn new(hashes: impl Iterator<Item = u64>) -> Self {
        let mut names = BTreeSet::new();
        names.extend(hashes.take(NAMES_MAX + 1));

        if names.len() > NAMES_MAX {
            names.clear();
            names.insert(ANY_NAME);
        }
        Self(names)
    }

    /// Returns whether the set has no name.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn contains(&self, hash: u64) -> bool {
        self.0.contains(&hash) || self.0.contains(&ANY_NAME)
    }
}

/// The names in each outbox, and those that have just left one. Times are those of the exchange.
#[derive(Debug, Default)]
pub(super) struct PendingOutcomes {
    /// Only the outboxes that have outcomes.
    outboxes: Vec<(Origin, OutcomeNames)>,
    delivered_at: BTreeMap<u64, Duration>,
}

impl PendingOutcomes {
    pub fn names_at(&self, holder: Origin) -> OutcomeNames {
        let outbox = self.outboxes.iter().find(|(known, _)| *known == holder);
        outbox.map(|(_, names)| names.clone()).unwrap_or_default()
    }

    /// Replaces the names in one outbox.
    pub fn set(&mut self, holder: Origin, names: OutcomeNames, now: Duration) {
        for hash in self.names_at(holder).0.into_iter().filter(|hash| !names.contains(*hash)) {
            let has_room = self.delivered_at.len() < NAMES_MAX;
            self.delivered_at.insert(if has_room { hash } else { ANY_NAME }, now);
        }

        self.outboxes.retain(|(known, _)| *known != holder);
        if !names.is_empty() {
            self.outboxes.push((holder, names));
        }
    }

    pub fn forget_deliveries(&mut self, before: Duration) {
        self.delivered_at.retain(|_, at| *at >= before);
    }

    /// Returns whether no outcome has waited since a time.
    pub fn is_empty_since(&self, since: Duration) -> bool {
        self.outboxes.is_empty() && self.delivered_at.values().all(|at| *at < since)
    }

    /// Returns whether an outcome with a name has waited since a time.
    pub fn has_waited_since(&self, name: &str, since: Duration) -> bool {
        let hash = OutcomeNames::hash_name(name);
        let delivered_at = self.delivered_at.get(&hash).max(self.delivered_at.get(&ANY_NAME));

        delivered_at >= Some(&since) || self.outboxes.iter().any(|(_, names)| names.contains(hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &[&str]) -> OutcomeNames {
        OutcomeNames::new(list.iter().copied().map(OutcomeNames::hash_name))
    }

    #[test]
    fn a_name_waits_until_its_last_outbox_has_delivered_it() {
        let second = Duration::from_secs;
        let mut pending = PendingOutcomes::default();
        pending.set(Origin::Own, names(&["chargeback", "click"]), second(1));
        pending.set(Origin::Member(2), names(&["chargeback"]), second(1));
        assert!(!pending.has_waited_since("refund", second(0)));

        pending.set(Origin::Own, names(&[]), second(2));
        assert!(pending.has_waited_since("chargeback", second(3)));
        assert!(!pending.has_waited_since("click", second(3)));

        pending.set(Origin::Member(2), names(&[]), second(4));
        assert!(pending.has_waited_since("chargeback", second(3)));
        assert!(!pending.is_empty_since(second(3)));
        assert!(pending.is_empty_since(second(5)));
    }

    #[test]
    fn too_many_names_stand_for_all() {
        let second = Duration::from_secs;
        let mut pending = PendingOutcomes::default();
        pending.set(Origin::Own, OutcomeNames::new(1..1_000), second(1));
        assert!(pending.has_waited_since("chargeback", second(2)));

        pending.set(Origin::Own, names(&["click"]), second(3));
        assert!(pending.has_waited_since("chargeback", second(2)));
        assert!(!pending.has_waited_since("chargeback", second(4)));
    }
}
