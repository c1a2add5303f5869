//! The polls that the watch of a replaced version skips.
//!
//! Dozens of such watches wait for labels for weeks, and none of them can roll anything back. So they
//! take turns, and together cost as many polls as one.

use verdict_config::TimestampMs;

/// The pause of a watch whose last judgement was complete and asked for no step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rest {
    /// The time at which its labels are mature.
    pub until: TimestampMs,
    /// The watches that wait for labels.
    pub watches: usize,
}

impl Rest {
    /// Returns whether the watch may skip one more poll.
    pub fn allows_skip(self, skipped: usize, now: TimestampMs) -> bool {
        now < self.until && skipped + 1 < self.watches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICKS: usize = 320;

    fn count_polls(watches: usize, now: TimestampMs) -> usize {
        let rest = Rest { until: TimestampMs(1_000), watches };
        let skips = (0..TICKS).take_while(|skipped| rest.allows_skip(*skipped, now)).count();
        watches * TICKS / (skips + 1)
    }

    #[test]
    fn any_number_of_watches_polls_as_often_as_one_until_their_labels_are_mature() {
        for watches in [1, 2, 32] {
            assert_eq!(count_polls(watches, TimestampMs(999)), TICKS);
            assert_eq!(count_polls(watches, TimestampMs(1_000)), watches * TICKS);
        }
    }
}
