//! The tasks that adapt the log to distance: probes, heartbeats, notices of commits, and reads after a
//! silence.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::super::core::{Leadership, RaftCore};
use super::super::messages::{RequestBody, Response};
use super::super::types::{LogId, NodeId, Vote};
use super::RaftLog;
use crate::election::{APPEND_TIMEOUT_MAX, Links, PROBE_INTERVAL, PROBE_TIMEOUT, Timeouts};
use crate::members::Member;
use crate::transport::Peer;

/// The longest time between two checks whether the log is draining.
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The round trip from which a peer gets notices of commits. Nearer peers gain too little.
const NOTICE_ROUND_TRIP_MIN: Duration = Duration::from_millis(10);
/// The most entries by which the receiver of a notice lags. One further behind cannot use it.
const NOTICE_LAG_MAX: u64 = 16;
/// The most pending notices to one peer. The connection keeps room for entries and votes.
const NOTICES_PENDING_MAX: usize = 2;

/// A node's measurements of its links.
#[derive(Debug, Clone)]
pub struct LinkStatus {
    /// The time since the node's start, which the methods of `links` take.
    pub now: Duration,
    /// The round trips to the voters; on the leader, to all members.
    pub links: Links,
    /// The round trip to a majority of the voters, if the node reaches one.
    pub quorum_round_trip: Option<Duration>,
    /// The timeouts in use.
    pub timeouts: Timeouts,
}

impl RaftLog {
    /// Returns the measured round trips, and the timeouts that follow from them.
    #[must_use]
    pub fn link_status(&self) -> LinkStatus {
        let network = &self.core.network;
        let links = network.links.lock().clone();
        let (quorum_round_trip, timeouts) = (network.quorum_round_trip(), network.timeouts());
        LinkStatus { now: network.now(), links, quorum_round_trip, timeouts }
    }
}

/// The pending requests of a task, bounded for each peer.
struct PendingRequests {
    permits: BTreeMap<NodeId, Arc<Semaphore>>,
    permits_max: usize,
    tasks: JoinSet<()>,
}

impl PendingRequests {
    fn new(permits_max: usize) -> Self {
        Self { permits: BTreeMap::new(), permits_max, tasks: JoinSet::new() }
    }

    /// Starts a request, unless too many to this peer are pending.
    fn start(&mut self, peer: NodeId, request: impl Future<Output = ()> + Send + 'static) {
        while self.tasks.try_join_next().is_some() {}
        let most = self.permits_max;
        self.permits.retain(|_, permits| permits.available_permits() < most);
        let permits = self.permits.entry(peer).or_insert_with(|| Arc::new(Semaphore::new(most)));
        if let Ok(permit) = Arc::clone(permits).try_acquire_owned() {
            self.tasks.spawn(async move {
                request.await;
                drop(permit);
            });
        }
    }
}

/// Measures the round trips to the voters. The leader also measures those to the learners.
///
/// The probes keep the connections between voters open, so that an election needs no handshake.
pub(super) async fn probe_links(core: Arc<RaftCore>) {
    let mut pending = PendingRequests::new(1);
    while !core.draining.load(Ordering::SeqCst) {
        let leads = matches!(core.leadership(), Leadership::Local(_));
        for member in core.members().members {
            let node_id = member.node_id;
            if node_id != core.node_id && (member.voter || leads) {
                let peer = Peer { node_id, attributes: Arc::new(member.attributes) };
                pending.start(node_id, probe(Arc::clone(&core), peer));
            }
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

async fn probe(core: Arc<RaftCore>, peer: Peer) {
    let (network, sent) = (&core.network, Instant::now());
    let reported = match network.call(&peer, RequestBody::Probe, PROBE_TIMEOUT).await {
        Ok(Response::Probed { quorum_round_trip_us }) => quorum_round_trip_us,
        // A peer without responses stops counting as reachable.
        _ => return,
    };
    let reported = reported.map(|micros| Duration::from_micros(micros.into()));
    network.links.lock().record(peer.node_id, network.now(), sent.elapsed(), reported);
}

/// Sends the leader's heartbeats. openraft's own interval is fixed at the start, and is also its
/// timeout for entries.
pub(super) async fn send_heartbeats(core: Arc<RaftCore>) {
    // A draining leader still commits the queued proposals. This task ends with the runtime.
    loop {
        tokio::time::sleep(core.network.timeouts().heartbeat).await;
        let leads = matches!(core.leadership(), Leadership::Local(_));
        if leads
            && core.network.sends_heartbeats()
            && core.raft.trigger().heartbeat().await.is_err()
        {
            // Raft has ended. Other code reports it.
            return;
        }
    }
}

/// Asks the leader for its commit index, whenever its messages follow a silence and so may be old.
pub(super) async fn read_after_silence(core: Arc<RaftCore>) {
    // This task ends with the runtime. After a failure, the leader's next message causes a retry.
    loop {
        let node_id = core.network.next_doubted_leader().await;
        let Some(leader) = core.members().get(node_id).cloned() else { continue };
        let peer = Peer { node_id, attributes: Arc::new(leader.attributes) };
        let (sent, timeout) = (core.network.uptime(), core.network.timeouts().lease);
        let response = core.network.call(&peer, RequestBody::ReadIndex, timeout.max(PROBE_TIMEOUT));
        if let Ok(Response::ReadIndex { index }) = response.await {
            core.record_read(sent, index);
        }
    }
}

/// Sends each new commit index at once to the distant members.
///
/// openraft has one pending request for each member. It sends the index only after the member has
/// acknowledged the entry, which costs the farthest member up to another round trip. A notice is an
/// ordinary request to append no entries after the committed one. Raft allows it at any time, and a
/// member without that entry rejects it. The response changes nothing here.
pub(super) async fn announce_commits(core: Arc<RaftCore>) {
    let mut pending = PendingRequests::new(NOTICES_PENDING_MAX);
    let (mut metrics, mut announced) = (core.raft.metrics(), None);
    while !core.draining.load(Ordering::SeqCst) {
        if let Ok(Err(_)) = tokio::time::timeout(DRAIN_CHECK_INTERVAL, metrics.changed()).await {
            return;
        }
        let Some((vote, committed)) = own_commit(&core) else { continue };
        if announced.replace(committed) == Some(committed) {
            continue;
        }
        let is_distant = |member: &Member| {
            core.network.links.lock().round_trip(member.node_id) >= Some(NOTICE_ROUND_TRIP_MIN)
        };
        for member in core.members().members.into_iter().filter(is_distant) {
            if matched_index(&core, member.node_id) + NOTICE_LAG_MAX < committed.index {
                continue;
            }
            let (vote, last) = ((&vote).into(), Some((&committed).into()));
            let body =
                RequestBody::Append { vote, previous: last, entries: Vec::new(), committed: last };
            let network = Arc::clone(&core.network);
            let peer = Peer { node_id: member.node_id, attributes: Arc::new(member.attributes) };
            pending.start(member.node_id, async move {
                // After a failure, openraft's next request carries the index.
                drop(network.call(&peer, body, APPEND_TIMEOUT_MAX).await);
            });
        }
    }
}

/// Returns the last index that a member has acknowledged to this leader.
fn matched_index(core: &RaftCore, node_id: NodeId) -> u64 {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow();
    let matched = metrics.replication.as_ref().and_then(|members| *members.get(&node_id)?);
    matched.map_or(0, |id| id.index)
}

/// Returns this leader's vote with the last applied entry, if that entry is of its own term.
fn own_commit(core: &RaftCore) -> Option<(Vote, LogId)> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow();
    let (vote, applied) = (metrics.vote, metrics.last_applied?);
    let is_own = vote.is_committed() && vote.leader_id().voted_for() == Some(core.node_id);
    let is_current = applied.leader_id.term == vote.leader_id().term;
    (metrics.state.is_leader() && is_own && is_current).then_some((vote, applied))
}
