//! The pace at which an origin sends batches to one member.
//!
//! The member always has one request waiting at the origin, and the origin chooses when to respond.
//! So a first change leaves at once, further changes share a batch, and no member can ask for more
//! than the origin's bounds allow. Times are monotonic, and count from any fixed instant.

use std::time::Duration;

/// The heartbeat of an idle origin in batch intervals, if that is shorter than the remote interval.
const HEARTBEAT_INTERVALS: u32 = 3;
/// The size of a page, in parts of a second's bandwidth.
const PAGES_PER_SECOND: u64 = 8;
/// The size of a page for each millisecond of the interval, and its bounds. Records wait while a page
/// is built, so only a distant member, which gets few pages a second, gets large ones.
const PAGE_BYTES_PER_MS: u64 = 1 << 10;
const PAGE_BYTES: (u64, u64) = (64 << 10, 256 << 10);

/// The bounds of one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pacing {
    /// The least time between the end of a batch and the next batch.
    pub interval: Duration,
    /// The time without a change after which the origin sends an empty batch.
    pub heartbeat: Duration,
    /// The most bytes a second.
    pub bytes_per_second: u64,
}

impl Pacing {
    /// Returns the bounds of a link with this batch interval. The heartbeat bounds the lag of an
    /// idle origin. It lies between `interval` and `heartbeat_max`.
    #[must_use]
    pub fn new(interval: Duration, heartbeat_max: Duration, bytes_per_second: u64) -> Self {
        let heartbeat = (interval * HEARTBEAT_INTERVALS).min(heartbeat_max).max(interval);
        Self { interval, heartbeat, bytes_per_second: bytes_per_second.max(1) }
    }

    /// Returns the size of one page of a backlog in bytes, at most 256 KiB.
    #[must_use]
    pub fn page_bytes(&self) -> usize {
        let interval_ms = u64::try_from(self.interval.as_millis()).unwrap_or(u64::MAX);
        let most = interval_ms.saturating_mul(PAGE_BYTES_PER_MS).clamp(PAGE_BYTES.0, PAGE_BYTES.1);
        (self.bytes_per_second / PAGES_PER_SECOND).clamp(1, most) as usize
    }
}

/// The origin's memory of one link. The default may send at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pace {
    earliest: Duration,
    heartbeat: Duration,
}

impl Pace {
    /// Returns the time from which the origin may send changes.
    #[must_use]
    pub const fn earliest(&self) -> Duration {
        self.earliest
    }

    /// Returns the time at which the origin responds even without a change.
    #[must_use]
    pub const fn heartbeat(&self) -> Duration {
        self.heartbeat
    }

    /// Records a batch that was built at `now`. The next page of a backlog (`is_end` is false) waits
    /// only for the bandwidth.
    pub fn record(&mut self, pacing: &Pacing, now: Duration, bytes: usize, is_end: bool) {
        let micros = (bytes as u64).saturating_mul(1_000_000) / pacing.bytes_per_second;
        let paid = self.earliest.max(now) + Duration::from_micros(micros);
        self.earliest = if is_end { paid.max(now + pacing.interval) } else { paid };
        self.heartbeat = if is_end { self.earliest.max(now + pacing.heartbeat) } else { paid };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn changes_wait_for_the_interval_and_silence_for_the_heartbeat() {
        let mut pace = Pace::default();
        pace.record(&Pacing::new(ms(25), ms(250), 1 << 20), ms(1_000), 100, true);
        assert_eq!((pace.earliest(), pace.heartbeat()), (ms(1_025), ms(1_075)));
        pace.record(&Pacing::new(ms(250), ms(250), 1 << 20), ms(2_000), 100, true);
        assert_eq!((pace.earliest(), pace.heartbeat()), (ms(2_250), ms(2_250)));
    }

    #[test]
    fn pages_keep_to_the_bandwidth_also_if_a_member_asks_for_many_at_once() {
        let (pacing, mut pace) = (Pacing::new(ms(25), ms(250), 1_000_000), Pace::default());
        pace.record(&pacing, ms(0), 1_000, false);
        assert_eq!((pace.earliest(), pace.heartbeat()), (ms(1), ms(1)));
        for _ in 0..8 {
            pace.record(&pacing, ms(1), 125_000, false);
        }
        assert_eq!(pace.earliest(), ms(1_001));
    }
}
