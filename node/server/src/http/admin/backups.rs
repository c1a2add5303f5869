//! The routes `/v1/admin/backups`: backups of everything in the store.

use axum::extract::State;
use verdict_api::{self as api, BackupRequest};
use verdict_cluster::audit::Access;
use verdict_records::backups::restore::is_backup_id;

use super::super::problem::Problem;
use super::super::{Handled, Incoming, SharedServices, body, caller, json};
use super::{BODY_BYTES_MAX, audit_access, features, problem};

/// Lists the backups, and the leader's last job.
pub(in crate::http) async fn backups(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::BackupList> {
    request.check_query()?;
    json(&features(&services)?.records.list_backups().await.map_err(problem)?)
}

/// Adopts the backups of other clusters.
pub(in crate::http) async fn post_backup_adoption(
    State(services): SharedServices,
    request: Incoming<(), api::BackupAdoption>,
) -> Handled<api::AdoptedClusters> {
    let caller = caller(&request)?;
    request.check_query()?;
    let wanted: api::BackupAdoption = body::json(request, BODY_BYTES_MAX, &services.http).await?;

    let result = features(&services)?.records.adopt_backups(wanted).await.map_err(problem)?;
    for other in &result.adopted {
        let subject = format!("the adoption of the backups of cluster {}", other.cluster_id);
        audit_access(&services, &caller, Access::Backup { subject }).await?;
    }
    json(&result)
}

/// Lets the leader make or verify a backup.
pub(in crate::http) async fn post_backup(
    State(services): SharedServices,
    request: Incoming<(), BackupRequest>,
) -> Handled<api::BackupJob> {
    let caller = caller(&request)?;
    request.check_query()?;
    let wanted: BackupRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    if wanted.backup.as_deref().is_some_and(|id| !wanted.verify || !is_backup_id(id)) {
        return Err(Problem::parameter("backup", "expected the id of a backup, with verify"));
    }
    let job = features(&services)?.records.start_backup(wanted).await.map_err(problem)?;
    let action = if job.verify { "a verification of backup" } else { "backup" };
    let subject = format!("{action} {}", job.backup.as_deref().unwrap_or("(the newest)"));
    audit_access(&services, &caller, Access::Backup { subject }).await?;
    json(&job)
}
