//! Circuit breaker as a pure state machine. Time is an argument.

use std::time::{Duration, Instant};

/// Options of a circuit breaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BreakerOptions {
    /// Consecutive failures that open the circuit.
    pub failures_max: u32,
    /// Time for which the circuit stays open before one request may probe.
    pub open_for: Duration,
}

impl Default for BreakerOptions {
    fn default() -> Self {
        Self { failures_max: 5, open_for: Duration::from_secs(5) }
    }
}

/// State of a circuit breaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BreakerState {
    /// Requests pass. `failures` counts consecutive failures.
    Closed { failures: u32 },
    /// Requests are rejected until this time.
    Open { until: Instant },
    /// One probe runs since this time. Other requests are rejected until it ends.
    HalfOpen { since: Instant },
}

/// Circuit breaker of one model.
#[derive(Debug)]
pub struct Breaker {
    options: BreakerOptions,
    state: BreakerState,
}

impl Breaker {
    /// Creates a closed breaker.
    #[must_use]
    pub const fn new(options: BreakerOptions) -> Self {
        Self { options, state: BreakerState::Closed { failures: 0 } }
    }

    /// Returns whether a request may pass at `now`. In the half-open state only one may: the probe.
    /// If the probe never reports, another may follow after `open_for`.
    pub fn admits(&mut self, now: Instant) -> bool {
        match self.state {
            BreakerState::Closed { .. } => true,
            BreakerState::Open { until } if now < until => false,
            BreakerState::HalfOpen { since } if now < since + self.options.open_for => false,
            BreakerState::Open { .. } | BreakerState::HalfOpen { .. } => {
                self.state = BreakerState::HalfOpen { since: now };
                true
            }
        }
    }

    /// Records a success.
    pub const fn record_success(&mut self) {
        self.state = BreakerState::Closed { failures: 0 };
    }

    /// Records a failure. Returns whether it opened the circuit.
    pub fn record_failure(&mut self, now: Instant) -> bool {
        let failures = match self.state {
            BreakerState::Closed { failures } => failures + 1,
            BreakerState::HalfOpen { .. } => self.options.failures_max,
            BreakerState::Open { .. } => return false,
        };
        let opens = failures >= self.options.failures_max;
        self.state = if opens {
            BreakerState::Open { until: now + self.options.open_for }
        } else {
            BreakerState::Closed { failures }
        };
        opens
    }

    /// Returns whether the circuit is open or half-open.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        !matches!(self.state, BreakerState::Closed { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_in_a_row_open_it_and_a_probe_decides() {
        let options = BreakerOptions { failures_max: 3, open_for: Duration::from_secs(5) };
        let mut breaker = Breaker::new(options);
        let start = Instant::now();
        let after = |seconds: u64| start + Duration::from_secs(seconds);
        assert!(!breaker.record_failure(after(0)) && !breaker.record_failure(after(0)));
        breaker.record_success();
        assert!(
            !breaker.record_failure(after(0)) && !breaker.record_failure(after(0)),
            "a success begins anew"
        );
        assert!(breaker.record_failure(after(1)), "the third in a row opens it");
        assert!(!breaker.admits(after(5)));
        assert!(breaker.admits(after(6)), "the probe");
        assert!(!breaker.admits(after(6)), "only one probe");
        assert!(breaker.record_failure(after(7)), "a failed probe opens it again");
        assert!(!breaker.admits(after(11)));
        assert!(breaker.admits(after(12)));
        breaker.record_success();
        assert!(breaker.admits(after(12)) && !breaker.is_open());
    }

    #[test]
    fn a_probe_that_never_reports_is_replaced() {
        let options = BreakerOptions { failures_max: 1, open_for: Duration::from_secs(5) };
        let mut breaker = Breaker::new(options);
        let start = Instant::now();
        breaker.record_failure(start);
        assert!(breaker.admits(start + Duration::from_secs(5)));
        assert!(!breaker.admits(start + Duration::from_secs(9)));
        assert!(breaker.admits(start + Duration::from_secs(10)));
    }
}
