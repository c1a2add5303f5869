//! The health of a duty: its last success, its last error, and whether it keeps failing or hangs.
//!
//! The duty's runner records each run. Another task reviews the record, because a run that blocks
//! its thread cannot report itself. All times are arguments.

use std::time::{Duration, Instant};

use serde::Serialize;
use verdict_config::{Code, TimestampMs};

/// The time for which a duty may fail before it needs a person.
const FAILING_MAX: Duration = Duration::from_secs(60);
/// The time without a failure after which a duty has recovered. One success is not enough, because
/// some duties repeat their failing step only every few runs.
const RECOVERY_TIME: Duration = Duration::from_secs(15);
const ERROR_CHARS_MAX: usize = 512;

/// The reason that a duty needs a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DutyProblem {
    /// Its runs have failed for a minute.
    Failing,
    /// Its present run has exceeded its time limit.
    Hanging,
}

/// The error of one run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DutyError {
    /// The time of the error.
    pub at: TimestampMs,
    /// The stable code.
    pub code: Code,
    /// The description.
    pub detail: String,
}

/// What operators see of a duty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct DutyStatus {
    /// Whether further runs are due on this node. That is false for a duty of the leader on a
    /// follower, and during a run without a time limit.
    pub scheduled: bool,
    /// The start of the last run that succeeded.
    pub last_success_at: Option<TimestampMs>,
    /// The last error, also after a recovery.
    pub last_error: Option<DutyError>,
    /// The result of the last review.
    pub problem: Option<DutyProblem>,
}

/// Failures with no recovery between them.
#[derive(Debug, Clone, Copy)]
struct Streak {
    first: Instant,
    last: Instant,
    includes_last_run: bool,
}

/// The record of a duty's runs.
#[derive(Debug, Default)]
pub struct DutyHealth {
    status: DutyStatus,
    /// The time from which the present run hangs.
    deadline: Option<Instant>,
    /// The same for each step in progress, in a run without a time limit.
    step_deadlines: Vec<Instant>,
    streak: Option<Streak>,
    reviewed_at: Option<Instant>,
}

impl DutyHealth {
    /// Returns what operators see.
    #[must_use]
    pub const fn status(&self) -> &DutyStatus {
        &self.status
    }

    /// Records the start of a run. A run without a deadline may last as long as the process.
    pub fn begin(&mut self, deadline: Option<Instant>) {
        // Such a run never reports a success, so it recovers by lasting.
        if deadline.is_none() {
            self.end_without_failure();
        }

        self.deadline = deadline;
        self.status.scheduled = deadline.is_some();
    }

    /// Records the start of one step of a run.
    pub fn begin_step(&mut self, deadline: Instant) {
        self.step_deadlines.push(deadline);
    }

    /// Records the end of the step that began with this deadline.
    pub fn end_step(&mut self, deadline: Instant) {
        if let Some(index) = self.step_deadlines.iter().position(|other| *other == deadline) {
            self.step_deadlines.swap_remove(index);
        }
    }

    /// Records a successful run.
    pub fn succeed(&mut self, started_at: TimestampMs) {
        self.end_without_failure();
        self.status.last_success_at = Some(started_at);
    }

    /// Records a failed run.
    pub fn fail(&mut self, error: DutyError, now: Instant) {
        self.end_without_failure();
        self.record_error(error, now, true);
    }

    /// Records the error of one step in a run that goes on.
    pub fn fail_step(&mut self, error: DutyError, now: Instant) {
        self.record_error(error, now, false);
    }

    fn record_error(&mut self, mut error: DutyError, now: Instant, ends_run: bool) {
        if !has_own_alert(error.code) {
            let first = self.streak.map_or(now, |streak| streak.first);
            self.streak = Some(Streak { first, last: now, includes_last_run: ends_run });
        }

        error.detail = error.detail.chars().take(ERROR_CHARS_MAX).collect();
        self.status.last_error = Some(error);
    }

    /// Records that the duty does not run on this node at present.
    pub const fn stand_by(&mut self) {
        self.deadline = None;
        self.streak = None;
        self.status.scheduled = false;
    }

    /// Updates [`DutyStatus::problem`]. Returns whether a problem has begun or ended.
    pub fn review(&mut self, now: Instant) -> bool {
        self.streak
            .take_if(|streak| !streak.includes_last_run && now >= streak.last + RECOVERY_TIME);

        let is_failing = self.streak.is_some_and(|streak| {
            // A run that hangs and then fails is one problem.
            let follows_hang = self.status.problem.is_some();
            follows_hang || streak.last >= streak.first + FAILING_MAX
        });

        // After a pause of the whole process, a run has until the next review to end.
        let last_review = self.reviewed_at.replace(now);
        let mut deadlines = self.deadline.iter().chain(&self.step_deadlines);
        let is_hanging = deadlines.any(|deadline| Some(*deadline) <= last_review);

        let problem = if is_hanging {
            Some(DutyProblem::Hanging)
        } else {
            is_failing.then_some(DutyProblem::Failing)
        };

        let before = std::mem::replace(&mut self.status.problem, problem);
        before.is_some() != problem.is_some()
    }

    const fn end_without_failure(&mut self) {
        self.deadline = None;
        if let Some(streak) = &mut self.streak {
            streak.includes_last_run = false;
        }
    }
}

/// Returns whether an error means that the duty waits for the cluster. Dozens of duties meet such an
/// error at once, and one other alert names its cause.
const fn has_own_alert(code: Code) -> bool {
    matches!(
        code,
        Code::NoLeader
            | Code::LeaderUnknown
            | Code::OutcomeUnknown
            | Code::PeerUnreachable
            | Code::Draining
            | Code::NodeRemoved
            | Code::ClockDoubtful
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(code: Code) -> DutyError {
        DutyError { at: TimestampMs(0), code, detail: "deliberate".to_owned() }
    }

    /// Runs a duty once a second for five minutes. Returns the seconds at which a problem began or ended.
    fn changes(error_at: impl Fn(u64) -> Option<Code>) -> Vec<u64> {
        let start = Instant::now();
        let mut health = DutyHealth::default();
        let mut changes = Vec::new();

        for second in 0..300 {
            let now = start + Duration::from_secs(second);
            health.begin(Some(now + FAILING_MAX));
            match error_at(second) {
                Some(code) => health.fail(error(code), now),
                None => health.succeed(TimestampMs(0)),
            }
            if health.review(now) {
                changes.push(second);
            }
        }
        changes
    }

    #[test]
    fn a_minute_of_failures_is_one_problem_that_ends_after_the_recovery() {
        assert_eq!(changes(|second| (second <= 100).then_some(Code::StorageFailed)), [60, 115]);
    }

    #[test]
    fn short_failures_and_a_missing_peer_or_leader_are_no_problem() {
        assert!(changes(|second| (second % 100 < 50).then_some(Code::StorageFailed)).is_empty());
        assert!(changes(|_| Some(Code::NoLeader)).is_empty());
        assert!(changes(|_| Some(Code::PeerUnreachable)).is_empty());
    }

    #[test]
    fn runs_without_work_do_not_hide_a_failing_step() {
        assert_eq!(changes(|second| (second % 10 == 0).then_some(Code::StorageFailed)), [60]);
    }

    #[test]
    fn failing_steps_of_an_endless_run_are_a_problem_while_they_last() {
        let start = Instant::now();
        let mut health = DutyHealth::default();
        health.begin(None);

        health.fail_step(error(Code::StorageFailed), start);
        health.fail_step(error(Code::StorageFailed), start + FAILING_MAX);
        assert!(health.review(start + FAILING_MAX));
        assert_eq!(health.status().problem, Some(DutyProblem::Failing));

        assert!(health.review(start + FAILING_MAX + RECOVERY_TIME));
    }

    #[test]
    fn one_stuck_step_of_an_endless_run_hangs_while_others_end() {
        let deadline = Instant::now();
        let mut health = DutyHealth::default();
        health.begin(None);
        health.review(deadline);

        health.begin_step(deadline);
        health.begin_step(deadline);
        health.end_step(deadline);
        assert!(health.review(deadline));
        assert_eq!(health.status().problem, Some(DutyProblem::Hanging));

        health.end_step(deadline);
        assert!(health.review(deadline));
    }

    #[test]
    fn a_run_hangs_from_its_deadline_and_a_lost_leadership_ends_the_problem() {
        let start = Instant::now();
        let deadline = start + FAILING_MAX;
        let mut health = DutyHealth::default();

        health.begin(Some(deadline));
        assert!(!health.review(start));
        assert!(!health.review(deadline), "the process may have been paused");
        assert!(health.review(deadline));
        assert_eq!(health.status().problem, Some(DutyProblem::Hanging));

        health.fail(error(Code::Internal), deadline);
        assert!(!health.review(deadline), "the same problem goes on");

        health.stand_by();
        assert!(health.review(deadline));
        assert_eq!(health.status().problem, None);
    }
}
