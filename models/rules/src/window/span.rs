//! The length and the delay of a window, which determine its buckets.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;

/// Number of buckets of a window without a delay.
pub const BUCKETS: i64 = 60;
/// Maximum length of a named window.
pub const WINDOW_MS_MAX: u64 = 400 * DAY_MS.unsigned_abs();
/// Maximum length of a window that a rule calls, and of a delay. A longer window is a *long* one.
pub const SHORT_MS_MAX: u64 = 90 * DAY_MS.unsigned_abs();
/// The length that stands for `ever`. Such a series has ended at the latest after this idle time.
pub const EVER_MS: u64 = 500 * DAY_MS.unsigned_abs();
/// Buckets of `ever` within that time. It goes on into the past until as many in a row are empty, but one.
const EVER_BUCKETS: i64 = 5;
/// Buckets that a series of `ever` keeps: more than a century.
const EVER_KEPT: i64 = 400;
/// Maximum delay in lengths of the window. The window then still has about ten buckets.
pub const DELAY_LENGTHS_MAX: u64 = 100;
/// Maximum buckets of a window and its delay together.
const DELAYED_BUCKETS_MAX: u64 = 1_000;
/// A stored span has the low bits of the milliseconds that it reaches back, then the seconds of its
/// delay, and then the high bits of the first, which only long windows need.
const REACH_BITS: u32 = 34;
const DELAY_BITS: u32 = 24;

/// Returns how much of the past can count in a window that reaches back `window_ms`.
#[must_use]
pub const fn past_needed_ms(window_ms: u64) -> u64 {
    match window_ms {
        EVER_MS => EVER_MS / EVER_BUCKETS.unsigned_abs() * EVER_KEPT.unsigned_abs(),
        // A window is a whole number of buckets, and so a little longer than its length.
        _ => window_ms.saturating_add(window_ms / 8),
    }
}

/// The length of a window, and the time by which it ends earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u64", into = "u64")]
pub struct WindowSpan(u64);

impl WindowSpan {
    /// Creates a window of 1 to [`WINDOW_MS_MAX`] milliseconds, or returns `None`.
    #[must_use]
    pub const fn new(window_ms: u64) -> Option<Self> {
        Self::delayed(window_ms, 0)
    }

    /// Creates a window that ends earlier by whole seconds, or returns `None` beyond the limits.
    #[must_use]
    pub const fn delayed(length_ms: u64, delay_ms: u64) -> Option<Self> {
        let fits = 0 < length_ms
            && (length_ms <= WINDOW_MS_MAX || (length_ms == EVER_MS && delay_ms == 0))
            && delay_ms <= SHORT_MS_MAX
            && delay_ms <= length_ms * DELAY_LENGTHS_MAX
            && delay_ms.is_multiple_of(1_000);
        if !fits {
            return None;
        }
        let reach = length_ms + delay_ms;
        let high = (reach >> REACH_BITS) << DELAY_BITS | (delay_ms / 1_000);
        Some(Self(high << REACH_BITS | (reach % (1 << REACH_BITS))))
    }

    /// Returns the milliseconds that the window reaches back: its length and its delay.
    #[must_use]
    pub const fn window_ms(self) -> u64 {
        (self.0 >> (REACH_BITS + DELAY_BITS)) << REACH_BITS | (self.0 % (1 << REACH_BITS))
    }

    const fn delay_ms(self) -> u64 {
        (self.0 >> REACH_BITS) % (1 << DELAY_BITS) * 1_000
    }

    /// Returns whether the window is longer than [`SHORT_MS_MAX`].
    #[must_use]
    pub const fn is_long(self) -> bool {
        self.window_ms() - self.delay_ms() > SHORT_MS_MAX
    }

    /// Returns whether the window has all events since its series began.
    #[must_use]
    pub const fn is_ever(self) -> bool {
        self.window_ms() == EVER_MS
    }

    /// Returns the number of buckets of a window without a delay.
    const fn buckets(self) -> i64 {
        if self.is_ever() { EVER_BUCKETS } else { BUCKETS }
    }

    /// Returns the width of a bucket in milliseconds, at least 1.
    #[must_use]
    #[inline]
    pub fn bucket_ms(self) -> i64 {
        let (reach, delay) = (self.window_ms(), self.delay_ms());
        if self.is_ever() {
            return reach.cast_signed() / EVER_BUCKETS;
        }
        let shorter = if delay == 0 { reach } else { delay.min(reach - delay) };
        shorter.div_ceil(BUCKETS as u64).max(reach.div_ceil(DELAYED_BUCKETS_MAX)).cast_signed()
    }

    /// Returns the number of places, up to its newest, that a series must keep.
    #[must_use]
    #[inline]
    pub fn kept(self) -> i64 {
        match self.delay_ms() {
            0 if self.is_ever() => EVER_KEPT,
            0 => BUCKETS,
            _ => self.window_ms().cast_signed() / self.bucket_ms() + 2,
        }
    }

    /// Returns the bucket that contains a time, counted from the epoch.
    #[must_use]
    #[inline]
    pub fn bucket_of(self, at: TimestampMs) -> i64 {
        at.0.div_euclid(self.bucket_ms())
    }

    /// Returns the buckets of the window at a time.
    #[must_use]
    #[inline]
    pub fn buckets_at(self, as_of: TimestampMs) -> RangeInclusive<i64> {
        let before = |ms: u64| self.bucket_of(TimestampMs(as_of.0.saturating_sub_unsigned(ms)));
        match self.delay_ms() {
            0 => {
                let last = self.bucket_of(as_of);
                last.saturating_sub(self.buckets() - 1)..=last
            }
            // Only whole buckets count, because the one at the end has events that are too young.
            delay => before(self.window_ms() + 1) + 1..=before(delay - 1) - 1,
        }
    }

    /// Returns the buckets that count at a time, given the places that have events. For `ever` they go
    /// back to the last idle time. So a value does not depend on when a store drops an idle series.
    #[must_use]
    #[inline]
    pub fn counted_buckets(
        self,
        as_of: TimestampMs,
        places: &(impl Iterator<Item = i64> + Clone),
    ) -> RangeInclusive<i64> {
        let mut counted = self.buckets_at(as_of);
        while self.is_ever()
            && let Some(oldest) = places.clone().filter(|place| counted.contains(place)).min()
            && let first = oldest.saturating_sub(EVER_BUCKETS - 1)
            && first < *counted.start()
        {
            counted = first..=*counted.end();
        }
        counted
    }

    /// Returns the oldest bucket of the window at a time.
    #[must_use]
    pub fn first_bucket(self, as_of: TimestampMs) -> i64 {
        *self.buckets_at(as_of).start()
    }

    /// Checks whether the window at `as_of` counts an event of time `at`.
    #[must_use]
    pub fn holds(self, as_of: TimestampMs, at: TimestampMs) -> bool {
        self.buckets_at(as_of).contains(&self.bucket_of(at))
    }

    /// Returns the first time at which an event of time `at` is too old for the window.
    #[must_use]
    pub fn leaves_at(self, at: TimestampMs) -> TimestampMs {
        let start = self.bucket_of(at).saturating_mul(self.bucket_ms());
        TimestampMs(match self.delay_ms() {
            0 => start.saturating_add(self.buckets() * self.bucket_ms()),
            _ => start.saturating_add_unsigned(self.window_ms() + 1),
        })
    }
}

impl TryFrom<u64> for WindowSpan {
    type Error = String;

    fn try_from(stored: u64) -> Result<Self, String> {
        let (reach, delay) = (Self(stored).window_ms(), Self(stored).delay_ms());
        Self::delayed(reach.saturating_sub(delay), delay)
            .ok_or_else(|| format!("a window is 1 to {WINDOW_MS_MAX} ms long, not {stored}"))
    }
}

impl From<WindowSpan> for u64 {
    fn from(span: WindowSpan) -> Self {
        span.0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_delayed_window_counts_nothing_outside_and_misses_at_most_a_bucket_at_each_end(
            length in 1_000..=WINDOW_MS_MAX,
            delay_s in 1..=SHORT_MS_MAX / 1_000,
            as_of in -1_i64 << 42..1 << 42,
            share in 0.0..1.2,
        ) {
            let delay = (delay_s * 1_000).min(length / 1_000 * 1_000 * DELAY_LENGTHS_MAX);
            let span = WindowSpan::delayed(length, delay).unwrap();
            prop_assert_eq!(WindowSpan::try_from(u64::from(span)), Ok(span));
            prop_assert!(span.kept() <= 1_002);
            let (delay, reach, width) = (delay as i64, (length + delay) as i64, span.bucket_ms());
            let now = TimestampMs(as_of);
            for age in [(reach as f64 * share) as i64, delay - 1, delay + width, reach - width, reach + 1] {
                let at = TimestampMs(as_of - age);
                if span.holds(now, at) {
                    prop_assert!((delay..=reach).contains(&age));
                    prop_assert!(span.bucket_of(now) - span.bucket_of(at) < span.kept());
                    let leaves = span.leaves_at(at);
                    prop_assert!(span.holds(TimestampMs(leaves.0 - 1), at) && !span.holds(leaves, at));
                } else {
                    prop_assert!(!(delay + width..=reach - width).contains(&age));
                }
            }
        }
    }
}
