//! The route `POST /v1/decisions/{key}`: one decision, a batch, or a replay.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::HeaderMap;
use futures::future::BoxFuture;
use verdict_actors::serving::ServingState;
use verdict_actors::{DecideOptions, DecisionResponse as Decided, ParsedRequest, RuntimeError};
use verdict_api as api;
use verdict_config::Code;
use verdict_decisions::decision::Detail;
use verdict_decisions::request::{parse_batch, parse_lines};

use super::decision_trace::DecisionTrace;
use super::idempotency::IdempotencyKey;
use super::problem::{HandlerResult, Problem};
use super::runtime_errors::{problem_of, rejected_problem};
use super::{
    Handled, Incoming, REVISION_HEADER, Reply, Services, SharedServices, body, last_segment,
};

/// A request of this route.
pub type DecideCall = Incoming<api::DecideParameters, api::DecideRequest>;

/// The handler of `{id}:replay`. Its last argument is the id.
pub type Replay =
    for<'a> fn(&'a Services, DecideCall, &'a str) -> BoxFuture<'a, Handled<api::DecideResponse>>;

/// Makes one decision, a batch, or a replay.
///
/// The key is `{flow}`, `{flow}:batch`, or `{id}:replay` (without a body).
pub(super) async fn post(
    State(services): SharedServices,
    request: DecideCall,
    replay: Replay,
) -> Handled<api::DecideResponse> {
    let key = last_segment(request.uri())?;
    match key.split_once(':') {
        None => decide_one(&services, request, &key).await,
        // The boxes keep the future of one decision small.
        Some((flow, "batch")) => Box::pin(decide_batch(&services, request, flow)).await,
        Some((id, "replay")) => replay(&services, request, id).await,
        Some((_, verb)) => {
            let detail = format!("{verb:?} is no verb here; there are :batch and :replay.");
            Err(Problem::new(Code::RouteNotFound, detail))
        }
    }
}

async fn decide_one(
    services: &Services,
    request: DecideCall,
    flow: &str,
) -> Handled<api::DecideResponse> {
    let options = DecideOptions::within(runtime_timeout(services));
    require_known_flow(services, &services.runtime.serving(), flow)?;
    let detail = read_detail(&request)?;
    let (parts, content) = request.into_parts();
    body::require_json(&parts.headers)?;
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let mut parsed = parse_one(services, flow, &bytes)?;
    parsed.request.detail = detail;
    let mut key = IdempotencyKey::of(&parts.headers);
    key.name_request(&mut parsed.request);
    let decided = services.runtime.decide_parsed(parsed, options.timing).await;
    if let Some(trace) = DecisionTrace::sample(services, &parts.headers, flow, options) {
        trace.finish_one(&decided);
    }
    decided.map(|decided| decision_response(decided, &key)).map_err(|error| problem_of(&error))
}

/// Reads the parameter `detail`. Most requests have no query, and skip the reader.
fn read_detail(request: &DecideCall) -> HandlerResult<Detail> {
    if request.uri().query().is_none() {
        return Ok(Detail::default());
    }
    let parameters = request.parameters()?;
    let mark = parameters.out_of_order.or(parameters.outcomes_pending);
    let waiting = parameters.ordered.or(parameters.require_windows);
    if waiting.or(mark).or(parameters.redelivered).is_some() {
        let detail = "All parameters except detail are only for :batch.";
        return Err(Problem::new(Code::RequestInvalid, detail));
    }
    Ok(parameters.detail.unwrap_or_default())
}

/// Returns the timeout for the runtime. It is slightly shorter than the gateway's timeout, because
/// the runtime's error is more specific.
fn runtime_timeout(services: &Services) -> Duration {
    Duration::from_millis(services.http.request_timeout_ms) * 9 / 10
}

fn parse_one<'a>(
    services: &Services,
    flow: &'a str,
    bytes: &[u8],
) -> HandlerResult<ParsedRequest<'a>> {
    if services.http.json_depth_max < verdict_decisions::JSON_DEPTH_MAX {
        body::check_depth(bytes, services.http.json_depth_max)?;
    }
    services.runtime.parse(flow, bytes).map_err(|rejected| rejected_problem(&rejected))
}

fn require_known_flow(services: &Services, state: &ServingState, flow: &str) -> HandlerResult<()> {
    if state.flows.contains_key(flow) {
        return Ok(());
    }
    // On the wrong side of a split, the flow may exist on the other side.
    services.runtime.health().check_in_service().map_err(|error| problem_of(&error))?;
    let shown: String = flow.chars().take(80).collect();
    let detail = format!("There is no flow {shown:?}. {}", Code::FlowNotFound.advice());
    Err(Problem::new(Code::FlowNotFound, detail))
}

fn decision_response(decided: Decided, key: &IdempotencyKey<'_>) -> Reply<api::DecideResponse> {
    let mut response = Reply::written(decided.json.into());
    response.headers_mut().insert(REVISION_HEADER, decided.revision.into());
    key.mark_response(response.headers_mut(), decided.repeated);
    response
}

async fn decide_batch(
    services: &Services,
    request: DecideCall,
    flow: &str,
) -> Handled<api::DecideResponse> {
    let mut options = DecideOptions::within(runtime_timeout(services));
    let state = services.runtime.serving();
    require_known_flow(services, &state, flow)?;

    let parameters = request.parameters()?;
    let detail = parameters.detail.unwrap_or_default();
    options.timing.requires_windows = parameters.require_windows == Some(true);
    options.timing.is_ordered = parameters.ordered == Some(true);
    options.timing.is_out_of_order = parameters.out_of_order == Some(true);
    options.timing.has_pending_outcomes = parameters.outcomes_pending == Some(true);

    let (parts, content) = request.into_parts();
    let lines = has_lines(&parts.headers);
    if !lines {
        body::require_json(&parts.headers)?;
    }
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let most = services.http.batch_items_max;
    let items = if lines { parse_lines(&bytes, most) } else { parse_batch(&bytes, most) };
    let mut items = items.map_err(|rejected| rejected_problem(&rejected))?;
    let key = IdempotencyKey::of(&parts.headers);
    for (position, item) in items.iter_mut().enumerate() {
        let Ok(request) = item else { continue };
        request.detail = detail;
        key.name_item(position, request);
    }
    drop(bytes);
    let decided = if parameters.redelivered == Some(true) {
        Box::pin(super::redelivery::decide_batch(services, flow, items, options)).await
    } else {
        services.runtime.decide_batch(flow, items, options).await
    };
    if let Some(trace) = DecisionTrace::sample(services, &parts.headers, flow, options) {
        trace.finish_batch(&decided);
    }
    let decided = decided.map_err(|error| problem_of(&error))?;
    let revision = decided.iter().flatten().map(|answer| answer.revision).max();
    let is_repeated = revision.is_some() && decided.iter().flatten().all(|answer| answer.repeated);
    let media_type = if lines { "application/x-ndjson" } else { "application/json" };
    let mut response =
        Reply::media(media_type, if lines { as_lines(decided) } else { as_array(decided) });
    response.headers_mut().insert(REVISION_HEADER, revision.unwrap_or(state.revision).into());
    key.mark_response(response.headers_mut(), is_repeated);
    Ok(response)
}

type BatchItem = Result<Decided, RuntimeError>;

/// Returns the JSON of one item: a decision, or a problem in its place.
fn item_json(item: BatchItem) -> Vec<u8> {
    match item {
        Ok(decided) => decided.json,
        Err(error) => problem_json(&problem_of(&error)),
    }
}

/// Returns `{"items":[...]}`, in order.
fn as_array(items: Vec<BatchItem>) -> Body {
    let mut bytes = br#"{"items":["#.to_vec();
    for (position, item) in items.into_iter().enumerate() {
        if position > 0 {
            bytes.push(b',');
        }
        bytes.extend_from_slice(&item_json(item));
    }
    bytes.extend_from_slice(b"]}");
    Body::from(bytes)
}

/// Returns one line per item, in order. Each line's memory is freed after it is sent.
fn as_lines(items: Vec<BatchItem>) -> Body {
    let lines = items.into_iter().map(|item| {
        let mut line = item_json(item);
        line.push(b'\n');
        Ok::<_, Infallible>(Bytes::from(line))
    });
    Body::from_stream(futures::stream::iter(lines))
}

/// Returns whether a body is declared as NDJSON.
pub(super) fn has_lines(headers: &HeaderMap) -> bool {
    matches!(
        body::media_type(headers).as_deref(),
        Some("application/x-ndjson" | "application/ndjson" | "application/jsonl")
    )
}

fn problem_json(problem: &Problem) -> Vec<u8> {
    serde_json::to_vec(&problem.body()).unwrap_or_default()
}
