//! One arm's attempt at a request, and its effects on evidence and circuit breaker.

use std::sync::Arc;
use std::time::Instant;

use verdict_compiler::ServedRollout;
use verdict_compiler::rollouts::health::{Admission, TripCause};
use verdict_config::definition::Outcome;
use verdict_config::flags::RolloutArm;
use verdict_decisions::{CompletedDecision, Features, ModelFailure, Session};
use verdict_journal::{ArmResult, RolloutSample};

use super::{Decision, catch_panic};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;

/// A decision that is not recorded yet.
pub(super) struct Attempt {
    pub decided: Result<(Box<CompletedDecision>, Features), RuntimeError>,
    pub result: ArmResult,
    /// Whether the cache or a rule saved the work of a model, so that the time compares nothing.
    pub is_untimed: bool,
}

impl Attempt {
    /// Returns the outcome that a client receives from this attempt.
    pub fn response(&self) -> Option<Outcome> {
        self.decided.as_ref().ok().map(|(decided, _)| decided.decision.outcome)
    }

    /// Returns whether the attempt gave a class without abstaining.
    pub fn is_confident(&self) -> bool {
        let has_answered = |(decided, _): &(Box<CompletedDecision>, Features)| {
            decided.decision.abstained.is_empty()
        };
        self.result.class.is_some() && self.decided.as_ref().is_ok_and(has_answered)
    }

    pub const fn is_rejected(&self) -> bool {
        matches!(self.decided, Err(RuntimeError::Rejected(_) | RuntimeError::WindowsUnavailable))
    }
}

/// Returns the result of an arm that reached no decision.
pub(super) fn failed_result() -> ArmResult {
    ArmResult { error: true, ..ArmResult::default() }
}

impl Decision<'_> {
    /// Runs a session whose windows are read. Every arm is measured here, in shadow too.
    pub(super) async fn attempt(&mut self, session: Result<Session, RuntimeError>) -> Attempt {
        let started = Instant::now();
        let decided = catch_panic(async {
            let session = session?;
            let features = session.features();
            Ok((self.evaluate(session).await?, features))
        })
        .await;
        let latency_us = u32::try_from(started.elapsed().as_micros()).unwrap_or(u32::MAX);
        let result = decided.as_ref().map_or_else(|_| failed_result(), |(it, _)| describe(it));
        let class = result.class.filter(|_| self.score.is_none());
        let classified = decided.as_ref().ok().zip(class.as_ref());
        let other_class = classified.and_then(|((it, _), (name, _))| self.other_class(it, name));
        let result = ArmResult { latency_us, risk: self.risk, class, other_class, ..result };
        let is_untimed = !result.error && self.has_saved_work();
        Attempt { decided, result, is_untimed }
    }

    /// Returns whether the cache served a model, or a rule classified in its place. Without the second
    /// case, a champion with a warm cache would be measured by its rules alone.
    fn has_saved_work(&self) -> bool {
        let classify = self.served.flow.definition().classify.as_ref();
        let is_classifier =
            self.score.is_none() && classify.is_some_and(|classify| classify.model.is_some());
        self.durations.calls.cache_hits() > 0 || (is_classifier && self.durations.models.is_none())
    }

    /// Returns [`ArmResult::other_class`].
    fn other_class(&self, decided: &CompletedDecision, chosen: &str) -> Option<(String, bool)> {
        let used = decided.decision.models.iter().find(|used| used.label.is_some())?;
        let model = self.source.models.get(used.model.split('@').next()?)?;
        match model.labels.as_slice() {
            [own, other] | [other, own] if **own == *chosen => {
                let is_positive = |name: &str| self.positive_labels.iter().any(|it| it == name);
                (is_positive(own) != is_positive(other))
                    .then(|| (other.to_string(), is_positive(other)))
            }
            _ => None,
        }
    }

    /// Gives subscribers an attempt that no client receives.
    pub(super) fn observe_shadow(&mut self, attempt: Attempt) {
        let (Ok((decided, features)), Some(arm)) = (attempt.decided, &mut self.arm) else { return };
        arm.shadow = true;
        self.durations.total = self.timing.received.elapsed();
        self.finish(*decided, features);
    }
}

fn describe(CompletedDecision { decision, record, .. }: &CompletedDecision) -> ArmResult {
    let failures = || decision.models.iter().filter_map(|model| model.failure);
    let class = decision.classification.as_ref();
    ArmResult {
        outcome: Some(decision.live_outcome()),
        // The flow's own cost budget skips a model on purpose.
        error: record.open.rules_failure.is_some()
            || failures().any(|failure| failure != ModelFailure::Skipped),
        non_finite: failures().any(|failure| failure == ModelFailure::NonFinite),
        class: class.map(|class| (class.label.to_string(), class.confidence)),
        ..ArmResult::default()
    }
}

/// A sample that is written when its request ends, however that happens. Otherwise an arm could hide
/// the requests whose clients gave up waiting for it.
pub(super) struct PendingSample<'a> {
    pub core: &'a RuntimeCore,
    pub rollout: &'a Arc<ServedRollout>,
    /// `None` if the request gives no evidence.
    pub sample: Option<RolloutSample>,
    pub arm: RolloutArm,
    pub result: Option<ArmResult>,
    pub started: Instant,
}

impl PendingSample<'_> {
    /// Notes the attempt of the sample's arm.
    pub fn set_result(&mut self, attempt: &Attempt) {
        self.result = Some(attempt.result.clone());
        if let Some(sample) = &mut self.sample {
            sample.marks.is_untimed = attempt.is_untimed;
        }
    }

    /// Notes the attempt that the client receives.
    pub fn set_response(&mut self, attempt: &Attempt) {
        if let Some(sample) = &mut self.sample {
            sample.response = attempt.response();
        }
    }
}

impl Drop for PendingSample<'_> {
    fn drop(&mut self) {
        let Some(mut sample) = self.sample.take() else { return };
        let abandoned = || ArmResult {
            latency_us: u32::try_from(self.started.elapsed().as_micros()).unwrap_or(u32::MAX),
            ..failed_result()
        };
        *result_of(&mut sample, self.arm) = Some(self.result.take().unwrap_or_else(abandoned));
        self.core.write_sample(self.rollout, &sample);
    }
}

/// Returns the place of an arm's result in a sample.
pub(super) const fn result_of(
    sample: &mut RolloutSample,
    arm: RolloutArm,
) -> &mut Option<ArmResult> {
    match arm {
        RolloutArm::Canary => &mut sample.canary,
        RolloutArm::Control | RolloutArm::Rest => &mut sample.control,
    }
}

impl RuntimeCore {
    pub(super) fn write_sample(&self, rollout: &ServedRollout, sample: &RolloutSample) {
        if self.recording.journal.append_sample(sample).is_err() {
            rollout.health.count_lost_sample();
        }
    }

    /// Counts a failure of the challenger for its breaker, unless the champion failed in the same way.
    /// The cause is then the input or the node.
    pub(super) fn count_failure(
        &self,
        rollout: &ServedRollout,
        admission: Admission,
        challenger: &ArmResult,
        champion: &ArmResult,
    ) {
        let cause = if challenger.non_finite && !champion.non_finite {
            TripCause::NonFinite
        } else if champion.error {
            return;
        } else {
            TripCause::Errors
        };
        let (options, now, at) =
            (self.options.breaker, Instant::now(), verdict_supervision::clock::now());
        if rollout.health.breaker.lock().record_failure(admission, cause, options, now, at) {
            metrics::counter!("verdict_canary_trips_total").increment(1);
            tracing::warn!(
                rollout = &*rollout.key,
                ?cause,
                "a challenger failed and is paused on this node: see `verdict admin rollout show`"
            );
            self.trips.send_modify(|trips| *trips += 1);
        }
    }
}
