//! The network of openraft on a [`PeerTransport`], with one client for each peer.

mod timing;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, RemoteError, ReplicationClosed, StreamingError,
    Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend, Snapshot};
use parking_lot::Mutex;

use super::admission::MembershipView;
use super::messages::{
    AppendResponseV1, FailureV1, Request, RequestBody, Response, SNAPSHOT_CHUNK_BYTES,
    SnapshotChunkV1,
};
use super::types::{LogId, NodeAttributes, NodeId, TypeConfig, Vote};
use super::wire::{EntryV1, LogIdV1, VoteV1};
use crate::catalogue::Bytes;
use crate::election::{Links, Timeouts};
use crate::log::NO_CONTACT;
use crate::transport::{Peer, PeerChannel, PeerError, PeerTransport};

type RpcError = RPCError<NodeId, NodeAttributes, RaftError<NodeId>>;
type SendError = StreamingError<TypeConfig, Fatal<NodeId>>;

/// The timeout of a snapshot chunk. The response to the last one follows the installation.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// The growing delays after failed calls.
const BACKOFF_MS: [u64; 5] = [20, 50, 100, 200, 400];

/// The shared state of all clients of a node.
pub struct PeerNetwork {
    pub node_id: NodeId,
    pub cluster_id: String,
    pub transport: Arc<dyn PeerTransport>,
    /// The measured round trips.
    pub links: Mutex<Links>,
    /// The timeouts of the settings. Measurements only lengthen them.
    configured: Timeouts,
    started: Instant,
    /// Whether this node sends heartbeats while it leads.
    sends_heartbeats: AtomicBool,
    /// The time when this node was asked to take over the leadership.
    nominated: Mutex<Option<Instant>>,
    /// The time of the last response of each peer.
    last_responses: Mutex<BTreeMap<NodeId, Instant>>,
    /// The time of the last contact with a leader.
    leader_contact: Mutex<Option<Instant>>,
    /// The time of the last heartbeat without a place in the log.
    bare_heartbeat: Mutex<Option<Instant>>,
    /// The time when this node last voted for another.
    voted: Mutex<Option<Instant>>,
    /// Whether a peer had a longer log when it was asked for its vote.
    longer_log: AtomicBool,
    /// The peers that rejected this node, until they respond normally again.
    rejected_by: Mutex<BTreeMap<NodeId, Rejection>>,
    /// The membership view that identifies voters. Set once the log is open.
    membership: OnceLock<MembershipView>,
    /// The failed forwarded requests to each peer.
    forwarding: Mutex<BTreeMap<NodeId, FailedForwards>>,
    /// Peers that did not respond to the last request.
    silent: Mutex<BTreeMap<NodeId, Silence>>,
}

/// The time for which a rejection counts. A voter that rejects this node is asked twice a second.
const REJECTION_CACHE_TIME: Duration = Duration::from_secs(5);

/// The time without a response after which a peer's silence is logged.
const SILENCE_LOG_DELAY: Duration = Duration::from_secs(3);

/// A peer's rejection of this node.
#[derive(Debug, Clone, Copy)]
struct Rejection {
    /// Whether the peer reports that this node was removed. Otherwise one of the two does not trust
    /// the other's CA.
    removed: bool,
    at: Instant,
}

/// The silence of a peer that does not respond.
#[derive(Debug, Clone, Copy)]
struct Silence {
    since: Instant,
    logged: bool,
}

/// The peers that rejected this node recently.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rejections {
    /// Peers that reported the removal of this node over a trusted connection.
    pub removed: BTreeSet<NodeId>,
    /// Peers without a connection, because one end does not trust the other's CA. Any process that
    /// listens at the address of a peer can cause that.
    pub distrusting: BTreeSet<NodeId>,
}

/// The forwarded requests that failed since the last success.
#[derive(Debug, Clone)]
pub struct FailedForwards {
    /// The time of the first failure.
    pub since: Instant,
    pub count: u64,
    /// The reason of the last failure.
    pub last: String,
}

impl PeerNetwork {
    pub fn new(
        node_id: NodeId,
        cluster_id: String,
        transport: Arc<dyn PeerTransport>,
        configured: Timeouts,
    ) -> Self {
        Self {
            node_id,
            cluster_id,
            transport,
            links: Mutex::default(),
            configured,
            started: Instant::now(),
            sends_heartbeats: AtomicBool::new(true),
            nominated: Mutex::new(None),
            last_responses: Mutex::new(BTreeMap::new()),
            leader_contact: Mutex::new(None),
            bare_heartbeat: Mutex::new(None),
            voted: Mutex::new(None),
            longer_log: AtomicBool::new(false),
            rejected_by: Mutex::new(BTreeMap::new()),
            silent: Mutex::new(BTreeMap::new()),
            membership: OnceLock::new(),
            forwarding: Mutex::new(BTreeMap::new()),
        }
    }

    /// Sets the membership view. From then on, higher votes from learners are ignored.
    pub fn set_membership(&self, membership: MembershipView) {
        // The view is set once, when the log is opened.
        let _ = self.membership.set(membership);
    }

    /// Converts the vote in a peer's response, or returns an error if the peer may not depose a
    /// leader. A learner that responds with a higher vote would otherwise depose it.
    fn accept_vote(&self, peer: NodeId, vote: VoteV1) -> Result<Vote, PeerError> {
        match self.membership.get() {
            Some(membership) if !membership.may_depose(peer) => {
                let detail = format!("node {peer} is no voter and answers with a higher vote");
                tracing::warn!(peer, "a vote is ignored: the node that sent it is no voter");
                Err(PeerError::Invalid(detail))
            }
            _ => Ok(vote.into()),
        }
    }

    /// Returns the peers that rejected this node recently.
    pub fn rejections(&self) -> Rejections {
        let mut rejections = Rejections::default();
        for (peer, refused) in self.rejected_by.lock().iter() {
            if refused.at.elapsed() < REJECTION_CACHE_TIME {
                let peers = match refused.removed {
                    true => &mut rejections.removed,
                    false => &mut rejections.distrusting,
                };
                peers.insert(*peer);
            }
        }
        rejections
    }

    /// Returns the requests forwarded to a node that failed since the last success.
    pub fn failed_forwards(&self, peer: NodeId) -> Option<FailedForwards> {
        self.forwarding.lock().get(&peer).cloned()
    }

    fn record_forward(&self, peer: NodeId, result: &Result<Vec<u8>, PeerError>) {
        let mut forwarding = self.forwarding.lock();
        let Err(error) = result else {
            forwarding.remove(&peer);
            return;
        };
        let before = forwarding.get(&peer);
        let (since, count) =
            before.map_or((Instant::now(), 0), |failed| (failed.since, failed.count));
        let (count, last) = (count.saturating_add(1), error.to_string());
        forwarding.insert(peer, FailedForwards { since, count, last });
    }

    /// Records whether a peer responds. It logs a longer silence once, and its end once.
    fn record_contact(&self, peer: NodeId, error: Option<&PeerError>) {
        let mut silent = self.silent.lock();
        let Some(error) = error else {
            if silent.remove(&peer).is_some_and(|silence| silence.logged) {
                tracing::info!(peer, "a node of the cluster answers again");
            }
            return;
        };
        let silence =
            silent.entry(peer).or_insert(Silence { since: Instant::now(), logged: false });
        if !silence.logged && silence.since.elapsed() >= SILENCE_LOG_DELAY {
            silence.logged = true;
            tracing::warn!(peer, %error, "a node of the cluster does not answer");
        }
    }

    fn record_rejection(&self, peer: NodeId, removed: bool) {
        self.rejected_by.lock().insert(peer, Rejection { removed, at: Instant::now() });
    }

    /// Records contact with a leader. The leader will send the entries that this node lacks.
    pub fn record_leader_contact(&self) {
        self.forget_longer_log();
        *self.leader_contact.lock() = Some(Instant::now());
    }

    /// Records a vote for another node.
    pub fn record_vote(&self) {
        *self.voted.lock() = Some(Instant::now());
    }

    /// Returns the time when this node last voted for another.
    pub fn voted(&self) -> Option<Instant> {
        *self.voted.lock()
    }

    /// Returns whether a peer had a longer log when it was asked for its vote, since the last
    /// reset.
    pub fn saw_longer_log(&self) -> bool {
        self.longer_log.load(Ordering::Relaxed)
    }

    /// Resets the result of [`Self::saw_longer_log`].
    pub fn forget_longer_log(&self) {
        self.longer_log.store(false, Ordering::Relaxed);
    }

    /// Returns the time of the last contact with a leader.
    pub fn leader_contact(&self) -> Option<Instant> {
        *self.leader_contact.lock()
    }

    /// Returns the time since the last contact with a leader.
    pub fn leader_contact_age(&self) -> Duration {
        self.leader_contact.lock().map_or(NO_CONTACT, |heard| heard.elapsed())
    }

    /// Returns the time within which at least `needed` of these peers have responded.
    pub fn quorum_contact_age(
        &self,
        peers: impl Iterator<Item = NodeId>,
        needed: usize,
    ) -> Duration {
        let Some(position) = needed.checked_sub(1) else { return Duration::ZERO };
        let response_age = |peer| self.last_response_age(peer).unwrap_or(NO_CONTACT);
        let mut ages: Vec<Duration> = peers.map(response_age).collect();
        ages.sort_unstable();
        ages.get(position).copied().unwrap_or(NO_CONTACT)
    }

    /// Returns the time since the last response of a peer.
    pub fn last_response_age(&self, peer: NodeId) -> Option<Duration> {
        self.last_responses.lock().get(&peer).map(Instant::elapsed)
    }

    /// Drops the state of peers that are no longer members.
    pub fn retain_members(&self, members: impl Fn(NodeId) -> bool) {
        self.last_responses.lock().retain(|id, _| members(*id));
        self.links.lock().retain(&members);
        self.silent.lock().retain(|id, _| members(*id));
        self.forwarding.lock().retain(|id, _| members(*id));
        self.rejected_by.lock().retain(|_, refused| refused.at.elapsed() < REJECTION_CACHE_TIME);
    }

    /// Sends a request to a peer and returns the response.
    pub async fn send_request(
        &self,
        peer: &Peer,
        channel: PeerChannel,
        body: RequestBody,
        timeout: Duration,
    ) -> Result<Response, PeerError> {
        let invalid = |error: crate::command::EnvelopeError| PeerError::Invalid(error.to_string());
        // Nodes send their own requests on this channel too. Only requests that people wait for are
        // counted.
        let is_awaited_by_person = matches!(
            body,
            RequestBody::Propose { .. }
                | RequestBody::ProposeProved { .. }
                | RequestBody::Member(_)
                | RequestBody::MemberProved { .. }
                | RequestBody::ReadIndex
        );
        let request = Request {
            from: self.node_id,
            to: peer.node_id,
            cluster_id: self.cluster_id.clone(),
            body,
        };
        let bytes = request.encode().map_err(invalid)?;
        let call = self.transport.call(peer.clone(), channel, bytes, timeout);
        let response = tokio::time::timeout(timeout, call).await;
        let response = response.map_err(|_| PeerError::NoAnswer(format!("within {timeout:?}")));
        let response = response.and_then(|response| response);
        if is_awaited_by_person && channel == PeerChannel::Forward {
            self.record_forward(peer.node_id, &response);
        }
        self.record_contact(peer.node_id, response.as_ref().err());
        let response = match response {
            Ok(response) => Response::decode(&response).map_err(invalid)?,
            Err(error) => {
                let refused = match error {
                    PeerError::Removed(_) => Some(true),
                    PeerError::Distrusted(_) => Some(false),
                    _ => None,
                };
                if let Some(removed) = refused {
                    self.record_rejection(peer.node_id, removed);
                }
                return Err(error);
            }
        };
        if matches!(response, Response::Failed(FailureV1::Removed)) {
            self.record_rejection(peer.node_id, true);
            return Err(PeerError::Removed(peer.node_id));
        }
        self.rejected_by.lock().remove(&peer.node_id);
        self.last_responses.lock().insert(peer.node_id, Instant::now());
        Ok(response)
    }
}

/// The factory of clients.
pub struct RaftClients(pub Arc<PeerNetwork>);

impl RaftNetworkFactory<TypeConfig> for RaftClients {
    type Network = RaftClient;

    async fn new_client(&mut self, target: NodeId, node: &NodeAttributes) -> RaftClient {
        let peer = Peer { node_id: target, attributes: Arc::new(node.clone()) };
        RaftClient { network: Arc::clone(&self.0), peer, last_append: Duration::ZERO }
    }
}

pub struct RaftClient {
    network: Arc<PeerNetwork>,
    peer: Peer,
    /// The duration of the last request to append, whether it succeeded or not.
    last_append: Duration,
}

fn rpc_error(error: &PeerError) -> RpcError {
    match error {
        PeerError::NoAnswer(_) => NetworkError::new(error).into(),
        PeerError::Unreachable(_)
        | PeerError::Invalid(_)
        | PeerError::Removed(_)
        | PeerError::Distrusted(_) => Unreachable::new(error).into(),
    }
}

/// Returns the error for a response that does not match its request.
fn unexpected(response: &Response) -> PeerError {
    match response {
        Response::Failed(failure) => PeerError::Unreachable(failure.to_string()),
        _ => PeerError::Invalid("it is the response to another request".to_owned()),
    }
}

impl RaftNetwork<TypeConfig> for RaftClient {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, RpcError> {
        if self.network.withholds_heartbeat(self.peer.node_id) {
            let detail = "this leader has lost its majority".to_owned();
            return Err(rpc_error(&PeerError::Unreachable(detail)));
        }
        let body = RequestBody::Append {
            vote: (&rpc.vote).into(),
            previous: rpc.prev_log_id.as_ref().map(LogIdV1::from),
            entries: rpc.entries.iter().map(EntryV1::from).collect(),
            committed: rpc.leader_commit.as_ref().map(LogIdV1::from),
        };
        let round_trip = self.network.links.lock().round_trip(self.peer.node_id);
        let timeout = self.network.configured.append_timeout(round_trip, self.last_append);
        let sent = Instant::now();
        let response =
            self.network.send_request(&self.peer, PeerChannel::Raft, body, timeout).await;
        self.last_append = sent.elapsed();
        match response.map_err(|error| rpc_error(&error))? {
            Response::Append(AppendResponseV1::Success) => Ok(AppendEntriesResponse::Success),
            Response::Append(AppendResponseV1::PartialSuccess(upto)) => {
                Ok(AppendEntriesResponse::PartialSuccess(upto.map(LogId::from)))
            }
            Response::Append(AppendResponseV1::Conflict) => Ok(AppendEntriesResponse::Conflict),
            Response::Append(AppendResponseV1::HigherVote(vote)) => {
                let vote = self.network.accept_vote(self.peer.node_id, vote);
                vote.map(AppendEntriesResponse::HigherVote).map_err(|error| rpc_error(&error))
            }
            other => Err(rpc_error(&unexpected(&other))),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, RpcError> {
        let last = rpc.last_log_id.as_ref().map(LogIdV1::from);
        let body = RequestBody::Vote { vote: (&rpc.vote).into(), last };
        let timeout = option.hard_ttl();
        let response =
            self.network.send_request(&self.peer, PeerChannel::Raft, body, timeout).await;
        match response.map_err(|error| rpc_error(&error))? {
            Response::Vote { vote, granted, last } => {
                let last = last.map(LogId::from);
                if last > rpc.last_log_id {
                    self.network.longer_log.store(true, Ordering::Relaxed);
                }
                let vote = self.network.accept_vote(self.peer.node_id, vote);
                let vote = vote.map_err(|error| rpc_error(&error))?;
                Ok(VoteResponse::new(vote, last, granted))
            }
            other => Err(rpc_error(&unexpected(&other))),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, SendError> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, &snapshot) => sent,
            never = self.network.send_bare_heartbeats(&self.peer, vote) => match never {},
        }
    }

    fn backoff(&self) -> Backoff {
        let last = BACKOFF_MS[BACKOFF_MS.len() - 1];
        let pauses = BACKOFF_MS.into_iter().chain(std::iter::repeat(last));
        Backoff::new(pauses.map(Duration::from_millis))
    }
}

impl RaftClient {
    /// Sends a snapshot in chunks. The receiver returns the next offset, so that an interrupted
    /// transfer resumes.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: &Snapshot<TypeConfig>,
    ) -> Result<SnapshotResponse<NodeId>, SendError> {
        let file = &snapshot.snapshot;
        let mut offset = 0;
        // Bounds the number of chunks, in case the receiver requests the same chunk for ever.
        let chunks_max = 2 * (file.bytes / SNAPSHOT_CHUNK_BYTES as u64 + 2);
        for _ in 0..chunks_max {
            let data = file.read_chunk(offset, SNAPSHOT_CHUNK_BYTES).map_err(|error| {
                let error = AnyError::new(&error);
                StreamingError::StorageError(
                    openraft::StorageIOError::read_snapshot(None, error).into(),
                )
            })?;
            let chunk = SnapshotChunkV1 {
                vote: (&vote).into(),
                last: snapshot.meta.last_log_id.as_ref().map(LogIdV1::from),
                members: (&snapshot.meta.last_membership).into(),
                snapshot_id: snapshot.meta.snapshot_id.clone(),
                bytes: file.bytes,
                offset,
                data: Bytes(data.into()),
            };
            let body = RequestBody::Snapshot(chunk);
            let sending =
                self.network.send_request(&self.peer, PeerChannel::Snapshot, body, CHUNK_TIMEOUT);
            let response = sending.await.map_err(|error| stream_error(&error))?;
            match response {
                Response::Snapshot { vote: other, installed, .. }
                    if installed || Vote::from(other) > vote =>
                {
                    if Vote::from(other) <= vote {
                        return Ok(SnapshotResponse::new(other.into()));
                    }
                    let other = self.network.accept_vote(self.peer.node_id, other);
                    let other = other.map_err(|error| stream_error(&error))?;
                    return Ok(SnapshotResponse::new(other));
                }
                Response::Snapshot { next_offset, .. } => offset = next_offset.min(file.bytes),
                Response::Failed(FailureV1::Stopped) => {
                    let fatal = RemoteError::new(self.peer.node_id, Fatal::Stopped);
                    return Err(StreamingError::RemoteError(fatal));
                }
                other => return Err(stream_error(&unexpected(&other))),
            }
        }
        Err(stream_error(&PeerError::Invalid("the snapshot makes no progress".to_owned())))
    }
}

fn stream_error(error: &PeerError) -> SendError {
    StreamingError::Unreachable(Unreachable::new(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::PeerFuture;

    /// A transport that returns a preset response.
    struct PresetTransport(Mutex<Result<Vec<u8>, PeerError>>);

    impl PeerTransport for PresetTransport {
        fn call(&self, _: Peer, _: PeerChannel, _: Vec<u8>, _: Duration) -> PeerFuture<'_> {
            Box::pin(std::future::ready(self.0.lock().clone()))
        }
    }

    #[tokio::test]
    async fn failed_forwards_are_counted_until_one_succeeds() {
        let transport =
            Arc::new(PresetTransport(Mutex::new(Err(PeerError::NoAnswer("silence".to_owned())))));
        let options = crate::RaftLogOptions::new(|| verdict_config::TimestampMs(0));
        let shared = Arc::clone(&transport) as Arc<dyn PeerTransport>;
        let network = PeerNetwork::new(1, "c".to_owned(), shared, options.timeouts());
        let peer = Peer { node_id: 2, attributes: Arc::default() };
        let send = async |channel, body| {
            let wait = Duration::from_secs(5);
            network.send_request(&peer, channel, body, wait).await.is_ok()
        };
        let ask = async |channel| send(channel, RequestBody::ReadIndex).await;
        assert!(!ask(PeerChannel::Raft).await);
        assert!(!send(PeerChannel::Forward, RequestBody::Clock).await);
        assert!(network.failed_forwards(2).is_none(), "only what is forwarded counts");
        assert!(!ask(PeerChannel::Forward).await && !ask(PeerChannel::Forward).await);
        let failed = network.failed_forwards(2).unwrap();
        assert_eq!((failed.count, failed.last.contains("silence")), (2, true));
        assert!(network.failed_forwards(3).is_none());
        *transport.0.lock() = Ok(Response::ReadIndex { index: 1 }.encode().unwrap());
        assert!(ask(PeerChannel::Forward).await);
        assert!(network.failed_forwards(2).is_none());
    }
}
