//! The opening and the end of a log, with its threads and tasks.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::super::admission::{Inquiry, MembershipView, TrustRoot};
use super::super::clock::{self, LeaderClock};
use super::super::core::{ProposalCounts, RaftCore};
use super::super::folder::{FolderIdentity, open_folder};
use super::super::handler::PeerHandler;
use super::super::log_store::{self, LogStore};
use super::super::network::{PeerNetwork, RaftClients};
use super::super::options::RaftLogOptions;
use super::super::proposer::{Proposal, Proposer};
use super::super::state_machine::{self, StateMachine};
use super::super::types::{Raft, plain_fatal};
use super::super::{blobs, elector};
use super::RaftLog;
use super::distance::{announce_commits, probe_links, read_after_silence, send_heartbeats};
use super::migration::migrate;
use super::tasks::{
    detect_removal, fail_log_on_panic, lead_alone, maintain_log, sync_committed_periodically,
};
use crate::catalogue::Catalogue;
use crate::error::LogError;
use crate::state_folder::{Folder, io_error};
use crate::transport::PeerTransport;

/// The timeout for the end of each task.
const END_TIMEOUT: Duration = Duration::from_secs(3);

/// The report of opening a log.
#[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize)]
pub struct RaftLogRecovery {
    /// Index of the snapshot that was read, or 0 if there was none.
    pub snapshot_index: u64,
    /// Number of entries in the log.
    pub entries: u64,
    /// Index of the last entry.
    pub last_index: u64,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Number of corrupted snapshots that were set aside.
    pub snapshots_corrupted: u64,
}

/// The resources that are released when the log ends.
pub(super) struct Running {
    pub(super) runtime: Runtime,
    tasks: Vec<JoinHandle<()>>,
    _folder: Folder,
}

impl RaftLog {
    /// Opens the log in a folder from [`create_raft_folder`](crate::create_raft_folder), and joins
    /// the work of its cluster. `expected` protects against the folder of another node.
    ///
    /// # Errors
    /// Corruption, a gap among acknowledged entries, a newer format, the folder of another node or
    /// cluster, another process that uses the folder, or a disk error.
    pub fn open(
        folder: &Path,
        expected: Option<&FolderIdentity>,
        options: RaftLogOptions,
        transport: Arc<dyn PeerTransport>,
    ) -> Result<(Self, RaftLogRecovery), LogError> {
        let (locked, identity) = open_folder(folder)?;
        if let Some(expected) = expected.filter(|expected| **expected != identity) {
            let detail = format!("it belongs to {}, not to {}", owner(&identity), owner(expected));
            return Err(LogError::Foreign { folder: folder.display().to_string(), detail });
        }
        let store_path = folder.join("store");
        let engine = (options.engine)(&store_path).map_err(|source| match source.kind() {
            std::io::ErrorKind::InvalidData => {
                crate::state_folder::corruption(&store_path, 0, source.to_string())
            }
            _ => io_error(&store_path, source),
        })?;
        let (store, found) = log_store::opening::open(folder, engine)?;
        let snapshots = folder.join("snapshots");
        let empty = Catalogue::new(options.limits);
        let (state_machine, shared) = state_machine::open(&snapshots, empty, store.purged())?;
        store.set_probe(Arc::clone(&options.probe));
        let snapshots_shown = Arc::clone(&shared);
        store.set_purge_limit(move || snapshots_shown.older_snapshot());
        shared.set_probe(Arc::clone(&options.probe));
        let snapshot_index = *shared.applied().borrow();
        let state_machine = state_machine.with_blobs(options.blobs.clone());
        let applicable =
            blobs::last_applicable(&store, options.blobs.as_ref(), shared.last_applied());
        store.limit_committed(applicable.map_err(|source| io_error(&store_path, source))?);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(options.threads.max(1))
            .thread_name("verdict-raft")
            .enable_all()
            .build()
            .map_err(|source| io_error(folder, source))?;
        let root = TrustRoot::load(folder)?;
        let folder_path = folder.to_owned();
        let starting = StartInput {
            identity,
            folder_path,
            root,
            options,
            store,
            state_machine,
            shared,
            transport,
        };
        // The caller may be inside another runtime, where blocking on this one is forbidden.
        let started =
            std::thread::scope(|scope| scope.spawn(|| runtime.block_on(starting.start())).join());
        let panicked = |_| LogError::Start("a panic while starting".to_owned());
        let (core, queue) = match started.map_err(panicked).and_then(|started| started) {
            Ok(started) => started,
            Err(error) => {
                // The caller may be inside another runtime, where blocking on this one is
                // forbidden.
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let recovery = RaftLogRecovery {
            snapshot_index,
            entries: found.entries,
            last_index: found.last_index,
            applied_index: *core.shared.applied().borrow(),
            snapshots_corrupted: core.shared.corrupted_snapshots(),
        };
        let tasks = start_tasks(&runtime, &core, queue);
        let log = Self {
            handler: PeerHandler::new(Arc::clone(&core)),
            catalogues: core.shared.watch(),
            running: Mutex::new(Some(Running { runtime, tasks, _folder: locked })),
            core,
        };
        Ok((log, recovery))
    }

    pub(super) fn close(&self) -> Option<Running> {
        self.core.draining.store(true, Ordering::SeqCst);
        self.core.proposals.lock().take();
        self.running.lock().take()
    }
}

struct StartInput {
    identity: FolderIdentity,
    folder_path: PathBuf,
    root: TrustRoot,
    options: RaftLogOptions,
    store: LogStore,
    state_machine: StateMachine,
    shared: Arc<state_machine::SharedState>,
    transport: Arc<dyn PeerTransport>,
}

/// Describes the owner of a folder for messages.
fn owner(identity: &FolderIdentity) -> String {
    format!("node {} of the cluster {}", identity.node_id, identity.cluster_id)
}

impl StartInput {
    async fn start(self) -> Result<(Arc<RaftCore>, mpsc::Receiver<Proposal>), LogError> {
        let Self { identity, folder_path, root, options, store, state_machine, shared, transport } =
            self;
        let FolderIdentity { cluster_id, node_id } = identity;
        let config = options.config(&cluster_id)?;
        let network =
            Arc::new(PeerNetwork::new(node_id, cluster_id, transport, options.timeouts()));
        let clients = RaftClients(Arc::clone(&network));
        let raft = Raft::new(node_id, config, clients, store.clone(), state_machine).await;
        let not_started = |fatal| LogError::Start(plain_fatal(&fatal).to_owned());
        let raft = raft.map_err(not_started)?;
        // openraft's task publishes the members before it takes its first request. Until then the
        // metrics show none, and a single voter would not know that it may lead at once.
        raft.with_raft_state(|_| ()).await.map_err(not_started)?;
        let (sender, queue) = mpsc::channel(options.queue_max.max(1));
        let membership = MembershipView {
            own: node_id,
            metrics: raft.metrics(),
            shared: Arc::clone(&shared),
            root: Arc::new(RwLock::new(root)),
        };
        network.set_membership(membership.clone());
        let core = Arc::new(RaftCore {
            node_id,
            clock: LeaderClock::start(&options, &folder_path, &shared.applied_catalogue().0),
            folder: folder_path,
            raft,
            store,
            shared,
            network,
            options,
            counts: Mutex::new(ProposalCounts::default()),
            waiting_bytes: AtomicUsize::new(0),
            proposals: Mutex::new(Some(sender)),
            write_gate: Arc::default(),
            draining: AtomicBool::new(false),
            membership,
            inquiry: Inquiry::default(),
        });
        core.load_time_reset();
        core.verify_clock_locally();
        lead_alone(&core).await;
        Ok((core, queue))
    }
}

/// Starts the tasks of a log. Returns those that end when the log drains.
fn start_tasks(
    runtime: &Runtime,
    core: &Arc<RaftCore>,
    queue: mpsc::Receiver<Proposal>,
) -> Vec<JoinHandle<()>> {
    let watch_task = |name, task| runtime.spawn(fail_log_on_panic(name, task, Arc::clone(core)));
    drop(watch_task("the heartbeat timer", runtime.spawn(send_heartbeats(Arc::clone(core)))));
    drop(watch_task("the freshness check", runtime.spawn(read_after_silence(Arc::clone(core)))));
    drop(watch_task("the migration", runtime.spawn(migrate(Arc::clone(core)))));
    vec![
        watch_task("the proposer", runtime.spawn(Proposer::new(Arc::clone(core), queue).run())),
        watch_task("the maintenance", runtime.spawn(maintain_log(Arc::clone(core)))),
        watch_task("the election timer", runtime.spawn(elector::run(Arc::clone(core)))),
        watch_task("the clock check", runtime.spawn(clock::monitor(Arc::clone(core)))),
        watch_task("the removal check", runtime.spawn(detect_removal(Arc::clone(core)))),
        watch_task("the sync", runtime.spawn(sync_committed_periodically(Arc::clone(core)))),
        watch_task("the probes", runtime.spawn(probe_links(Arc::clone(core)))),
        watch_task("the commit notices", runtime.spawn(announce_commits(Arc::clone(core)))),
    ]
}

/// Responds to queued proposals, stops Raft, and then closes the files.
pub(super) fn end_running(running: Running, core: &RaftCore) {
    let Running { runtime, tasks, _folder } = running;
    runtime.block_on(async {
        let wait = core.options.timeout + END_TIMEOUT;
        for task in tasks {
            let _ = tokio::time::timeout(wait, task).await;
        }
        let _ = tokio::time::timeout(END_TIMEOUT, core.raft.shutdown()).await;
    });
    runtime.shutdown_timeout(END_TIMEOUT);
    core.store.durable().close();
}

impl Drop for RaftLog {
    fn drop(&mut self) {
        let Some(running) = self.close() else { return };
        let Running { runtime, tasks, _folder } = running;
        tasks.iter().for_each(JoinHandle::abort);
        runtime.shutdown_background();
        self.core.store.durable().close();
    }
}
