//! The pure rules by which a node judges its clock and its disk.

use std::time::Duration;

use verdict_actors::Cause;

use super::Report;

/// The most that one interval between two checks adds to a duration. A longer one was a pause of
/// the process, in which the disk had no chance either.
const INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Another voter, as its response shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Witness {
    /// How far its time is ahead of this node's, give or take `error_ms`.
    ahead_ms: i64,
    error_ms: u64,
    jump_ms: i64,
    is_healthy: bool,
    /// Whether a healthy majority has found its clock wrong.
    is_outvoted: bool,
}

impl Witness {
    /// Reads the response to a request that this node sent at its time `sent_ms`.
    pub(super) fn new(report: &Report, sent_ms: i64, took: Duration) -> Self {
        let error_ms = u64::try_from(took.as_millis() / 2).unwrap_or(u64::MAX);
        let find = |cause| report.causes.iter().find(|unfit| unfit.cause == cause);
        let (disk, clock) = (find(Cause::StalledDisk), find(Cause::WrongClock));
        Self {
            ahead_ms: report.now_ms.saturating_sub(sent_ms.saturating_add_unsigned(error_ms)),
            error_ms,
            jump_ms: report.jump_ms,
            is_healthy: report.is_ready && report.jump_ms == 0 && disk.or(clock).is_none(),
            is_outvoted: clock.is_some_and(|unfit| unfit.has_left),
        }
    }
}

/// What a node knows about the voters.
#[derive(Debug, Clone)]
pub(super) struct Voters {
    /// The number of all voters.
    pub count: usize,
    /// Whether this node is one of them.
    pub has_self: bool,
    /// The others that have responded.
    pub witnesses: Vec<Witness>,
    /// The largest difference between two clocks that agree.
    pub skew_ms: u64,
}

impl Voters {
    fn agrees(&self, witness: &Witness, ahead_ms: i64) -> bool {
        witness.ahead_ms.abs_diff(ahead_ms) <= self.skew_ms.saturating_add(witness.error_ms)
    }

    fn is_majority_with_self(&self, others: usize) -> bool {
        others + usize::from(self.has_self) > self.count / 2
    }

    /// Returns whether most voters, without this node, are healthy and agree on the time.
    pub(super) fn has_healthy_majority(&self) -> bool {
        let healthy = || self.witnesses.iter().filter(|witness| witness.is_healthy);
        healthy().any(|one| {
            healthy().filter(|other| self.agrees(other, one.ahead_ms)).count() > self.count / 2
        })
    }

    /// Returns how far a clock is ahead of the witnesses, if it differs from most of them.
    /// `ahead_ms` is how far it is ahead of this node's time.
    pub(super) fn difference_ms(&self, ahead_ms: i64) -> Option<i64> {
        let counted = self.witnesses.iter().filter(|witness| !witness.is_outvoted);
        let (same, other): (Vec<&Witness>, Vec<&Witness>) =
            counted.partition(|witness| self.agrees(witness, ahead_ms));
        let first = other.first().filter(|_| other.len() > same.len())?;
        Some(ahead_ms.saturating_sub(first.ahead_ms))
    }

    /// Returns whether other voters, which make a majority with this node, have that time.
    pub(super) fn confirm(&self, ahead_ms: i64) -> bool {
        let same = self.witnesses.iter().filter(|witness| self.agrees(witness, ahead_ms)).count();
        same > 0 && self.is_majority_with_self(same)
    }

    /// Returns whether the clocks of most voters show what this node's shows after its jump.
    pub(super) fn share_jump(&self, jump_ms: i64) -> bool {
        let shows_it = |it: &&Witness| self.agrees(it, jump_ms.saturating_sub(it.jump_ms));
        self.is_majority_with_self(self.witnesses.iter().filter(shows_it).count())
    }
}

/// The time for which a condition has held in every check, without pauses of the process.
#[derive(Debug, Default)]
pub(super) struct Lasting<T>(Option<(T, Duration)>);

impl<T: PartialEq> Lasting<T> {
    /// Adds a check, `interval` after the last one. Another value or none begins anew.
    pub(super) fn observe(&mut self, value: Option<T>, interval: Duration) -> Duration {
        let before = self.0.take().filter(|(known, _)| Some(known) == value.as_ref());
        let lasted = before.map(|(_, lasted)| lasted + interval.min(INTERVAL_MAX));
        let lasted = lasted.unwrap_or_default();
        self.0 = value.map(|value| (value, lasted));
        lasted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn witness(ahead_ms: i64) -> Witness {
        Witness { ahead_ms, error_ms: 0, jump_ms: 0, is_healthy: true, is_outvoted: false }
    }

    fn of_three(witnesses: &[Witness]) -> Voters {
        Voters { count: 3, has_self: true, witnesses: witnesses.to_vec(), skew_ms: 30_000 }
    }

    #[test]
    fn a_clock_is_wrong_if_it_differs_from_most_that_respond() {
        let both = of_three(&[witness(-HOUR_MS), witness(-HOUR_MS)]);
        assert_eq!(both.difference_ms(0), Some(HOUR_MS));
        assert!(both.has_healthy_majority() && both.confirm(-HOUR_MS) && !both.confirm(0));
        assert_eq!(of_three(&[witness(30_000), witness(HOUR_MS)]).difference_ms(0), None);
        let one = of_three(&[witness(HOUR_MS)]);
        assert!(one.difference_ms(0).is_some() && !one.has_healthy_majority());
        let outvoted = Witness { is_outvoted: true, ..witness(HOUR_MS) };
        assert_eq!(of_three(&[outvoted]).difference_ms(0), None);
    }

    #[test]
    fn a_majority_is_healthy_only_if_it_has_no_fault_and_one_time() {
        let stalled = Witness { is_healthy: false, ..witness(0) };
        assert!(!of_three(&[witness(0), stalled]).has_healthy_majority());
        assert!(!of_three(&[witness(HOUR_MS), witness(-HOUR_MS)]).has_healthy_majority());
    }

    #[test]
    fn a_slow_response_is_no_difference() {
        let report = |now_ms| Report { now_ms, jump_ms: 0, is_ready: true, causes: Vec::new() };
        for read_at_ms in [0, 45_000, 90_000] {
            let slow = Witness::new(&report(read_at_ms), 0, Duration::from_secs(90));
            assert_eq!(of_three(&[slow, slow]).difference_ms(0), None);
        }
    }

    #[test]
    fn voters_that_jump_together_share_the_jump_and_do_not_confirm_it() {
        let together = of_three(&[Witness { jump_ms: HOUR_MS, ..witness(0) }, witness(0)]);
        assert!(together.share_jump(HOUR_MS) && !together.confirm(HOUR_MS));
        assert!(!of_three(&[witness(0)]).share_jump(HOUR_MS));
        let alone = Voters { count: 1, ..of_three(&[]) };
        assert!(alone.share_jump(HOUR_MS) && !alone.confirm(HOUR_MS));
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let (mut sync, second) = (Lasting::default(), Duration::from_secs(1));
        assert_eq!(sync.observe(Some(7), second), Duration::ZERO);
        assert_eq!(sync.observe(Some(7), second), second);
        assert_eq!(sync.observe(Some(7), second * 600), second + INTERVAL_MAX);
        assert_eq!(sync.observe(Some(8), second), Duration::ZERO);
        assert_eq!(sync.observe(None, second), Duration::ZERO);
    }
}
