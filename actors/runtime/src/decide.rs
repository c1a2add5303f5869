//! The decision path, from request to record.
//!
//! ```text
//! admission, deadline, pinned state
//!   -> request id known? return its first response (concurrent requests with one id: one decides)
//!   -> sources and dismissals, if the flow has any                               all calls at once
//!   -> begin: facts, flags -> windows (a read of shared memory)
//!   -> Valkey, or the homes of exact windows, if the flow has any                one round trip
//!   -> rules pool: rules, and the conclusion if no model is needed
//!   -> models: all calls at once, then the fallbacks of failed ones              one hop per batch
//!   -> rules pool: late rules and the conclusion, if models ran
//!   -> explanations for the principal reasons, if models added points and it is no approval
//!   -> journal: written before the response (async), or synced here and at the replica (durable)
//!   -> observation: counters and subscribers
//! ```
//!
//! While the rules pool is not busy, one synchronous call runs rules, instant models and the conclusion.
//! Each step that waits is in a box, so the future of a decision stays small. A panic costs only its
//! own request: the rules pool and compute threads catch panics in their jobs, and [`catch_panic`]
//! catches the rest.

mod attempt;
mod evaluation;
mod models;
mod retry;
mod rollout;
mod shadow;
mod supply;
mod timing;
mod windows;

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use tracing::Instrument;
use verdict_config::definition::RecordMode;
use verdict_decisions::decision::{DECIDED_AGAIN, WINDOWS_INEXACT};
use verdict_decisions::{BeginOptions, CompletedDecision, DecideRequest, Features, Session};
use verdict_experiments::classes::class_field;
use verdict_experiments::event::DecisionEvent;
use verdict_journal::{Appended, DecisionId};
use verdict_supervision::pool::PoolError;
use verdict_supervision::spawn::panic_text;
use verdict_window_counts::readings::Reading;
use verdict_window_counts::{Causes, Reservations};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::observation::{Durations, Observation, ObservedArm};
use crate::recording::{DecisionResponse, RecordOptions, RequestTurn, UnitEvents, exposure_events};
use crate::serving::{ServedFlow, ServingState};
pub(crate) use models::ModelCaller;
pub(crate) use shadow::shadow_child;
use supply::Supplied;
pub(crate) use supply::supply_ahead;
pub use timing::Timing;

/// Runs a request and turns a panic in it into an internal error of that request.
pub(crate) fn catch_panic<T>(
    work: impl Future<Output = Result<T, RuntimeError>>,
) -> impl Future<Output = Result<T, RuntimeError>> {
    // An async function would hold `work` twice, and every request copies it.
    AssertUnwindSafe(work).catch_unwind().map(|ended| match ended {
        Ok(result) => result,
        Err(panic) => {
            let text = panic_text(&*panic);
            metrics::counter!("verdict_task_panics_total", "task" => "request").increment(1);
            tracing::error!(
                panic = text,
                "a request ended with a fault of the program: report these lines"
            );
            Err(RuntimeError::Internal("a fault of the program ended the request".to_owned()))
        }
    })
}

/// Decides one request on one state. `ahead` is the result of [`supply_ahead`].
pub(crate) async fn decide(
    core: &RuntimeCore,
    state: &Arc<ServingState>,
    flow: &str,
    request: DecideRequest,
    timing: Timing,
    ahead: Option<Box<Supplied>>,
) -> Result<DecisionResponse, RuntimeError> {
    let Some(served) = state.flows.get(flow) else {
        return Err(RuntimeError::FlowNotFound(flow.chars().take(80).collect()));
    };
    core.check_serves(state, served)?;
    // Spans contain the flow's name and never the input.
    let span = tracing::debug_span!("decide", flow, revision = state.revision);
    let mut decision = Decision::new(core, state, served, timing);
    let is_test = request.test;
    let result = pin!(decision.run(request, ahead)).instrument(span).await;
    if let Err(error) = &result {
        core.monitoring.failed(served.flow.name(), timing.received_at, error.code());
        if let Some(intake) = core.monitor.intake().filter(|_| !is_test) {
            intake.count_failure(&served.flow, timing.received_at);
        }
    }
    result
}

struct Decision<'a> {
    core: &'a RuntimeCore,
    state: &'a Arc<ServingState>,
    served: &'a Arc<ServedFlow>,
    timing: Timing,
    durations: Durations,
    /// The state that has `served`: `state`, or an overlay of it.
    source: &'a ServingState,
    arm: Option<ObservedArm>,
    /// The score that a rollout compares, and its probability once the models have run.
    score: Option<&'a str>,
    risk: Option<f64>,
    /// The classes that a positive label confirms in a rollout.
    positive_labels: &'a [String],
    /// The causes for which the window values may be wrong.
    window_causes: Causes,
    /// The hash under which batches announce the request id.
    shared_request: Option<u128>,
    /// The hash of the body that goes with it.
    body_sha256: [u8; 32],
    /// The window values that a retry at another node must read again.
    readings: Vec<Reading>,
}

impl<'a> Decision<'a> {
    fn new(
        core: &'a RuntimeCore,
        state: &'a Arc<ServingState>,
        served: &'a Arc<ServedFlow>,
        timing: Timing,
    ) -> Self {
        let durations = Durations::default();
        Self {
            core,
            state,
            served,
            timing,
            durations,
            source: state,
            arm: None,
            score: None,
            risk: None,
            positive_labels: &[],
            window_causes: Causes::default(),
            shared_request: None,
            body_sha256: [0; 32],
            readings: Vec::new(),
        }
    }

    /// Waits until a request id is free or decided.
    async fn take_turn(
        &mut self,
        request_id: &str,
        body_sha256: [u8; 32],
    ) -> Result<RequestTurn, RuntimeError> {
        let deadline = self.timing.deadline;
        self.body_sha256 = body_sha256;

        let turn = async {
            let name = self.served.flow.name();
            match self.core.recording.reserve_request(name, request_id, &body_sha256).await? {
                RequestTurn::Reserved(mut guard) => {
                    self.shared_request = self.core.recording.journal.share_request(&mut guard);
                    self.find_elsewhere(guard, request_id, body_sha256).await
                }
                turn => Ok(turn),
            }
        };
        let turn = tokio::time::timeout_at(deadline.into(), turn).await;
        let mut turn = turn.map_err(|_| RuntimeError::DeadlineExceeded)??;

        if let RequestTurn::Decided(response) = &mut turn {
            metrics::counter!("verdict_decision_retries_total").increment(1);
            if self.misses_replica().await {
                response.mark_not_replicated();
            }
        }
        Ok(turn)
    }

    /// Waits for the replica of a `durable` flow. Returns whether it has not confirmed the record.
    async fn misses_replica(&self) -> bool {
        // A batch waits once, after its last item.
        if self.served.flow.record_mode() != RecordMode::Durable || self.timing.is_patient {
            return false;
        }

        let journal = &self.core.recording.journal;
        !self.core.copying.confirm_durable(journal, Some(self.timing.deadline)).await
    }

    /// Returns the keyed checksum under which batches announce the body. Only peers need it.
    fn shared_body(&self) -> u32 {
        let body = hex::encode(self.body_sha256);
        let hash = self.core.recording.journal.shared_request(self.served.flow.name(), &body);
        hash.unwrap_or_default() as u32
    }

    async fn run(
        &mut self,
        mut request: DecideRequest,
        ahead: Option<Box<Supplied>>,
    ) -> Result<DecisionResponse, RuntimeError> {
        // Dropping the guard without a record releases the request id.
        let mut guard = None;
        if let Some(request_id) = &request.request_id {
            match Box::pin(self.take_turn(request_id, request.body_sha256())).await? {
                RequestTurn::Reserved(reserved) => guard = Some(reserved),
                RequestTurn::Decided(response) => return Ok(*response),
            }
        }
        self.served.flow.read_raw_row(&mut request)?;

        // Monitoring has found its hits with the served flow, so no challenger decides for it.
        let rollout = self
            .state
            .rollouts
            .of_flow(self.served.flow.name())
            .filter(|_| request.supplied.is_empty());
        let other = rollout.and_then(|it| it.other_flow());
        if let Some(ahead) = ahead {
            request.supplied = ahead.fields;
        } else if supply::needs_supply(&self.served.flow)
            || other.is_some_and(|it| supply::needs_supply(&it.flow))
        {
            Box::pin(self.supply(&mut request)).await?;
        }
        if let Some(rollout) = rollout {
            let mut own = Self::new(self.core, self.state, self.served, self.timing);
            own.shared_request = self.shared_request;
            own.body_sha256 = self.body_sha256;
            // The box keeps the future of other flows small.
            return Box::pin(rollout::decide(own, rollout, request, guard)).await;
        }
        let id = self.core.recording.journal.next_id();
        let mut session = self.begin(id, request)?;
        let mut reservations = Reservations::new(guard);
        self.read_windows(id, &mut session, Some(&mut reservations)).await;
        self.require_windows()?;
        let features = session.features();
        let decided = self.evaluate(session).await?;
        self.respond(id, decided, features, reservations).await
    }

    fn is_shadow(&self) -> bool {
        self.arm.as_ref().is_some_and(|arm| arm.shadow)
    }

    fn begin(&self, id: DecisionId, mut request: DecideRequest) -> Result<Session, RuntimeError> {
        if self.state.rollouts.of_flow(self.served.flow.name()).is_some() {
            // A challenger may read a column that the served flow ignores.
            self.served.flow.read_raw_row(&mut request)?;
        }
        // The hash of the body has these fields, so a retry is the same request after a rollback.
        self.state.drop_ignored_fields(self.served, &mut request);
        let mut session = self.served.flow.begin(BeginOptions {
            request,
            flags: &self.source.flags,
            region: self.core.region_in(self.state),
            id: id.to_string().into(),
            received_at: self.timing.received_at,
            revision: self.state.revision,
            lists: &self.state.lists,
            snoozes: &[],
        })?;
        if self.served.flow.definition().control_percent().is_some()
            && let Some(secret) = self.core.log.unit_key()
        {
            session.draw_control_group(&secret);
        }
        crate::accuracy::supply(self.core, &mut session);
        session.find_young_models(&|flow| self.core.windows.backfill.first_events.get(flow));
        Ok(session)
    }

    /// Completes and records a decision.
    async fn respond(
        &mut self,
        id: DecisionId,
        mut decided: Box<CompletedDecision>,
        features: Features,
        reservations: Reservations,
    ) -> Result<DecisionResponse, RuntimeError> {
        self.state.add_windows_of_readers(&mut decided);
        if decided.pending_reasons.is_some() {
            Box::pin(self.core.complete_reasons(&mut decided, self.timing.deadline)).await;
        }
        if reservations.is_repeat() {
            decided.window_events.clear();
            decided.decision.degraded.push(DECIDED_AGAIN.into());
        }
        let is_announced = reservations.request.is_some() || !decided.window_events.is_empty();
        self.mark_inputs(&features, &mut decided);
        if self.window_causes.marks().is_inexact {
            decided.decision.degraded.push(WINDOWS_INEXACT.into());
        }
        if let Some(guard) = &reservations.request {
            // A batch may carry the request as soon as its record is written.
            self.prepare_announcement(id, guard);
        }
        let started = Instant::now();
        let appended = self.record(id, &mut decided, &features, reservations, started)?;
        self.core.copying.end_rest().await;
        if self.served.flow.record_mode() == RecordMode::Durable {
            Box::pin(self.core.recording.journal.synced(appended)).await?;
        }
        let lacks_replica = self.misses_replica().await;
        let ended = Instant::now();
        self.durations.journal = ended - started;
        self.durations.total = ended - self.timing.received;
        if is_announced {
            self.core.windows.peers.notify_record();
        }
        if decided.decision.degraded.iter().any(|mark| &**mark == "windows_partial") {
            metrics::counter!("verdict_windows_partial_total").increment(1);
        }

        let mut response = self.finish(*decided, features);
        if lacks_replica {
            response.mark_not_replicated();
        }
        Ok(response)
    }

    /// Marks numbers far from those that the models learnt from, and notes the time of a dated request.
    fn mark_inputs(&self, features: &Features, decided: &mut CompletedDecision) {
        let decision = &mut decided.decision;
        let first_events = &self.core.windows.backfill.first_events;
        if !decision.test && decision.as_of < self.timing.received_at {
            // Dated requests give the windows a past, as an import does.
            first_events.lower(&decision.flow, decision.as_of);
        }

        features.mark_out_of_range(decision);
    }

    /// Seals and writes the record.
    fn record(
        &self,
        id: DecisionId,
        decided: &mut CompletedDecision,
        features: &Features,
        mut reservations: Reservations,
        started: Instant,
    ) -> Result<Appended, RuntimeError> {
        let took_us = self.timing.microseconds_until(started);
        // The node may have left the service since the request began.
        let mut marks = self.core.fitness.marks().map_err(RuntimeError::OutOfService)?;
        decided.decision.degraded.append(&mut marks);
        let options = RecordOptions {
            took_us,
            unit_events: &self.unit_events(id, decided, features, took_us),
            stale: self.core.is_stale_at(self.state.revision),
            served: self.served,
        };
        let plan = self.core.windows.backfill.plan();
        if self.core.windows.backfill.has_stopped() {
            return Err(RuntimeError::Draining);
        }
        if !reservations.is_repeat() {
            plan.complete_events(&decided.record, &mut decided.window_events);
        }
        if plan.has_renamed_since(self.timing.received) {
            reservations.series.clear();
        }
        self.core.recording.append(id, decided, reservations, options)
    }

    /// Returns the events of the exposed units. Their time is that of receipt, because a client
    /// chooses `as_of`.
    fn unit_events(
        &self,
        id: DecisionId,
        decided: &CompletedDecision,
        features: &Features,
        took_us: u64,
    ) -> UnitEvents {
        let Some(key) = features.enrolments().next().and_then(|_| self.core.log.unit_key()) else {
            return UnitEvents::new();
        };
        let fields = self.source.experiments.fields_of(self.served.flow.name());
        let class = decided.decision.classification.as_ref().map(|class| &*class.label);
        let class = self.served.flow.definition().classify.is_some().then(|| class_field(class));

        let describe = |exposures| DecisionEvent {
            id: id.0,
            outcome: Some(decided.decision.outcome),
            latency_us: u32::try_from(took_us).unwrap_or(u32::MAX),
            degraded: decided.decision.is_degraded(),
            fields: fields
                .iter()
                .filter_map(|field| Some((field.name, features.number(field.slot)?)))
                .chain(class)
                .collect(),
            exposures,
        };
        exposure_events(&key, self.timing.received_at, features.enrolments(), describe)
    }

    /// Publishes the observation of a recorded decision, and returns its response.
    fn finish(&self, recorded: CompletedDecision, features: Features) -> DecisionResponse {
        let CompletedDecision { decision, record, rules, .. } = recorded;
        let response = DecisionResponse {
            decision_id: record.open.decision_id,
            revision: decision.revision,
            outcome: decision.outcome,
            json: record.open.answer,
            repeated: false,
            durations: self.durations,
        };
        let observation = Observation {
            decision,
            flow_hash: record.open.flow_hash,
            received_at: self.timing.received_at,
            features,
            rules,
            models: record.open.calls,
            durations: self.durations,
            rollout: self.arm.clone(),
        };
        if !observation.is_shadow() {
            self.core.monitoring.observe(&observation, self.window_causes);
        }
        // Only an observation that somebody keeps is moved to the heap.
        if let Some(intake) = self.core.monitor.intake()
            && let Some(weight) = intake.count_decision(&observation)
        {
            let observation = Arc::new(observation);
            intake.add_sample(Arc::clone(&observation), weight);
            self.core.subscribers.publish(observation);
        } else {
            self.core.subscribers.publish(observation);
        }
        response
    }
}

pub(crate) fn pool_error(error: PoolError) -> RuntimeError {
    match error {
        PoolError::Overloaded(_) => RuntimeError::Overloaded("the rules pool"),
        PoolError::DeadlineExceeded => RuntimeError::DeadlineExceeded,
        PoolError::Stopped => RuntimeError::Draining,
        // The text of a panic may contain input. It goes to the tree and the log, not to the
        // client.
        PoolError::Panicked(_) => {
            RuntimeError::Internal("a fault of the program ended the evaluation".to_owned())
        }
    }
}
