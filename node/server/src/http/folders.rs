//! The routes `/v1/folders`: what each catalogue folder last applied.

use axum::extract::State;
use verdict_api as api;
use verdict_config::Code;
use verdict_consensus::CHECKPOINT_BYTES_MAX;

use super::admin::features;
use super::leader::{Target, read_body};
use super::{Handled, Incoming, Reply, SharedServices, caller, json, majority};

/// Lists the bases.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::FolderList> {
    request.check_query()?;
    let caller = caller(&request)?;
    let listing = features(&services)?.people.list_folders();
    let mut list = majority::require(&services, Code::NoLeader, listing).await??;

    // The hash of a small part, such as one entry of a list, can be guessed.
    let catalogue = services.runtime.log().catalogue();
    let reader = caller.reader(&catalogue);
    let is_hidden = |object: &str| {
        let parts = object.split_once('/');
        parts.is_some_and(|(kind, name)| kind.parse().is_ok_and(|kind| reader.hides(kind, name)))
    };
    for folder in &mut list.folders {
        folder.base.objects.retain(|object, _| !is_hidden(object));
    }
    json(&list)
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
