//! Pauses between attempts that double up to a limit.
//!
//! The crate reads no clock and no random number, so pure cores can use it. The caller waits.

use std::time::Duration;

/// A series of pauses. Each is twice as long as the one before, up to the longest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackOff {
    first: Duration,
    longest: Duration,
    previous: Option<Duration>,
}

impl BackOff {
    /// Creates pauses that begin with `first` and grow to `longest`.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, previous: None }
    }

    /// Returns the next pause.
    pub fn next_pause(&mut self) -> Duration {
        self.next_pause_up_to(self.longest)
    }

    /// Returns the next pause with a lower limit for this attempt. Later pauses grow from there.
    pub fn next_pause_up_to(&mut self, limit: Duration) -> Duration {
        let doubled = self.previous.map_or(self.first, |previous| previous.saturating_mul(2));
        let pause = doubled.min(self.longest).min(limit);
        self.previous = Some(pause);
        pause
    }

    /// Begins again with the first pause, after a success.
    pub const fn reset(&mut self) {
        self.previous = None;
    }
}
