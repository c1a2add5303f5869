//! The earlier attempt of a repeated request, and the windows without its events.

use verdict_config::{TimestampMs, Value};
use verdict_rules::window::WindowReading;

use super::WindowStore;
use crate::requests::Announcement;
use crate::series::{Cell, OWN, Slot, View};
use crate::{Origin, Query, Request, Scope};

impl WindowStore {
    /// Returns origin and id of the first known decision for a request's hash, which may be an own one.
    #[must_use]
    pub fn first_attempt(&self, request: u128, now: TimestampMs) -> Option<(Origin, u128)> {
        let (state, request_ms) = (self.state.lock(), self.options.request_ms);
        let own = state.requests.own(request, now, request_ms).map(|id| (Origin::Own, id));
        let other = state.requests.first(request, now, request_ms);
        let other = other.map(|first| (Origin::Member(first.origin), first.decision));
        own.into_iter().chain(other).min_by_key(|(_, decision)| *decision)
    }

    /// Makes batches announce a request that this node can respond to, but has not recorded while it
    /// shared its windows. Repeats change nothing that a receiver sees.
    pub fn announce_missed(&self, scope: Scope, request: Request, is_inherited: bool) {
        let state = &mut *self.state.lock();
        let announcement = Announcement { sequence: state.next_sequence(), scope };
        state.requests.add_missed(request, announcement, is_inherited, &self.options);
    }

    /// Returns how many requests of one journal may be announced so, and still leave room for new ones.
    #[must_use]
    pub const fn missed_requests_max(&self) -> usize {
        self.options.requests_max / 2
    }

    /// Forgets another node's decision for a request, because that node has lost its record. The
    /// next own decision is then no double.
    pub fn forget_first_decision(&self, request: u128) {
        self.state.lock().requests.forget_other(request, &self.options);
    }

    /// Returns whether another node has decided a request, and may have lost the record.
    #[must_use]
    pub fn is_first_decision_forgotten(&self, request: u128) -> bool {
        self.state.lock().requests.is_forgotten(request)
    }

    /// Returns whether an own decision is among [`Self::doubles`].
    #[must_use]
    pub fn is_waiting_double(&self, decision: u128) -> bool {
        self.state.lock().requests.doubles.contains(&decision)
    }

    /// Reads a window without one event of an origin, whose time is `at` or a little earlier.
    /// Minimum, maximum, distinct and last keep its value if its bucket has other events.
    #[must_use]
    pub fn read_without(
        &self,
        query: Query,
        origin: Origin,
        at: TimestampMs,
        value: Option<&Value>,
    ) -> WindowReading {
        let state = self.state.lock();
        let part = match origin {
            Origin::Own => Some(OWN),
            Origin::Member(node) => state.progress.peers.get(&node).map(|peer| peer.part),
        };
        let shard = self.shard(query.series);
        let series = shard.get(query.series);
        let view = shard.view(query, series.as_deref());
        let place = query.span.bucket_of(at);
        let places = place.saturating_sub(1)..=place;
        let has_event = |slot: &Slot| {
            Some(slot.stamp.part()) == part && places.contains(&slot.place) && slot.cell.count() > 0
        };
        let mut slots = view.slots.to_vec();
        if let Some(slot) = slots.iter_mut().rfind(|slot| has_event(slot)) {
            let mut bucket = slot.cell.to_bucket(view.measure);
            bucket.remove(value);
            slot.cell = Cell::of(bucket);
        }
        let View { measure, missing_until_ms, .. } = view;
        View { measure, slots: &slots, missing_until_ms }.read(query, &[])
    }
}
