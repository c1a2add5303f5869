//! Outcomes of decisions.

use axum::extract::State;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use verdict_actors::{NewOutcomeInput, OUTCOMES_MAX, OwnId, too_many_outcomes};
use verdict_api::{self as api, OutcomeResult, ReportedOutcome};
use verdict_config::Code;
use verdict_records::outcomes::{
    OutcomeReceipt, ReceiptState, record_all, record_each, resolve_ids,
};
use verdict_supervision::spawn;

use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::runtime_errors::problem_of;
use super::{Handled, Incoming, Services, SharedServices, body, caller, json, records};

/// Maximum size of a body whose outcomes are checked on a thread that also decides.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// The body of a request whose outcomes are parsed one by one.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UnparsedOutcomes {
    outcomes: Vec<Box<RawValue>>,
}

/// Returns an outcome as the runtime takes it.
fn outcome_input(outcome: ReportedOutcome, key: Option<String>) -> (NewOutcomeInput, OwnId) {
    let ReportedOutcome { id, decision_id, request_id, flow, unit, metric, value, at, source } =
        outcome;
    let is_forwarded = false;
    let input =
        NewOutcomeInput { id, decision_id, unit, metric, value, at, source, key, is_forwarded };
    (input, OwnId { request_id, flow })
}

fn outcome_result(receipt: OutcomeReceipt) -> OutcomeResult {
    let state = match receipt.state {
        ReceiptState::Recorded => api::OutcomeState::Recorded,
        ReceiptState::Repeated => api::OutcomeState::Repeated,
        ReceiptState::Conflict => api::OutcomeState::Conflict,
        ReceiptState::Pending => api::OutcomeState::Pending,
    };
    OutcomeResult { id: receipt.id, state }
}

/// Records reported outcomes durably.
pub(super) async fn post_outcomes(
    State(services): SharedServices,
    request: Incoming<api::OutcomesParameters, api::OutcomesRequest>,
) -> Handled<api::OutcomesResponse> {
    let caller = caller(&request)?;
    let is_partial = request.parameters()?.partial.unwrap_or(false);
    let (parts, content) = request.into_parts();
    body::require_json(&parts.headers)?;
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let is_large = bytes.len() > INLINE_BYTES_MAX;
    let taking = Box::pin(async {
        let response = match is_partial {
            true => take_each(&services, &caller, &bytes).await?,
            false => take_all(&services, &caller, &bytes).await?,
        };
        json(&response)
    });
    if is_large { spawn::aside(taking).await } else { taking.await }
}

/// Parses a body or one of its outcomes. An error names its field.
fn parse<T: DeserializeOwned>(services: &Services, bytes: &[u8]) -> HandlerResult<T> {
    body::parse(bytes, services.http.json_depth_max).map_err(|problem| {
        let problem = problem.recoded(Code::RequestInvalid, Code::OutcomeInvalid);
        let Some(fault) = problem.faults().first().filter(|fault| !fault.path.is_empty()) else {
            return problem;
        };
        let detail = format!("{}: {}", fault.path, fault.message);
        Problem::new(problem.code(), detail).with_faults(problem.faults().to_vec())
    })
}

/// Records all outcomes of a body, or fails.
async fn take_all(
    services: &Services,
    caller: &Caller,
    bytes: &[u8],
) -> HandlerResult<api::OutcomesResponse> {
    let body: api::OutcomesRequest = parse(services, bytes)?;
    let (runtime, flows) = (&services.runtime, caller.scope().flows);
    let key = Some(caller.name.to_string());
    let outcomes: Vec<_> =
        body.outcomes.into_iter().map(|one| outcome_input(one, key.clone())).collect();
    let names = outcomes.iter().map(|(outcome, _)| &outcome.metric);
    caller.require_outcomes(&runtime.serving(), names.map(String::as_str))?;
    let outcomes = resolve_ids(records(services), runtime, flows, outcomes).await?;
    let receipts = record_all(records(services), runtime, flows, outcomes.clone()).await?;
    Ok(describe_recorded(services, outcomes.into_iter().zip(receipts).collect()))
}

/// Records the valid outcomes of a body, and names the others.
async fn take_each(
    services: &Services,
    caller: &Caller,
    bytes: &[u8],
) -> HandlerResult<api::OutcomesResponse> {
    let UnparsedOutcomes { outcomes } = parse(services, bytes)?;
    if outcomes.len() > OUTCOMES_MAX {
        return Err(problem_of(&too_many_outcomes()));
    }
    let (runtime, flows) = (&services.runtime, caller.scope().flows);
    let key = Some(caller.name.to_string());
    let state = runtime.serving();
    let read = |item: &RawValue| -> HandlerResult<(NewOutcomeInput, OwnId)> {
        let outcome: ReportedOutcome = parse(services, item.get().as_bytes())?;
        caller.require_outcomes(&state, std::iter::once(outcome.metric.as_str()))?;
        Ok(outcome_input(outcome, key.clone()))
    };
    let (mut named, mut refused) = (Vec::new(), Vec::new());
    for (position, item) in outcomes.iter().enumerate() {
        match read(item) {
            Ok(outcome) => named.push((position, outcome)),
            Err(problem) => refused.push(refusal(position, problem.code(), problem.detail())),
        }
    }
    let mut recorded = Vec::new();
    for (position, result) in record_each(records(services), runtime, flows, named).await? {
        match result {
            Ok(outcome) => recorded.push(outcome),
            Err(error) => refused.push(refusal(position, error.code, &error.detail)),
        }
    }
    refused.sort_unstable_by_key(|outcome| outcome.index);
    Ok(api::OutcomesResponse { refused: Some(refused), ..describe_recorded(services, recorded) })
}

fn refusal(position: usize, code: Code, reason: &str) -> api::RefusedOutcome {
    api::RefusedOutcome {
        index: position as u32,
        code: code.as_str().to_owned(),
        // That sentence is true only of a request that fails as a whole.
        message: reason.replace(" Nothing was recorded.", ""),
        retryable: code == Code::PeerUnreachable,
    }
}

/// Returns the response for recorded outcomes, and counts those that nothing reads.
fn describe_recorded(
    services: &Services,
    recorded: Vec<(NewOutcomeInput, OutcomeReceipt)>,
) -> api::OutcomesResponse {
    let reader = services.runtime.outcomes();
    let (reasons, mut unread): (Vec<_>, Vec<_>) = (recorded.iter())
        .filter_map(|(one, _)| Some((reader.uncounted_reason(one)?, one.metric.clone())))
        .unzip();
    for reason in ["unread", "unknown_value"] {
        let count = reasons.iter().filter(|found| **found == reason).count();
        metrics::counter!("verdict_outcomes_uncounted_total", "reason" => reason)
            .increment(count as u64);
    }
    unread.sort_unstable();
    unread.dedup();
    let outcomes = recorded.into_iter().map(|(_, receipt)| outcome_result(receipt)).collect();
    api::OutcomesResponse { outcomes, unread, refused: None }
}
