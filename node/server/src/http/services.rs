//! The services that handlers share.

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

use super::console::Console;
use super::keys::KeyRing;
use crate::features::Features;
use crate::metrics::{HttpMetrics, Registry};
use crate::rejections::RecentRejections;
use crate::telemetry::Telemetry;
use crate::transfers::Transfers;

/// Maximum number of clients that watch changes at once.
pub(super) const WATCHERS_MAX: usize = 256;
/// Maximum number of open flag-event streams: half of a node's default connection limit.
pub(super) const FLAG_STREAMS_MAX: usize = 1_024;

/// Services used by the handlers.
pub(crate) struct Services {
    pub(crate) runtime: Handle,
    pub(crate) http: HttpSettings,
    /// The setting `flags.strict`.
    pub(crate) flags_strict: bool,
    pub(crate) prometheus: Registry,
    pub(crate) telemetry: Option<Arc<Telemetry>>,
    pub(crate) metrics: HttpMetrics,
    pub(crate) cluster: Option<Cluster>,
    pub(crate) features: Option<Features>,
    pub(crate) data_dir: std::path::PathBuf,
    pub(crate) activation_wait: Duration,
    pub(super) revision_wait: Duration,
    pub(crate) backups: Arc<Semaphore>,
    /// Files that operators transfer in pieces.
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) keys: KeyRing,
    pub(crate) watchers: Arc<Semaphore>,
    pub(crate) flag_streams: Arc<Semaphore>,
    pub(crate) staging: Semaphore,
    /// Permits to wait for the result of an experiment, and to compute one.
    pub(crate) result_requests: Semaphore,
    pub(crate) analyses: Arc<Semaphore>,
    pub(crate) draining: CancellationToken,
    pub(crate) ready: AtomicBool,
    /// Whether the node still serves, but drains soon.
    pub(super) is_stopping: AtomicBool,
    pub(super) console: OnceLock<Console>,
    /// The declarations of all routes.
    pub(super) routes: Vec<&'static Route>,
    /// Rejected admin requests.
    pub(crate) rejections: Arc<RecentRejections>,
    /// Token that stops the process, after a drain.
    pub(crate) stop: CancellationToken,
    /// Tasks that continue when the client disconnects.
    pub(crate) tasks: TaskTracker,
}

/// The state argument of handlers.
pub(crate) type SharedServices = axum::extract::State<Arc<Services>>;
