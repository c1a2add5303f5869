//! Backups in the store, and the jobs that make and verify them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::{Role, Route, Typed};

/// A request to make or to verify a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BackupRequest {
    /// Restores a backup into a scratch folder and reads it, instead of making one.
    pub verify: bool,
    /// Id of the backup to verify; the newest if absent.
    #[schemars(length(min = 26, max = 26))]
    pub backup: Option<String>,
}

/// A job of the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupJob {
    /// Id of the job.
    pub id: String,
    /// Whether it verifies a backup.
    pub verify: bool,
    /// Id of the backup, once it is known.
    pub backup: Option<String>,
    /// Its current or last step.
    pub step: String,
    /// Whether it has ended.
    pub done: bool,
    /// The reason why it failed.
    pub error: Option<String>,
    /// The findings of a verification.
    pub checks: Vec<BackupCheck>,
}

/// One part of a backup that was read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupCheck {
    /// The part, such as `state` or a journal.
    pub part: String,
    /// What it holds, if it is intact.
    pub found: Option<String>,
    /// What is wrong with it.
    pub fault: Option<String>,
}

/// A complete backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredBackup {
    /// Its id.
    pub id: String,
    /// When it began. It has everything that was acknowledged before.
    pub at: TimestampMs,
    /// Id of its cluster.
    pub cluster_id: String,
    /// The revision of its catalogue.
    pub revision: u64,
    /// Its journals.
    pub journals: u64,
    /// Their records.
    pub records: u64,
    /// When it passed its last verification; `null` if it has had none, or has failed the last one.
    #[serde(default)]
    pub verified_at: Option<TimestampMs>,
}

/// The backups in the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupList {
    /// The leader's last job.
    pub job: Option<BackupJob>,
    /// The complete backups, newest first; `null` while a job runs.
    pub backups: Option<Vec<StoredBackup>>,
    /// The clusters in the store that this one has not adopted; empty while a job runs.
    #[serde(default)]
    pub others: Vec<OtherCluster>,
}

/// Another cluster in the store. Its backups are not rotated, erased or counted until their adoption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OtherCluster {
    /// Its id.
    pub cluster_id: String,
    /// The number of its complete backups.
    pub backups: u64,
    /// The erased units whose keys its backups may still have. Only the newest erasures are counted.
    pub erasures: u64,
    /// Whether this cluster was restored from it, directly or not.
    pub ancestor: bool,
    /// The folder that gets this cluster's rows in place of `parquet/` until the adoption, if any.
    pub parquet_folder: Option<String>,
    /// Whether it may still use the store, so that its adoption needs `force`.
    pub may_run: bool,
    /// Whether it has adopted this cluster, and so deletes this cluster's backups.
    pub adopter: bool,
}

/// A request to adopt the backups and the archive of other clusters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BackupAdoption {
    /// Id of the cluster; if absent, all clusters from which this one was restored.
    pub cluster: Option<String>,
    /// Confirms that a cluster with `may_run` has stopped for good.
    pub force: bool,
}

/// The result of an adoption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AdoptedClusters {
    /// The clusters as they were before; empty if nothing was left to adopt.
    pub adopted: Vec<OtherCluster>,
}

/// `POST /v1/admin/backups/adopt`.
pub const ADOPT_BACKUPS: Typed<(), BackupAdoption, AdoptedClusters> = Route::post(
    "/v1/admin/backups/adopt",
    "adopt_backups",
    "Lets this cluster rotate and erase the backups of a stopped one, and continue its archive.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.body()
.returns("The adopted clusters.")
.refuses(&[404, 422]);

/// `GET /v1/admin/backups`.
pub const BACKUPS: Typed<(), (), BackupList> = Route::get(
    "/v1/admin/backups",
    "backups",
    "Lists the backups in the store, and the last job that made or verified one.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.returns("The backups.")
.refuses(&[404]);

/// `POST /v1/admin/backups`.
pub const START_BACKUP: Typed<(), BackupRequest, BackupJob> = Route::post(
    "/v1/admin/backups",
    "start_backup",
    "Lets the leader make a backup of everything in the store, or verify one.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.body()
.returns("The job has begun.")
.refuses(&[404]);
