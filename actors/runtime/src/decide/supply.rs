//! The fields that the node adds to a request: the answers of sources, and the unit's dismissals.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use serde_json::{Map, Value as Json};
use verdict_config::schema::{DISMISSED_FIELD, is_supplied};
use verdict_config::time::MINUTE_MS;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_decisions::sources::{ANSWERED, FAILED};
use verdict_decisions::{CompiledFlow, DecideRequest, RequestRejected, Session};
use verdict_journal::{DecisionId, Reservation};

use super::{Decision, Timing};
use crate::core::RuntimeCore;
use crate::dismissals::dismissed_keys;
use crate::error::RuntimeError;
use crate::serving::{ServedFlow, ServingState};
use crate::sources::AskOptions;

/// The fields that an item of a batch has got ahead of its turn.
pub(crate) struct Supplied {
    pub fields: Vec<([u8; 32], Map<String, Json>)>,
    pub took: Duration,
}

/// Asks the sources for an item of a batch, unless it is a retry. It keeps no reservation of the
/// request id, because two batches could then wait for each other.
pub(crate) async fn supply_ahead(
    core: &RuntimeCore,
    state: &Arc<ServingState>,
    served: &Arc<ServedFlow>,
    request: &DecideRequest,
    timing: Timing,
) -> Result<Option<Box<Supplied>>, RuntimeError> {
    let started = Instant::now();
    let decision = Decision::new(core, state, served, timing);
    if decision.is_retry(request)? {
        return Ok(None);
    }

    let mut request = request.clone();
    served.flow.read_raw_row(&mut request)?;
    decision.supply(&mut request).await?;
    Ok(Some(Box::new(Supplied { fields: request.supplied, took: started.elapsed() })))
}

pub(super) fn needs_supply(flow: &CompiledFlow) -> bool {
    flow.schema().fields().len() > flow.definition().fields.len()
}

impl Decision<'_> {
    /// Returns whether a journal of this node or an announcement of a peer has the request id.
    fn is_retry(&self, request: &DecideRequest) -> Result<bool, RuntimeError> {
        let Some(request_id) = &request.request_id else { return Ok(false) };
        let flow = self.served.flow.name();
        let own = &self.core.recording.journal;

        let shared = own.shared_request(flow, request_id);
        let now = self.timing.received_at;
        if shared.is_some_and(|shared| own.windows().first_decision(shared, now).is_some()) {
            return Ok(true);
        }

        let body_sha256 = request.body_sha256();
        let inherited: Vec<_> = self.core.journals.inherited.read().values().cloned().collect();
        for journal in inherited.iter().chain([own]) {
            if !matches!(journal.reserve(flow, request_id, &body_sha256)?, Reservation::New(_)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Supplies the fields for the served flow, and for the other one of a rollout.
    pub(super) async fn supply(&self, request: &mut DecideRequest) -> Result<(), RuntimeError> {
        if let Some(name) = request.input.keys().find(|name| is_supplied(name)) {
            let message = "only the node supplies this field: leave it out";
            let fault = Fault::new(Code::UnknownKey, format!("input.{name:.64}"), message);
            return Err(RequestRejected::new(Code::InputInvalid, vec![fault]).into());
        }
        let given = request.supplied.pop().unwrap_or_default().1;
        let other =
            self.state.rollouts.of_flow(self.served.flow.name()).and_then(|it| it.other_flow());
        let mut answers = Map::new();
        for served in [self.served].into_iter().chain(&other) {
            let decision = Decision::new(self.core, self.state, served, self.timing);
            // The decision itself reports an invalid request, for which nobody is called.
            let Ok(session) = decision.begin(DecisionId(0), request.clone()) else { continue };
            let flow = &served.flow;
            let is_asked = !answers.is_empty()
                && flow.definition().sources == self.served.flow.definition().sources;
            // A row of a file brings its answers.
            if !is_asked && !given.keys().any(|name| name.starts_with("sources.")) {
                answers = self.ask_sources(&session).await;
            }
            let mut fields = answers.clone();
            fields.extend(
                given.clone().into_iter().filter(|(name, _)| flow.schema().slot(name).is_some()),
            );
            if flow.schema().slot(DISMISSED_FIELD).is_some() {
                let keys = session.unit().map(|unit| dismissed_keys(self.core, flow.name(), unit));
                fields.extend(
                    keys.filter(|it| !it.is_empty())
                        .map(|it| (DISMISSED_FIELD.to_owned(), it.into())),
                );
            }
            request.supplied.push((*flow.content_hash(), fields));
        }
        Ok(())
    }

    async fn ask_sources(&self, session: &Session) -> Map<String, Json> {
        // Rules and models need the rest of the time.
        let now = Instant::now();
        let deadline = now + self.timing.deadline.saturating_duration_since(now) * 3 / 4;
        let (flow, journal) = (session.flow(), &self.core.recording.journal);
        let calls = flow.definition().sources.iter().zip(session.source_calls());
        let asking = calls.map(|((name, written), call)| async move {
            let cache_ms = written.cache.map_or(MINUTE_MS, |cache| cache.0);
            let is_fresh = |at: TimestampMs, answer: Option<&Json>| {
                let age_ms = (self.timing.received_at.0 - at.0).abs();
                // A registry may add a missing entry at any time.
                let is_usable = answer.map_or(age_ms < MINUTE_MS, |answer| {
                    flow.read_answer(name, Ok(answer))[&format!("sources.{name}")] == ANSWERED
                });
                age_ms < cache_ms
                    && is_usable
                    && !session.unit().is_some_and(|unit| journal.is_name_erased(unit, at))
            };

            let options = AskOptions {
                flow,
                deadline,
                is_batch: self.timing.is_patient,
                may_join: cache_ms > 0,
            };
            let answer = match (call, self.core.sources.find(flow.definition(), name)) {
                (Ok(call), Ok(source)) => source.ask(call, options, is_fresh).await,
                (call, _) => Err(call.err().unwrap_or(FAILED)),
            };
            flow.read_answer(name, answer.as_ref().map_err(|state| *state))
        });
        join_all(asking.collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }
}
