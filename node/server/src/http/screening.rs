//! The search of a list of names, the reports of monitoring, and the files of units.

use axum::extract::State;
use verdict_api as api;
use verdict_cluster::ClusterError;

use super::admin::{BODY_BYTES_MAX, features};
use super::leader::Target;
use super::{Handled, Incoming, SharedServices, body, json};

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
    let page = target.ask(&services, &parameters).await?;

    let mut list = serde_json::from_str(&page).map_err(|_| ClusterError::unexpected_response())?;
    let people = &features(&services)?.people;
    people.name_units(&services.runtime, &target.caller, &target.key, &mut list).await?;
    json(&list)
}

pub(super) async fn file(
    State(services): SharedServices,
    request: Incoming<api::ScreenedFlow, api::UnitChoice>,
) -> Handled<api::UnitFile> {
    let Target { caller, key, .. } = Target::without_query(&request)?;
    let choice: api::UnitChoice = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    json(&features(&services)?.people.unit_file(&services.runtime, &caller, &key, &choice).await?)
}
