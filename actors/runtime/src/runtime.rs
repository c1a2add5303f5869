//! Start of the runtime. It builds the supervision tree that `ARCHITECTURE.md` shows.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use verdict_blobs::BlobStore;
use verdict_compiler::LastCompiled;
use verdict_config::definition::ListKey;
use verdict_config::settings::{MonitoringSettings, Settings, WindowsSettings};
use verdict_consensus::Log;
use verdict_inference::{
    BlobLoader, BreakerOptions, Inference, InferenceOptions, LaneOptions, ModelLoader,
};
use verdict_journal::{
    Archive, Journal, JournalHost, JournalOptions, JournalRecovery, JournalRole,
};
use verdict_rules::RuleLimits;
use verdict_supervision::admission::Gate;
use verdict_supervision::pool::{Pool, PoolOptions};
use verdict_supervision::spawn::Spawner;
use verdict_supervision::supervisor::{Supervisor, TreeEntry};
use verdict_time::BootInstant;
use verdict_window_counts::backfill::Backfill;
use verdict_window_counts::{Valkey, WindowCounts};

use crate::core::{CoreOptions, RuntimeCore, SharedCore};
use crate::error::StartError;
use crate::fitness::{Fitness, FitnessLimits};
use crate::handle::{Handle, apply_policy, backfill_child, retention_child};
use crate::journals::{Copying, KeptJournals};
use crate::monitoring::counts::Monitoring;
use crate::monitoring::metrics_reporter::MetricsReporter;
use crate::monitoring::monitor::{Monitor, Sources};
use crate::observation::Subscribers;
use crate::publisher::Publisher;
use crate::readiness::{ReadyPeers, Staging};
use crate::recording::Recording;
use crate::serving::Serving;
use crate::stale_check::StaleCheck;

/// Maximum cached states that were rebuilt for replay.
const REBUILT_STATES_MAX: u64 = 4;

/// Options of a runtime.
#[derive(Clone)]
pub struct RuntimeOptions {
    /// The node's short id, 1 to 65535. It is part of every decision id.
    pub node_id: u16,
    /// The node's region. Flags may be limited to regions.
    pub region: Option<String>,
    /// The state folder, in which `journal/` and `blobs/` are created.
    pub data_dir: PathBuf,
    /// The log of change sets. A drain drains it, but the caller that opened it must close it.
    pub log: Arc<dyn Log>,
    /// Rules workers; 0 means one per core.
    pub rules_workers: usize,
    /// Maximum requests that wait for a rules worker or run on one.
    pub rules_queue_max: usize,
    /// Limits of rule sets.
    pub rule_limits: RuleLimits,
    /// Options of inference. `threads` 0 means one per core for small models, and one per two cores
    /// for encoders.
    pub inference: InferenceOptions,
    /// Timeout of one model call.
    pub model_timeout: Duration,
    /// Whether calls of an overloaded model fail at once.
    pub refuse_overload: bool,
    /// The services that flows may ask.
    pub sources: std::collections::BTreeMap<String, verdict_config::settings::SourceSettings>,
    /// Options of the journal.
    pub journal: JournalOptions,
    /// The store for closed segments and backups; none if absent.
    pub archive: Option<verdict_store::Store>,
    /// Whether the node copies its journals to another member.
    pub copy: bool,
    /// Whether the response of a `durable` flow waits for the copy.
    pub wait_for_copy: bool,
    /// Settings of windows across nodes.
    pub windows: WindowsSettings,
    /// Settings of monitoring.
    pub monitoring: MonitoringSettings,
    /// Maximum time that a request waits for a revision that is not served yet.
    pub revision_wait: Duration,
    /// Time without contact to the cluster after which responses are marked stale.
    pub stale_after: Duration,
    /// The limits beyond which the node leaves the service.
    pub fitness: FitnessLimits,
    /// Maximum items of a batch that are decided concurrently.
    pub batch_concurrency: usize,
    /// Source of models; the state folder's blob store if absent.
    pub loader: Option<Arc<dyn ModelLoader>>,
    /// The last compiled state, shared with the log's validator.
    pub compiled: LastCompiled,
    /// Whether the cluster is a drill, which runs without its Valkey on purpose.
    pub is_drill: bool,
    /// The blob store; the one in the state folder if absent.
    pub blobs: Option<BlobStore>,
    /// Interface to other nodes, which prepare a model before it is activated; none if absent.
    pub peers: Option<Arc<dyn ReadyPeers>>,
    /// Timeout for other nodes to load what a change activates.
    pub activation_wait: Duration,
    /// Nodes that must have a large value before a change names it.
    pub blob_replicas: usize,
}

impl std::fmt::Debug for RuntimeOptions {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("RuntimeOptions")
            .field("node_id", &self.node_id)
            .field("data_dir", &self.data_dir)
            .finish_non_exhaustive()
    }
}

impl RuntimeOptions {
    /// Creates default options for a state folder and a log.
    pub fn new(data_dir: impl Into<PathBuf>, log: Arc<dyn Log>) -> Self {
        Self::from_settings(data_dir, log, &Settings::default())
    }

    /// Creates options from an operator's settings.
    pub fn from_settings(
        data_dir: impl Into<PathBuf>,
        log: Arc<dyn Log>,
        settings: &Settings,
    ) -> Self {
        let (inference, journal, data_dir) =
            (&settings.inference, &settings.journal, data_dir.into());
        let bytes_max = match journal.retention_bytes {
            0 => verdict_journal::default_bytes_max(&data_dir.join("journal")),
            bytes => bytes,
        };
        Self {
            node_id: settings.node.id,
            region: Some(settings.node.region.clone()).filter(|region| !region.is_empty()),
            data_dir,
            log,
            rules_workers: settings.rules.workers,
            rules_queue_max: settings.rules.queue_max,
            rule_limits: RuleLimits {
                cost_units_max: settings.rules.cost_units_max,
                ..RuleLimits::default()
            },
            inference: InferenceOptions {
                small: LaneOptions {
                    threads: inference.threads,
                    queue_cost_max: inference.queue_max as u64,
                    batch_cost_max: inference.batch_rows_max as u64,
                },
                encoder: LaneOptions {
                    threads: inference.encoder_threads,
                    queue_cost_max: inference.encoder_queue_tokens_max,
                    batch_cost_max: inference.encoder_batch_tokens_max,
                },
                gpu: LaneOptions {
                    threads: inference.gpu_threads,
                    queue_cost_max: inference.gpu_queue_tokens_max,
                    batch_cost_max: inference.gpu_batch_tokens_max,
                },
                cache_results_max: inference.cache_entries_max,
                resident_bytes_max: inference.models_bytes_max,
                breaker: BreakerOptions {
                    failures_max: inference.breaker_failures,
                    open_for: Duration::from_millis(inference.breaker_pause_ms),
                },
            },
            model_timeout: Duration::from_millis(inference.timeout_ms),
            sources: settings.sources.clone(),
            refuse_overload: inference.refuse_overload,
            journal: JournalOptions {
                segment_bytes: journal.segment_bytes,
                segment_ms_max: Some(journal.segment_seconds.saturating_mul(1_000)),
                bytes_max,
                days_max: journal.retention_days,
                sync_ms_max: journal.sync_interval_ms,
                request_hours: journal.request_id_hours,
                window_series_max: journal.window_keys_max,
                window_bytes_max: journal.window_bytes_max,
                window_requests_max: settings.windows.request_ids_max,
                ..JournalOptions::default()
            },
            archive: None,
            copy: journal.copy,
            wait_for_copy: journal.wait_for_copy,
            windows: settings.windows.clone(),
            monitoring: settings.monitoring.clone(),
            revision_wait: Duration::from_secs(5),
            stale_after: Duration::from_millis(settings.cluster.stale_after_ms),
            fitness: FitnessLimits {
                clock_skew: Duration::from_secs(settings.cluster.clock_skew_s),
                // Records wait for the interval before their sync begins.
                disk_stall: Duration::from_secs(settings.cluster.disk_stall_s)
                    + Duration::from_millis(journal.sync_interval_ms),
            },
            batch_concurrency: 64,
            loader: None,
            compiled: LastCompiled::default(),
            is_drill: false,
            blobs: None,
            peers: None,
            blob_replicas: settings.cluster.blob_replicas,
            activation_wait: Duration::from_millis(settings.cluster.activation_wait_ms),
        }
    }
}

/// Entry point that starts a node's runtime.
#[derive(Debug)]
pub struct Runtime;

impl Runtime {
    /// Returns the faults in the settings of sources and Valkey that would stop a start. It reads
    /// their files, and opens no connection.
    #[must_use]
    pub fn check_settings(settings: &verdict_config::settings::Settings) -> verdict_config::Faults {
        let of_sources = crate::sources::Sources::new(&settings.sources).err();
        let of_valkey = Valkey::check_settings(&settings.windows).err();
        of_sources.into_iter().chain(of_valkey).collect()
    }

    /// Opens the journal and the blob store, compiles the catalogue and starts the tree. Returns
    /// when the node can decide.
    ///
    /// # Errors
    /// [`StartError`]. Nothing is left running.
    pub async fn start(options: RuntimeOptions) -> Result<(Handle, StartReport), StartError> {
        let spawner = Spawner::default();
        let preparing = spawner.spawn_blocking("start", move || prepare(options)).await;
        let prepared = match preparing {
            Ok(prepared) => prepared?,
            Err(_) => {
                return Err(StartError::Tree(
                    "a fault of the program ended the start: report the lines before".to_owned(),
                ));
            }
        };
        let Prepared { options, journals, recovery, blobs, inference, serving, backfill, monitor } =
            prepared;
        let sources = crate::sources::Sources::new(&options.sources);
        let sources = sources.map_err(|fault| StartError::Setting(Box::new(fault)))?;
        let journal = journals.own.clone();
        let journals = Arc::new(journals);
        let is_alone = options.log.members().members.len() <= 1;
        let windows = WindowCounts::new(
            options.node_id.into(),
            is_alone,
            Arc::clone(&backfill),
            Arc::clone(&journals) as _,
            spawner.clone(),
        );
        let windows = windows.map_err(|fault| StartError::Setting(Box::new(fault)))?;
        let valkey = windows.valkey.clone();
        let rules = Pool::new(PoolOptions {
            name: "rules",
            workers: workers_or_cores(options.rules_workers),
            jobs_max: options.rules_queue_max.max(1),
        });
        let staging = Staging::default();
        let publisher = Publisher {
            staging: staging.clone(),
            log: Arc::clone(&options.log),
            serving: serving.clone(),
            inference: inference.clone(),
            blobs: blobs.clone(),
            backfill: Arc::clone(&backfill),
            exact: Arc::clone(&windows.exact),
            recording: Recording { journal: journal.clone() },
            node_id: options.node_id.into(),
            region: options.region.clone().unwrap_or_default(),
            limits: options.rule_limits,
            compiled: options.compiled.clone(),
            catalogue: options.log.watch(),
        };
        let tree = TreeEntry::new("root", "supervisor");
        let reporter = MetricsReporter {
            journal: journal.clone(),
            log: Arc::clone(&options.log),
            tree: Arc::clone(&tree),
            warned: None,
        };
        let mut children = vec![
            rules.branch(),
            inference.branch(),
            publisher.child(),
            publisher.overlays_child(),
            reporter.child(),
        ];
        children.extend(options.monitoring.enabled.then(|| monitor.child()));
        children.extend(valkey.as_ref().map(|valkey| valkey.child()));
        let root =
            Supervisor::start_root(Arc::clone(&tree), children).await.map_err(StartError::Tree)?;
        let shared = SharedCore {
            sources,
            changed_entries: Default::default(),
            is_drill: options.is_drill,
            limits: Default::default(),
            journals,
            copying: Copying::new(options.copy, options.wait_for_copy),
            is_misplaced: false.into(),
            windows,
            first_decisions: Default::default(),
            options: CoreOptions {
                node_id: options.node_id,
                region: options.region,
                limits: options.rule_limits,
                model_timeout: options.model_timeout,
                refuse_overload: options.refuse_overload,
                breaker: options.inference.breaker,
                revision_wait: options.revision_wait,
                stale_after: options.stale_after,
                fitness: options.fitness,
                batch_concurrency: options.batch_concurrency.clamp(1, 1_024),
                activation_wait: options.activation_wait,
                blob_replicas: options.blob_replicas.max(1),
                store: options.archive,
            },
            staging,
            shadow: Arc::default(),
            trips: tokio::sync::watch::Sender::new(0),
            peers: options.peers,
            serving,
            rules,
            inference,
            log: options.log,
            blobs,
            gate: Gate::default(),
            fitness: Fitness::default(),
            monitoring: Monitoring::default(),
            monitor,
            subscribers: Subscribers::default(),
            spawner,
            tallies: crate::rollouts::tallies::Tallies::default(),
            wanted_reviews: crate::rollouts::wanted_reviews::WantedReviews::default(),
            rebuilt: moka::sync::Cache::new(REBUILT_STATES_MAX),
            tree,
            root,
            job_states: parking_lot::Mutex::default(),
            stale: StaleCheck::default(),
            started: BootInstant::now(),
        };
        let core =
            Arc::new(RuntimeCore { recording: Recording { journal }, shared: Arc::new(shared) });
        let first = Arc::clone(&core);
        let _ = core.spawner.spawn_blocking("retention", move || apply_policy(&first)).await;
        // A slow model in shadow leaves half of the cores to the champion.
        let workers = (workers_or_cores(options.inference.small.threads) / 2).max(1);
        let shadow = crate::decide::shadow_child(&core, workers);
        let (filler, retention) = (backfill_child(&core), retention_child(&core));
        let handle = Handle::new(core);
        // The supervisor retries a start that fails.
        drop(handle.supervise(shadow).await);
        drop(handle.supervise(filler).await);
        drop(handle.supervise(retention).await);
        backfill.wait_for_own_parts().await;
        if let Some(valkey) = valkey {
            valkey.wait_for_start().await;
        }
        Ok((handle, StartReport { journal: recovery }))
    }
}

/// Report about a start.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct StartReport {
    /// Report about opening the journal.
    pub journal: JournalRecovery,
}

struct Prepared {
    options: RuntimeOptions,
    journals: KeptJournals,
    recovery: JournalRecovery,
    blobs: BlobStore,
    inference: Inference,
    serving: Serving,
    backfill: Arc<Backfill>,
    monitor: Arc<Monitor>,
}

/// Runs the blocking part of a start.
fn prepare(options: RuntimeOptions) -> Result<Prepared, StartError> {
    let blobs = match &options.blobs {
        Some(blobs) => blobs.clone(),
        None => BlobStore::open(options.data_dir.join("blobs"))?,
    };
    let (journals, recovery) = open_journals(&options)?;
    let journal = journals.own.clone();
    let loader = match &options.loader {
        Some(loader) => Arc::clone(loader),
        None => Arc::new(BlobLoader::new(blobs.clone())),
    };
    let mut inference = options.inference.clone();
    inference.small.threads = workers_or_cores(inference.small.threads);
    if inference.encoder.threads == 0 {
        // The other cores stay free for rules and small models.
        inference.encoder.threads = (workers_or_cores(0) / 2).max(1);
    }
    let inference = Inference::new(inference, loader);
    let catalogue = options.log.catalogue();
    let serving = Publisher::first_state(
        &catalogue,
        &inference,
        &blobs,
        RuleLimits { list_key: ListKey::new(options.log.unit_key()), ..options.rule_limits },
        &options.compiled,
    )
    .map_err(StartError::Catalogue)?;
    let inherited = journals.owned().split_off(1);
    let backfill = Arc::new(Backfill::open(
        journal.clone(),
        inherited,
        &recovery,
        options.windows.clone(),
        &serving.state(),
    ));
    Recording { journal: journal.clone() }.store_first_flows(&serving.state());
    let sources = Sources {
        node_id: options.node_id,
        serving: serving.clone(),
        recording: Recording { journal: journal.clone() },
        log: Arc::clone(&options.log),
    };
    let monitor = Monitor::open(&options.data_dir.join("monitoring"), &options.monitoring, sources);
    Ok(Prepared { options, journals, recovery, blobs, inference, serving, backfill, monitor })
}

fn open_journals(options: &RuntimeOptions) -> Result<(KeptJournals, JournalRecovery), StartError> {
    let log = Arc::clone(&options.log);
    let host = JournalHost {
        node: options.node_id,
        role: JournalRole::Own,
        clock: Arc::new(verdict_supervision::clock::now),
        may_expire: Arc::new(move || log.trusts_clock()),
        archive: options.archive.clone().map(|store| Arc::new(store) as Arc<dyn Archive>),
    };
    let (folder, limits) = (options.data_dir.clone(), options.journal.clone());
    let own = Journal::open_for(&folder.join("journal"), limits.clone(), host.clone());
    own.and_then(|(own, recovery)| Ok((KeptJournals::open(own, folder, (limits, host))?, recovery)))
        .map_err(|error| StartError::Journal { code: error.code(), detail: error.to_string() })
}

fn workers_or_cores(number: usize) -> usize {
    match number {
        0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        number => number,
    }
}
