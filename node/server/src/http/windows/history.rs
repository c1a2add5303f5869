//! The route `/v1/past-decisions/{key}`.

use axum::extract::State;
use verdict_actors::{Elsewhere, HistoryImport, PastRequest, RowResult};
use verdict_api::{
    self as api, HistoryImportRequest, HistoryImportResponse, ImportedDecision, RejectedEvent,
};
use verdict_config::definition::Outcome;

use crate::http::runtime_errors::problem_of;
use crate::http::{Handled, Incoming, SharedServices, body, caller, json};

/// Stores past decisions of a flow.
pub(in crate::http) async fn post(
    State(services): SharedServices,
    request: Incoming<api::ImportParameters, HistoryImportRequest>,
) -> Handled<HistoryImportResponse> {
    let caller = caller(&request)?;
    let (api::ImportParameters { key: flow }, faults) = request.parameters_and_faults()?;
    caller.require_flow(&flow)?;
    faults.finish()?;

    let HistoryImportRequest {
        decisions,
        windows,
        has_outcomes,
        remember_event_ids,
        include_expired,
    } = body::json(request, services.http.body_bytes_max, &services.http).await?;
    let rows = decisions.into_iter().map(to_row).collect();
    let import = HistoryImport {
        flow: flow.clone(),
        rows,
        windows,
        has_outcomes,
        remember_event_ids,
        include_expired,
    };

    let runtime = &services.runtime;
    runtime.windows().check_history(&import).map_err(|error| problem_of(&error))?;
    let elsewhere = match &services.cluster {
        Some(cluster) => cluster.history_elsewhere(runtime, &import).await?,
        None => Elsewhere::default(),
    };
    let results = runtime.windows().import_history(import, elsewhere).await;

    let response = summarise(results.map_err(|error| problem_of(&error))?);
    tracing::info!(key = %caller.name, flow, imported = response.imported, "past decisions were imported");
    json(&response)
}

fn to_row(decision: ImportedDecision) -> PastRequest {
    let ImportedDecision { request_id, event_id, at, input, outcome, windows } = decision;
    let outcome = outcome.or(Some(Outcome::Approve));
    PastRequest { request_id, event_id, at, input, outcome, windows }
}

fn summarise(results: Vec<RowResult>) -> HistoryImportResponse {
    let mut response = HistoryImportResponse::default();

    for (position, result) in results.into_iter().enumerate() {
        match result {
            RowResult::Imported { replaces_event, is_overlapping, .. } => {
                response.imported += 1;
                response.replaced_events += u64::from(replaces_event);
                response.overlapping += u64::from(is_overlapping);
            }
            RowResult::Repeated => response.repeated += 1,
            RowResult::FailedLater => response.failed_later.push(position),
            RowResult::Elsewhere => response.elsewhere += 1,
            RowResult::KeptEvent => response.kept_events += 1,
            RowResult::Erased => response.erased.push(position),
            RowResult::Expired => response.expired.push(position),
            RowResult::Rejected(faults) => {
                let faults = faults.iter().map(Into::into).collect();
                response.rejected.push(RejectedEvent { position, faults });
            }
        }
    }

    response.repeated +=
        response.elsewhere + response.kept_events + response.failed_later.len() as u64;
    response
}
