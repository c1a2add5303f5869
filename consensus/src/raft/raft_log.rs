//! The implementation of [`Log`] by Raft.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

mod checkpoints;
mod distance;
mod tasks;
mod transfer;
mod trust_cleanup;

pub use distance::LinkStatus;
use distance::{announce_commits, probe_links, send_heartbeats};
use tasks::{
    detect_removal, fail_log_on_panic, lead_alone, maintain_log, sync_committed_periodically,
};
pub use transfer::WritePause;

use super::admission::{Inquiry, MembershipView, TRUST_VERSION, TrustRoot};
use super::backup::{BackupInfo, write_backup};
use super::blobs;
use super::clock::{self, LeaderClock};
use super::core::{ProposalCounts, RaftCore};
use super::elector;
use super::folder::{FolderIdentity, open_folder};
use super::handler::PeerHandler;
use super::log_store::{self, LogStore};
use super::members::{
    MemberCommand, MemberPlan, MemberResponse, Members, MembersWatch, MembershipError,
};
use super::network::{PeerNetwork, RaftClients};
use super::options::RaftLogOptions;
use super::proposer::{Proposal, Proposer, Submission, proposal_without_time};
use super::state_machine::{self, StateMachine};
use super::status::{cluster_status, log_status};
use super::types::{NodeId, Raft, plain_fatal};
use crate::apply::{Applied, DryRun};
use crate::catalogue::Catalogue;
use crate::command::{Author, ChangeSet};
use crate::error::{ChangeRejected, LogError, ProposeError, ReadError};
use crate::log::{Log, LogFuture, LogStatus};
use crate::proof::Proof;
use crate::state_folder::{Folder, io_error};
use crate::status::{ClockDoubt, ClusterStatus};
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

/// The log of a node in a cluster.
pub struct RaftLog {
    core: Arc<RaftCore>,
    handler: PeerHandler,
    catalogues: watch::Receiver<Arc<Catalogue>>,
    running: Mutex<Option<Running>>,
}

/// The resources that are released when the log ends.
struct Running {
    runtime: Runtime,
    tasks: Vec<JoinHandle<()>>,
    _folder: Folder,
}

impl RaftLog {
    /// Opens the log in a folder from [`create_raft_folder`](super::create_raft_folder), and joins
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
        shared.set_program(Arc::clone(&options.probe), options.version);
        let known = options.version;
        let newer_error = |found: u16| LogError::Newer {
            folder: folder.display().to_string(),
            found: found.into(),
            known: known.into(),
        };
        let found_version = shared.state().cluster.version;
        if found_version > known {
            return Err(newer_error(found_version));
        }
        let applying = Arc::clone(&shared);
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
                return Err(applying.unsupported_version().map_or(error, newer_error));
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

    /// Returns the handler of requests from other nodes. The peer listener calls it.
    #[must_use]
    pub fn peer_handler(&self) -> PeerHandler {
        self.handler.clone()
    }

    /// Returns the runtime of the Raft threads, until the log is drained. The peer listener should
    /// run there, so that work on all other threads does not make this node look dead.
    #[must_use]
    pub fn threads(&self) -> Option<tokio::runtime::Handle> {
        self.running.lock().as_ref().map(|running| running.runtime.handle().clone())
    }

    /// Returns whether forwarded requests need a proof. Every member's program then sends it.
    #[must_use]
    pub fn needs_proof(&self) -> bool {
        self.core.needs_proof()
    }

    /// Returns the id of this node.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.core.node_id
    }

    /// Returns the id of the cluster.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.core.network.cluster_id
    }

    /// Returns the term in which this node leads. Returns `None` until it has applied every entry of
    /// earlier leaders.
    #[must_use]
    pub fn leading_term(&self) -> Option<u64> {
        self.core.leading_term()
    }

    /// Waits until this node no longer leads in a term.
    pub fn term_ended(&self, term: u64) -> LogFuture<'_, ()> {
        Box::pin(self.core.wait_until_term_ends(term))
    }

    /// Proposes a change set that applies only while this node leads in the given term. What a
    /// leader has observed may be outdated under the next one.
    pub fn propose_in_term(
        &self,
        term: u64,
        change_set: ChangeSet,
        author: Author,
    ) -> LogFuture<'_, Result<Applied, ProposeError>> {
        let sent = self.send(change_set, author, Some(term));
        Box::pin(async move { sent?.await.unwrap_or(Err(ProposeError::OutcomeUnknown)) })
    }

    /// Changes the members while this node leads in the given term.
    pub fn change_members_in_term(
        &self,
        term: u64,
        command: MemberCommand,
    ) -> LogFuture<'_, Result<MemberResponse, MembershipError>> {
        let core = Arc::clone(&self.core);
        let changing = async move {
            match core.leading_term() {
                Some(current) if current == term => core.change_members(command, None).await,
                _ => Err(MembershipError::NoLeader),
            }
        };
        let work = self.on_own_threads(Box::pin(changing));
        Box::pin(async move { work.await.unwrap_or(Err(MembershipError::OutcomeUnknown)) })
    }

    /// Changes the members on the leader, on behalf of this node itself.
    pub fn change_members(
        &self,
        command: MemberCommand,
    ) -> LogFuture<'_, Result<MemberResponse, MembershipError>> {
        self.change_members_for(command, None)
    }

    /// Changes the members on the leader, on behalf of a person with this proof.
    pub fn change_members_for(
        &self,
        command: MemberCommand,
        proof: Option<Proof>,
    ) -> LogFuture<'_, Result<MemberResponse, MembershipError>> {
        let core = Arc::clone(&self.core);
        let changing = async move { core.change_members(command, proof).await };
        let work = self.on_own_threads(Box::pin(changing));
        Box::pin(async move { work.await.unwrap_or(Err(MembershipError::OutcomeUnknown)) })
    }

    /// Plans a membership change without making it, and returns the resulting members or the reason
    /// for a rejection. Returns `None` if the leader's program is too old for plans.
    pub fn plan_members(
        &self,
        command: MemberCommand,
    ) -> LogFuture<'_, Result<Option<MemberPlan>, MembershipError>> {
        let core = Arc::clone(&self.core);
        let work = self.on_own_threads(Box::pin(async move { core.plan_members(command).await }));
        Box::pin(async move { work.await.unwrap_or(Err(MembershipError::NoLeader)) })
    }

    /// Returns whether a node was removed from the cluster, according to the applied log. Its
    /// certificate is then no longer valid here.
    #[must_use]
    pub fn is_removed(&self, node_id: NodeId) -> bool {
        self.core.shared.is_removed(node_id)
    }

    /// Returns a watch that changes with every applied membership entry. [`Self::is_removed`] may
    /// then differ.
    #[must_use]
    pub fn watch_removals(&self) -> watch::Receiver<u64> {
        self.core.shared.memberships()
    }

    /// Returns the number of corrupted snapshots that were found when the log was opened.
    #[must_use]
    pub fn snapshots_corrupted(&self) -> u64 {
        self.core.shared.corrupted_snapshots()
    }

    /// Returns the reason why this node's clock is not trusted, if so.
    #[must_use]
    pub fn clock_doubt(&self) -> Option<ClockDoubt> {
        self.core.clock_doubt()
    }

    /// Trusts this node's clock on an operator's confirmation. Returns whether the clock was in
    /// doubt.
    pub fn confirm_clock(&self) -> bool {
        let doubted = !self.core.clock.is_trusted();
        if doubted {
            self.core.trust_clock();
        }
        doubted
    }

    /// Returns a watch of the members.
    #[must_use]
    pub fn watch_members(&self) -> MembersWatch {
        MembersWatch::new(self.core.raft.metrics())
    }

    /// Writes a snapshot now and purges the entries that it covers. For operators and tests.
    pub fn snapshot(&self) -> LogFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            let triggered = self.core.raft.trigger().snapshot().await;
            triggered.map_err(|fatal| LogError::Start(plain_fatal(&fatal).to_owned()))
        })
    }

    /// Writes the applied state as a backup while the log keeps running.
    pub fn backup(&self, path: &Path) -> LogFuture<'_, Result<BackupInfo, LogError>> {
        let (state, path) = (self.core.shared.state(), path.to_owned());
        let work = async move {
            // Encoding and syncing would block a Raft worker.
            let write = move || write_backup(&state, &path);
            tokio::task::spawn_blocking(write).await.ok()
        };
        let work = self.on_own_threads(Box::pin(work));
        Box::pin(async move {
            let ended = || LogError::Start("the log has ended".to_owned());
            work.await.flatten().unwrap_or_else(|| Err(ended()))
        })
    }

    /// Starts an election now, for example when another node drains.
    pub fn elect(&self) -> LogFuture<'_, Result<(), LogError>> {
        let verifying = (!self.core.clock.is_trusted()).then(|| {
            let core = Arc::clone(&self.core);
            self.on_own_threads(Box::pin(async move { core.verify_clock().await }))
        });
        Box::pin(async move {
            if let Some(verifying) = verifying {
                verifying.await;
            }
            if let Some(reason) = self.core.reason_not_to_lead() {
                return Err(LogError::Start(reason.to_owned()));
            }
            // Without a pre-vote, repeated attempts would only raise the term.
            self.core.network.set_nominated(self.core.knows_regions());
            let triggered = self.core.raft.trigger().elect().await;
            triggered.map_err(|fatal| LogError::Start(plain_fatal(&fatal).to_owned()))
        })
    }

    /// Runs work on the Raft threads, whose timers it needs. Returns `None` if they have ended.
    fn on_own_threads<T: Send + 'static>(
        &self,
        work: LogFuture<'static, T>,
    ) -> LogFuture<'static, Option<T>> {
        let task = self.running.lock().as_ref().map(|running| running.runtime.spawn(work));
        Box::pin(async move {
            match task {
                Some(task) => task.await.ok(),
                None => None,
            }
        })
    }

    fn send(
        &self,
        change_set: ChangeSet,
        author: Author,
        term: Option<u64>,
    ) -> Result<oneshot::Receiver<Result<Applied, ProposeError>>, ProposeError> {
        let change_set = change_set.normalised().map_err(ChangeRejected::Invalid)?;
        let until = Instant::now() + self.core.options.timeout;
        let proof = author.proof.clone();
        let command = proposal_without_time(change_set, author);
        let forwarded = false;
        Proposal::enqueue(&self.core, Submission { command, proof, until, forwarded, term })
    }

    fn close(&self) -> Option<Running> {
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
        let raft = raft.map_err(|fatal| LogError::Start(plain_fatal(&fatal).to_owned()))?;
        let (sender, queue) = mpsc::channel(options.queue_max.max(1));
        let membership = MembershipView {
            own: node_id,
            metrics: raft.metrics(),
            shared: Arc::clone(&shared),
            root: Arc::new(RwLock::new(root)),
        };
        network.set_membership(membership.clone());
        if !membership.is_strict() && shared.version() > 0 {
            tracing::warn!(
                version = shared.version(),
                needed = TRUST_VERSION,
                "the cluster's version is low: until it rises, a certificate is all that votes and \
                 entries of a node need; upgrade every node"
            );
        }
        let core = Arc::new(RaftCore {
            node_id,
            clock: LeaderClock::start(&options, &folder_path, shared.version()),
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

impl Log for RaftLog {
    fn propose(
        &self,
        change_set: ChangeSet,
        author: Author,
    ) -> LogFuture<'_, Result<Applied, ProposeError>> {
        let sent = self.send(change_set, author, None);
        Box::pin(async move { sent?.await.unwrap_or(Err(ProposeError::OutcomeUnknown)) })
    }

    fn dry_run(&self, change_set: ChangeSet, author: Author) -> Result<DryRun, ChangeRejected> {
        let at = (self.core.options.clock)();
        let validator = &*self.core.options.validator;
        crate::apply::dry_run(&self.catalogue(), change_set, author, at, validator)
    }

    fn compiles(&self) -> bool {
        self.core.options.validator.compiles()
    }

    fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.catalogues.borrow())
    }

    fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.catalogues.clone()
    }

    fn status(&self) -> LogStatus {
        log_status(&self.core)
    }

    fn linearizable(&self) -> LogFuture<'_, Result<Arc<Catalogue>, ReadError>> {
        let core = Arc::clone(&self.core);
        let work = self.on_own_threads(Box::pin(async move { core.linearizable().await }));
        Box::pin(async move {
            let closed = || ReadError::Closed("it has ended".to_owned());
            work.await.unwrap_or_else(|| Err(closed()))
        })
    }

    fn leader(&self) -> Option<NodeId> {
        self.core.leader()
    }

    fn members(&self) -> Members {
        self.core.members()
    }

    fn cluster(&self) -> Option<ClusterStatus> {
        Some(cluster_status(&self.core))
    }

    fn command_version(&self) -> u16 {
        self.core.shared.version()
    }

    fn unit_key(&self) -> Option<[u8; 16]> {
        self.core.shared.unit_key().map(|key| key.0)
    }

    fn supports_blobs(&self) -> bool {
        self.core.options.blobs.is_some() && self.core.shared.version() >= 2
    }

    fn time_since_contact(&self) -> Duration {
        let core = &self.core;
        let leads = core.raft.metrics().borrow().current_leader == Some(core.node_id);
        let applied = *core.shared.applied().borrow();
        core.network.freshness_age(applied, leads)
    }

    fn trusts_clock(&self) -> bool {
        self.core.clock.may_expire(&self.core.options)
    }

    fn drain(&self) -> LogFuture<'_, ()> {
        let running = self.close();
        let core = Arc::clone(&self.core);
        Box::pin(async move {
            let Some(running) = running else { return };
            let (ended, end) = oneshot::channel();
            // A runtime must not be shut down from within another.
            std::thread::spawn(move || {
                end_running(running, &core);
                let _ = ended.send(());
            });
            let _ = end.await;
        })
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
fn end_running(running: Running, core: &RaftCore) {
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
