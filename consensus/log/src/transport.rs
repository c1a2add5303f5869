//! The transport of requests to other nodes. It is a trait, so that the process provides the
//! connections.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::members::{NodeAttributes, NodeId};

/// A type of traffic between nodes. Each has its own connection, so that no type delays another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerChannel {
    /// Entries, heartbeats and votes. They are short and urgent.
    Raft,
    /// Chunks of snapshots. They are long and not urgent.
    Snapshot,
    /// Forwarded proposals, reads and membership changes.
    Forward,
    /// Chunks of models and other blobs.
    Blob,
    /// Batches of window buckets.
    Windows,
    /// Round trips of exact windows, for which decisions wait.
    Exact,
}

impl PeerChannel {
    /// Returns the name for logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Snapshot => "snapshot",
            Self::Forward => "forward",
            Self::Blob => "blob",
            Self::Windows => "windows",
            Self::Exact => "exact",
        }
    }
}

/// The target of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The node.
    pub node_id: NodeId,
    /// The attributes of the node, with its addresses.
    pub attributes: Arc<NodeAttributes>,
}

/// The reason why a request has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// There is no connection, and the request was not sent.
    #[error("the node cannot be reached: {0}")]
    Unreachable(String),
    /// The timeout passed or the connection broke. Whether the request arrived is unknown.
    #[error("no response came: {0}")]
    NoAnswer(String),
    /// The node rejects this one, which was removed from the cluster.
    #[error("node {0} refuses this node: it was removed from the cluster")]
    Removed(NodeId),
    /// One of the two nodes does not trust the other's CA. This node was offline during a CA
    /// rotation, which can happen only to removed nodes, or it has other certificate files.
    #[error("node {0} and this node do not trust each other's authority")]
    Distrusted(NodeId),
    /// The response does not match the request.
    #[error("the response cannot be used: {0}")]
    Invalid(String),
}

/// The future of a response.
pub type PeerFuture<'transport> =
    Pin<Box<dyn Future<Output = Result<Vec<u8>, PeerError>> + Send + 'transport>>;

/// Sends requests to other nodes and returns their responses. Both are at most
/// [`PEER_FRAME_BYTES_MAX`](crate::PEER_FRAME_BYTES_MAX) long. The receiving node passes requests
/// to [`PeerHandler::handle`](crate::PeerHandler::handle).
pub trait PeerTransport: Send + Sync + 'static {
    /// Sends a request and waits for the response, at most for `timeout`. Dropping the future
    /// abandons the response. Called on the Raft threads, where tasks spawned with
    /// `Handle::current()` run too.
    fn call(
        &self,
        peer: Peer,
        channel: PeerChannel,
        request: Vec<u8>,
        timeout: Duration,
    ) -> PeerFuture<'_>;
}

/// The transport of a single node. It reaches no other node.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPeers;

impl PeerTransport for NoPeers {
    fn call(&self, peer: Peer, _: PeerChannel, _: Vec<u8>, _: Duration) -> PeerFuture<'_> {
        let error = PeerError::Unreachable(format!("there is no way to node {}", peer.node_id));
        Box::pin(std::future::ready(Err(error)))
    }
}
