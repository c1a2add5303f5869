//! The routes that read rollouts.

use axum::extract::State;
use tokio::sync::SemaphorePermit;
use verdict_api as api;
use verdict_automation::rollouts::report;
use verdict_config::Code;
use verdict_consensus::Log;

use crate::http::admin::{cluster, features};
use crate::http::problem::{HandlerResult, Problem};
use crate::http::{Handled, Incoming, Services, SharedServices, caller, json_with_revision};

/// Lists the rollouts that the caller may see.
pub(in crate::http) async fn list(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::RolloutList> {
    request.check_query()?;
    let caller = caller(&request)?;
    let _permits = admit(&services).await?;
    let catalogue = cluster(&services)?.log().catalogue();
    let revision = catalogue.revision();
    json_with_revision(&report::list(catalogue, caller).await?, revision)
}

/// Returns the ends of all rollouts.
pub(in crate::http) async fn history(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::RolloutHistory> {
    request.check_query()?;
    let _permits = admit(&services).await?;
    let catalogue = cluster(&services)?.log().catalogue();
    let revision = catalogue.revision();
    json_with_revision(&report::history(catalogue).await?, revision)
}

/// Returns one rollout with its evidence.
pub(in crate::http) async fn get(
    State(services): SharedServices,
    request: Incoming<api::RolloutReportParameters>,
) -> Handled<api::RolloutReport> {
    let key = request.parameters()?.key;
    let caller = caller(&request)?;
    let (cluster, _permits) = (&features(&services)?.automation, admit(&services).await?);
    let catalogue = cluster.log().catalogue();
    let revision = catalogue.revision();
    let report =
        cluster.describe_rollout(&services.runtime, catalogue, key.clone(), caller).await?;
    let report = report.ok_or_else(|| {
        let detail = format!("There is no rollout {key:?}: GET /v1/rollouts lists them.");
        Problem::new(Code::ObjectNotFound, detail)
    })?;
    json_with_revision(&report, revision)
}

/// Reports share the limits of the results of experiments: both cost work on every member.
pub async fn admit(services: &Services) -> HandlerResult<[SemaphorePermit<'_>; 2]> {
    let busy = || Problem::new(Code::Overloaded, "Too many reports are requested: try again.");
    let place = services.result_requests.try_acquire().map_err(|_| busy())?;
    Ok([place, services.analyses.acquire().await.map_err(|_| busy())?])
}
