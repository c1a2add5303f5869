//! The spread of a file's times, without the few that are far from all others.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;

/// A wild time is at least so far from the others, and 20 times as far as these are from each other.
const GAP_MIN_MS: i64 = 60 * DAY_MS;

/// The number of times, the first and the last of each day.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Spread(BTreeMap<i64, (i64, [i64; 2])>);

impl Spread {
    pub fn add(&mut self, TimestampMs(at): TimestampMs) {
        self.add_day(1, [at; 2]);
    }

    pub fn merge(&mut self, other: &Self) {
        other.0.values().for_each(|(count, ends)| self.add_day(*count, *ends));
    }

    fn add_day(&mut self, times: i64, ends @ [start, end]: [i64; 2]) {
        let (count, [first, last]) = self.0.entry(start.div_euclid(DAY_MS)).or_insert((0, ends));
        *count += times;
        *first = start.min(*first);
        *last = end.max(*last);
    }

    /// Returns the oldest and the newest time that is not wild. At each end, one in a hundred can be.
    pub fn span(&self) -> Option<[TimestampMs; 2]> {
        let days: Vec<_> = self.0.values().copied().collect();
        let total: i64 = days.iter().map(|(count, _)| count).sum();
        let wild_max = if total < 4 { 0 } else { (total / 100).max(1) };
        let is_few = |seen: &mut i64, (count, _): &(i64, _)| {
            *seen += count;
            (*seen <= wild_max).then_some(())
        };
        let mut first = days.iter().scan(0, is_few).count();
        let mut last = days.len().checked_sub(1 + days.iter().rev().scan(0, is_few).count())?;
        let (start, end) = (|day: usize| days[day].1[0], |day: usize| days[day].1[1]);
        let gap_max = GAP_MIN_MS.max((end(last) - start(first)) / total * 20);
        while first > 0 && start(first) - end(first - 1) < gap_max {
            first -= 1;
        }
        while last + 1 < days.len() && start(last + 1) - end(last) < gap_max {
            last += 1;
        }
        Some([start(first), end(last)].map(TimestampMs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_few_far_times_are_wild() {
        let span = |days: &[i64]| {
            let mut spread = Spread::default();
            days.iter().for_each(|day| spread.add(TimestampMs(day * DAY_MS)));
            spread.span().map(|span| span.map(|at| at.0 / DAY_MS))
        };
        assert_eq!(span(&[]), None);
        assert_eq!(span(&[-20_000, 1, 2, 30, 365]), Some([1, 30]));
        assert_eq!(span(&[0, 100, 200, 300]), Some([0, 300]));
        assert_eq!(span(&[1, 2, 365, 366]), Some([1, 366]));
    }
}
