//! Stored decisions: explanation, search, export and replay.

mod estimate;
pub(super) mod fates;
mod scan;
pub(super) mod search;

use std::sync::LazyLock;

use axum::body::Body;
use axum::extract::State;
use serde::Deserialize;
use verdict_api as api;
use verdict_cluster::order_format::DecisionRead;
use verdict_config::Code;
use verdict_config::settings::Role;
use verdict_decisions::decision::Detail;
use verdict_decisions::explain::list_all_unknown;

use super::admin::records;
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::query::ParameterReader;
use super::{Handled, Incoming, Reply, Services, SharedServices, caller};

/// Returns a stored decision with its explanation and reported outcomes.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming<api::DecisionParameters>,
) -> Handled<api::ExplainedDecision> {
    let caller = caller(&request)?;
    let api::DecisionParameters { key, detail } = request.parameters()?;
    let read = DecisionRead::Explain { sees_sensitive: caller.sees_sensitive() };
    read_decision(&services, &caller, &key, read, detail.unwrap_or_default())
        .await
        .map(Reply::written)
}

/// The part of a stored or replayed decision that names its flow.
#[derive(Deserialize)]
struct StoredDecision {
    decision: FlowName,
}

#[derive(Deserialize)]
struct FlowName {
    flow: String,
}

/// Checks that the caller's key is for the flow of a decision.
fn check_decision_flow(caller: &Caller, body: &[u8]) -> HandlerResult<()> {
    if !caller.is_limited() {
        return Ok(());
    }
    let stored: StoredDecision =
        serde_json::from_slice(body).map_err(|_| Problem::of(Code::Internal))?;
    Ok(caller.require_flow(&stored.decision.flow)?)
}

/// Reads a decision on this node, or from the node that made it. Returns its JSON.
pub(super) async fn read_decision(
    services: &Services,
    caller: &Caller,
    id: &str,
    read: DecisionRead,
    detail: Detail,
) -> HandlerResult<Body> {
    let runtime = &services.runtime;
    let mut body = match records(services) {
        Some(cluster) => cluster.read_decision(runtime, caller.proof(), id, read).await?,
        None => verdict_records::decisions::read_here(runtime, id, read).await?,
    };
    check_decision_flow(caller, &body)?;
    super::audit::record_read(services, caller, id, read).await?;
    if detail == Detail::Full {
        body = list_all_unknown(&body).map_err(|_| Problem::of(Code::Internal))?;
    }
    Ok(body.into())
}

/// Handles `POST /v1/decisions/{id}:replay`.
pub(super) async fn replay(
    services: &Services,
    request: Incoming<api::DecideParameters, api::DecideRequest>,
    id: &str,
) -> Handled<api::DecideResponse> {
    static READER: LazyLock<ParameterReader> = LazyLock::new(|| ParameterReader::new(&api::REPLAY));
    let caller = caller(&request)?;
    // The route only requires the role for decisions.
    caller.require(Role::Viewer)?;
    let (api::ReplayParameters { recompute, .. }, faults) = READER.read(request.uri())?;
    faults.finish()?;
    let read = DecisionRead::Replay { recompute: recompute.unwrap_or(false) };
    read_decision(services, &caller, id, read, Detail::Brief).await.map(Reply::written)
}
