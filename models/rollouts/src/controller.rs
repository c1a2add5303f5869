//! The policy of rollouts. A freeze outranks harm, and harm outranks every condition of an advance.

mod declines;
mod harm;
mod waits;
mod watch;

use verdict_config::TimestampMs;
use verdict_config::definition::{
    AdvanceTo, RolloutAction, RolloutMode, RolloutPhase, RolloutStep,
};
use verdict_config::time::{DAY_MS, DurationMs, HOUR_MS};

use crate::differences::Differences;
use crate::evidence::{Evidence, needs_labels};
use crate::guardrails::Assessment;
use crate::pace;
use crate::proof::{Proof, Test};
use crate::rollout::Rollout;
use crate::verdict::{Cause, StepVerdict, Wait, WaitKind};

pub use watch::find_late_harm;

/// The time between two steps of a gradual rollback, unless the rollout names one.
const STEP_DOWN_INTERVAL: DurationMs = DurationMs(60_000);
/// Readiness and suites get at least this time, however short the first step is.
const PREPARATION_MAX: DurationMs = DurationMs(3_600_000);
/// The longest suspicion in a default step after a backtest. A learning job waits behind it.
const SUSPICION_MAX: DurationMs = DurationMs(DAY_MS);
/// The longest default step that waits for changed classes. A small flow collects few in a week.
const DIFFERENCES_MAX: DurationMs = DurationMs(30 * DAY_MS);

/// Decides the next action of a rollout. Inconclusive evidence gives a hold, and never an advance.
#[must_use]
pub fn step(rollout: &Rollout, evidence: &Evidence, now: TimestampMs) -> StepVerdict {
    let state = rollout.state;
    if state.phase.is_terminal() {
        return StepVerdict::Hold { waits: Vec::new() };
    }
    if evidence.limits.frozen {
        let detail = "all automatic actions are frozen until `verdict admin freeze --release`";
        return StepVerdict::hold(WaitKind::Frozen, detail);
    }
    if state.mode == RolloutMode::Frozen {
        return StepVerdict::hold(WaitKind::Frozen, "the rollout is frozen until `resume`");
    }
    let steps = rollout.definition.steps();
    let Some(current) = steps.get(state.step as usize).or(steps.last()) else {
        return StepVerdict::Fail(Cause::new("the rollout has no steps"));
    };
    let is_last = state.step as usize + 1 >= steps.len();

    let mut assessment = Assessment::new(rollout, evidence);
    if rollout.definition.is_watch_extended(state, now) {
        assessment.findings.retain(watch::outlasts_watch_for);
    }

    let differences = Differences::find(&assessment.counts);
    let round = Round { rollout, evidence, now, step: current, is_last, assessment, differences };
    if evidence.successors > 0 {
        return round.watch_replaced_version();
    }

    round
        .check_obsolete()
        .or_else(|| round.find_harm())
        .or_else(|| round.check_sample_ratio())
        .unwrap_or_else(|| round.proceed())
}

/// The inputs of one call of [`step`].
struct Round<'a> {
    rollout: &'a Rollout<'a>,
    evidence: &'a Evidence,
    now: TimestampMs,
    /// The current step; before any traffic, the first.
    step: &'a RolloutStep,
    is_last: bool,
    assessment: Assessment,
    /// The changes of classes that need labels.
    differences: Vec<Differences>,
}

impl Round<'_> {
    fn phase(&self) -> RolloutPhase {
        self.rollout.state.phase
    }

    fn is_ramp(&self) -> bool {
        self.rollout.definition.experiment.is_some()
    }

    /// Returns whether the rollout moves flags by time and gates alone.
    fn is_timed(&self) -> bool {
        self.rollout.definition.flow.is_none() && !self.is_ramp()
    }

    fn follows_traffic(&self) -> bool {
        self.rollout.definition.follows_traffic(self.rollout.state)
    }

    fn guards_labels(&self) -> bool {
        self.rollout.guardrails.iter().any(|guardrail| needs_labels(&guardrail.measure))
    }

    fn cause(&self, reason: String, test: Test) -> Cause {
        Cause::new(reason).with_proof(Proof::new(test, self.rollout, self.evidence, self.now))
    }

    /// Freezes a rollout whose arms differ in size. After `resume`, the mismatch only holds it.
    fn check_sample_ratio(&self) -> Option<StepVerdict> {
        let state = self.rollout.state;
        if state.mode != RolloutMode::Running || state.last.action == RolloutAction::Resume {
            return None;
        }
        Some(StepVerdict::Freeze(self.proven(&self.sample_ratio_mismatch()?)))
    }

    fn proceed(&self) -> StepVerdict {
        if self.phase() == RolloutPhase::RollingBack {
            let interval = self.rollout.definition.rollback.interval.unwrap_or(STEP_DOWN_INTERVAL);
            return match self.time_left("the time before the next step down", interval) {
                Some(detail) => StepVerdict::hold(WaitKind::Time, detail),
                None => StepVerdict::StepDown(Cause::new("the gradual rollback goes on")),
            };
        }
        let waits = self.waits();
        if waits.is_empty() {
            return self.advance();
        }
        let limit = self.time_max(&waits);
        // A rollout that may not advance now must not fail because a node restarts meanwhile.
        let times_out = waits.iter().all(|wait| wait.kind.times_out());
        if !times_out || self.rollout.elapsed_ms(self.now) < limit.0 {
            return StepVerdict::Hold { waits };
        }
        let open: Vec<&str> = waits.iter().map(|wait| wait.detail.as_str()).collect();
        let cause = Cause::new(format!("inconclusive after {limit}: {}", open.join("; ")));
        match self.phase() {
            // The challenger has passed every step, so only proof of harm takes it back.
            RolloutPhase::Champion => self.advance_watch(cause),
            _ if self.find_blindness().is_some() => self.withdraw(cause, false),
            _ => StepVerdict::Fail(cause),
        }
    }

    fn advance(&self) -> StepVerdict {
        let mut cause = self.passed();
        if self.phase() == RolloutPhase::Champion {
            return self.advance_watch(cause);
        }
        if !self.follows_traffic() || self.is_last || self.phase().is_preparing() {
            return StepVerdict::Advance(cause);
        }

        let hours = self.rollout.elapsed_ms(self.now).max(1) as f64 / HOUR_MS as f64;
        let hourly = self.decisions(None)[0] as f64 / pace::share_of(self.step) / hours;
        let current = self.rollout.state.step as usize;
        let next = pace::next_position(&self.rollout.definition.steps(), current, hourly);
        if next > current + 1 {
            cause.to = Some(AdvanceTo::Step(next as u32));
            cause.reason += &format!("; {hourly:.0} decisions an hour fill no smaller step");
        }
        StepVerdict::Advance(cause)
    }

    fn time_max(&self, waits: &[Wait]) -> DurationMs {
        let step_max = self.step.duration_max;
        if self.phase() == RolloutPhase::Champion {
            return DurationMs(self.watch_time().0.saturating_add(step_max.0));
        }
        if self.phase().is_preparing() {
            return step_max.max(PREPARATION_MAX);
        }

        if self.follows_traffic() {
            let is_suspected = waits.iter().all(|wait| wait.kind == WaitKind::Suspicion);
            // A small flow has spent that day on its comparison of classes.
            let is_small = self.has_compared_under(self.step.samples_min as i64);
            if is_suspected && self.rollout.predicted().is_some() && !is_small {
                return SUSPICION_MAX;
            }

            // Without traffic, or with a blind model, a step must not wait for months.
            let lacks_traffic = waits.iter().any(|wait| wait.kind == WaitKind::Samples);
            if lacks_traffic || self.find_blindness().is_some() {
                return step_max;
            }

            if !self.differences.is_empty() && self.evidence.queue.is_some() {
                return DIFFERENCES_MAX;
            }
        }
        if self.guards_labels() { self.step.expiry(self.evidence.label_delay) } else { step_max }
    }

    fn passed(&self) -> Cause {
        let samples_min = match self.phase() {
            RolloutPhase::Registered => return Cause::new("a quorum has the challenger ready"),
            RolloutPhase::Distributed => return Cause::new("no test suite fails"),
            RolloutPhase::Validated => return Cause::new("the first step may begin"),
            _ if self.is_timed() => {
                return Cause::new("the time has passed, and no gate is closed");
            }
            RolloutPhase::Champion => 0,
            _ => self.samples_min(),
        };
        if let Some(experiment) = &self.evidence.experiment {
            return Cause::new(format!("no harm found in {} units of each arm", experiment.units));
        }
        let [canary, control] =
            self.assessment.counts.decisions.each_ref().map(|arm| arm.total().count);
        let mut reason =
            format!("no harm found in {canary} decisions, against {control} of the control");
        reason.extend(self.differences.first().map(|differences| format!("; {differences}")));
        let strongest = self.assessment.strongest().cloned().map(Box::new);
        self.cause(reason, Test::Passed { samples_min, strongest })
    }
}
