//! Stored decisions: explanation, search, export and replay.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Response, header};
use serde::Deserialize;
use verdict_api as api;
use verdict_cluster::order_format::DecisionRead;
use verdict_config::Code;
use verdict_config::definition::Outcome;
use verdict_config::settings::Role;
use verdict_decisions::ExplainOptions;
use verdict_decisions::decision::Detail;
use verdict_decisions::explain::list_all_unknown;
use verdict_journal::{Hit, SearchQuery};

use super::decisions::{problem_of, read_detail};
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::query::Query;
use super::{Services, SharedServices, caller, json, last_segment};

/// The lowest role that sees sensitive fields.
pub(super) const SENSITIVE_FIELDS_ROLE: Role = Role::Operator;

/// Returns a stored decision with its explanation and reported outcomes.
pub(super) async fn get(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    let detail = read_detail(request.uri())?;
    let id = last_segment(request.uri())?;
    let read = DecisionRead::Explain { sees_sensitive: caller.role >= SENSITIVE_FIELDS_ROLE };
    read_decision(&services, &caller, &id, read, detail).await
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

/// Reads a decision on this node, or from the node that made it.
pub(super) async fn read_decision(
    services: &Services,
    caller: &Caller,
    id: &str,
    read: DecisionRead,
    detail: Detail,
) -> HandlerResult<Response<Body>> {
    let runtime = &services.runtime;
    let mut body = match &services.cluster {
        Some(cluster) => cluster.read_decision(runtime, caller.proof(), id, read).await?,
        None => verdict_cluster::decisions::read_here(runtime, id, read).await?,
    };
    check_decision_flow(caller, &body)?;
    if detail == Detail::Full {
        body = list_all_unknown(&body).map_err(|_| Problem::of(Code::Internal))?;
    }
    let mut response = Response::new(Body::from(body));
    let content_type = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    Ok(response)
}

/// Lists the decisions that this node made by flow, outcome, reason and time, newest first.
pub(super) async fn search(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    let search = read_filter(&request)?;
    let page =
        services.runtime.records().search(search).await.map_err(|error| problem_of(&error))?;
    let decisions = page
        .hits
        .into_iter()
        // A page of a key that is limited to flows may be short; `next` continues the search.
        .filter(|hit| caller.require_flow(&hit.flow).is_ok())
        .map(found_decision)
        .collect();
    json(&api::DecisionPage { decisions, next: page.next })
}

/// Returns the records of the decisions that a search finds.
pub(super) async fn export(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    let options = ExplainOptions { may_see_sensitive: caller.role >= SENSITIVE_FIELDS_ROLE };
    let search = read_filter(&request)?;
    let found = services.runtime.records().export(search, options).await;
    let found = found.map_err(|error| problem_of(&error))?;
    let (mut records, mut unreadable) = (Vec::new(), Vec::new());
    for (hit, record) in found.records {
        if caller.require_flow(&hit.flow).is_err() {
            continue;
        }
        match record {
            Ok(record) => records.push(api::ExportedDecision {
                at: hit.at,
                decision: record.decision,
                flow_hash: hex::encode(record.flow_hash),
                input: record.input,
                unit: record.unit,
                erased: record.erased,
                observed: serde_json::from_value(record.observed.into())
                    .map_err(|_| Problem::of(Code::Internal))?,
            }),
            Err(error) => unreadable.push(api::UnreadableRecord {
                decision_id: hit.id.to_string(),
                code: error.code().to_string(),
                detail: error.to_string(),
            }),
        }
    }
    json(&api::RecordPage { records, unreadable, next: found.next })
}

fn read_filter(request: &Request) -> HandlerResult<SearchQuery> {
    let mut query = Query::read(request);
    let outcome = query.text("outcome").and_then(|text| {
        let found = Outcome::ALL.iter().copied().find(|outcome| outcome.as_str() == text);
        if found.is_none() {
            let names: Vec<&str> = Outcome::ALL.iter().map(|outcome| outcome.as_str()).collect();
            query.fault("outcome", format!("expected one of {}", names.join(", ")));
        }
        found
    });
    let search = SearchQuery {
        flow: query.text("flow"),
        outcome,
        reason: query.text("reason"),
        since: query.time("since"),
        until: query.time("until"),
        cursor: query.text("cursor"),
        limit: query.number("limit", 1, 1_000).unwrap_or(50) as usize,
        include_test: query.flag("test").unwrap_or(false),
        exposures: false,
    };
    query.finish()?;
    Ok(search)
}

fn found_decision(hit: Hit) -> api::FoundDecision {
    api::FoundDecision {
        decision_id: hit.id.to_string(),
        at: hit.at,
        flow: hit.flow,
        outcome: hit.outcome,
        reasons: hit.reasons,
        test: hit.test,
    }
}

/// Handles `POST /v1/decisions/{id}:replay`.
pub(super) async fn replay(
    services: &Services,
    request: Request,
    id: &str,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    // The route only requires the role for decisions.
    caller.require(Role::Viewer)?;
    let mut query = Query::with_names(request.uri(), &["recompute"]);
    let recompute = query.flag("recompute").unwrap_or(false);
    query.finish()?;
    read_decision(services, &caller, id, DecisionRead::Replay { recompute }, Detail::Brief).await
}
