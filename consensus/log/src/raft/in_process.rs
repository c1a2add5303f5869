//! A network inside one process with links that can be cut or delayed, for tests and experiments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::handler::PeerHandler;
use super::types::NodeId;
use crate::transport::{Peer, PeerChannel, PeerError, PeerFuture, PeerTransport};

#[derive(Default)]
struct Links {
    handlers: BTreeMap<NodeId, PeerHandler>,
    /// Pairs of the sending and the receiving node.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// The delay from the sending to the receiving node.
    delays: BTreeMap<(NodeId, NodeId), Duration>,
}

/// A network inside one process. Clones share the network.
#[derive(Clone, Default)]
pub struct InProcessNetwork {
    links: Arc<Mutex<Links>>,
}

impl InProcessNetwork {
    /// Creates a network without nodes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes a node reachable.
    pub fn join(&self, node_id: NodeId, handler: PeerHandler) {
        self.links.lock().handlers.insert(node_id, handler);
    }

    /// Makes a node unreachable, as if it had stopped.
    pub fn leave(&self, node_id: NodeId) {
        self.links.lock().handlers.remove(&node_id);
    }

    /// Cuts the link from one node to another, in that direction only.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.links.lock().cut.insert((from, to));
    }

    /// Cuts the links between a node and all others, in both directions.
    pub fn isolate(&self, node_id: NodeId) {
        let mut links = self.links.lock();
        let others: Vec<NodeId> = links.handlers.keys().copied().collect();
        for other in others.into_iter().filter(|other| *other != node_id) {
            links.cut.extend([(node_id, other), (other, node_id)]);
        }
    }

    /// Delays the messages between two nodes by `one_way` in each direction.
    pub fn delay(&self, one: NodeId, other: NodeId, one_way: Duration) {
        self.links.lock().delays.extend([((one, other), one_way), ((other, one), one_way)]);
    }

    /// Restores every link that was cut.
    pub fn heal(&self) {
        self.links.lock().cut.clear();
    }

    /// Returns the transport of one node.
    #[must_use]
    pub fn transport(&self, node_id: NodeId) -> Arc<dyn PeerTransport> {
        Arc::new(InProcessTransport { network: self.clone(), node_id })
    }

    async fn travel(&self, from: NodeId, to: NodeId) {
        let delay = self.links.lock().delays.get(&(from, to)).copied();
        if let Some(delay) = delay {
            tokio::time::sleep(delay).await;
        }
    }

    fn handler(&self, from: NodeId, to: NodeId) -> Result<PeerHandler, PeerError> {
        let links = self.links.lock();
        if links.cut.contains(&(from, to)) {
            return Err(PeerError::Unreachable(format!("the link to node {to} is cut")));
        }
        let handler = links.handlers.get(&to).cloned();
        handler.ok_or_else(|| PeerError::Unreachable(format!("node {to} is not there")))
    }
}

struct InProcessTransport {
    network: InProcessNetwork,
    node_id: NodeId,
}

impl PeerTransport for InProcessTransport {
    fn call(&self, peer: Peer, _: PeerChannel, request: Vec<u8>, _: Duration) -> PeerFuture<'_> {
        Box::pin(async move {
            self.network.travel(self.node_id, peer.node_id).await;
            let handler = self.network.handler(self.node_id, peer.node_id)?;
            let response = handler.handle(self.node_id, &request).await;
            self.network.travel(peer.node_id, self.node_id).await;
            // The response uses the other direction, which may be cut meanwhile.
            let back = self.network.handler(peer.node_id, self.node_id);
            back.map_err(|error| PeerError::NoAnswer(error.to_string()))?;
            Ok(response)
        })
    }
}
