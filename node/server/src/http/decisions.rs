//! The route `POST /v1/decisions/{key}`: one decision, a batch, or a replay.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Response, Uri, header};
use verdict_actors::serving::ServingState;
use verdict_actors::{DecideOptions, DecisionResponse as Decided, RuntimeError};
use verdict_config::Code;
use verdict_decisions::decision::Detail;
use verdict_decisions::request::{parse_batch, parse_body, parse_lines};
use verdict_decisions::{DecideRequest, RequestRejected};

use super::decision_trace::DecisionTrace;
use super::problem::{HandlerResult, Problem};
use super::query::Query;
use super::{REVISION_HEADER, Services, SharedServices, body, last_segment};

/// Makes one decision, a batch, or a replay.
///
/// The key is `{flow}`, `{flow}:batch`, or `{id}:replay` (without a body).
pub(super) async fn post(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let key = last_segment(request.uri())?;
    match key.split_once(':') {
        None => decide_one(&services, request, &key).await,
        // The boxes keep the future of one decision small.
        Some((flow, "batch")) => Box::pin(decide_batch(&services, request, flow)).await,
        Some((id, "replay")) => Box::pin(super::records::replay(&services, request, id)).await,
        Some((_, verb)) => {
            let detail = format!("{verb:?} is no verb here; there are :batch and :replay.");
            Err(Problem::new(Code::RouteNotFound, detail))
        }
    }
}

async fn decide_one(
    services: &Services,
    request: Request,
    flow: &str,
) -> HandlerResult<Response<Body>> {
    let options = DecideOptions::within(runtime_timeout(services));
    let (parts, content) = request.into_parts();
    require_known_flow(&services.runtime.serving(), flow)?;
    let detail = read_detail(&parts.uri)?;
    body::require_json(&parts.headers)?;
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let request = DecideRequest { detail, ..parse_one(services, &bytes)? };
    let decided = services.runtime.decide(flow, request, options).await;
    if let Some(trace) = DecisionTrace::sample(services, &parts.headers, flow, options) {
        trace.finish_one(&decided);
    }
    decided.map(decision_response).map_err(|error| problem_of(&error))
}

/// Reads the parameter `detail`, the only one of a request for a decision.
pub(super) fn read_detail(uri: &Uri) -> HandlerResult<Detail> {
    if uri.query().is_none() {
        return Ok(Detail::default());
    }
    let mut query = Query::with_names(uri, &["detail"]);
    let detail = match query.text("detail").as_deref() {
        None | Some("brief") => Detail::Brief,
        Some("full") => Detail::Full,
        Some(other) => {
            query.fault("detail", format!("expected brief or full, got {other:?}"));
            Detail::Brief
        }
    };
    query.finish()?;
    Ok(detail)
}

/// Returns the timeout for the runtime. It is slightly shorter than the gateway's timeout, because
/// the runtime's error is more specific.
fn runtime_timeout(services: &Services) -> Duration {
    Duration::from_millis(services.http.request_timeout_ms) * 9 / 10
}

fn parse_one(services: &Services, bytes: &[u8]) -> HandlerResult<DecideRequest> {
    if services.http.json_depth_max < verdict_decisions::JSON_DEPTH_MAX {
        body::check_text(bytes, services.http.json_depth_max)?;
    }
    parse_body(bytes).map_err(|rejected| rejected_problem(&rejected))
}

fn require_known_flow(state: &ServingState, flow: &str) -> HandlerResult<()> {
    if state.flows.contains_key(flow) {
        return Ok(());
    }
    let shown: String = flow.chars().take(80).collect();
    let detail = format!("There is no flow {shown:?}. {}", Code::FlowNotFound.advice());
    Err(Problem::new(Code::FlowNotFound, detail))
}

fn decision_response(decided: Decided) -> Response<Body> {
    let mut response = Response::new(Body::from(decided.json));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(REVISION_HEADER, decided.revision.into());
    response
}

async fn decide_batch(
    services: &Services,
    request: Request,
    flow: &str,
) -> HandlerResult<Response<Body>> {
    let options = DecideOptions::within(runtime_timeout(services));
    let (parts, content) = request.into_parts();
    let state = services.runtime.serving();
    require_known_flow(&state, flow)?;
    let detail = read_detail(&parts.uri)?;
    let lines = is_lines(&parts.headers)?;
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let most = services.http.batch_items_max;
    let items = if lines { parse_lines(&bytes, most) } else { parse_batch(&bytes, most) };
    let mut items = items.map_err(|rejected| rejected_problem(&rejected))?;
    for request in items.iter_mut().flatten() {
        request.detail = detail;
    }
    drop(bytes);
    let decided = services.runtime.decide_batch(flow, items, options).await;
    if let Some(trace) = DecisionTrace::sample(services, &parts.headers, flow, options) {
        trace.finish_batch(&decided);
    }
    let decided = decided.map_err(|error| problem_of(&error))?;
    let revision = decided.iter().flatten().map(|answer| answer.revision).max();
    let media_type = if lines { "application/x-ndjson" } else { "application/json" };
    let mut response = Response::new(if lines { as_lines(decided) } else { as_array(decided) });
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(REVISION_HEADER, revision.unwrap_or(state.revision).into());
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

fn is_lines(headers: &HeaderMap) -> HandlerResult<bool> {
    match body::media_type(headers).as_deref() {
        Some("application/x-ndjson" | "application/ndjson" | "application/jsonl") => Ok(true),
        _ => body::require_json(headers).map(|()| false),
    }
}

fn problem_json(problem: &Problem) -> Vec<u8> {
    serde_json::to_vec(&problem.body()).unwrap_or_default()
}

/// Converts a rejected request body to a problem.
pub(super) fn rejected_problem(rejected: &RequestRejected) -> Problem {
    let code = match rejected.code() {
        // A batch that is too long is an invalid request, regardless of its items.
        Code::LimitExceeded => Code::RequestInvalid,
        code => code,
    };
    let detail = match rejected.faults.as_slice() {
        [] => code.advice().to_owned(),
        faults => verdict_config::summary(faults),
    };
    Problem::new(code, detail).with_faults(rejected.faults.clone())
}

/// Converts an error of the runtime to a problem.
pub fn problem_of(error: &RuntimeError) -> Problem {
    match error {
        RuntimeError::Rejected(rejected) => rejected_problem(rejected),
        RuntimeError::Change(change) => super::changes::proposal_problem(change),
        other => {
            let detail = format!("{other}. {}", other.code().advice());
            Problem::new(other.code(), detail).with_faults(other.faults())
        }
    }
}
