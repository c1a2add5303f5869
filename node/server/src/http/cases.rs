//! The routes of cases that have parameters or read records, and the streams.

use axum::extract::State;
use verdict_actors::search::StreamKind;
use verdict_api as api;
use verdict_cluster::ClusterError;
use verdict_cluster::audit::Access;
use verdict_config::Code;

use super::admin::{BODY_BYTES_MAX, audit_access, features};
use super::leader::Target;
use super::{Handled, Incoming, Reply, SharedServices, body, json};

const SUMMARIES_MAX: u64 = 50;

/// Returns the report of a queue.
pub(super) async fn get_queue(
    State(services): SharedServices,
    request: Incoming<api::ReportParameters>,
) -> Handled<api::QueueReport> {
    let target = Target::read(&request)?;
    let parameters = request.parameters()?;
    Ok(Reply::written(target.ask(&services, &parameters).await?.into()))
}

/// Lists cases.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming<api::CaseListParameters>,
) -> Handled<api::CaseList> {
    let target = Target::read(&request)?;
    let mut parameters = request.parameters()?;
    parameters.state.take_if(|state| *state == api::ListedState::Open);
    let has_summaries = parameters.summaries == Some(true);
    if has_summaries {
        parameters.limit = parameters.limit.map(|limit| limit.min(SUMMARIES_MAX));
    }
    let page = target.ask(&services, &parameters).await?;
    if !has_summaries {
        return Ok(Reply::written(page.into()));
    }
    let mut list = serde_json::from_str(&page).map_err(|_| ClusterError::unexpected_response())?;
    let every_decision = parameters.every_decision == Some(true);
    let people = &features(&services)?.people;
    people.add_summaries(&services.runtime, &target.caller, &mut list, every_decision).await?;
    json(&list)
}

/// Returns the entry by which a list matches a value.
pub(super) async fn find_entry(
    State(services): SharedServices,
    request: Incoming<(), api::EntryRequest>,
) -> Handled<api::FoundEntry> {
    let caller = super::caller(&request)?;
    request.check_query()?;
    let asked: api::EntryRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    caller.require_flow(&asked.flow)?;
    json(&features(&services)?.people.find_entry(&services.runtime, asked).await?)
}

/// Returns a case with its decision, history, notes and similar cases.
pub(super) async fn context(
    State(services): SharedServices,
    request: Incoming<api::CaseParameters>,
) -> Handled<api::CaseContext> {
    let Target { caller, key, .. } = Target::without_query(&request)?;
    json(&features(&services)?.people.case_context(&services.runtime, &caller, &key).await?)
}

/// Adds a note to a case.
pub(super) async fn post_note(
    State(services): SharedServices,
    request: Incoming<api::CaseParameters, api::TextRequest>,
) -> Handled<api::CaseNote> {
    let Target { caller, key, .. } = Target::without_query(&request)?;
    let api::TextRequest { text } = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    json(&features(&services)?.people.add_note(&services.runtime, &caller, &key, text).await?)
}

/// Returns a page of resolutions, decisions or outcomes.
pub(super) async fn stream(
    State(services): SharedServices,
    request: Incoming<api::StreamParameters>,
) -> Handled<api::StreamPage> {
    let target = Target::read(&request)?;
    let parameters = request.parameters()?;
    let caller = &target.caller;
    let key = target.route.path.rsplit('/').next().unwrap_or_default();
    let kind = match key {
        "decisions" => StreamKind::Decisions,
        "outcomes" => StreamKind::Outcomes,
        _ => return Ok(Reply::written(target.ask(&services, &parameters).await?.into())),
    };
    if parameters.reopenings == Some(true) {
        let detail = "Only the stream of resolutions has `reopenings`: leave it out.";
        return Err(ClusterError::new(Code::RequestInvalid, detail, false).into());
    }

    let page = features(&services)?
        .records
        .read_stream(&services.runtime, caller, kind, parameters)
        .await?;
    if !page.items.is_empty() {
        audit_access(&services, caller, Access::Export { subject: format!("the stream of {key}") })
            .await?;
    }
    json(&page)
}
