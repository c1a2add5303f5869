//! The routes `/v1/experiments/{key}/results`, `/chart` and `/report`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Response, header};
use verdict_config::Code;
use verdict_experiment_runs::results::GatheredRun;
use verdict_experiments::report;
use verdict_experiments::result::ExperimentResult;

use crate::http::problem::{HandlerResult, Problem};
use crate::http::query::{Query, decode_segment};
use crate::http::{REVISION_HEADER, Services, SharedServices, caller, json};

/// Maximum results that a node computes at once. Each one costs work on every member.
pub const CONCURRENT_MAX: usize = 4;
/// Maximum requests for results, with those that wait. Decisions need the gateway's other permits.
pub const REQUESTS_MAX: usize = 64;
/// A page shows texts that editors wrote, so a browser must run and load nothing for it.
const CONTENT_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; sandbox";

type Handled = HandlerResult<Response<Body>>;

/// Returns the result as JSON.
pub async fn results(State(services): SharedServices, request: Request) -> Handled {
    respond(&services, request, json).await
}

/// Returns the interval over time as SVG.
pub async fn chart(State(services): SharedServices, request: Request) -> Handled {
    respond(&services, request, |result| Ok(page("image/svg+xml", report::svg(result)))).await
}

/// Returns the report as HTML.
pub async fn report(State(services): SharedServices, request: Request) -> Handled {
    respond(&services, request, |result| Ok(page("text/html; charset=utf-8", report::html(result))))
        .await
}

fn page(media_type: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::from(text));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(CONTENT_POLICY));
    response
}

async fn respond(
    services: &Services,
    request: Request,
    render: fn(&ExperimentResult) -> Handled,
) -> Handled {
    Query::read(&request).finish()?;
    let key = decode_segment(request.uri().path().rsplit('/').nth(1).unwrap_or_default())
        .ok_or_else(|| Problem::parameter("path", "it is not percent-encoded UTF-8"))?;
    let (caller, state) = (caller(&request)?, services.runtime.serving());
    let design = state.experiments.designs.get(&key).ok_or_else(|| {
        let detail =
            format!("There is no experiment {key:?}: GET /v1/objects/experiment lists them.");
        Problem::new(Code::ObjectNotFound, detail)
    })?;
    match &design.experiment.flow {
        Some(flow) => caller.require_flow(flow)?,
        // An experiment on flags has the decisions of any flow.
        None if caller.is_limited() => caller.require_whole_scope()?,
        None => {}
    }
    let cluster = &crate::http::admin::features(services)?.experiments;
    let busy = || Problem::new(Code::Overloaded, "Too many results are requested: try again.");
    let _place = services.result_requests.try_acquire().map_err(|_| busy())?;
    let permit = Arc::clone(&services.analyses).acquire_owned().await.map_err(|_| busy())?;
    let evaluate = move |run: GatheredRun| {
        // The thread goes on when the client disconnects, so it holds the permit.
        let _permit = permit;
        render(&run.result())
    };
    let mut response =
        cluster.evaluate_run(&services.runtime, Arc::clone(design), evaluate).await??;
    response.headers_mut().insert(REVISION_HEADER, state.revision.into());
    Ok(response)
}
