//! Handler of requests from other nodes. It passes each to the feature that has its topic.

#[cfg(test)]
mod tests;

use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use verdict_actors::Handle;
use verdict_config::Code;
use verdict_consensus::PeerChannel;
use verdict_consensus::peers::{
    JoinRequest, JoinResponse, JoiningNode, OtherProtocol, PeerService, RenewalRequest,
    ServiceFuture,
};

use verdict_journal::JournalId;

use crate::reading::open_journal;
use crate::registry::Registry;
use crate::topic::{Incoming, Senders};
use crate::wire::{self, RawRequest};
use crate::{Cluster, ClusterError};

async fn serve_by_topic(
    registry: &Registry,
    incoming: Incoming<'_>,
    request: &[u8],
) -> Result<Vec<u8>, ClusterError> {
    // This node decodes nothing for a node that is no member.
    incoming.check_sender(Senders::Members)?;
    let named = request.strip_prefix(&wire::JOURNAL_MAGIC).and_then(<[u8]>::split_first_chunk);
    let RawRequest { topic, payload } = RawRequest::read(named.map_or(request, |it| it.1))?;
    let mut rows =
        registry.topics().iter().filter(|row| row.info.for_any_journal || named.is_none());
    let Some(row) = rows.find(|row| row.info.name == topic) else {
        let detail = format!("this node does not know the topic {topic:?}");
        return Err(ClusterError::new(Code::PeerTopicUnknown, detail, false));
    };
    let Some((id, _)) = named else { return row.serve(incoming, payload).await };
    let id = JournalId(u64::from_le_bytes(*id));
    let runtime = &open_journal(Some(incoming.cluster), incoming.runtime, id).await?;
    row.serve(Incoming { runtime, ..incoming }, payload).await
}

/// Handler of requests from other nodes.
pub struct ClusterService {
    cluster: Cluster,
    registry: Registry,
    runtime: Handle,
    tasks: TaskTracker,
}

impl ClusterService {
    /// Creates the handler. Work that continues after a response runs in `tasks`.
    #[must_use]
    pub const fn new(
        cluster: Cluster,
        registry: Registry,
        runtime: Handle,
        tasks: TaskTracker,
    ) -> Self {
        Self { cluster, registry, runtime, tasks }
    }

    async fn handle_request(&self, from: u64, request: &[u8]) -> Vec<u8> {
        let incoming = Incoming { from, cluster: &self.cluster, runtime: &self.runtime };
        serve_by_topic(&self.registry, incoming, request).await.unwrap_or_else(wire::encode_error)
    }
}

impl PeerService for ClusterService {
    fn handle(&self, from: u64, channel: PeerChannel, request: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async move {
            match channel {
                PeerChannel::Raft | PeerChannel::Snapshot | PeerChannel::Forward => {
                    self.cluster.log().peer_handler().handle(from, &request).await
                }
                PeerChannel::Blob | PeerChannel::Exact => self.handle_request(from, &request).await,
                PeerChannel::Windows => {
                    let response = self.handle_request(from, &request).await;
                    let bytes = response.len() as u64;
                    metrics::counter!("verdict_windows_bytes_sent_total").increment(bytes);
                    response
                }
            }
        })
    }

    fn threads_of(&self, channel: PeerChannel) -> Option<tokio::runtime::Handle> {
        // Batches are built there. Each one would otherwise wake the threads of the log twice.
        (channel == PeerChannel::Windows).then(|| self.cluster.inner.windows.threads.clone())
    }

    fn is_removed(&self, node: u64) -> bool {
        self.cluster.log().is_removed(node)
    }

    fn removals(&self) -> Option<watch::Receiver<u64>> {
        Some(self.cluster.log().watch_removals())
    }

    fn record_protocol(&self, node: u64, result: Result<(), OtherProtocol>) {
        if self.cluster.member(node).is_ok() {
            self.cluster.clients().protocol_refusals().record(node, result);
        }
    }

    fn join(&self, caller: JoiningNode, request: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async move {
            if let Some(response) = self.cluster.answer_process(&caller, &request).await {
                return response;
            }
            let response = match (JoinRequest::decode(&request), RenewalRequest::decode(&request)) {
                (Ok(request), _) => self.cluster.admit(request, caller, &self.tasks).await,
                (_, Ok(request)) => self.cluster.answer_renewal(request),
                (Err(error), _) => {
                    JoinResponse::Refused { detail: error.to_string(), retryable: false }
                }
            };
            response.encode().unwrap_or_default()
        })
    }

    fn greet(&self, request: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async move { self.cluster.answer_greeting(&request).await })
    }
}
