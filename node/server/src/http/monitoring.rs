//! The routes of monitoring.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Response;
use tokio::sync::SemaphorePermit;
use verdict_api::LiveProfile;
use verdict_config::Code;
use verdict_config::time::DurationMs;
use verdict_monitoring::ReportScope;

use super::admin::features;
use super::problem::{HandlerResult, Problem};
use super::query::{Query, decode_segment};
use super::{Services, SharedServices, caller, json};

type Handled = HandlerResult<Response<Body>>;

/// Returns the report of a model.
pub(super) async fn model(State(services): SharedServices, request: Request) -> Handled {
    let (name, scope) =
        (name_in(&request)?, read_scope(&services, &request, Query::read(&request))?);
    let _permits = admit(&services).await?;
    json(&features(&services)?.automation.monitor_model(&services.runtime, &name, &scope).await?)
}

/// Returns the live window of a model as a profile.
pub(super) async fn live_profile(State(services): SharedServices, request: Request) -> Handled {
    let (name, scope) =
        (name_in(&request)?, read_scope(&services, &request, Query::read(&request))?);
    let _permits = admit(&services).await?;
    let (name, body) =
        features(&services)?.automation.live_profile(&services.runtime, &name, &scope).await?;
    json(&LiveProfile { name, body })
}

/// Returns the report of a flow.
pub(super) async fn flow(State(services): SharedServices, request: Request) -> Handled {
    let (name, scope) =
        (name_in(&request)?, read_scope(&services, &request, Query::read(&request))?);
    caller(&request)?.require_flow(&name)?;
    let _permits = admit(&services).await?;
    json(&features(&services)?.automation.monitor_flow(&services.runtime, &name, &scope).await?)
}

/// Returns the overview.
pub(super) async fn overview(State(services): SharedServices, request: Request) -> Handled {
    let mut query = Query::read(&request);
    let unused_after_ms = read_duration(&mut query, "unused_after").map(i64::unsigned_abs);
    let scope = read_scope(&services, &request, query)?;
    let _permits = admit(&services).await?;
    json(
        &features(&services)?
            .automation
            .monitor_all(&services.runtime, &scope, unused_after_ms)
            .await?,
    )
}

/// Waits for a turn. Reports share the limits of experiment results, because both ask every member.
async fn admit(services: &Services) -> HandlerResult<[SemaphorePermit<'_>; 2]> {
    let busy = || Problem::new(Code::Overloaded, "Too many reports are requested: try again.");
    let place = services.result_requests.try_acquire().map_err(|_| busy())?;
    Ok([place, services.analyses.acquire().await.map_err(|_| busy())?])
}

fn name_in(request: &Request) -> HandlerResult<String> {
    decode_segment(request.uri().path().rsplit('/').nth(1).unwrap_or_default())
        .ok_or_else(|| Problem::parameter("path", "it is not percent-encoded UTF-8"))
}

fn read_duration(query: &mut Query, name: &str) -> Option<i64> {
    let parsed = DurationMs::try_from(query.text(name)?);
    Some(parsed.map_err(|message| query.fault(name, message)).ok()?.0)
}

/// Returns what the request asks for, within the scope of its key.
fn read_scope(
    services: &Services,
    request: &Request,
    mut query: Query,
) -> HandlerResult<ReportScope> {
    let caller = caller(request)?;
    let (flow, last_ms) = (query.text("flow"), read_duration(&mut query, "last"));
    query.finish()?;
    if let Some(flow) = &flow {
        caller.require_flow(flow)?;
        if !services.runtime.serving().flows.contains_key(flow) {
            return Err(Problem::new(Code::FlowNotFound, format!("There is no flow {flow:?}.")));
        }
    }
    let flows = flow.map(|flow| vec![flow]).or_else(|| caller.scope().flows.map(Vec::from));
    Ok(ReportScope { flows, regions: caller.scope().regions.map(Vec::from), last_ms })
}
