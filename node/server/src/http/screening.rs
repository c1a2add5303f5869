//! The search of a list of names, and the reports of monitoring.

use axum::extract::State;
use verdict_api as api;

use super::admin::BODY_BYTES_MAX;
use super::leader::Target;
use super::{Handled, Incoming, Reply, SharedServices, body, json};

pub(super) async fn screen(
    State(services): SharedServices,
    request: Incoming<(), api::ScreenRequest>,
) -> Handled<api::Candidates> {
    let caller = Target::without_query(&request)?.caller;
    let request = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    json(&verdict_people::screen(&services.runtime, caller, request).await?)
}

pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming<api::ScreeningParameters>,
) -> Handled<api::ScreeningList> {
    let target = Target::read(&request)?;
    let parameters = request.parameters()?;
    Ok(Reply::written(target.ask(&services, &parameters).await?.into()))
}
