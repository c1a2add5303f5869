//! Outcomes of decisions, and erasure of units.

use axum::extract::State;
use axum::http::StatusCode;
use verdict_actors::{NewOutcomeInput, OwnId};
use verdict_api::{self as api, OutcomeResult, ReportedOutcome};
use verdict_config::Code;
use verdict_records::ErasureResult;
use verdict_records::outcomes::{OutcomeReceipt, ReceiptState, resolve_ids};

use super::admin::records;
use super::runtime_errors::problem_of;
use super::{Handled, Incoming, SharedServices, body, caller, json, json_with_status};

/// Returns an outcome as the runtime takes it.
fn outcome_input(outcome: ReportedOutcome, key: Option<String>) -> (NewOutcomeInput, OwnId) {
    let ReportedOutcome { id, decision_id, request_id, flow, unit, metric, value, at, source } =
        outcome;
    let input = NewOutcomeInput { id, decision_id, unit, metric, value, at, source, key };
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
    request: Incoming<(), api::OutcomesRequest>,
) -> Handled<api::OutcomesResponse> {
    let caller = caller(&request)?;
    request.check_query()?;
    let parse = body::parser(&request);
    let (parts, content) = request.into_parts();
    body::require_json(&parts.headers)?;
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let body = parse(&bytes, services.http.json_depth_max)
        .map_err(|problem| problem.recoded(Code::RequestInvalid, Code::OutcomeInvalid))?;
    let key = services.runtime.outcomes().sender_key(&caller.name);
    let outcomes: Vec<_> =
        body.outcomes.into_iter().map(|one| outcome_input(one, key.clone())).collect();
    let (runtime, flows) = (&services.runtime, caller.scope().flows);
    let names = outcomes.iter().map(|(outcome, _)| &outcome.metric);
    caller.require_outcomes(&runtime.serving(), names.map(String::as_str))?;
    let outcomes = resolve_ids(records(&services), runtime, flows, outcomes).await?;
    let (reasons, mut unread): (Vec<_>, Vec<_>) = (outcomes.iter())
        .filter_map(|one| Some((runtime.outcomes().uncounted_reason(one)?, one.metric.clone())))
        .unzip();
    let receipts = match records(&services) {
        Some(cluster) => cluster.record_outcomes(runtime, flows, outcomes).await?,
        None => {
            runtime.outcomes().check_outcomes(&outcomes).map_err(|error| problem_of(&error))?;
            verdict_records::outcomes::record_here(runtime, flows, outcomes).await?
        }
    };
    let outcomes = receipts.into_iter().map(outcome_result).collect();
    for reason in ["unread", "unknown_value"] {
        let count = reasons.iter().filter(|found| **found == reason).count();
        metrics::counter!("verdict_outcomes_uncounted_total", "reason" => reason)
            .increment(count as u64);
    }
    unread.sort_unstable();
    unread.dedup();
    json(&api::OutcomesResponse { outcomes, unread })
}

/// Erases a unit by destroying its key, which makes its encrypted data unreadable.
pub(super) async fn delete_unit(
    State(services): SharedServices,
    request: Incoming<api::UnitParameters>,
) -> Handled<api::ErasedUnit> {
    let caller = caller(&request)?;
    let unit = request.parameters()?.key;
    super::units::check_unit("key", &unit)?;
    let erased = match records(&services) {
        Some(cluster) => cluster.erase_unit(&services.runtime, &caller, &unit).await?,
        None => {
            verdict_cluster::holds::check_erasure(&services.runtime, &unit).await?;
            let erasing = services.runtime.outcomes().erase_unit(&unit).await;
            let found = erasing.map_err(|error| problem_of(&error))?;
            ErasureResult { found, pending: Vec::new() }
        }
    };
    let everywhere = erased.pending.is_empty();
    let status = if everywhere { StatusCode::OK } else { StatusCode::ACCEPTED };
    let (found, pending) = (erased.found, erased.pending);
    json_with_status(status, &api::ErasedUnit { unit, erased: everywhere, found, pending })
}
