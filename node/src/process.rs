//! The life cycle of a node process: from settings to a served address, and shutdown.
//!
//! ```text
//! settings -> bind -> log and peers -> runtime (state folder) -> catch up
//!          -> synchronise the catalogue folder -> ready
//!          -> SIGTERM, SIGINT -> drain the server -> flush records -> end
//!          -> a full disk has room again -> drain -> run the program again
//! ```

mod checks;
mod events;
mod folder;
mod key_files;
mod restart;
mod room;
mod runtime;
mod signals;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use verdict_actors::Handle;
use verdict_actors::readiness::ReadyPeers;
use verdict_blobs::BlobSource;
use verdict_cluster::blobs::ClusterBlobs;
use verdict_cluster::catch_up::catch_up;
use verdict_cluster::keys::{CatalogueKeys, KeyEntry, KeyRing};
use verdict_cluster::membership::clones;
use verdict_cluster::membership::enrolment::{self, FirstOperator};
use verdict_cluster::membership::forming::{check_for_split, keep_checking_for_split};
use verdict_cluster::service::ClusterService;
use verdict_cluster::start::{self, OpenedNode, StartError, Waiting};
use verdict_cluster::windows::exact;
use verdict_cluster::windows::exchange::{announce_stop, wait_for_windows};
use verdict_cluster::{Agent, Cluster};
use verdict_config::settings::Settings;
use verdict_consensus::Log;
use verdict_people::Provider;
use verdict_records::losses::mark_windows_at_start;
use verdict_records::outbox::fetch_erasures;
use verdict_server::admin::{self, AdminParts};
use verdict_server::features::Features;
use verdict_server::http::console::Console;
use verdict_server::http::{Gateway, GatewayOptions, REVISION_WAIT_MAX};
use verdict_server::listener::tls::HttpCertificate;
use verdict_server::listener::{Server, ServerOptions};
use verdict_server::metrics;
use verdict_server::metrics::process::list_client_certificates;
use verdict_server::rejections::RecentRejections;
use verdict_server::telemetry::Telemetry;
use verdict_supervision::spawn;
use verdict_supervision::supervisor::ChildSpec;

use crate::demo::live::LiveDemo;
use crate::features;
use crate::folder_sync::FolderKey;

pub use crate::node_error::NodeError;
pub use checks::check_settings;
pub use events::NodeEvent;
pub use key_files::key_file;
pub use runtime::{RuntimeParts, open_blobs, start_runtime};

use events::{EventHandler, ready_event};
use folder::CatalogueFolder;
use key_files::{key_ring, local_key, read_folder_key};
use restart::{Restart, RunningNode};
use signals::watch_signals;

/// Time for which the server still accepts connections after a stop.
const DRAIN_GRACE: Duration = Duration::from_millis(200);

/// Open files that HTTP connections leave to the journal, the log, models, members and operators.
const FILES_RESERVED: u64 = 512;

/// Options for starting a node.
pub struct NodeStart {
    /// Validated settings.
    pub settings: Settings,
    /// Keys in addition to those in the settings.
    pub keys: Vec<KeyEntry>,
    /// The API key of the catalogue folder, unless the settings name a key file.
    pub folder_key: Option<String>,
    /// Whether the node founds a cluster even where it has signs of an earlier one.
    pub is_development: bool,
    /// The console.
    pub console: Console,
    /// The generator of `dev --live`.
    pub live: Option<LiveDemo>,
}

/// The threads for blocking work, as tokio has them by default.
const BLOCKING_THREADS: usize = 512;

/// The time after which an idle blocking thread ends, and returns its heap. Tokio gives work to these
/// threads in turn, so with its default of ten seconds the duties keep dozens of them alive.
const THREAD_IDLE_MAX: Duration = Duration::from_secs(1);

/// Runs a node until it receives a stop signal.
///
/// # Errors
/// The reason that the node does not start.
pub fn run(
    mut start: NodeStart,
    on_event: impl Fn(NodeEvent) + Send + Sync + 'static,
) -> Result<(), NodeError> {
    let on_event = runtime::adapt_to_platform(&mut start.settings, on_event);
    // Before any migration of the state folder, so that the previous release still opens it.
    verdict_records::backups::wrapping::check_settings(&start.settings)
        .map_err(|fault| NodeError::Settings(vec![fault]))?;
    checks::select_device(&start.settings).map_err(|fault| NodeError::Settings(vec![fault]))?;
    runtime::trim_journal(&start.settings)?;
    let restart = Restart::prepare(&mut start.settings);

    // Each call of a source takes a thread. Services that hang must leave those of the disk free.
    let calls_max: usize = start.settings.sources.values().map(|source| source.calls_max).sum();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .max_blocking_threads(BLOCKING_THREADS + calls_max)
        .enable_all()
        .thread_name("verdict-http")
        .thread_keep_alive(THREAD_IDLE_MAX)
        .build()
        .map_err(|error| NodeError::Process(error.to_string()))?;

    let (on_running, running) = oneshot::channel();
    let serving = Box::pin(serve(start, Arc::new(on_event), on_running));
    let ended = runtime.block_on(restart.watch(serving, running));
    runtime.shutdown_timeout(Duration::from_secs(1));
    ended
}

/// A node that is a member of its cluster and can decide.
struct Member {
    cluster: Cluster,
    features: Features,
    runtime: Handle,
    /// Cancelled when the node leaves the cluster. Peers are served until then, because the drain
    /// itself may need them.
    leave: CancellationToken,
}

async fn serve(
    start: NodeStart,
    on_event: EventHandler,
    on_running: oneshot::Sender<RunningNode>,
) -> Result<(), NodeError> {
    let NodeStart { settings, mut keys, folder_key, is_development, console, live } = start;
    keys.extend(local_key(&settings, &keys)?);
    let folder_key = read_folder_key(&settings, folder_key)?;
    let prometheus = metrics::install().map_err(NodeError::Process)?;
    let keys = key_ring(&settings, keys)?;
    let certificate = HttpCertificate::open(&settings.http)?;
    let server = bind(&settings, certificate.clone()).await?;
    let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
    watch_signals(&tasks, &stop, server.stop_notice(), certificate.clone(), Arc::clone(&on_event))?;
    let operators = admin::bind(&settings, server.address()).await?;
    let admin_address = operators.as_ref().and_then(|listener| listener.local_addr().ok());
    let addresses = (server.address(), admin_address);
    let mut waiting = Waiting { obstacle: server.obstacle().clone(), store: None };
    if !is_development {
        waiting.store = checks::ask_store(&settings)?;
        server.accept_during(start::require_no_other_cluster(&settings, server.address())).await?;
    }
    let joining = join_cluster(&settings, addresses, &keys, &tasks, &stop, &waiting);
    let Some(member) = server.accept_during(joining).await? else { return Ok(()) };
    let Member { cluster, features, runtime, .. } = &member;
    let running =
        RunningNode { runtime: runtime.clone(), features: features.clone(), stop: stop.clone() };
    drop(on_running.send(running));
    if let Some(certificate) = certificate {
        supervise(runtime, certificate.child()).await?;
    }

    let agreed = CatalogueKeys::new(runtime.log().watch());
    let folder_key = FolderKey::new(keys.clone().with_catalogue(agreed), folder_key);
    let rejections = Arc::new(RecentRejections::default());
    let telemetry = start_telemetry(&settings, &member, &prometheus).await?;
    let gateway = Arc::new(Gateway::new(GatewayOptions {
        routes: verdict_server::http::route_table(),
        runtime: runtime.clone(),
        http: settings.http.clone(),
        memory_bytes: settings.node.memory_bytes,
        flags_strict: settings.flags.strict,
        client_certificates: list_client_certificates(&settings),
        keys,
        prometheus,
        telemetry: telemetry.clone(),
        cluster: Some(cluster.clone()),
        features: Some(member.features.clone()),
        data_dir: PathBuf::from(&settings.node.data_dir),
        rejections: Arc::clone(&rejections),
        stop: stop.clone(),
        tasks: tasks.clone(),
        activation_wait: Duration::from_millis(settings.cluster.activation_wait_ms),
        revision_wait: REVISION_WAIT_MAX,
    }));
    // A clone reaches no leader, and would only wait for one.
    let is_clone = member.leave.is_cancelled();
    let folder = CatalogueFolder::from_settings(&settings, runtime, folder_key);
    if let Some(folder) = folder.filter(|_| !is_clone) {
        tokio::select! {
            biased;
            watching = server.accept_during(folder.synchronise(stop.clone(), &on_event)) => {
                supervise(runtime, watching?).await?;
            }
            () = stop.cancelled() => {}
        }
    }
    let operators = match operators {
        Some(listener) => {
            let parts = AdminParts { runtime, cluster, gateway: &gateway, rejections: &rejections };
            Some(admin::start(parts, listener).await?)
        }
        None => None,
    };
    if !is_clone {
        server.accept_during(enrol_first_operator(&settings, &member)).await?;
        server.accept_during(exact::take_homes(runtime)).await;
    }

    let copying = Box::pin(member.features.records.wait_as_replacement(runtime, server.obstacle()));
    server.accept_during(stop.run_until_cancelled(copying)).await;
    gateway.set_console(console);
    if let Some(live) = live {
        supervise(runtime, live.child(runtime.clone())).await?;
    }
    gateway.set_ready();
    on_event(ready_event(runtime, server.address(), !settings.http.tls_certificate.is_empty()));
    serve_requests(server, &gateway, runtime, &stop).await;
    if let Some(operators) = operators {
        operators.stop().await;
    }
    shut_down(&settings, &member, &tasks, telemetry).await
}

/// Serves HTTP until the node stops, and moves the homes of exact windows during the drain.
async fn serve_requests(
    server: Server,
    gateway: &Arc<Gateway>,
    runtime: &Handle,
    stop: &CancellationToken,
) {
    let serving = async {
        let is_in_time = server.run(Arc::clone(gateway), stop.clone()).await;
        stop.cancel();
        is_in_time
    };
    let moving = async {
        stop.cancelled().await;
        exact::move_homes(runtime).await;
    };
    if !tokio::join!(serving, moving).0 {
        tracing::warn!(
            "requests were still running at the end of node.drain_timeout_ms and were cut off"
        );
    }
}

/// Leaves the cluster and flushes what the node holds, after its last request.
async fn shut_down(
    settings: &Settings,
    member: &Member,
    tasks: &TaskTracker,
    telemetry: Option<Arc<Telemetry>>,
) -> Result<(), NodeError> {
    let Member { cluster, features, runtime, leave } = member;
    exact::leave_homes(runtime).await;
    announce_stop(cluster, runtime).await;
    features.experiments.deliver_last_events(runtime).await;
    cluster.step_down().await;
    features.records.wait_for_copies(runtime).await;
    features.records.show_last_ends(runtime).await;
    leave.cancel();
    tasks.close();
    let wait = Duration::from_millis(settings.node.drain_timeout_ms);
    let _ = tokio::time::timeout(wait, tasks.wait()).await;
    if !runtime.drain(wait).await {
        return Err(NodeError::Process("the journal was not flushed in time".to_owned()));
    }
    if let Some(telemetry) = telemetry {
        telemetry.flush().await;
    }
    let running = spawn::wait_for_all(wait).await;
    if running > 0 {
        tracing::warn!(running, "tasks were still running at the end of node.drain_timeout_ms");
    }
    tracing::info!("stopped");
    Ok(())
}

/// Opens the log, joins or creates the cluster, starts the supervision tree with the duties of a
/// member, and catches up. `addresses` are those of HTTP and of the admin port. Returns `None` if
/// the node is stopped before its log is open.
async fn join_cluster(
    settings: &Settings,
    addresses: (std::net::SocketAddr, Option<std::net::SocketAddr>),
    keys: &KeyRing,
    tasks: &TaskTracker,
    stop: &CancellationToken,
    waiting: &Waiting,
) -> Result<Option<Member>, NodeError> {
    // Wrong settings must not use up a token.
    let provider = Provider::open(&settings.sign_on).map_err(|it| start::settings_error(&it))?;
    let (blobs, opened) = loop {
        let blobs = open_blobs(settings)?;
        // The next start continues an interrupted join.
        let opening = start::open(settings, addresses.0, addresses.1, &blobs, keys, waiting);
        match stop.run_until_cancelled(opening).await {
            None => return Ok(None),
            Some(Err(StartError::Restored)) => tracing::info!("the state folder was restored"),
            Some(opened) => break (blobs, opened?),
        }
    };
    let OpenedNode { cluster, listener, joined, compiled } = opened;
    let settings = &verdict_cluster::drill::effective_settings(settings, &cluster.cluster_id());
    let features = features::open(&cluster, provider, settings).await?;
    let log: Arc<dyn Log> = Arc::clone(cluster.log()) as Arc<dyn Log>;
    let cluster_blobs =
        Arc::new(ClusterBlobs::new(cluster.clone(), tokio::runtime::Handle::current()));
    blobs.set_source(Arc::clone(&cluster_blobs) as Arc<dyn BlobSource>);
    let peers: Option<Arc<dyn ReadyPeers>> = Some(cluster_blobs);
    let is_drill = verdict_cluster::drill::is_drill(&cluster.cluster_id());
    let parts = RuntimeParts { log, blobs, peers, compiled, is_drill };
    let runtime = start_runtime(settings, parts, cluster.node_id()).await?;
    features.experiments.provide_results(&runtime);
    let leave = CancellationToken::new();
    let registry = features::registry(&cluster, &features);
    let agent = Agent::new(cluster.clone(), runtime.clone(), leave.clone());
    let duties = registry.branch(&agent);
    if let Some(listener) = listener {
        let service =
            ClusterService::new(cluster.clone(), registry, runtime.clone(), tasks.clone());
        let (service, threads) = (Arc::new(service), cluster.log().threads());
        supervise(&runtime, listener.child(service, threads, leave.clone())).await?;
    }
    let is_original = clones::check_at_start(&agent).await;
    supervise(&runtime, repeat("clone_check", &agent, clones::keep_checking)).await?;
    if !is_original {
        return Ok(Some(Member { cluster, features, runtime, leave }));
    }
    supervise(&runtime, duties).await?;
    // A node that has just joined has seen its peers, and does not know its own cluster yet.
    let checking = async { joined || check_for_split(&agent).await };
    tokio::join!(catch_up(&cluster, &runtime, joined, stop), checking);
    stop.run_until_cancelled(cluster.wait_until_formed(&waiting.obstacle)).await;
    supervise(&runtime, repeat("split_check", &agent, keep_checking_for_split)).await?;
    if joined {
        // A node that has just joined has made no decisions, so it has nothing to erase.
        cluster.allow_reads();
    } else {
        fetch_erasures(&features.records, &runtime).await;
    }
    wait_for_windows(&cluster, &runtime, stop).await;
    mark_windows_at_start(&features.records, &runtime).await;
    verdict_cluster::fitness::check_at_start(&cluster, &runtime).await;
    Ok(Some(Member { cluster, features, runtime, leave }))
}

/// Returns a child that, unlike a duty, goes on when a clone leaves its cluster.
fn repeat<T>(name: &'static str, agent: &Agent, work: fn(Agent) -> T) -> ChildSpec
where
    T: Future<Output = ()> + Send + 'static,
{
    let agent = agent.clone();
    ChildSpec::background(name, move || work(agent.clone()))
}

/// Adds a child to the root of the supervision tree.
async fn supervise(runtime: &Handle, child: ChildSpec) -> Result<(), NodeError> {
    let added = runtime.supervise(child).await;
    added.map_err(|error| NodeError::Process(error.to_string()))
}

/// Enrols the first operator, if the settings name a file for the key, and keeps the file current.
async fn enrol_first_operator(settings: &Settings, member: &Member) -> Result<(), NodeError> {
    let first = FirstOperator::open(&settings.admin).map_err(|it| NodeError::Settings(vec![it]))?;
    let (cluster, Some(first)) = (member.cluster.clone(), first) else { return Ok(()) };
    let is_due = enrolment::enrol_first(&cluster, &first).await;
    let following = ChildSpec::background("first_operator", move || {
        enrolment::follow_first_operator(cluster.clone(), first.clone(), is_due)
    });
    supervise(&member.runtime, following).await
}

/// Starts the export of traces and metrics, if the settings name a collector.
async fn start_telemetry(
    settings: &Settings,
    member: &Member,
    prometheus: &metrics::Registry,
) -> Result<Option<Arc<Telemetry>>, NodeError> {
    let Member { cluster, runtime, .. } = member;
    let telemetry = Telemetry::new(&settings.telemetry, cluster, runtime, prometheus)
        .map_err(|fault| NodeError::Settings(vec![fault]))?;
    if let Some(telemetry) = &telemetry {
        supervise(runtime, Arc::clone(telemetry).child()).await?;
    }
    Ok(telemetry)
}

/// Raises the process's limit of open files, and returns how many connections fit below it.
fn connections_max(wanted: usize) -> usize {
    // Some systems report no hard limit, and refuse a soft one that large.
    let raised = rlimit::increase_nofile_limit((wanted as u64).saturating_add(1 << 16));
    let files = raised.or_else(|_| rlimit::Resource::NOFILE.get_soft()).unwrap_or(u64::MAX);
    let fitting = usize::try_from(files - FILES_RESERVED.min(files / 2)).unwrap_or(usize::MAX);
    if fitting < wanted {
        tracing::warn!(
            files,
            connections = fitting,
            "the limit of open files allows fewer connections than http.connections_max: raise it"
        );
    }
    wanted.min(fitting)
}

async fn bind(
    settings: &Settings,
    certificate: Option<Arc<HttpCertificate>>,
) -> Result<Server, NodeError> {
    let http = &settings.http;
    let options = ServerOptions {
        address: http.address,
        connections_max: connections_max(http.connections_max),
        header_read: Duration::from_millis(http.header_read_timeout_ms),
        idle: Duration::from_millis(http.idle_timeout_ms),
        drain_delay: Duration::from_millis(settings.node.drain_delay_ms),
        drain_grace: DRAIN_GRACE,
        drain_wait: Duration::from_millis(settings.node.drain_timeout_ms),
    };
    Ok(Server::bind(options, certificate).await?)
}
