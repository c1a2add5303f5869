//! The implementation of [`Log`] by Raft.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

mod audit;
mod checkpoints;
mod distance;
mod lifecycle;
mod migration;
mod tasks;
mod transfer;
mod trust_cleanup;

pub use distance::LinkStatus;
pub use lifecycle::RaftLogRecovery;
use lifecycle::{Running, end_running};
pub use transfer::WritePause;

use super::backup::{BackupInfo, write_backup};
use super::core::RaftCore;
use super::handler::PeerHandler;
use super::members::{
    MemberCommand, MemberPlan, MemberResponse, Members, MembersWatch, MembershipError,
};
use super::proposer::{Proposal, Submission, proposal_without_time};
use super::status::{cluster_status, log_status};
use super::types::{NodeId, plain_fatal};
use crate::apply::{Applied, DryRun};
use crate::catalogue::Catalogue;
use crate::command::{Author, ChangeSet};
use crate::error::{ChangeRejected, LogError, ProposeError, ReadError};
use crate::log::{Log, LogFuture, LogStatus};
use crate::proof::Proof;
use crate::status::{ClockDoubt, ClusterStatus};

/// The log of a node in a cluster.
pub struct RaftLog {
    core: Arc<RaftCore>,
    handler: PeerHandler,
    catalogues: watch::Receiver<Arc<Catalogue>>,
    running: Mutex<Option<Running>>,
}

impl RaftLog {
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
    /// for a rejection.
    pub fn plan_members(
        &self,
        command: MemberCommand,
    ) -> LogFuture<'_, Result<MemberPlan, MembershipError>> {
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

    /// Returns a watch of the applied index. It also changes with members and checkpoints, which
    /// make no revision.
    #[must_use]
    pub fn watch_applied(&self) -> watch::Receiver<u64> {
        self.core.shared.applied()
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

    /// Trusts or doubts this node's clock after a comparison with those of most voters. A node
    /// whose clock is wrong gives up the lead, and lets nothing expire.
    pub fn judge_clock(&self, is_right: bool) {
        self.core.judge_clock(is_right);
    }

    /// Returns whether the last call of [`Self::judge_clock`] found the clock wrong.
    #[must_use]
    pub fn is_clock_disputed(&self) -> bool {
        self.core.clock.is_disputed()
    }

    /// Returns the number of finished syncs, while the log waits for its disk.
    #[must_use]
    pub fn pending_sync(&self) -> Option<u64> {
        let metrics = self.core.store.durable().metrics();
        metrics.is_waiting.then_some(metrics.syncs)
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
            self.core.network.set_nominated(true);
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

        // The leader compiles a long list or table before it appends the change.
        let blobs = change_set.changes.iter().filter_map(|change| change.blob);
        let mebibytes = blobs.map(|blob| blob.bytes).sum::<u64>() >> 20;
        let until = Instant::now() + self.core.options.timeout + Duration::from_secs(mebibytes);

        let proof = author.proof.clone();
        let command = proposal_without_time(change_set, author);
        let forwarded = false;
        Proposal::enqueue(&self.core, Submission { command, proof, until, forwarded, term })
    }
}

impl Log for RaftLog {
    fn checkpoint(&self, name: &str) -> Option<Arc<[u8]>> {
        self.checkpoints().get(name).cloned()
    }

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

    fn unit_key(&self) -> Option<[u8; 16]> {
        self.core.shared.unit_key().map(|key| key.0)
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
