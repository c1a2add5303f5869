//! The sampling of labelled decisions. It remembers its rates, so that a correction reaches exactly
//! the decisions whose first label was sampled.

use std::collections::VecDeque;

use verdict_journal::{DecisionId, Place};

/// The time over which decisions are counted.
const WINDOW_SECONDS: u32 = 10;
/// The most changes of the rate that are remembered: 1 MiB.
const CHANGES_MAX: usize = 65_536;

/// The sampling rates of one flow.
#[derive(Default)]
pub(super) struct Sampler {
    /// The weight from each place on.
    changes: VecDeque<(Place, u32)>,
    window: i64,
    seen: u32,
    seen_before: u32,
}

impl Sampler {
    /// Counts the next decision and returns its weight, a power of two.
    pub(super) fn count(&mut self, place: Place, at_ms: i64, per_second: u32) -> u32 {
        let window = at_ms / (i64::from(WINDOW_SECONDS) * 1_000);
        // Records are not quite in the order of their times.
        if !(-1..=0).contains(&(window - self.window)) {
            self.seen_before = if window == self.window + 1 { self.seen } else { 0 };
            (self.window, self.seen) = (window, 0);
        }
        self.seen = self.seen.saturating_add(1);
        let budget = per_second.max(1).saturating_mul(WINDOW_SECONDS);
        let weight = self.seen.max(self.seen_before).div_ceil(budget).next_power_of_two();
        if self.changes.back().is_none_or(|change| change.1 != weight) {
            if self.changes.len() == CHANGES_MAX {
                self.changes.pop_front();
            }
            self.changes.push_back((place, weight));
        }
        weight
    }

    /// Returns the weight of an earlier decision, unless it is older than this sampler's memory.
    pub(super) fn weight_at(&self, place: Place) -> Option<u32> {
        let after = self.changes.partition_point(|change| change.0 <= place);
        self.changes.get(after.checked_sub(1)?).map(|change| change.1)
    }

    /// Returns the weight of the last decision.
    pub(super) fn last_weight(&self) -> u32 {
        self.changes.back().map_or(1, |change| change.1)
    }
}

/// Returns whether a decision of this weight is in the sample. The low bits of an id are random.
pub(super) const fn is_sampled(id: DecisionId, weight: u32) -> bool {
    (id.0 as u32).is_multiple_of(weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_follows_the_load_and_is_remembered() {
        let mut sampler = Sampler::default();
        let weights: Vec<u32> =
            (1..30_000).map(|at| sampler.count(Place(at), at as i64, 100)).collect();
        assert_eq!((weights[0], weights[25_000]), (1, 16));
        assert!(
            (1..).zip(weights).all(|(at, weight)| sampler.weight_at(Place(at)) == Some(weight))
        );
        assert_eq!(sampler.weight_at(Place(0)), None);
        assert_eq!(sampler.count(Place(30_000), 90_000, 100), 1);
    }
}
