//! The circuit breaker of a challenger as a pure state machine.
//!
//! The breaker of a model counts batches and excuses what a single row causes. This one counts whole
//! decisions and opens at the first NaN, because the champion can take over at no risk.

use std::time::Instant;

use verdict_config::TimestampMs;
use verdict_inference::BreakerOptions;

use super::{BreakerReport, TripCause};

/// The way in which a request passed the breaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Its success cannot close an open breaker, because it may have begun before the trip.
    Regular,
    /// Its result closes the breaker or opens it again.
    Probe,
}

/// The circuit breaker of a challenger on this node.
#[derive(Debug, Default)]
pub struct ChallengerBreaker {
    /// Failures in a row.
    failures: u32,
    /// The time of the next probe; `None` while the breaker is closed.
    probe_at: Option<Instant>,
    report: BreakerReport,
}

impl ChallengerBreaker {
    /// Returns its counts.
    pub const fn report(&self) -> &BreakerReport {
        &self.report
    }

    /// Returns whether the challenger is paused.
    pub const fn is_open(&self) -> bool {
        self.probe_at.is_some()
    }

    /// Admits every request while closed, and one probe after each pause while open.
    pub fn admit(&mut self, options: BreakerOptions, now: Instant) -> Option<Admission> {
        let Some(probe_at) = &mut self.probe_at else { return Some(Admission::Regular) };
        (*probe_at <= now).then(|| {
            *probe_at = now + options.open_for;
            Admission::Probe
        })
    }

    /// Notes that the challenger decided a request.
    pub fn record_success(&mut self, admission: Admission) {
        self.failures = 0;
        if admission == Admission::Probe {
            (self.probe_at, self.report.open_since) = (None, None);
        }
    }

    /// Records a failure at a monotonic and a wall time. Returns whether it trips the breaker.
    pub fn record_failure(
        &mut self,
        admission: Admission,
        cause: TripCause,
        options: BreakerOptions,
        now: Instant,
        at: TimestampMs,
    ) -> bool {
        self.failures = self.failures.saturating_add(1);
        self.report.non_finite += u64::from(cause == TripCause::NonFinite);
        let is_enough = cause == TripCause::NonFinite || self.failures >= options.failures_max;
        let trips = admission == Admission::Probe || (is_enough && !self.is_open());
        if trips {
            self.probe_at = Some(now + options.open_for);
            self.report.open_since.get_or_insert(at);
            self.report.trips += 1;
            self.report.cause = Some(cause);
        }
        trips
    }
}

#[cfg(test)]
mod tests {
    use super::Admission::{Probe, Regular};
    use super::*;

    #[test]
    fn only_a_probe_closes_the_breaker() {
        let (options, start) = (BreakerOptions::default(), Instant::now());
        let after = |pauses: u32| start + options.open_for * pauses;
        let mut breaker = ChallengerBreaker::default();
        breaker.record_failure(Regular, TripCause::NonFinite, options, start, TimestampMs(1));
        breaker.record_success(Regular);
        assert_eq!(breaker.admit(options, start), None);
        assert_eq!(breaker.admit(options, after(1)), Some(Probe));
        assert_eq!(breaker.admit(options, after(1)), None);
        breaker.record_failure(Probe, TripCause::Errors, options, after(1), TimestampMs(2));
        assert_eq!((breaker.report.open_since, breaker.report.trips), (Some(TimestampMs(1)), 2));
        assert_eq!(breaker.admit(options, after(2)), Some(Probe));
        breaker.record_success(Probe);
        assert_eq!(breaker.admit(options, after(2)), Some(Regular));
    }
}
