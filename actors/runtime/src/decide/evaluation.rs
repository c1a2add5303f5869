//! The rules, the models and the conclusion of a decision.
//!
//! They run in one synchronous call, on one scratch of the rules pool, until a step must wait. Only the
//! steps from there on get a future.

use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::time::Instant;

use verdict_decisions::{CompletedDecision, ModelCall, RulesError, RulesFailure, Session};
use verdict_rules::Scratch;
use verdict_supervision::pool::JobResult;
use verdict_supervision::spawn::panic_text;

use super::models::ModelCaller;
use super::{Decision, pool_error};
use crate::error::RuntimeError;

/// Result of the first job in the rules pool.
enum FirstStage {
    /// No step had to wait.
    Decided(Box<CompletedDecision>),
    /// Models must be called.
    Models(Box<Session>, Vec<ModelCall>),
    /// The flow does not decide without its rules.
    Refused(RulesError),
}

impl Decision<'_> {
    /// Runs rules and models, and concludes.
    pub(super) async fn evaluate(
        &mut self,
        session: Session,
    ) -> Result<Box<CompletedDecision>, RuntimeError> {
        self.durations.models = None;
        match self.first_stage(Box::new(session)).await? {
            FirstStage::Decided(decided) => Ok(decided),
            FirstStage::Refused(refused) => Err(rules_error(refused)),
            FirstStage::Models(session, calls) => {
                Box::pin(self.wait_for_models(session, calls)).await
            }
        }
    }

    async fn first_stage(&mut self, session: Box<Session>) -> Result<FirstStage, RuntimeError> {
        let started = Instant::now();
        let deadline = self.timing.deadline;
        let Ok(permit) = self.core.rules.admit() else {
            return self.continue_without_rules(session);
        };
        self.durations.starts_us.rules = self.timing.microseconds_until(started) as u32;

        let tried = permit.try_run(deadline, session, |session, scratch| {
            self.evaluate_at_once(session, scratch, started)
        });
        let (permit, session) = match tried {
            ControlFlow::Break(ran) => return ran.map_err(pool_error),
            ControlFlow::Continue(unused) => unused,
        };

        let job = move |scratch: &mut Scratch| run_rules(session, scratch);
        let ran = Box::pin(permit.run(deadline, job)).await;
        self.durations.rules = Some(started.elapsed());
        ran.map_err(pool_error)
    }

    /// Runs all steps up to the first that must wait.
    fn evaluate_at_once(
        &mut self,
        session: Box<Session>,
        scratch: &mut Scratch,
        started: Instant,
    ) -> JobResult<FirstStage> {
        let ran = run_rules(session, scratch);
        let now = Instant::now();
        self.durations.rules = Some(now - started);

        let FirstStage::Models(mut session, calls) = ran.result else { return ran };
        let deadline = self.timing.deadline;
        let has_outputs = !self.is_shadow()
            && now < deadline
            && self.core.ask_instant_models(
                &mut session,
                &calls,
                deadline,
                &mut self.durations.calls,
            );

        let result = if has_outputs {
            self.end_models(&session, now);
            plan_models_or_conclude(session, scratch)
        } else {
            FirstStage::Models(session, calls)
        };
        JobResult { result, panic: ran.panic }
    }

    async fn wait_for_models(
        &mut self,
        mut session: Box<Session>,
        mut calls: Vec<ModelCall>,
    ) -> Result<Box<CompletedDecision>, RuntimeError> {
        let started = Instant::now();
        // After instant models, these calls are their fallbacks.
        let may_shed =
            self.durations.models.is_none() && !self.timing.is_patient && !self.is_shadow();
        if self.core.options.refuse_overload && may_shed {
            let policy = self.served.flow.definition().on_failure.model;
            self.core.shed_calls(&mut session, &mut calls, policy)?;
        }

        let caller = if self.is_shadow() { ModelCaller::Shadow } else { ModelCaller::Request };
        let times = &mut self.durations.calls;
        let session =
            self.core.ask_models(session, calls, self.timing.deadline, caller, times).await;
        self.end_models(&session, started);
        self.conclude(session).await
    }

    /// Notes the time and the result of model calls.
    fn end_models(&mut self, session: &Session, started: Instant) {
        if self.durations.models.is_none() {
            self.durations.starts_us.models = self.timing.microseconds_until(started) as u32;
        }
        *self.durations.models.get_or_insert_default() += started.elapsed();
        self.risk = self.score.and_then(|key| session.risk_probability(key));
    }

    /// Handles a full rules pool: the flow's policy defines whether the request continues.
    fn continue_without_rules(
        &self,
        mut session: Box<Session>,
    ) -> Result<FirstStage, RuntimeError> {
        if self.is_shadow() {
            return Err(RuntimeError::Overloaded("the rules pool"));
        }
        match session.set_rules(Err(RulesFailure::Overloaded)) {
            Err(refused) => Ok(FirstStage::Refused(refused)),
            Ok(()) => Ok(plan_models_or_conclude(session, &mut Scratch::default())),
        }
    }

    async fn conclude(
        &self,
        session: Box<Session>,
    ) -> Result<Box<CompletedDecision>, RuntimeError> {
        let permit = self.core.rules.admit_always();
        let concluding = permit.run(self.timing.deadline, move |scratch: &mut Scratch| JobResult {
            result: Box::new(session.conclude(scratch)),
            panic: None,
        });
        concluding.await.map_err(pool_error)
    }
}

fn run_rules(mut session: Box<Session>, scratch: &mut Scratch) -> JobResult<FirstStage> {
    let job = session.rules_job();
    let ran = std::panic::catch_unwind(AssertUnwindSafe(|| {
        #[cfg(test)]
        crate::tests::fault_in_rules(&session);
        job.run(scratch)
    }));
    let (found, panic) = match ran {
        Ok(found) => (Ok(found), None),
        Err(panic) => (Err(RulesFailure::Failed), Some(panic_text(&*panic))),
    };
    if panic.is_some() {
        // The panic may have left the scratch inconsistent.
        *scratch = Scratch::default();
    }
    let result = match session.set_rules(found) {
        Err(refused) => FirstStage::Refused(refused),
        Ok(()) => plan_models_or_conclude(session, scratch),
    };
    JobResult { result, panic }
}

/// Plans the model calls, or concludes if none is needed.
fn plan_models_or_conclude(mut session: Box<Session>, scratch: &mut Scratch) -> FirstStage {
    let calls = session.model_calls();
    if calls.is_empty() {
        FirstStage::Decided(Box::new(session.conclude(scratch)))
    } else {
        FirstStage::Models(session, calls)
    }
}

fn rules_error(refused: RulesError) -> RuntimeError {
    match refused.failure {
        RulesFailure::Overloaded => RuntimeError::Overloaded("the rules pool"),
        RulesFailure::Failed => RuntimeError::Internal(
            "a fault of the program ended the evaluation of the rules".to_owned(),
        ),
    }
}
