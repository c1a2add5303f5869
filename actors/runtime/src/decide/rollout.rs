//! The decision path of a flow with a live rollout.
//!
//! ```text
//! rest      catalogue ──> record
//! control   catalogue ──> record ──> sample
//! canary    overlay ──> record ──> sample
//!              └─ failed ──> catalogue ──> marked record ──> sample of the failure
//! shadow    catalogue ──> record ──> queue ──> overlay ──> sample of both
//! ```
//!
//! Without a shadow step, the control of a classifier takes the path of the shadow, so that the classes
//! of both sides can be compared.
//!
//! A request on which the challenger cannot act is in `rest`. Each request has one record,
//! which counts in the windows of both flows.

use std::sync::Arc;
use std::time::Instant;

use verdict_compiler::rollouts::health::{Admission, Fallback};
use verdict_compiler::{Overlay, ServedRollout};
use verdict_config::flags::{EvaluationContext, RolloutArm};
use verdict_decisions::decision::{CHALLENGER_PREFIX, Exposure, ExposureKind};
use verdict_decisions::{DecideRequest, Features, Session};
use verdict_experiments::event::UnitId;
use verdict_journal::{DecisionId, RequestGuard, RolloutSample, SampleMarks};
use verdict_window_counts::{Causes, Reservations};

use super::Decision;
use super::attempt::{Attempt, PendingSample, result_of};
use crate::error::RuntimeError;
use crate::observation::ObservedArm;
use crate::recording::DecisionResponse;
use crate::rollouts::shadow_queue::ShadowRun;

type DecisionResult = Result<DecisionResponse, RuntimeError>;

/// One request in a rollout.
struct RolloutRequest<'a> {
    /// The decision by the catalogue's own objects.
    own: Decision<'a>,
    rollout: &'a Arc<ServedRollout>,
    id: DecisionId,
    reservations: Reservations,
    exposure: Option<Exposure>,
    /// The sample without results; `None` for a test.
    sample: Option<RolloutSample>,
}

/// Decides a new request of the rollout's flow.
pub(super) async fn decide<'a>(
    own: Decision<'a>,
    rollout: &'a Arc<ServedRollout>,
    request: DecideRequest,
    guard: Option<RequestGuard>,
) -> DecisionResult {
    let id = own.core.recording.journal.next_id();
    let reservations = Reservations::new(guard);
    let mut this = RolloutRequest { own, rollout, id, reservations, exposure: None, sample: None };
    match (this.assign(&request), rollout.splits()) {
        (RolloutArm::Canary, true) => this.decide_canary(request).await,
        (RolloutArm::Control, true) if this.compares_in_control() => {
            this.decide_with_shadow(request).await
        }
        (RolloutArm::Control, true) => this.decide_control(request).await,
        (RolloutArm::Canary, false) => this.decide_with_shadow(request).await,
        _ => this.decide_unsampled(request, None).await,
    }
}

impl<'a> RolloutRequest<'a> {
    /// Returns the arm by the unit's position, and prepares exposure and sample.
    fn assign(&mut self, request: &DecideRequest) -> RolloutArm {
        let (core, rollout, at) = (self.own.core, self.rollout, self.own.timing.received_at);
        if rollout.state.traffic.is_none() {
            return RolloutArm::Rest;
        }
        let found = self.own.served.flow.unit_in(request);
        let (key, field): (Arc<str>, Arc<str>) = match (&found, &request.request_id) {
            (Some((unit, field)), _) => (Arc::clone(unit), Arc::clone(field)),
            (None, Some(request_id)) => (request_id.as_str().into(), "request_id".into()),
            (None, None) => (self.id.to_string().into(), "decision_id".into()),
        };
        let unit = found.as_ref().map(|(unit, _)| &**unit);
        let region = core.region_in(self.own.state);
        let context = EvaluationContext::new(unit, &request.input).in_region(region);
        let (assigned, segments) = rollout.assign(&key, &context, at);
        let arm = match (rollout.splits(), rollout.is_promoted()) {
            (true, _) => assigned,
            (false, true) => RolloutArm::Canary,
            (false, false) => RolloutArm::Rest,
        };
        self.exposure = Some(Exposure {
            kind: ExposureKind::Rollout,
            key: Arc::clone(&rollout.key),
            flag: None,
            arm: arm.as_str().into(),
            unit: field,
            forced: false,
        });
        let falls_back = arm == RolloutArm::Canary && rollout.splits();
        self.own.arm = Some(self.observed(if falls_back { RolloutArm::Rest } else { arm }));
        let hash = UnitId::new(&core.log.unit_key().unwrap_or_default(), &key).0;
        self.sample = (!request.test && assigned != RolloutArm::Rest).then(|| RolloutSample {
            decision: self.id.0,
            at_ms: at.0,
            run: rollout.state.run,
            epoch: rollout.state.epoch,
            segments,
            group: hash[1],
            unit: unit.map(|_| u128::from_le_bytes(hash)),
            canary: None,
            control: None,
            response: None,
            marks: SampleMarks::default(),
        });
        assigned
    }

    /// Moves a request to `rest` if an experiment or a flag masks the challenger for it.
    fn leave_if_masked(&mut self, overlay: &Overlay, request: &DecideRequest) -> bool {
        if overlay.masks.is_empty() {
            return false;
        }
        let (own, received_at) = (&self.own, self.own.timing.received_at);
        let unit = own.served.flow.unit_in(request).map(|(unit, _)| unit);
        let context = EvaluationContext::new(unit.as_deref(), &request.input)
            .in_region(own.core.region_in(own.state))
            .received_at(received_at);
        let is_masked = overlay.masks.apply_to(&context, request.as_of.unwrap_or(received_at));
        if is_masked && self.rollout.splits() {
            self.own.arm = Some(self.observed(RolloutArm::Rest));
            if let Some(exposure) = &mut self.exposure {
                exposure.arm = RolloutArm::Rest.as_str().into();
            }
        }
        is_masked
    }

    /// Returns whether a request of the control also gets the challenger's class. A dropped shadow run
    /// would take the control's sample with it, so the queue must have room.
    fn compares_in_control(&self) -> bool {
        let ServedRollout { definition, state, overlay, health, .. } = &**self.rollout;
        self.own.served.flow.definition().classify.is_some()
            && definition.compares_classes(state)
            && definition.steps.first().is_some_and(|first| !first.shadow)
            && overlay.get().is_some_and(|overlay| overlay.score.is_none())
            && self.own.core.shadow.is_short()
            && !health.breaker.lock().is_open()
    }

    fn observed(&self, arm: RolloutArm) -> ObservedArm {
        ObservedArm { key: Arc::clone(&self.rollout.key), arm, shadow: false }
    }

    async fn decide_unsampled(
        &mut self,
        request: DecideRequest,
        fallback: Option<Fallback>,
    ) -> DecisionResult {
        let attempt = self.attempt_own(request).await;
        self.respond_own(attempt, fallback).await
    }

    /// Decides for the control. It gives evidence only while this node's canary does.
    async fn decide_control(&mut self, request: DecideRequest) -> DecisionResult {
        let overlay = self.wait_for_overlay().await.ok();
        let overlay = overlay.filter(|overlay| !self.leave_if_masked(overlay, &request));
        let Some(overlay) = overlay.filter(|_| !self.rollout.health.breaker.lock().is_open())
        else {
            return self.decide_unsampled(request, None).await;
        };
        self.own.score = overlay.score.as_deref();
        self.own.positive_labels = overlay.positive_labels(self.rollout.is_promoted());
        let mut pending = self.begin_sample(RolloutArm::Control);
        let attempt = self.attempt_own(request).await;
        pending.sample.take_if(|_| attempt.is_rejected());
        pending.set_result(&attempt);
        pending.set_response(&attempt);
        self.respond_own(attempt, None).await
    }

    async fn decide_canary(&mut self, request: DecideRequest) -> DecisionResult {
        let overlay = self.wait_for_overlay().await;
        if overlay.as_ref().is_ok_and(|overlay| self.leave_if_masked(overlay, &request)) {
            return self.decide_unsampled(request, None).await;
        }
        let (mut challenger, admission) = match overlay.and_then(|it| self.admit(it, request.test))
        {
            Ok(admitted) => admitted,
            Err(fallback) => return self.decide_unsampled(request, Some(fallback)).await,
        };
        let (core, counts) = (self.own.core, !request.test);
        let mut pending = self.begin_sample(RolloutArm::Canary);
        challenger.timing.deadline = self.half_time();
        let reservations = Some(&mut self.reservations);
        let session =
            begin(&mut challenger, self.id, request.clone(), self.exposure.clone(), reservations)
                .await;
        let first_read = session.as_ref().ok().map(Session::features);
        let first = challenger.attempt(session).await;
        pending.set_result(&first);
        if !first.result.error {
            pending.set_response(&first);
            if counts {
                self.rollout.health.breaker.lock().record_success(admission);
            }
            let (mut decided, features) = first.decided?;
            challenger.served.add_windows_of(self.own.served, &mut decided);
            challenger.timing = self.own.timing;
            let reservations = std::mem::take(&mut self.reservations);
            return challenger.respond(self.id, decided, features, reservations).await;
        }
        let second = self.attempt_again(request, first_read, challenger.window_causes).await;
        pending.sample.take_if(|_| second.is_rejected());
        pending.set_response(&second);
        if pending.sample.is_some() {
            core.count_failure(self.rollout, admission, &first.result, &second.result);
        }
        challenger.observe_shadow(first);
        self.respond_own(second, Some(Fallback::Failed)).await
    }

    /// Returns the decision by the challenger if it may run. A test is never a probe.
    fn admit(
        &self,
        overlay: &'a Overlay,
        is_test: bool,
    ) -> Result<(Decision<'a>, Admission), Fallback> {
        let mut challenger = self.in_overlay(overlay).ok_or(Fallback::Unready)?;
        challenger.arm = Some(self.observed(RolloutArm::Canary));
        let mut breaker = self.rollout.health.breaker.lock();
        if is_test && breaker.is_open() {
            return Err(Fallback::Paused);
        }
        let admission = breaker.admit(self.own.core.options.breaker, Instant::now());
        Ok((challenger, admission.ok_or(Fallback::Paused)?))
    }

    async fn decide_with_shadow(&mut self, request: DecideRequest) -> DecisionResult {
        let (core, rollout) = (self.own.core, self.rollout);
        let Some(mut sample) = self.sample.take() else {
            return self.decide_unsampled(request, None).await;
        };
        let overlay = rollout.overlay.get().filter(|_| !core.shadow.is_full());
        let Some((overlay, mut other)) = overlay.and_then(|it| Some((it, self.in_overlay(it)?)))
        else {
            rollout.health.count_dropped_shadow();
            return self.decide_unsampled(request, None).await;
        };
        if self.leave_if_masked(overlay, &request) {
            return self.decide_unsampled(request, None).await;
        }
        // Nobody waits for a shadow.
        other.timing.requires_windows = false;
        // The record of this request changes the windows, so the other flow reads them before it.
        let mut session = begin(&mut other, self.id, request.clone(), None, None).await.ok();
        let reservations = Some(&mut self.reservations);
        let own = begin(&mut self.own, self.id, request, self.exposure.clone(), reservations).await;
        self.own.require_windows()?;
        if let (Some(session), Ok(own)) = (&mut session, &own) {
            session.share_windows(&own.features());
        }
        // An input that the champion rejects is the client's fault.
        let is_valid = own.is_ok() || (rollout.is_promoted() && session.is_some());
        let arm = if rollout.is_promoted() { RolloutArm::Canary } else { RolloutArm::Control };
        (self.own.score, self.own.arm) = (other.score, Some(self.observed(arm)));
        self.own.positive_labels = other.positive_labels;
        let attempt = self.own.attempt(own).await;
        *result_of(&mut sample, arm) = Some(attempt.result.clone());
        sample.response = attempt.response();
        sample.marks.is_untimed = attempt.is_untimed;
        sample.marks.is_control_only = rollout.splits();
        let compares_class =
            !rollout.is_promoted() && rollout.definition.compares_classes(&rollout.state);
        let is_confident = attempt.is_confident();
        let response = self.respond_own(attempt, None).await;
        if is_valid {
            let (rollout, overlay) = (Arc::clone(rollout), Arc::clone(overlay));
            core.shadow.push(ShadowRun {
                rollout,
                overlay,
                session,
                sample,
                compares_class,
                is_confident,
            });
        }
        response
    }

    async fn wait_for_overlay(&self) -> Result<&'a Arc<Overlay>, Fallback> {
        self.own.core.wait_for_overlay(self.own.state, self.rollout, self.half_time()).await
    }

    /// Returns the middle of the remaining time. The champion may need the other half.
    fn half_time(&self) -> Instant {
        let now = Instant::now();
        now + self.own.timing.deadline.saturating_duration_since(now) / 2
    }

    fn in_overlay(&self, overlay: &'a Overlay) -> Option<Decision<'a>> {
        let Decision { core, state, timing, shared_request, body_sha256, .. } = self.own;
        let served = overlay.state.flows.get(self.rollout.flow()?)?;
        let (source, score) = (&*overlay.state, overlay.score.as_deref());
        let positive_labels = overlay.positive_labels(self.rollout.is_promoted());
        Some(Decision {
            source,
            score,
            positive_labels,
            shared_request,
            body_sha256,
            ..Decision::new(core, state, served, timing)
        })
    }

    fn begin_sample(&mut self, arm: RolloutArm) -> PendingSample<'a> {
        let (core, rollout, sample) = (self.own.core, self.rollout, self.sample.take());
        PendingSample { core, rollout, sample, arm, result: None, started: Instant::now() }
    }

    async fn attempt_own(&mut self, request: DecideRequest) -> Attempt {
        let reservations = Some(&mut self.reservations);
        let session =
            begin(&mut self.own, self.id, request, self.exposure.clone(), reservations).await;
        self.own.attempt(session).await
    }

    /// Decides with the champion after the challenger has failed. The request keeps the window values
    /// of its first read, and so its place under a limit, unless the reads have different marks.
    async fn attempt_again(
        &mut self,
        request: DecideRequest,
        first_read: Option<Features>,
        first_causes: Causes,
    ) -> Attempt {
        let reservations = Some(&mut self.reservations);
        let mut session =
            begin(&mut self.own, self.id, request, self.exposure.clone(), reservations).await;

        if let (Ok(session), Some(first_read)) = (&mut session, first_read)
            && self.own.window_causes == first_causes
        {
            session.share_windows(&first_read);
        }
        self.own.attempt(session).await
    }

    async fn respond_own(
        &mut self,
        attempt: Attempt,
        fallback: Option<Fallback>,
    ) -> DecisionResult {
        let (mut decided, features) = attempt.decided?;
        if let Some(other) = self.rollout.other_flow() {
            self.own.served.add_windows_of(&other, &mut decided);
        }
        if let Some(fallback) = fallback {
            self.rollout.health.count_fallback(fallback);
            let mark = format!("{CHALLENGER_PREFIX}{}:{}", fallback.as_str(), self.rollout.key);
            decided.decision.degraded.push(mark.into());
        }
        self.own.respond(self.id, decided, features, std::mem::take(&mut self.reservations)).await
    }
}

/// Begins the session of one arm, and reads its windows.
async fn begin(
    decision: &mut Decision<'_>,
    id: DecisionId,
    request: DecideRequest,
    exposure: Option<Exposure>,
    reservations: Option<&mut Reservations>,
) -> Result<Session, RuntimeError> {
    let mut session = decision.begin(id, request)?;
    if let Some(exposure) = exposure {
        session.expose(exposure);
    }

    decision.read_windows(id, &mut session, reservations).await;
    decision.require_windows()?;
    Ok(session)
}
