//! Model calls of one decision: all calls at once, then the fallbacks of failed ones.

use std::time::{Duration, Instant};

use smallvec::SmallVec;
use verdict_config::Code;
use verdict_config::definition::ModelFailurePolicy;
use verdict_config::model::ModelScores;
use verdict_decisions::{CompletedDecision, ModelCall, ModelFailure, ModelRole, Session};
use verdict_engines::NeuralError;
use verdict_inference::{InferenceError, ModelError, TimedOutput, scores};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::observation::CallTimes;

/// Maximum rounds of calls: selected models, then fallbacks. More are never needed.
const ROUNDS_MAX: usize = 3;

/// The kind of decision that calls models.
#[derive(Clone, Copy)]
pub(crate) enum ModelCaller {
    Request,
    /// The shadow run of a rollout, which must take no place in a queue.
    Shadow,
    /// An imported row. It may wait until its deadline, and causes no warning about live inputs.
    Import,
}

impl RuntimeCore {
    /// Fails the calls of overloaded models at once.
    ///
    /// # Errors
    /// The flow has no other way than `review`, which would pass the excess on to people.
    pub(crate) fn shed_calls(
        &self,
        session: &mut Session,
        calls: &mut Vec<ModelCall>,
        policy: ModelFailurePolicy,
    ) -> Result<(), RuntimeError> {
        let limit = self.options.model_timeout;
        let is_shed = |call: &mut ModelCall| {
            self.inference.is_overloaded(&call.content_hash, &call.row, limit)
        };
        let shed: Vec<ModelCall> = calls.extract_if(.., is_shed).collect();
        for call in &shed {
            if policy == ModelFailurePolicy::Review && call.role != ModelRole::Shadow {
                return Err(RuntimeError::Overloaded("the queue of the flow's model"));
            }
            let failure = self.model_failure(&call.model, &InferenceError::Overloaded);
            session.set_output(call.call, Err(failure));
        }
        if calls.is_empty() {
            *calls = session.model_calls();
        }
        Ok(())
    }

    /// Makes the calls of a request here, if none needs a queue. Returns whether it made them.
    pub(super) fn ask_instant_models(
        &self,
        session: &mut Session,
        calls: &[ModelCall],
        deadline: Instant,
        times: &mut CallTimes,
    ) -> bool {
        let mut models = SmallVec::<[_; 2]>::new();
        for call in calls {
            let Some(model) = self.inference.instant_model(&call.content_hash) else {
                return false;
            };
            models.push(model);
        }

        for (call, model) in calls.iter().zip(&models) {
            let until = step_deadline(Instant::now(), deadline, self.options.model_timeout);
            let output = self.inference.infer_instant(&call.model, model, &call.row, until);
            times.set(
                call.call,
                output.as_ref().map_or(Duration::ZERO, |timed| timed.computed),
                false,
            );
            session.set_output(call.call, self.scores_of(&call.model, output));
        }
        true
    }

    fn scores_of(
        &self,
        model: &str,
        output: Result<TimedOutput, InferenceError>,
    ) -> Result<ModelScores, ModelFailure> {
        let scored = output.and_then(|timed| scores(timed.output)).and_then(require_finite);
        scored.map_err(|error| self.model_failure(model, &error))
    }

    /// Calls models until the session needs no more. A model that fails, times out or has a full queue
    /// never fails the request; the flow's policy handles it.
    pub(crate) async fn ask_models(
        &self,
        mut session: Box<Session>,
        mut calls: Vec<ModelCall>,
        deadline: Instant,
        caller: ModelCaller,
        times: &mut CallTimes,
    ) -> Box<Session> {
        for _ in 0..ROUNDS_MAX {
            if calls.is_empty() {
                break;
            }
            let running = calls.into_iter().map(|call| async move {
                let started = Instant::now();
                let until = step_deadline(started, deadline, self.options.model_timeout);
                let hash = &call.content_hash;
                let output = match caller {
                    ModelCaller::Request => {
                        self.inference.infer_counted(&call.model, hash, call.row, until).await
                    }
                    ModelCaller::Shadow => {
                        Box::pin(self.inference.infer_aside(hash, call.row, until)).await
                    }
                    ModelCaller::Import => self.inference.infer(hash, call.row, deadline).await,
                };
                let is_cached = output.as_ref().is_ok_and(TimedOutput::is_cached);
                (call.call, self.scores_of(&call.model, output), started.elapsed(), is_cached)
            });
            for (call, output, took, is_cached) in futures::future::join_all(running).await {
                times.set(call, took, is_cached);
                session.set_output(call, output);
            }
            calls = session.model_calls();
        }
        session
    }

    /// Explains the models behind a decision's principal reasons, within the flow's budget.
    pub(crate) async fn complete_reasons(
        &self,
        decided: &mut CompletedDecision,
        deadline: Instant,
    ) {
        let Some(pending) = decided.pending_reasons.take() else { return };
        let until = step_deadline(Instant::now(), deadline, pending.budget());
        let explaining: Vec<_> =
            pending.calls().map(|call| self.inference.explain_columns(call, until)).collect();
        let contributions = futures::future::try_join_all(explaining).await.ok();
        if contributions.is_none() {
            metrics::counter!("verdict_reasons_partial_total").increment(1);
        }
        pending.complete(contributions.as_deref(), &mut decided.decision);
    }

    fn model_failure(&self, model: &str, error: &InferenceError) -> ModelFailure {
        let failure = match error {
            InferenceError::Overloaded | InferenceError::CircuitOpen => ModelFailure::Overloaded,
            InferenceError::DeadlineExceeded => ModelFailure::TimedOut,
            InferenceError::Failed(error) if error.code == Code::ModelNotFound => {
                ModelFailure::Absent
            }
            InferenceError::Failed(error) if error.is_non_finite() => ModelFailure::NonFinite,
            InferenceError::Failed(_) | InferenceError::Panicked(_) | InferenceError::Stopped => {
                ModelFailure::Failed
            }
        };
        metrics::counter!(
            "verdict_model_failures_total",
            "model" => model.to_owned(),
            "failure" => failure.as_str()
        )
        .increment(1);
        failure
    }
}

/// Refuses the NaN of an engine that does not check its own output.
fn require_finite(output: ModelScores) -> Result<ModelScores, InferenceError> {
    if output.scores.iter().all(|score| score.is_finite())
        && !output.ood_distance.is_some_and(f32::is_nan)
    {
        return Ok(output);
    }
    Err(ModelError { code: Code::ModelInput, detail: NeuralError::NOT_FINITE.to_owned() }.into())
}

/// Returns the deadline of a step: its own timeout, but a quarter of the request's remaining time (at
/// most 250 ms) is left for later steps.
fn step_deadline(now: Instant, deadline: Instant, timeout: Duration) -> Instant {
    let remaining = deadline.saturating_duration_since(now);
    let share = remaining.saturating_sub((remaining / 4).min(Duration::from_millis(250)));
    now + share.min(timeout)
}
