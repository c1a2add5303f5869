//! Start of the cluster part of a node: from a state folder to an open log and a bound listener.

mod checks;
mod earlier_cluster;
mod new_node;

pub use checks::{check_settings, require_no_other_cluster};
pub use earlier_cluster::HasBackups;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use verdict_actors::outbox::{Outbox, OutboxLimits};
use verdict_blobs::BlobStore;
use verdict_compiler::{CompilingValidator, LastCompiled};
use verdict_config::model::sha256_hex;
use verdict_config::settings::{NetworkProfile, Settings};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::peers::{
    PeerClients, PeerClientsOptions, PeerIdentity, PeerListener, PeerServerOptions, PeerService,
    SharedPeerIdentity, StoredIdentity,
};
use verdict_consensus::{
    Catalogue, FolderIdentity, FolderStart, LogError, NodeAttributes, PeerTransport, ProofCheck,
    RaftLog, RaftLogOptions, Seed, check_state_folder, create_raft_folder, migrate_state_folder,
};
use verdict_supervision::spawn::{self, panic_text};
use verdict_supervision::supervisor::{ChildSpec, RestartPolicy, TreeEntry};

use tokio_util::sync::CancellationToken;

use verdict_rules::RuleLimits;

use crate::alerts::Alerts;
use crate::audit_store::AuditStore;
use crate::cluster::ClusterParts;
use crate::drill;
use crate::keys::KeyRing;
use crate::membership::forming::{Obstacle, find_place};
use crate::membership::greeting::Peers;
use crate::membership::join;
use crate::membership::presence::{GuardedTransport, Presence};
use crate::membership::provided_certificates::ProvidedCertificatePaths;
use crate::proof::ForwardedRequestAuthoriser;
use crate::{Cluster, ClusterError};

use new_node::NewNode;

/// Time for which a member waits for the names of `cluster.peers`. Then it keeps its last address.
const PLACE_WAIT: Duration = Duration::from_secs(10);
/// Assumed round-trip time of the network profile `wan`.
const WAN_ROUND_TRIP: Duration = Duration::from_millis(150);

/// Reason that the cluster part of a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address for peers cannot be used.
    #[error("{address} cannot be listened on: {source}")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The setting with the address.
        setting: &'static str,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The state folder, a certificate or the cluster is the reason.
    #[error("{code} {message}")]
    State {
        /// The stable code.
        code: Code,
        /// Description of the error.
        message: String,
    },
    /// An error of the process itself.
    #[error("{0}")]
    Process(String),
    /// `verdict restore` has filled the state folder while the node waited.
    #[error("the state folder has changed while the node waited: start the node again")]
    Restored,
}

/// What a node needs while it waits for its cluster.
#[derive(Default)]
pub struct Waiting {
    /// Where it shows the cause.
    pub obstacle: Obstacle,
    /// Its store. It founds no cluster while that has backups or fails.
    pub store: Option<HasBackups>,
}

/// An opened node of a cluster whose peer listener does not run yet.
pub struct OpenedNode {
    /// The cluster handle of the node.
    pub cluster: Cluster,
    /// The peer listener, or `None` if the address is in use and no other node needs it.
    pub listener: Option<BoundPeerListener>,
    /// Whether the node has just joined and has no catalogue yet.
    pub joined: bool,
    /// The last state compiled by the leader's validator.
    pub compiled: LastCompiled,
}

/// A bound peer address that is not served yet.
pub struct BoundPeerListener {
    listener: std::net::TcpListener,
    identity: SharedPeerIdentity,
    greeting: Option<Arc<PeerIdentity>>,
}

impl BoundPeerListener {
    /// Returns the child of the supervision tree that serves peers until `leave` is cancelled.
    ///
    /// It runs on the threads of the consensus layer, if there are any. Otherwise decisions that
    /// keep every core busy could cost a leader its leadership.
    pub fn child(
        self,
        service: Arc<dyn PeerService>,
        threads: Option<tokio::runtime::Handle>,
        leave: CancellationToken,
    ) -> ChildSpec {
        let entry = TreeEntry::new("peers", "service");
        ChildSpec::task(entry, RestartPolicy::branch(), move |stop| {
            let listener = self.listener.try_clone();
            let (identity, service) = (self.identity.clone(), Arc::clone(&service));
            let (ending, threads) = (leave.child_token(), threads.clone());
            let greeting = self.greeting.clone();
            let end = ending.clone().drop_guard();
            let serving = async move {
                let listener = tokio::net::TcpListener::from_std(listener?)?;
                let options = PeerServerOptions::default();
                let listener = PeerListener::new(listener, identity, options);
                listener.with_greeting(greeting).serve(service, ending).await;
                Ok::<_, std::io::Error>(())
            };
            async move {
                let _end = end;
                let served = async {
                    match threads {
                        Some(threads) => threads.spawn(serving).await.unwrap_or_else(|error| {
                            Err(std::io::Error::other(panic_text_of(error)))
                        }),
                        None => serving.await,
                    }
                };
                tokio::select! {
                    served = served => served.map_err(|error| error.to_string()),
                    () = stop.cancelled() => Ok(()),
                }
            }
        })
    }
}

fn panic_text_of(error: tokio::task::JoinError) -> String {
    match error.try_into_panic() {
        Ok(panic) => panic_text(&*panic),
        Err(cancelled) => cancelled.to_string(),
    }
}

/// Opens the log of a state folder. Without an identity, the node first joins a cluster or creates
/// its own.
///
/// # Errors
/// The folder is corrupted, newer than the program or in use; the cluster rejects the node; the
/// address cannot be used.
pub async fn open(
    settings: &Settings,
    http: SocketAddr,
    admin: Option<SocketAddr>,
    blobs: &BlobStore,
    keys: &KeyRing,
    waiting: &Waiting,
) -> Result<OpenedNode, StartError> {
    let (obstacle, store) = (&waiting.obstacle, waiting.store.as_ref());
    let data_dir = PathBuf::from(&settings.node.data_dir);
    check_state_folder(&data_dir).map_err(|error| log_error(&error))?;
    checks::check_secrets(settings).first().map_or(Ok(()), |it| Err(settings_error(it)))?;
    let folder = data_dir.join("identity");
    let listener = bind(settings, http);
    let bound = listener.as_ref().ok().and_then(|listener| listener.local_addr().ok());
    let mut alerts = open_alerts(settings).await?;
    let mut attributes = attributes(settings, http, bound, admin);
    let files = ProvidedCertificatePaths::from_settings(&settings.cluster);
    let provided =
        files.as_ref().map(|files| files.load(verdict_supervision::clock::now())).transpose();
    let provided = provided.map_err(|error| cluster_error(&error))?;
    let stored_identity = StoredIdentity::load(&folder).map_err(|error| log_error(&error))?;
    let last_run = last_run_time(&data_dir);
    migrate_state_folder(&data_dir).map_err(|error| log_error(&error))?;
    let has_run = stored_identity.as_ref().is_some_and(|stored_identity| stored_identity.complete);
    let stored_identity = stored_identity.filter(|stored_identity| stored_identity.node_id != 0);
    if stored_identity.is_some() {
        checks::prepare_journal(&data_dir, has_run)?;
    } else {
        checks::refuse_orphaned_log(&data_dir)?;
    }
    let peers = Peers::open(&settings.cluster).map_err(|it| settings_error(&it))?.map(Arc::new);
    let mut is_placed = true;
    if let Some(bound) = bound.filter(|_| peers.is_some()) {
        // A member goes on deciding while its name server is down.
        let wait = if stored_identity.is_some() { PLACE_WAIT } else { Duration::MAX };
        let finding = find_place(settings, bound, &mut attributes, obstacle);
        is_placed = tokio::time::timeout(wait, finding).await.is_ok();
    }
    let is_alone = settings.cluster.join.is_empty() && peers.is_none();
    let node = NewNode {
        settings,
        folder: &folder,
        attributes: &attributes,
        provided: provided.as_ref(),
        store,
    };
    let (stored_identity, joined) = match (stored_identity, &listener) {
        (Some(stored_identity), _) => (stored_identity, false),
        (None, _) if is_alone => (node.found(obstacle).await?, false),
        (None, Ok(listener)) => match &peers {
            Some(peers) => node.form(peers, listener, obstacle).await?,
            None => (node.join_by_setting().await?, true),
        },
        // An unreachable node would use up the token and remain among the members.
        (None, Err(_)) => return Err(listener.err().unwrap_or(StartError::Process(String::new()))),
    };
    if drill::is_drill(&stored_identity.cluster_id) {
        tracing::warn!("this cluster is a drill: backups, webhooks, sources and Valkey are off");
        alerts =
            open_alerts(&drill::effective_settings(settings, &stored_identity.cluster_id)).await?;
    }
    let first_authority = stored_identity.authorities.first().filter(|_| provided.is_none());
    let first_authority = first_authority.map(|der| sha256_hex(der));
    let identity = match provided {
        Some(provided) => {
            provided.matching(&stored_identity).map_err(|error| cluster_error(&error))?.identity
        }
        None => stored_identity.peer_identity(&folder).map_err(|error| log_error(&error))?,
    };
    let identity = SharedPeerIdentity::from(identity);
    let compiled = LastCompiled::default();
    let mut options = log_options(settings, blobs, compiled.clone());
    options.last_run = last_run;
    let reaching = PeerClientsOptions {
        routes: settings.cluster.routes(),
        silence_max: PeerClientsOptions::silence_limit(options.heartbeat),
        ..PeerClientsOptions::default()
    };
    let clients = Arc::new(PeerClients::new(identity.clone(), reaching));
    let presence = Presence::new(stored_identity.node_id, has_run);
    let transport = Arc::new(GuardedTransport {
        clients: Arc::clone(&clients),
        presence: Arc::clone(&presence),
    });
    let raft_dir = data_dir.join("raft");
    let authoriser = Arc::new(ForwardedRequestAuthoriser::new(
        keys.clone(),
        stored_identity.cluster_id.clone(),
        first_authority,
    ));
    let opening = LogOpening { folder: folder.clone(), stored_identity, raft_dir, joined };
    let known = attributes.clone();
    options.proofs = Some(Arc::clone(&authoriser) as Arc<dyn ProofCheck>);
    let opened =
        spawn::blocking("start", move || opening.open_log(&known, options, transport)).await;
    let (log, stored_identity) = opened
        .map_err(|error| StartError::Process(error.to_string()))?
        .map_err(|error| log_error(&error))?;
    let log = Arc::new(log);
    let members = verdict_consensus::Log::members(&*log);
    if let Some(known) = members.get(stored_identity.node_id).filter(|_| !is_placed) {
        attributes = known.attributes.clone();
    }
    presence.set_address(&attributes.peer_address);
    let is_single = members.members.len() < 2 && peers.is_none();
    let greeting = peers.as_ref().map(|peers| Arc::clone(&peers.identity));
    let listener = match listener {
        Ok(listener) => Some(BoundPeerListener { listener, identity: identity.clone(), greeting }),
        Err(error) if is_single && !joined && settings.cluster.peer_address.is_empty() => {
            tracing::warn!(%error, "no other node can join: name a free cluster.peer_address");
            None
        }
        Err(error) => return Err(error),
    };
    let outbox = open_outbox(data_dir.join("outbox")).await?;
    let cluster = Cluster::new(ClusterParts {
        log,
        clients,
        tls: identity,
        provided_certificates: files,
        certificate_days: settings.cluster.certificate_days,
        peers,
        presence,
        has_id_setting: !settings.cluster.id.is_empty(),
        folder,
        identity: stored_identity,
        attributes,
        outbox,
        alerts,
        audit: AuditStore::open(&data_dir, settings.audit.clone()),
        authoriser,
    });
    Ok(OpenedNode { cluster, listener, joined, compiled })
}

/// Checks the targets of alerts, and reads their secrets.
async fn open_alerts(settings: &Settings) -> Result<Alerts, StartError> {
    let settings = settings.alerts.clone();
    let opened = spawn::blocking("start", move || Alerts::open(&settings)).await;
    opened
        .map_err(|error| StartError::Process(error.to_string()))?
        .map_err(|it| settings_error(&it))
}

/// Returns the error for a fault of the settings.
#[must_use]
pub fn settings_error(fault: &verdict_config::Fault) -> StartError {
    StartError::State { code: fault.code, message: format!("{}: {}", fault.path, fault.message) }
}

/// Opens the outbox with the entries for nodes that are away.
async fn open_outbox(folder: PathBuf) -> Result<Outbox, StartError> {
    let opening = move || Outbox::open(&folder, OutboxLimits::default());
    let opened = spawn::blocking("start", opening).await;
    let (outbox, damaged) = opened
        .map_err(|error| StartError::Process(error.to_string()))?
        .map_err(|error| state_error(error.code(), &error))?;
    if damaged > 0 {
        tracing::error!(
            damaged,
            "entries of the outbox are lost: report the outcomes and erasures of the last \
                 hours again"
        );
    }
    Ok(outbox)
}

fn bind(settings: &Settings, http: SocketAddr) -> Result<std::net::TcpListener, StartError> {
    let address = settings.cluster.peer_address(http);
    let address = address.ok_or_else(|| StartError::Process("cluster.peer_address".to_owned()))?;
    let bound = std::net::TcpListener::bind(address).and_then(|listener| {
        listener.set_nonblocking(true)?;
        Ok(listener)
    });
    let setting = "cluster.peer_address";
    bound.map_err(|source| StartError::Bind { address, setting, source })
}

/// Returns the attributes of this node that all members store.
fn attributes(
    settings: &Settings,
    http: SocketAddr,
    peer: Option<SocketAddr>,
    admin: Option<SocketAddr>,
) -> NodeAttributes {
    let advertised_or = |advertised: &String, bound: String| {
        if advertised.is_empty() { bound } else { advertised.clone() }
    };
    let text = |address: Option<SocketAddr>| {
        address.map(|address| address.to_string()).unwrap_or_default()
    };
    let peer = text(peer);
    NodeAttributes {
        name: String::new(),
        peer_address: advertised_or(&settings.cluster.peer_advertise, peer),
        http_address: advertised_or(&settings.cluster.http_advertise, http.to_string()),
        admin_address: advertised_or(&settings.admin.advertise, text(admin)),
        region: settings.node.region.clone(),
        zone: settings.node.zone.clone(),
    }
}

fn log_options(settings: &Settings, blobs: &BlobStore, compiled: LastCompiled) -> RaftLogOptions {
    let mut options = RaftLogOptions::new(verdict_supervision::clock::now);
    let limits =
        RuleLimits { cost_units_max: settings.rules.cost_units_max, ..RuleLimits::default() };
    options.validator = Arc::new(CompilingValidator::new(limits, compiled));
    options.snapshot_entries = settings.cluster.snapshot_entries;
    options.entries_kept = settings.cluster.entries_kept;
    options.clock_bound = Duration::from_secs(settings.cluster.clock_bound_s);
    options.blobs = Some(Arc::new(blobs.clone()));
    match (settings.cluster.round_trip_ms, settings.cluster.network) {
        (0, NetworkProfile::Lan) => options,
        (0, NetworkProfile::Wan) => options.for_round_trip(WAN_ROUND_TRIP),
        (ms, _) => options.for_round_trip(Duration::from_millis(ms)),
    }
}

/// Returns the time of the last change in the journal. This run has not changed it yet.
fn last_run_time(data_dir: &Path) -> Option<TimestampMs> {
    let files = std::fs::read_dir(data_dir.join("journal")).ok()?;
    let changed = files.filter_map(|file| file.ok()?.metadata().ok()?.modified().ok());
    let since = changed.max()?.duration_since(UNIX_EPOCH).ok()?;
    i64::try_from(since.as_millis()).ok().map(TimestampMs)
}

struct LogOpening {
    folder: PathBuf,
    stored_identity: StoredIdentity,
    raft_dir: PathBuf,
    joined: bool,
}

impl LogOpening {
    /// Opens the log, after creating its folder if necessary. This call blocks.
    fn open_log(
        mut self,
        attributes: &NodeAttributes,
        options: RaftLogOptions,
        transport: Arc<dyn PeerTransport>,
    ) -> Result<(RaftLog, StoredIdentity), LogError> {
        let identity = FolderIdentity {
            cluster_id: self.stored_identity.cluster_id.clone(),
            node_id: self.stored_identity.node_id,
        };
        if !self.stored_identity.complete {
            if !self.raft_dir.exists() {
                self.create_folder(&identity, attributes, &options)?;
            }
            self.stored_identity.complete = true;
            self.stored_identity.save(&self.folder)?;
        }
        let (log, recovery) = RaftLog::open(&self.raft_dir, Some(&identity), options, transport)?;
        let FolderIdentity { cluster_id, node_id } = &identity;
        let found = &recovery;
        tracing::info!(
            node_id,
            cluster_id,
            snapshot_index = found.snapshot_index,
            entries = found.entries,
            last_index = found.last_index,
            applied_index = found.applied_index,
            snapshots_corrupted = found.snapshots_corrupted,
            "the log is open"
        );
        Ok((log, self.stored_identity))
    }

    fn create_folder(
        &self,
        identity: &FolderIdentity,
        attributes: &NodeAttributes,
        options: &RaftLogOptions,
    ) -> Result<(), LogError> {
        let first = self.stored_identity.authority_key_pem.is_some();
        if self.joined || !first {
            let voters = join::load_voters(&self.folder)?;
            let start = match voters.is_empty() {
                true => FolderStart::Join,
                false => FolderStart::JoinTrusting(voters),
            };
            return create_raft_folder(&self.raft_dir, identity, start);
        }
        let catalogue = Catalogue::new(options.limits);
        let seed = Seed::new(attributes.clone(), catalogue);
        create_raft_folder(&self.raft_dir, identity, FolderStart::Bootstrap(Box::new(seed)))
    }
}

fn state_error(code: Code, error: &dyn std::fmt::Display) -> StartError {
    StartError::State { code, message: with_advice(code, error) }
}

/// Describes why a node cannot use its state folder, and what helps.
#[must_use]
pub fn with_advice(code: Code, error: &dyn std::fmt::Display) -> String {
    let text = error.to_string();
    let denials =
        ["Permission denied", "not permitted", "this user may not", "Read-only", "is read-only"];
    if code == Code::StorageFailed && denials.iter().any(|denial| text.contains(denial)) {
        return format!(
            "{text}. Make the node's user the owner of node.data_dir, on a writable disk."
        );
    }
    format!("{text}. {}", code.advice())
}

/// Returns the error for a failure of the cluster.
#[must_use]
pub fn cluster_error(error: &ClusterError) -> StartError {
    state_error(error.code, error)
}

fn log_error(error: &LogError) -> StartError {
    match error.code() {
        Code::StateDamaged => checks::essential_file_error(error),
        code => state_error(code, error),
    }
}
