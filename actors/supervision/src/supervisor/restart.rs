//! Restart decision for a failed child: a pure function of its recent failures.

use std::collections::VecDeque;
use std::time::Duration;

/// Limits and delays for the restarts of a child.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestartPolicy {
    /// Time after which a failure no longer counts.
    pub window: Duration,
    /// Failures within the window that lead to a restart. One more exhausts the policy.
    pub restarts_max: usize,
    /// Failures within the window that lead to an immediate restart, before back-off begins.
    pub immediate: usize,
    /// The first delay of the back-off; it doubles with each further failure in the window.
    pub backoff_first: Duration,
    /// The maximum delay.
    pub backoff_max: Duration,
    /// Reaction to an exhausted policy.
    pub exhausted: ExhaustedPolicy,
}

/// Reaction when a child fails more often than its policy allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExhaustedPolicy {
    /// The supervisor itself fails, and its own supervisor restarts the whole branch.
    Escalate,
    /// The child is restarted again each time, after the maximum delay. This is for children of the
    /// root, and for children whose branch has no state that a larger restart could clear.
    KeepTrying,
}

/// Decision about one failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestartDecision {
    /// Restart after this delay.
    Restart(Duration),
    /// Escalate to the supervisor above.
    Escalate,
}

/// The recent failures of one child.
#[derive(Debug, Default)]
pub struct RestartWindow {
    failures: VecDeque<Duration>,
}

impl RestartWindow {
    /// Records a failure at `now`, the time since a fixed start, which must never decrease.
    pub fn record(&mut self, policy: &RestartPolicy, now: Duration) -> RestartDecision {
        while self.failures.front().is_some_and(|at| *at + policy.window <= now) {
            self.failures.pop_front();
        }
        self.failures.push_back(now);
        let count = self.failures.len();
        if count > policy.restarts_max {
            // One entry over the limit is enough to detect that it is exceeded.
            self.failures.pop_front();
            return match policy.exhausted {
                ExhaustedPolicy::Escalate => RestartDecision::Escalate,
                ExhaustedPolicy::KeepTrying => RestartDecision::Restart(policy.backoff_max),
            };
        }
        let doublings = count.saturating_sub(policy.immediate);
        if doublings == 0 {
            return RestartDecision::Restart(Duration::ZERO);
        }
        let factor = 1u32 << (doublings - 1).min(20);
        RestartDecision::Restart(
            policy.backoff_first.saturating_mul(factor).min(policy.backoff_max),
        )
    }
}

impl RestartPolicy {
    /// Returns the policy for services: five restarts a minute with back-off from 50 ms to 5 s,
    /// then escalation.
    #[must_use]
    pub const fn service() -> Self {
        Self {
            window: Duration::from_secs(60),
            restarts_max: 5,
            immediate: 1,
            backoff_first: Duration::from_millis(50),
            backoff_max: Duration::from_secs(5),
            exhausted: ExhaustedPolicy::Escalate,
        }
    }

    /// Returns the policy for children of the root, which cannot escalate.
    #[must_use]
    pub const fn branch() -> Self {
        Self { exhausted: ExhaustedPolicy::KeepTrying, ..Self::service() }
    }

    /// Returns the policy for workers without state. A bad request may come many times a second,
    /// and a restart costs microseconds. So many restarts are immediate, and the back-off stays
    /// short. Nothing escalates, because a worker's branch has no state that a larger restart would
    /// clear.
    #[must_use]
    pub const fn worker() -> Self {
        Self {
            window: Duration::from_secs(10),
            restarts_max: 1_000,
            immediate: 100,
            backoff_first: Duration::from_millis(1),
            backoff_max: Duration::from_millis(20),
            exhausted: ExhaustedPolicy::KeepTrying,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn policy(exhausted: ExhaustedPolicy) -> RestartPolicy {
        RestartPolicy {
            window: Duration::from_secs(10),
            restarts_max: 5,
            immediate: 1,
            backoff_first: Duration::from_millis(100),
            backoff_max: Duration::from_millis(500),
            exhausted,
        }
    }

    fn check(exhausted: ExhaustedPolicy, failures_ms: &[u64], expected: &[Option<u64>]) {
        let mut window = RestartWindow::default();
        let verdicts: Vec<Option<u64>> = failures_ms
            .iter()
            .map(|at| match window.record(&policy(exhausted), Duration::from_millis(*at)) {
                RestartDecision::Restart(delay) => Some(u64::try_from(delay.as_millis()).unwrap()),
                RestartDecision::Escalate => None,
            })
            .collect();
        assert_eq!(verdicts, expected, "{exhausted:?} {failures_ms:?}");
    }

    #[test]
    fn delays_double_up_to_the_longest_and_then_the_policy_is_exhausted() {
        let storm = [0, 1, 2, 3, 4, 5, 6];
        let delays = [Some(0), Some(100), Some(200), Some(400), Some(500)];
        let escalated = [&delays[..], &[None, None]].concat();
        let repeated = [&delays[..], &[Some(500), Some(500)]].concat();
        check(ExhaustedPolicy::Escalate, &storm, &escalated);
        check(ExhaustedPolicy::KeepTrying, &storm, &repeated);
    }

    #[test]
    fn failures_outside_the_window_are_forgotten() {
        check(
            ExhaustedPolicy::Escalate,
            &[0, 10_000, 20_000, 20_001, 30_000],
            &[Some(0), Some(0), Some(0), Some(100), Some(100)],
        );
    }
}
