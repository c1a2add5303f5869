//! The routes `/v1/folders`: what each catalogue folder last applied.

use axum::extract::State;
use verdict_api as api;
use verdict_config::Code;
use verdict_consensus::CHECKPOINT_BYTES_MAX;

use super::admin::features;
use super::leader::{Target, read_body};
use super::{Handled, Incoming, Reply, SharedServices, json, majority};

/// Lists the bases.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::FolderList> {
    request.check_query()?;
    let listing = features(&services)?.people.list_folders();
    json(&majority::require(&services, Code::NoLeader, listing).await??)
}

/// Has the leader store a base.
pub(super) async fn save(
    State(services): SharedServices,
    request: Incoming<api::FolderParameters, api::FolderBase>,
) -> Handled<api::SavedFolder> {
    let target = Target::without_query(&request)?;
    let (_, body) = read_body(&services, request, CHECKPOINT_BYTES_MAX).await?;
    Ok(Reply::written(target.ask(&services, &body).await?.into()))
}
