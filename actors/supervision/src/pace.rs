//! The pace of a reader of the journal beside decisions.
//!
//! A reader that never rests takes a processor from decisions. A low priority is no remedy, because
//! the reader takes locks of the journal. So it works in short slices, and pauses after each slice
//! that competed with a decision. A node without decisions is read at full speed.

use std::time::{Duration, Instant};

/// The work between two pauses. A decision waits this long for the reader, and one record more.
const SLICE: Duration = Duration::from_micros(200);
/// The usual length of a pause, in multiples of the work before it.
const PAUSE_FACTOR: u32 = 15;
/// The longest pause. A slice may seem long only because the reader waited for a processor.
const PAUSE_MAX: Duration = Duration::from_millis(10);

/// The current slice of a reader.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    began: Instant,
    /// The journal's number of records at the end of the slice before.
    records: u64,
    pause_factor: u32,
    busy_for: Duration,
    /// The time until which it pauses without a further decision.
    busy_until: Instant,
}

impl Pace {
    /// Begins the first slice.
    pub const fn new(now: Instant, records: u64) -> Self {
        Self {
            began: now,
            records,
            pause_factor: PAUSE_FACTOR,
            busy_for: Duration::ZERO,
            busy_until: now,
        }
    }

    /// Sets the length of a pause, in multiples of the work before it.
    #[must_use]
    pub const fn with_pause_factor(self, pause_factor: u32) -> Self {
        Self { pause_factor, ..self }
    }

    /// Sets the time after a decision in which the reader still pauses.
    #[must_use]
    pub const fn busy_for(self, busy_for: Duration) -> Self {
        Self { busy_for, ..self }
    }

    /// Returns the pause that is due. The caller must call [`Self::resume`] after it.
    pub fn pause_due(&mut self, now: Instant, records: u64) -> Option<Duration> {
        let worked = now.saturating_duration_since(self.began);
        if worked < SLICE {
            return None;
        }
        let before = std::mem::replace(self, Self { began: now, records, ..*self });
        if records != before.records {
            self.busy_until = now + self.busy_for;
        }
        (now <= self.busy_until).then(|| worked.saturating_mul(self.pause_factor).min(PAUSE_MAX))
    }

    /// Sleeps for the pause that is due. Only this method reads the clock.
    pub fn rest(&mut self, records: u64) {
        if let Some(pause) = self.pause_due(Instant::now(), records) {
            std::thread::sleep(pause);
            self.resume(Instant::now());
        }
    }

    /// Begins the slice after a pause. The decisions of the pause count for this slice.
    pub const fn resume(&mut self, now: Instant) {
        self.began = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_pauses_only_while_the_node_decides() {
        let start = Instant::now();
        let mut pace = Pace::new(start, 7);
        assert_eq!(pace.pause_due(start + SLICE, 7), None, "no decision");
        assert_eq!(pace.pause_due(start + SLICE * 3 / 2, 8), None, "within the slice");
        assert_eq!(pace.pause_due(start + SLICE * 2, 8), Some(SLICE * PAUSE_FACTOR));

        let resumed = start + SLICE * (2 + PAUSE_FACTOR);
        pace.resume(resumed);
        assert_eq!(pace.pause_due(resumed, 9), None, "a pause is no work");
        assert_eq!(pace.pause_due(resumed + Duration::from_secs(1), 9), Some(PAUSE_MAX));
        assert_eq!(pace.pause_due(resumed + Duration::from_secs(2), 9), None, "quiet again");
    }

    #[test]
    fn a_reader_can_go_on_pausing_between_two_bursts() {
        let start = Instant::now();
        let mut pace = Pace::new(start, 7).busy_for(SLICE * 2);

        let slices = [(1, 7), (2, 8), (3, 8), (5, 8)];
        let pauses = slices.map(|(slice, records)| pace.pause_due(start + SLICE * slice, records));
        assert_eq!(pauses.map(|pause| pause.is_some()), [false, true, true, false]);
    }
}
