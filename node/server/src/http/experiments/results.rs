//! The routes `/v1/experiments/{key}/results`, `/chart` and `/report`.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderValue, header};
use verdict_api as api;
use verdict_config::Code;
use verdict_experiment_runs::results::GatheredRun;
use verdict_experiments::report;
use verdict_experiments::result::ExperimentResult;

use crate::http::problem::Problem;
use crate::http::{
    Handled, Incoming, REVISION_HEADER, Reply, Services, SharedServices, caller, json,
};

/// A page shows texts that editors wrote, so a browser must run and load nothing for it.
const CONTENT_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; sandbox";

/// Returns the result as JSON.
pub(in crate::http) async fn results(
    State(services): SharedServices,
    request: Incoming<api::ResultParameters>,
) -> Handled<ExperimentResult> {
    respond(&services, request, json).await
}

/// Returns the interval over time as SVG.
pub(in crate::http) async fn chart(
    State(services): SharedServices,
    request: Incoming<api::ResultParameters>,
) -> Handled {
    let render = |result: &ExperimentResult| Ok(page("image/svg+xml", report::svg(result)));
    respond(&services, request, render).await
}

/// Returns the report as HTML.
pub(in crate::http) async fn report(
    State(services): SharedServices,
    request: Incoming<api::ResultParameters>,
) -> Handled {
    let render =
        |result: &ExperimentResult| Ok(page("text/html; charset=utf-8", report::html(result)));
    respond(&services, request, render).await
}

fn page(media_type: &'static str, text: String) -> Reply<()> {
    let mut response = Reply::media(media_type, text.into());
    response
        .headers_mut()
        .insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(CONTENT_POLICY));
    response
}

async fn respond<R: 'static>(
    services: &Services,
    request: Incoming<api::ResultParameters>,
    render: fn(&ExperimentResult) -> Handled<R>,
) -> Handled<R> {
    let key = request.parameters()?.key;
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
