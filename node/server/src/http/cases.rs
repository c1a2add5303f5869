//! The routes of cases that have parameters or read records, and the streams.

use axum::extract::{Request, State};
use verdict_actors::search::StreamKind;
use verdict_api as api;
use verdict_cluster::audit::Access;

use super::admin::{BODY_BYTES_MAX, audit_access, features};
use super::backtests::respond;
use super::leader::{Handled, Target};
use super::query::Query;
use super::{SharedServices, body, json};

/// Returns the report of a queue.
pub(super) async fn get_queue(State(services): SharedServices, request: Request) -> Handled {
    let (target, mut query) = (Target::read(&request)?, Query::read(&request));
    let (since, until) = (query.time("since"), query.time("until"));
    query.finish()?;
    let parameters = api::ReportParameters { key: target.key.clone(), since, until };
    Ok(respond(target.ask(&services, &parameters).await?.into()))
}

/// Lists cases.
pub(super) async fn list(State(services): SharedServices, request: Request) -> Handled {
    let (target, mut query) = (Target::read(&request)?, Query::read(&request));
    let (queue, limit) = (query.text("queue"), query.number("limit", 1, 1_000));
    let state = match query.text("state").as_deref() {
        None | Some("open") => None,
        Some("resolved") => Some(api::ListedState::Resolved),
        Some(other) => {
            query.fault("state", format!("expected open or resolved, got {other:?}"));
            None
        }
    };
    query.finish()?;
    let parameters = api::CaseListParameters { queue, state, limit };
    Ok(respond(target.ask(&services, &parameters).await?.into()))
}

/// Returns a case with its decision, history, notes and similar cases.
pub(super) async fn context(State(services): SharedServices, request: Request) -> Handled {
    let Target { caller, key, .. } = Target::without_query(&request)?;
    json(&features(&services)?.people.case_context(&services.runtime, &caller, &key).await?)
}

/// Adds a note to a case.
pub(super) async fn post_note(State(services): SharedServices, request: Request) -> Handled {
    let Target { caller, key, .. } = Target::without_query(&request)?;
    let api::TextRequest { text } = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    json(&features(&services)?.people.add_note(&services.runtime, &caller, &key, text).await?)
}

/// Returns a page of resolutions, decisions or outcomes.
pub(super) async fn stream(State(services): SharedServices, request: Request) -> Handled {
    let (target, mut query) = (Target::read(&request)?, Query::read(&request));
    let (cursor, flow, limit) =
        (query.text("cursor"), query.text("flow"), query.number("limit", 1, 1_000));
    query.finish()?;
    let (parameters, Target { caller, key, .. }) =
        (api::StreamParameters { cursor, flow, limit }, &target);
    let kind = match key.as_str() {
        "decisions" => StreamKind::Decisions,
        "outcomes" => StreamKind::Outcomes,
        _ => return Ok(respond(target.ask(&services, &parameters).await?.into())),
    };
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
