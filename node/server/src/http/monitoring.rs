//! The routes of monitoring.

use axum::extract::{Request, State};
use tokio::sync::SemaphorePermit;
use verdict_api::{self as api, LiveProfile};
use verdict_config::Code;
use verdict_config::time::DurationMs;
use verdict_monitoring::ReportScope;
use verdict_monitoring::report::{FlowMonitoring, ModelMonitoring, MonitoringOverview};

use super::admin::features;
use super::problem::{HandlerResult, Problem};
use super::{Handled, Incoming, Services, SharedServices, caller, json};

/// Returns the report of a model.
pub(super) async fn model(
    State(services): SharedServices,
    request: Incoming<api::ModelMonitoringParameters>,
) -> Handled<ModelMonitoring> {
    let api::ModelMonitoringParameters { name, flow, last } = request.parameters()?;
    let scope = read_scope(&services, &request, flow, last)?;
    let _permits = admit(&services).await?;
    json(&features(&services)?.automation.monitor_model(&services.runtime, &name, &scope).await?)
}

/// Returns the live window of a model as a profile.
pub(super) async fn live_profile(
    State(services): SharedServices,
    request: Incoming<api::ModelMonitoringParameters>,
) -> Handled<LiveProfile> {
    let api::ModelMonitoringParameters { name, flow, last } = request.parameters()?;
    let scope = read_scope(&services, &request, flow, last)?;
    let _permits = admit(&services).await?;
    let (name, body) =
        features(&services)?.automation.live_profile(&services.runtime, &name, &scope).await?;
    json(&LiveProfile { name, body })
}

/// Returns the report of a flow.
pub(super) async fn flow(
    State(services): SharedServices,
    request: Incoming<api::FlowMonitoringParameters>,
) -> Handled<FlowMonitoring> {
    let api::FlowMonitoringParameters { name, last } = request.parameters()?;
    let scope = read_scope(&services, &request, None, last)?;
    caller(&request)?.require_flow(&name)?;
    let _permits = admit(&services).await?;
    json(&features(&services)?.automation.monitor_flow(&services.runtime, &name, &scope).await?)
}

/// Returns the overview.
pub(super) async fn overview(
    State(services): SharedServices,
    request: Incoming<api::MonitoringParameters>,
) -> Handled<MonitoringOverview> {
    let api::MonitoringParameters { last, unused_after } = request.parameters()?;
    let unused_after_ms = unused_after.map(|duration| duration.0.unsigned_abs());
    let scope = read_scope(&services, &request, None, last)?;
    let _permits = admit(&services).await?;
    json(
        &features(&services)?
            .automation
            .monitor_all(&services.runtime, &scope, unused_after_ms)
            .await?,
    )
}

/// Waits for a turn. Reports share the limits of experiment results, because both ask every member.
pub(super) async fn admit(services: &Services) -> HandlerResult<[SemaphorePermit<'_>; 2]> {
    let busy = || Problem::new(Code::Overloaded, "Too many reports are requested: try again.");
    let place = services.result_requests.try_acquire().map_err(|_| busy())?;
    Ok([place, services.analyses.acquire().await.map_err(|_| busy())?])
}

/// Returns what the request asks for, within the scope of its key.
pub(super) fn read_scope(
    services: &Services,
    request: &Request,
    flow: Option<String>,
    last: Option<DurationMs>,
) -> HandlerResult<ReportScope> {
    let caller = caller(request)?;
    let last_ms = last.map(|duration| duration.0);
    if let Some(flow) = &flow {
        caller.require_flow(flow)?;
        if !services.runtime.serving().flows.contains_key(flow) {
            return Err(Problem::new(Code::FlowNotFound, format!("There is no flow {flow:?}.")));
        }
    }
    let flows = flow.map(|flow| vec![flow]).or_else(|| caller.scope().flows.map(Vec::from));
    Ok(ReportScope { flows, regions: caller.scope().regions.map(Vec::from), last_ms })
}
