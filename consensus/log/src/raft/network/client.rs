//! The client through which openraft reaches one peer.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, RemoteError, ReplicationClosed, StreamingError,
    Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend, Snapshot};
use verdict_config::Code;

use super::super::messages::{
    AppendResponseV1, FailureV1, RequestBody, Response, SNAPSHOT_CHUNK_BYTES, SnapshotChunkV1,
};
use super::super::types::{LogId, NodeAttributes, NodeId, TypeConfig, Vote};
use super::super::wire::{EntryV1, LogIdV1};
use super::{PeerNetwork, complete_commit};
use crate::catalogue::Bytes;
use crate::transport::{Peer, PeerChannel, PeerError};

type RpcError = RPCError<NodeId, NodeAttributes, RaftError<NodeId>>;
type SendError = StreamingError<TypeConfig, Fatal<NodeId>>;

/// The timeout of a snapshot chunk. The response to the last one follows the installation.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// The growing delays after failed calls.
const BACKOFF_MS: [u64; 5] = [20, 50, 100, 200, 400];

/// The factory of clients.
pub struct RaftClients(pub Arc<PeerNetwork>);

impl RaftNetworkFactory<TypeConfig> for RaftClients {
    type Network = RaftClient;

    async fn new_client(&mut self, target: NodeId, node: &NodeAttributes) -> RaftClient {
        let peer = Peer { node_id: target, attributes: Arc::new(node.clone()) };
        RaftClient { network: Arc::clone(&self.0), peer, last_append: Duration::ZERO, stored: None }
    }
}

pub struct RaftClient {
    network: Arc<PeerNetwork>,
    peer: Peer,
    /// The duration of the last request to append, whether it succeeded or not.
    last_append: Duration,
    /// The highest index that the peer has acknowledged to this leader.
    stored: Option<u64>,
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
        let (vote, committed) = ((&rpc.vote).into(), rpc.leader_commit.as_ref().map(LogIdV1::from));
        let body = RequestBody::Append {
            vote,
            previous: rpc.prev_log_id.as_ref().map(LogIdV1::from),
            entries: rpc.entries.iter().map(EntryV1::from).collect(),
            committed,
        };
        let round_trip = self.network.links.lock().round_trip(self.peer.node_id);
        let timeout = self.network.configured.append_timeout(round_trip, self.last_append);
        let sent = self.network.uptime();
        let response =
            self.network.send_request(&self.peer, PeerChannel::Raft, body, timeout).await;
        self.last_append = self.network.uptime().saturating_sub(sent);
        let response = response.map_err(|error| rpc_error(&error))?;
        if matches!(&response, Response::Append(it) if !matches!(it, AppendResponseV1::HigherVote(_)))
            && complete_commit(vote, committed).is_some()
        {
            self.network.record_acceptance(self.peer.node_id, sent);
        }
        self.check_stored(&rpc, &response);
        match response {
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
    /// Reports a peer that lacks entries which it has acknowledged. openraft sends them again.
    fn check_stored(&mut self, rpc: &AppendEntriesRequest<TypeConfig>, response: &Response) {
        let previous = rpc.prev_log_id.map(|id| id.index);
        match response {
            Response::Append(AppendResponseV1::Success) => {
                let last = rpc.entries.last().map(|entry| entry.log_id.index);
                self.stored = self.stored.max(last.or(previous));
            }
            Response::Append(AppendResponseV1::Conflict) if previous <= self.stored => {
                let (code, stored) = (Code::StateOutdated, self.stored.take());
                tracing::error!(
                    %code,
                    peer = self.peer.node_id,
                    stored,
                    advice = code.advice(),
                    "a member has lost entries that it had stored: it runs on an old copy of its disk"
                );
            }
            _ => {}
        }
    }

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
