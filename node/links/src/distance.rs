//! The delay of a healthy link between two regions.

use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// Payload of a TCP segment on Ethernet, in bytes.
const SEGMENT_BYTES: usize = 1_448;

/// The delay of one direction of a link. It is no fault, so a repair does not end it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Distance {
    /// Mean delay in milliseconds.
    pub ms: u64,
    /// Maximum deviation in milliseconds, uniformly distributed.
    pub jitter_ms: u64,
    /// Segments in a thousand that wait for a retransmission. Later bytes wait behind them.
    pub held_permille: u16,
    /// The further delay of such a segment in milliseconds.
    pub held_ms: u64,
}

impl Distance {
    /// The link between two regions: 75 +- 20 ms, and one segment in a hundred 200 ms later.
    pub const REGIONS: Self = Self { ms: 75, jitter_ms: 20, held_permille: 10, held_ms: 200 };

    /// Returns the mean time there and back, without retransmissions.
    #[must_use]
    pub const fn round_trip(self) -> Duration {
        Duration::from_millis(2 * self.ms)
    }

    /// Draws the time until the last of `bytes` bytes has arrived.
    pub(crate) fn draw(self, bytes: usize, rng: &mut ChaCha8Rng) -> Duration {
        let ms =
            rng.random_range(self.ms.saturating_sub(self.jitter_ms)..=self.ms + self.jitter_ms);
        let mut segments = 0..bytes.div_ceil(SEGMENT_BYTES);
        let is_held = segments.any(|_| rng.random_range(0..1_000) < self.held_permille);
        Duration::from_millis(ms + if is_held { self.held_ms } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn one_segment_in_a_hundred_is_held_back() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut count_held = |bytes| {
            let delays = (0..100_000).map(|_| Distance::REGIONS.draw(bytes, &mut rng).as_millis());
            let (held, others): (Vec<u128>, Vec<u128>) = delays.partition(|ms| *ms > 95);
            assert!(held.iter().all(|ms| (255..=295).contains(ms)));
            assert_eq!(others.iter().min().zip(others.iter().max()), Some((&55, &95)));
            held.len()
        };
        assert!((900..1_100).contains(&count_held(100)));
        // Ten segments: 1 - 0.99^10 = 9.56 percent.
        assert!((9_200..9_900).contains(&count_held(10 * SEGMENT_BYTES)));
    }
}
