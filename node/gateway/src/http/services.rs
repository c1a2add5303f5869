//! The services that handlers share.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use verdict_actors::Handle;
use verdict_api::Route;
use verdict_cluster::Cluster;
use verdict_config::settings::HttpSettings;
use verdict_records::Records;

use super::console::Console;
use super::keys::KeyRing;
use crate::features::Features;
use crate::metrics::{HttpMetrics, Registry};
use crate::rejections::RecentRejections;
use crate::telemetry::Telemetry;
use crate::transfers::Transfers;

/// Maximum number of clients that watch changes at once.
pub const WATCHERS_MAX: usize = 256;
/// Maximum number of open flag-event streams: half of a node's default connection limit.
pub(super) const FLAG_STREAMS_MAX: usize = 1_024;
/// Maximum results that a node computes at once. Each one costs work on every member.
pub(super) const ANALYSES_MAX: usize = 4;
/// Maximum requests for results, with those that wait. Decisions need the gateway's other permits.
pub(super) const RESULT_REQUESTS_MAX: usize = 64;

/// Services used by the handlers.
pub struct Services {
    /// Handle of the node's runtime.
    pub runtime: Handle,
    /// Limits and allowed origins.
    pub http: HttpSettings,
    /// The setting `flags.strict`.
    pub flags_strict: bool,
    /// The files of the client certificates, by name.
    pub client_certificates: BTreeMap<String, String>,
    /// Renders `/metrics`.
    pub prometheus: Registry,
    pub(crate) telemetry: Option<Arc<Telemetry>>,
    /// The metrics of requests.
    pub metrics: HttpMetrics,
    /// The node's cluster.
    pub cluster: Option<Cluster>,
    /// The features of the node's cluster.
    pub features: Option<Features>,
    /// The state folder.
    pub data_dir: std::path::PathBuf,
    /// Maximum time that a change waits until other nodes are ready for it.
    pub activation_wait: Duration,
    /// Maximum time that a request waits for its requested revision.
    pub revision_wait: Duration,
    /// The permit to prepare a backup.
    pub backups: Arc<Semaphore>,
    /// Files that operators transfer in pieces.
    pub transfers: Arc<Transfers>,
    /// Accepted API keys.
    pub keys: KeyRing,
    /// Permits to watch changes.
    pub watchers: Arc<Semaphore>,
    pub(crate) flag_streams: Arc<Semaphore>,
    /// The permit to load an uploaded model.
    pub staging: Semaphore,
    /// Permits to wait for the result of an experiment.
    pub result_requests: Semaphore,
    /// Permits to compute the result of an experiment.
    pub analyses: Arc<Semaphore>,
    /// Cancelled when the node begins to drain.
    pub draining: CancellationToken,
    /// Whether the node has started.
    pub ready: AtomicBool,
    /// Whether the node still serves, but drains soon.
    pub(super) is_stopping: AtomicBool,
    /// The console, if the node serves one.
    pub console: OnceLock<Console>,
    /// The declarations of all routes.
    pub routes: Vec<&'static Route>,
    /// Rejected admin requests.
    pub rejections: Arc<RecentRejections>,
    /// Token that stops the process, after a drain.
    pub stop: CancellationToken,
    /// Tasks that continue when the client disconnects.
    pub tasks: TaskTracker,
}

/// The state argument of handlers.
pub type SharedServices = axum::extract::State<Arc<Services>>;

/// Returns the records of the cluster, or `None` if the node has no cluster.
pub fn records(services: &Services) -> Option<&Records> {
    services.features.as_ref().map(|features| &features.records)
}
