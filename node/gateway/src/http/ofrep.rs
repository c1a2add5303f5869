//! The OpenFeature Remote Evaluation Protocol (OFREP): evaluation of one flag or all flags.
//!
//! `verdict_config::flags::ofrep` computes bodies, statuses and entity tags; this module connects
//! them to HTTP.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Response, StatusCode, Uri, header};
use verdict_actors::serving::ServingState;
use verdict_api as api;
use verdict_config::Code;
use verdict_config::flags::{ErrorCode, EvaluationContext, ResolutionError, ofrep};

use super::problem::{HandlerResult, Problem};
use super::query::decode_segment;
use super::runtime_errors::problem_of;
use super::{
    Handled, Incoming, REVISION_HEADER, Reply, Services, SharedServices, body, caller, flag_events,
    now,
};

/// Evaluates one flag.
pub(super) async fn post_flag(
    State(services): SharedServices,
    request: Incoming<api::FlagParameters, api::EvaluationRequest>,
) -> Handled<api::FlagEvaluation> {
    let key = key_of(request.uri())
        .ok_or_else(|| Problem::parameter("key", "it is not percent-encoded UTF-8"))?;
    let (caller, is_exposure) = (caller(&request)?, wants_exposure(&request)?);
    let bytes = read(&services, request).await?;
    let (state, at) = (services.runtime.serving(), now());
    let context = match context_of(&services, &state, &bytes) {
        Ok(context) => context,
        Err(error) => return Ok(answer(ofrep::error_response(&key, &error))),
    };
    let stale = services.runtime.health().is_stale_at(state.revision);
    let flags = services.runtime.rollouts().flags_for(&state, &context, at).await;
    let evaluated = ofrep::evaluate_one(&flags, &key, &context, at, stale);
    if let Some(intake) = services.runtime.monitor().intake().filter(|_| flags.contains(&key)) {
        intake.count_flag(&key, evaluated.variant.as_deref(), &caller.name, at);
    }
    let mut response = answer(evaluated);
    if is_exposure && response.status() == StatusCode::OK {
        // The same state, context and time give the arm of the response.
        let recorded =
            services.runtime.experiments().record_exposure(&state, &flags, &key, &context, at);
        let id = recorded.map_err(|error| problem_of(&error))?;
        if let Some(id) = id.and_then(|id| HeaderValue::try_from(id.to_string()).ok()) {
            response.headers_mut().insert("x-verdict-exposure-id", id);
        }
    }
    Ok(under(state.revision, response))
}

/// Reads the header that makes an evaluation an exposure, and checks that the caller may send it.
fn wants_exposure(request: &Request) -> HandlerResult<bool> {
    match request.headers().get("x-verdict-exposure").map(HeaderValue::as_bytes) {
        None => Ok(false),
        Some(value) if value.eq_ignore_ascii_case(b"false") => Ok(false),
        Some(value) if !value.eq_ignore_ascii_case(b"true") => {
            Err(Problem::new(Code::RequestInvalid, "Send X-Verdict-Exposure as true or false."))
        }
        // A flag belongs to no flow, so such a key could add units to the experiments of others.
        Some(_) if caller(request)?.scope().flows.is_some() => Err(Problem::new(
            Code::Forbidden,
            "An exposure of a flag needs a key that is not limited to flows.",
        )),
        Some(_) => Ok(true),
    }
}

/// Evaluates every flag.
pub(super) async fn post_flags(
    State(services): SharedServices,
    request: Incoming<api::BulkEvaluationParameters, api::EvaluationRequest>,
) -> Handled<api::BulkEvaluation> {
    let caller = caller(&request)?;
    // Clients add their own parameters.
    let flag_config_etag = request.lenient_parameters()?.flag_config_etag;
    let if_none_match = request.headers().get(header::IF_NONE_MATCH).cloned();
    let streams = flag_events::streams(&services, &caller, &request);
    let bytes = read(&services, request).await?;
    let state = services.runtime.serving();
    let context = match context_of(&services, &state, &bytes) {
        Ok(context) => context,
        Err(error) => return Ok(answer(ofrep::error_response("", &error))),
    };
    let at = now();
    let flags = services.runtime.rollouts().flags_for(&state, &context, at).await;
    let scope = flag_events::scope(&services, &state, &caller);
    let options = ofrep::BulkOptions {
        auth_scope: &scope,
        if_none_match: if_none_match.as_ref().and_then(|tag| tag.to_str().ok()),
        flag_config_etag: flag_config_etag.as_deref(),
        event_streams: Some(&streams),
        stale: services.runtime.health().is_stale_at(state.revision),
    };
    let evaluated = ofrep::evaluate_all(&flags, &context, at, &options);
    if let Some(intake) = services.runtime.monitor().intake() {
        intake.count_all_flags(&flags, &context, &caller.name, at);
    }
    Ok(under(state.revision, answer(evaluated)))
}

async fn read<P>(
    services: &Services,
    request: Incoming<P, api::EvaluationRequest>,
) -> HandlerResult<axum::body::Bytes> {
    let (parts, content) = request.into_parts();
    body::require_json(&parts.headers)?;
    body::read(&parts.headers, content, services.http.body_bytes_max).await
}

/// Parses the evaluation context in a body.
pub fn context_of(
    services: &Services,
    state: &ServingState,
    bytes: &[u8],
) -> Result<EvaluationContext<'static>, ResolutionError> {
    body::check_text(bytes, services.http.json_depth_max).map_err(|problem| {
        ResolutionError::new(ErrorCode::ParseError, problem.detail().to_owned())
    })?;
    let context = ofrep::parse_request(bytes)?;
    Ok(context.in_region(services.runtime.regions().region_in(state).map(str::to_owned)))
}

/// Returns the flag's key in an address, or `None` if it is not UTF-8. The key of all flags is empty.
fn key_of(uri: &Uri) -> Option<String> {
    let key = uri.path().strip_prefix(api::EVALUATE_FLAGS.path)?;
    decode_segment(key.trim_start_matches('/'))
}

fn answer<R>(answer: ofrep::HttpResponse) -> Reply<R> {
    let mut response = Reply::unchecked(Response::new(Body::from(answer.body)));
    *response.status_mut() = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::OK);
    let headers = response.headers_mut();
    if response_has_body(answer.status) {
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    if let Some(tag) = answer.etag.and_then(|tag| HeaderValue::from_str(&tag).ok()) {
        headers.insert(header::ETAG, tag);
    }
    response
}

/// Sets the header with the evaluated revision, because the served revision may have changed.
fn under<R>(revision: u64, mut response: Reply<R>) -> Reply<R> {
    response.headers_mut().insert(REVISION_HEADER, revision.into());
    response
}

const fn response_has_body(status: u16) -> bool {
    status != 304
}

/// Returns a problem in OFREP's format. Clients crash on a body without `key` and `errorCode`.
pub(super) fn failure(uri: &Uri, problem: &Problem) -> Response<Body> {
    let key = key_of(uri).unwrap_or_default();
    let code = match problem.code() {
        Code::InputNotJson => ErrorCode::ParseError,
        Code::RequestInvalid => ErrorCode::InvalidContext,
        _ => ErrorCode::General,
    };
    let detail = format!("{} {}", problem.code(), problem.detail());
    let body = ofrep::error_body(&key, &ResolutionError::new(code, detail));
    problem.respond_with(body)
}
