//! The route `/v1/events/{key}`.

use axum::extract::State;
use verdict_actors::{Elsewhere, EventImport, PastEvent};
use verdict_api::{self as api, ImportRequest, ImportResponse, ImportedEvent, RejectedEvent};

use crate::http::runtime_errors::problem_of;
use crate::http::{Handled, Incoming, SharedServices, body, caller, json};

/// Stores past events of a flow, and counts them in its windows.
pub(in crate::http) async fn post(
    State(services): SharedServices,
    request: Incoming<api::ImportParameters, ImportRequest>,
) -> Handled<ImportResponse> {
    let caller = caller(&request)?;
    let (api::ImportParameters { key: flow }, faults) = request.parameters_and_faults()?;
    caller.require_flow(&flow)?;
    faults.finish()?;
    let ImportRequest { events, complete_from, replace } =
        body::json(request, services.http.body_bytes_max, &services.http).await?;
    let events = events.into_iter().map(|event| {
        let ImportedEvent { id, alias, at, input, outcome, label, labelled_at } = event;
        PastEvent { id, alias, at, input, outcome, label, labelled_at }
    });
    let import =
        EventImport { flow: flow.clone(), events: events.collect(), complete_from, replace };
    let runtime = &services.runtime;
    let result = match &services.cluster {
        Some(cluster) => cluster.import_events(runtime, import).await?,
        None => runtime
            .windows()
            .import_events(import, Elsewhere::default())
            .await
            .map_err(|it| problem_of(&it))?,
    };
    tracing::info!(
        key = %caller.name,
        flow,
        imported = result.imported,
        complete_from = complete_from.map(|time| time.to_string()),
        "past events were imported"
    );
    let rejected = result.rejected.iter().map(|(position, faults)| RejectedEvent {
        position: *position,
        faults: faults.iter().map(Into::into).collect(),
    });
    json(&ImportResponse {
        imported: result.imported,
        uncounted: result.uncounted,
        repeated: result.repeated,
        elsewhere: result.elsewhere,
        replaced: result.replaced,
        overlapping: result.overlapping,
        rejected: rejected.collect(),
    })
}
