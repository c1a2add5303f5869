//! The shared state of the parts of a Raft log.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use openraft::RaftMetrics;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::admission::{Inquiry, MembershipView, is_removed_by_voters};
use super::clock::LeaderClock;
use super::log_store::LogStore;
use super::members::{self, MemberCommand, MemberPlan, MemberResponse, Members, MembershipError};
use super::messages::{FailureV1, RequestBody, Response};
use super::network::PeerNetwork;
use super::options::RaftLogOptions;
use super::proposer::Proposal;
use super::state_machine::SharedState;
use super::types::{NodeAttributes, NodeId, Raft};
use crate::catalogue::Catalogue;
use crate::election::Role;
use crate::error::ReadError;
use crate::proof::Proof;
use crate::transport::{Peer, PeerChannel, PeerError};

/// The longest wait before the leader is looked up again.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The time to wait for a leader that has been missing for long.
const LOST_LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// Metrics since the start.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProposalCounts {
    pub waiting: u64,
    pub applied: u64,
    pub refused: u64,
    pub commit_us_last: u64,
}

/// The leader as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leadership {
    /// This node, with the term.
    Local(u64),
    /// Another node.
    Remote(Peer),
    /// No known leader.
    Unknown,
    /// Raft has stopped on this node, with the reason.
    Stopped(String),
}

/// The shared state of the parts of a Raft log.
pub struct RaftCore {
    pub node_id: NodeId,
    pub folder: PathBuf,
    pub raft: Raft,
    pub store: LogStore,
    pub shared: Arc<SharedState>,
    pub network: Arc<PeerNetwork>,
    pub options: RaftLogOptions,
    pub clock: LeaderClock,
    pub counts: Mutex<ProposalCounts>,
    /// Bytes of the values in queued proposals.
    pub waiting_bytes: AtomicUsize,
    /// `None` once the log is closing.
    pub proposals: Mutex<Option<mpsc::Sender<Proposal>>>,
    /// Shared by the leader's writes, and taken alone by a leadership transfer.
    pub write_gate: Arc<tokio::sync::RwLock<()>>,
    pub draining: AtomicBool,
    /// The membership view that decides which nodes may lead or be candidates.
    pub membership: MembershipView,
    /// The inquiries to voters about unknown nodes.
    pub inquiry: Inquiry,
}

impl RaftCore {
    /// Returns whether a node is a voter. With a term, this node must also follow it in that term.
    pub fn confirms_claim(&self, node_id: NodeId, term: Option<u64>) -> bool {
        let follows = |term| {
            let vote = self.raft.metrics().borrow().vote;
            let leader = vote.leader_id();
            vote.is_committed() && leader.term == term && leader.voted_for() == Some(node_id)
        };
        self.membership.is_voter(node_id) && term.is_none_or(follows)
    }

    /// Returns a leader that this node rejected recently, while it has no contact with another.
    pub fn unknown_leader(&self) -> Option<NodeId> {
        let lease = self.options.election_timeout_max * 4;
        let lost = self.network.leader_contact_age() > lease;
        self.inquiry.rejected_within(lease.max(Duration::from_secs(3))).filter(|_| lost)
    }

    /// Returns the reason why this node may not be a candidate, if there is one.
    pub fn reason_not_to_lead(&self) -> Option<&'static str> {
        if self.is_removed() {
            return Some("this node was removed from the cluster");
        }
        self.recheck_clock();
        (!self.clock.is_trusted()).then_some("this node's clock is in doubt")
    }

    /// Returns whether this node was removed from the cluster. Either its own log contains the
    /// removal, or it has no contact with a leader and enough voters reject it
    /// ([`is_removed_by_voters`]). They reject its id or its CA. They accept every member's CA, because each step of a rotation
    /// waits until all members have followed the previous one.
    pub fn is_removed(&self) -> bool {
        if self.shared.is_removed(self.node_id) {
            return true;
        }
        !self.has_contact()
            && is_removed_by_voters(
                &self.membership.facts().voters,
                self.node_id,
                &self.network.rejections(),
            )
    }

    /// Returns whether this node has contact with a leader, or as leader with a majority.
    fn has_contact(&self) -> bool {
        let lease = self.network.timeouts().lease;
        let leads = |metrics: &RaftMetrics<NodeId, NodeAttributes>| {
            metrics.state.is_leader()
                && metrics
                    .millis_since_quorum_ack
                    .is_some_and(|age| u128::from(age) < lease.as_millis())
        };
        self.network.leader_contact_age() < lease || leads(&self.raft.metrics().borrow())
    }

    /// Returns whether the only sign of a removal is that the voters do not trust this node's CA.
    pub fn is_only_distrusted(&self) -> bool {
        !self.shared.is_removed(self.node_id) && self.network.rejections().removed.is_empty()
    }

    pub fn metrics(&self) -> RaftMetrics<NodeId, NodeAttributes> {
        self.raft.metrics().borrow().clone()
    }

    /// Returns the members in this node's log, committed or not.
    pub fn members(&self) -> Members {
        let stored = Arc::clone(&self.raft.metrics().borrow().membership_config);
        Members::of(stored.log_id().map_or(0, |id| id.index), stored.membership())
    }

    /// Returns the reason why the log accepts no more changes, if there is one.
    pub fn failure(&self) -> Option<String> {
        let failed = self.store.durable().failure().borrow().clone();
        failed.or_else(|| match &self.raft.metrics().borrow().running_state {
            _ if self.draining.load(Ordering::SeqCst) => None,
            Err(fatal) => Some(fatal.to_string()),
            // A panic ends openraft's own task, which then cannot report the failure.
            Ok(()) if self.raft.metrics().has_changed().is_err() => {
                Some("the consensus has panicked".to_owned())
            }
            Ok(()) => None,
        })
    }

    /// Returns whether the leader of another node has been silent for too long. openraft keeps its
    /// leader until the term changes, and a node that loses its pre-votes keeps its term.
    fn has_lost_leader(&self) -> bool {
        self.network.election_state(Role::Bystander).has_lost_leader()
    }

    /// Returns the id of the leader, unless it is silent.
    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.raft.metrics().borrow().current_leader;
        leader.filter(|leader| *leader == self.node_id || !self.has_lost_leader())
    }

    /// Returns the leader as this node sees it.
    pub fn leadership(&self) -> Leadership {
        if let Some(failure) = self.failure() {
            return Leadership::Stopped(failure);
        }
        let is_lost = self.has_lost_leader();
        let watch = self.raft.metrics();
        let metrics = watch.borrow();
        match metrics.current_leader {
            Some(id) if id == self.node_id && metrics.state.is_leader() => {
                Leadership::Local(metrics.current_term)
            }
            Some(id) if id != self.node_id && !is_lost => {
                match metrics.membership_config.membership().get_node(&id) {
                    Some(node) => {
                        Leadership::Remote(Peer { node_id: id, attributes: Arc::new(node.clone()) })
                    }
                    None => Leadership::Unknown,
                }
            }
            _ => Leadership::Unknown,
        }
    }

    /// Waits until the leader may have changed, at most `LEADER_CHECK_INTERVAL`.
    pub async fn wait_for_leader_change(&self, until: Instant) {
        let until = until.min(Instant::now() + LEADER_CHECK_INTERVAL);
        tokio::select! {
            () = next_change(self.raft.metrics()) => {}
            () = next_change(self.shared.applied()) => {}
            () = tokio::time::sleep_until(until) => {}
        }
    }

    /// Waits until `leader` no longer leads, or is silent.
    pub async fn wait_until_leader_lost(&self, leader: NodeId) {
        let mut metrics = self.raft.metrics();
        while self.leader() == Some(leader) {
            let replaced = metrics.wait_for(|metrics| metrics.current_leader != Some(leader));
            // An error of the watch means that Raft has ended, which is a loss too.
            if tokio::time::timeout(LEADER_CHECK_INTERVAL, replaced).await.is_ok() {
                return;
            }
        }
    }

    /// Returns the index that a read must have applied to see every acknowledged change.
    pub async fn read_index(&self) -> Result<u64, FailureV1> {
        match self.raft.get_read_log_id().await {
            Ok((index, applied)) => Ok(index.max(applied).map_or(0, |id| id.index)),
            Err(openraft::error::RaftError::Fatal(_)) => Err(FailureV1::Stopped),
            Err(_) => Err(FailureV1::NotLeader),
        }
    }

    /// Records the read index that a request got, which this node sent at the time `sent`.
    pub fn record_read(&self, sent: Duration, index: u64) {
        let applied = *self.shared.applied().borrow();
        self.network.record_read(sent, index, applied);
    }

    /// Returns the time to wait for a leader. It is short if the leader has been missing for
    /// several election timeouts, so that callers get an error soon.
    fn leader_timeout(&self) -> Duration {
        let lost = self.network.leader_contact_age() > self.options.election_timeout_max * 5;
        match self.leadership() {
            Leadership::Unknown if lost => LOST_LEADER_TIMEOUT,
            _ => self.options.timeout,
        }
    }

    /// Returns a catalogue with every change that was acknowledged before the call.
    pub async fn linearizable(&self) -> Result<Arc<Catalogue>, ReadError> {
        let until = Instant::now() + self.leader_timeout();
        while Instant::now() < until {
            let sent = self.network.uptime();
            let index = match self.leadership() {
                Leadership::Local(_) => self.read_index().await.ok(),
                Leadership::Remote(peer) => {
                    let left = until.saturating_duration_since(Instant::now());
                    let body = RequestBody::ReadIndex;
                    let sending =
                        self.network.send_request(&peer, PeerChannel::Forward, body, left);
                    tokio::select! {
                        response = sending => match response {
                            Ok(Response::ReadIndex { index }) => Some(index),
                            _ => None,
                        },
                        () = self.wait_until_leader_lost(peer.node_id) => None,
                    }
                }
                Leadership::Unknown => None,
                Leadership::Stopped(failure) => return Err(ReadError::Closed(failure)),
            };
            let Some(index) = index else {
                self.wait_for_leader_change(until).await;
                continue;
            };
            self.record_read(sent, index);
            let mut applied = self.shared.applied();
            let reached = applied.wait_for(|applied| *applied >= index);
            if let Ok(Ok(_)) = tokio::time::timeout_at(until, reached).await {
                return Ok(Arc::clone(&self.shared.watch().borrow()));
            }
        }
        Err(ReadError::NoLeader)
    }

    /// Returns whether this node leads and has applied all entries of earlier leaders.
    pub fn leads(&self) -> bool {
        self.leading_term().is_some()
    }

    /// Returns the term in which this node leads and may append entries: it has applied those of
    /// earlier leaders, and the migration entry.
    pub fn leading_term(&self) -> Option<u64> {
        self.applied_leading_term().filter(|_| !self.shared.is_migration_pending())
    }

    /// Returns the term in which this node leads, once it has applied all entries of earlier
    /// leaders.
    pub fn applied_leading_term(&self) -> Option<u64> {
        match self.leadership() {
            Leadership::Local(term) if self.shared.applied_term() == term => Some(term),
            _ => None,
        }
    }

    /// Waits until this node no longer leads in a term.
    pub async fn wait_until_term_ends(&self, term: u64) {
        let mut metrics = self.raft.metrics();
        let ended = metrics.wait_for(|metrics| {
            metrics.current_term != term || metrics.current_leader != Some(self.node_id)
        });
        // An error means that Raft has ended, and with it every term.
        drop(ended.await);
    }

    /// Computes on the leader which members a change would produce.
    pub async fn plan_members(
        &self,
        command: MemberCommand,
    ) -> Result<MemberPlan, MembershipError> {
        let until = Instant::now() + self.leader_timeout();
        while Instant::now() < until {
            match self.leadership() {
                Leadership::Local(_) if self.leads() => {
                    return members::plan_change(self, &command);
                }
                Leadership::Remote(peer) => {
                    let left = until.saturating_duration_since(Instant::now());
                    let body = RequestBody::PlanMembers(command.clone().into());
                    let sending =
                        self.network.send_request(&peer, PeerChannel::Forward, body, left);
                    if let Ok(Response::Planned(result)) = sending.await {
                        return result.into();
                    }
                }
                Leadership::Stopped(failure) => return Err(MembershipError::Storage(failure)),
                Leadership::Local(_) | Leadership::Unknown => {}
            }
            self.wait_for_leader_change(until).await;
        }
        Err(MembershipError::NoLeader)
    }

    /// Changes the members, on this node or on the leader.
    pub async fn change_members(
        &self,
        command: MemberCommand,
        proof: Option<Proof>,
    ) -> Result<MemberResponse, MembershipError> {
        let until = Instant::now() + self.options.timeout;
        while Instant::now() < until {
            match self.leadership() {
                Leadership::Local(_) if self.leads() => {
                    let done = members::execute(self, command);
                    let done = tokio::time::timeout_at(until, done).await;
                    return done.unwrap_or(Err(MembershipError::OutcomeUnknown));
                }
                Leadership::Remote(peer) => {
                    let left = until.saturating_duration_since(Instant::now());
                    let proof = proof.as_ref().map(Into::into);
                    let body = RequestBody::Member { command: command.clone().into(), proof };
                    let sending =
                        self.network.send_request(&peer, PeerChannel::Forward, body, left);
                    let repeatable = matches!(command, MemberCommand::Allocate { .. });
                    match sending.await {
                        Ok(Response::Member(result)) => return result.into(),
                        Ok(Response::Failed(FailureV1::NotLeader)) => {}
                        Err(PeerError::Unreachable(_)) => {}
                        // The leader recognizes a repeated allocation by its request id.
                        Err(PeerError::NoAnswer(_)) if repeatable => {}
                        _ => return Err(MembershipError::OutcomeUnknown),
                    }
                }
                Leadership::Stopped(failure) => return Err(MembershipError::Storage(failure)),
                Leadership::Local(_) | Leadership::Unknown => {}
            }
            self.wait_for_leader_change(until).await;
        }
        Err(MembershipError::NoLeader)
    }
}

/// Waits for the next change of a watched value, or for the end of its sender.
///
/// openraft clones its receiver of the metrics from one that never reads them. Each clone therefore
/// reports an earlier change at once, and a loop that waits for it would keep a processor busy.
async fn next_change<T>(mut watched: watch::Receiver<T>) {
    watched.mark_unchanged();
    // An error means that the sender has ended.
    let _ = watched.changed().await;
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[tokio::test]
    async fn next_change_ignores_earlier_changes() {
        let (sender, unread) = watch::channel(0);
        sender.send_replace(1);
        let mut change = pin!(next_change(unread.clone()));
        let mut context = Context::from_waker(Waker::noop());
        assert_eq!(change.as_mut().poll(&mut context), Poll::Pending);
        sender.send_replace(2);
        change.await;
        let waiting = next_change(unread);
        drop(sender);
        waiting.await;
    }
}
