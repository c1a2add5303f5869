//! Routes below `/v1/admin/`: operations beyond changes of the catalogue.

use std::sync::Arc;

use axum::extract::State;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::{Cluster, ClusterError};
use verdict_config::Code;
use verdict_supervision::spawn;

use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::{Handled, Incoming, Reply, Services, SharedServices, caller, streams};
use crate::features::Features;

mod authority;
mod backups;
mod blobs;
mod certificates;
mod diff;
mod losses;
mod members;
mod node;
mod transfers;

pub(super) use authority::*;
pub(super) use backups::*;
pub(super) use blobs::*;
pub(super) use certificates::*;
pub(super) use diff::*;
pub(super) use losses::*;
pub(super) use members::*;
pub(super) use node::*;
pub(super) use transfers::*;
pub(super) use verdict_gateway::http::records;

/// Maximum size of a request body on these routes.
pub(super) const BODY_BYTES_MAX: usize = 256 << 10;
pub(super) fn cluster(services: &Services) -> HandlerResult<&Cluster> {
    services.cluster.as_ref().ok_or_else(no_cluster)
}

pub(super) fn features(services: &Services) -> HandlerResult<&Features> {
    services.features.as_ref().ok_or_else(no_cluster)
}

fn no_cluster() -> Problem {
    Problem::new(Code::RouteNotFound, "This node has no cluster.")
}

pub(super) fn problem(error: ClusterError) -> Problem {
    Problem::new(error.code, error.detail)
}

/// Records an access in the audit.
pub(super) async fn audit_access(
    services: &Services,
    caller: &Caller,
    access: Access,
) -> HandlerResult<()> {
    Ok(record_access(services.cluster.as_ref(), &services.runtime, caller, access).await?)
}

/// Records that a caller downloads a backup.
async fn audit_download(services: &Services, caller: &Caller) -> HandlerResult<()> {
    let subject = "a download of the cluster's state and models".to_owned();
    audit_access(services, caller, Access::Backup { subject }).await
}

/// Returns a backup of the cluster's state and models as a tar stream.
pub(super) async fn backup(State(services): SharedServices, request: Incoming) -> Handled {
    let caller = caller(&request)?;
    request.check_query()?;
    let records = &features(&services)?.records;
    audit_download(&services, &caller).await?;
    // Only one backup runs at a time until it is sent, because each stores its state on disk.
    let turn = Arc::clone(&services.backups).acquire_owned().await;
    let turn = turn.map_err(|_| Problem::of(Code::Draining))?;
    let made = records.prepare_backup(&services.data_dir, services.runtime.models().blobs()).await;
    let backup = made.map_err(|detail| Problem::new(Code::StorageFailed, detail))?;
    tracing::info!(by = caller.name, revision = backup.info.revision, "a backup is sent");
    let (mut writer, content) = streams::writer();
    spawn::blocking("admin", move || {
        let packed = backup.pack(&mut writer);
        writer.end(packed);
        drop(turn);
    });
    Ok(Reply::media("application/x-tar", content))
}
