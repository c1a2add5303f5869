//! The routes `/v1/admin/losses` and `/v1/admin/safe-to-stop`: records that are lost, or would be.

use axum::extract::State;
use verdict_api::{self as api, LossAcceptance};

use super::super::changes::require_reason;
use super::super::problem::Problem;
use super::super::{Handled, Incoming, SharedServices, body, caller, json};
use super::{BODY_BYTES_MAX, features, problem};

/// The most losses that one request accepts.
const IDS_MAX: usize = 1_024;

/// Lists the losses.
pub(in crate::http) async fn losses(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::LossList> {
    request.check_query()?;
    json(&features(&services)?.records.list_all_losses())
}

/// Accepts losses.
pub(in crate::http) async fn post_loss_acceptance(
    State(services): SharedServices,
    request: Incoming<(), LossAcceptance>,
) -> Handled<api::LossList> {
    let caller = caller(&request)?;
    request.check_query()?;
    let wanted: LossAcceptance = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    if !(1..=IDS_MAX).contains(&wanted.ids.len()) {
        return Err(Problem::parameter("ids", "expected 1 to 1024 ids of losses"));
    }
    wanted.why.as_deref().map_or(Ok(()), require_reason)?;
    let records = &features(&services)?.records;
    json(&records.accept_losses(&services.runtime, &caller, wanted).await.map_err(problem)?)
}

/// Checks what depends on one member alone.
pub(in crate::http) async fn safe_to_stop(
    State(services): SharedServices,
    request: Incoming<api::StopParameters>,
) -> Handled<api::StopSafety> {
    let node = request.parameters()?.node;
    let records = &features(&services)?.records;
    json(&records.check_stop(&services.runtime, node.as_deref()).await.map_err(problem)?)
}
