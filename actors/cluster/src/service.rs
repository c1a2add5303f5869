//! Handler of requests from other nodes, with the table of topics.
//!
//! A new topic is an enum with `impl Topic` in the module that owns the work, and a row in `TOPICS`.

#[cfg(test)]
mod release_tests;
#[cfg(test)]
mod tests;

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use verdict_actors::Handle;
use verdict_config::Code;
use verdict_consensus::PeerChannel;
use verdict_consensus::peers::{
    JoinRequest, JoinResponse, JoiningNode, PeerService, RenewalRequest, ServiceFuture,
};

use verdict_journal::JournalId;

use crate::audit::AuditRequest;
use crate::backtests::BacktestRequest;
use crate::blobs::BlobRequest;
use crate::copies::CopyRequest;
use crate::decisions::DecisionRequest;
use crate::erasures::ErasureRequest;
use crate::experiments::exports::ExportRequest;
use crate::experiments::homes::{RegionalRequest, RowRequest};
use crate::journals::JournalRequest;
use crate::learning::jobs::JobRequest;
use crate::learning::sets::SetRequest;
use crate::membership::certificate_authority::CertificateRequest;
use crate::membership::enrolment::OperatorRequest;
use crate::membership::members::MemberRequest;
use crate::monitoring::MonitoringRequest;
use crate::orders::OrderRequest;
use crate::outcomes::{IdRequest, OutcomeRequest};
use crate::reading::open_journal;
use crate::rollouts::evidence::EvidenceRequest;
use crate::rollouts::trips::ControllerRequest;
use crate::search::SearchRequest;
use crate::topic::{Incoming, Senders, Topic};
use crate::units::UnitRequest;
use crate::windows::exact::ExactRequest;
use crate::windows::exchange::{RetryRequest, WindowRequest};
use crate::windows::imports::ImportRequest;
use crate::wire::{self, RawRequest};
use crate::{Cluster, ClusterError, legacy};

/// Every topic, in each version that this program reads.
const TOPICS: &[TopicRow] = &[
    row::<AuditRequest>(),
    row::<BacktestRequest>(),
    row::<crate::backups::jobs::BackupJobRequest>(),
    row::<crate::backups::part::PartRequest>(),
    row::<BlobRequest>(),
    row::<CertificateRequest>(),
    row::<ControllerRequest>(),
    row::<CopyRequest>(),
    row::<DecisionRequest>(),
    row::<OperatorRequest>(),
    row::<ErasureRequest>(),
    row::<EvidenceRequest>(),
    row::<ExactRequest>(),
    row::<ExportRequest>(),
    row::<IdRequest>(),
    row::<ImportRequest>(),
    row::<JobRequest>(),
    row::<JournalRequest>(),
    row::<crate::leader_calls::LeaderRequest>(),
    row::<MemberRequest>(),
    row::<MonitoringRequest>(),
    row::<OrderRequest>(),
    row::<OutcomeRequest>(),
    row::<RegionalRequest>(),
    row::<RetryRequest>(),
    row::<RowRequest>(),
    row::<SearchRequest>(),
    row::<crate::cases::intake::SelectRequest>(),
    row::<SetRequest>(),
    row::<crate::streams::StreamRequest>(),
    row::<UnitRequest>(),
    row::<WindowRequest>(),
    #[cfg(test)]
    row::<tests::DummyRequest>(),
];

type ResponseFuture<'a> = BoxFuture<'a, Result<Vec<u8>, ClusterError>>;

/// A row of the table of topics.
struct TopicRow {
    name: &'static str,
    version: u16,
    for_any_journal: bool,
    serve: for<'a> fn(Incoming<'a>, &'a [u8]) -> ResponseFuture<'a>,
    #[cfg(test)]
    encode_again: fn(&[u8]) -> Vec<u8>,
}

const fn row<T: Topic>() -> TopicRow {
    TopicRow {
        name: T::NAME,
        version: T::VERSION,
        for_any_journal: T::FOR_ANY_JOURNAL,
        serve: serve_payload::<T>,
        #[cfg(test)]
        encode_again: release_tests::encode_again::<T>,
    }
}

fn serve_payload<'a, T: Topic>(incoming: Incoming<'a>, payload: &'a [u8]) -> ResponseFuture<'a> {
    Box::pin(async move {
        let request: T = wire::decode_payload(payload)?;
        wire::encode_response(&incoming.serve(request).await?)
    })
}

async fn serve_by_topic(incoming: Incoming<'_>, request: &[u8]) -> Result<Vec<u8>, ClusterError> {
    // This node decodes nothing for a node that is no member.
    incoming.check_sender(Senders::Members)?;
    let named = request.strip_prefix(&wire::JOURNAL_MAGIC).and_then(<[u8]>::split_first_chunk);
    let RawRequest { topic, version, payload } =
        RawRequest::read(named.map_or(request, |it| it.1))?;
    let mut rows = TOPICS.iter().filter(|row| row.for_any_journal || named.is_none());
    let Some(row) = rows.find(|row| row.name == topic && row.version == version) else {
        let detail = format!("this node does not know version {version} of the topic {topic:?}");
        return Err(ClusterError::new(Code::PeerTopicUnknown, detail, false));
    };
    let Some((id, _)) = named else { return (row.serve)(incoming, payload).await };
    let id = JournalId(u64::from_le_bytes(*id));
    let runtime = &open_journal(Some(incoming.cluster), incoming.runtime, id).await?;
    (row.serve)(Incoming { runtime, ..incoming }, payload).await
}

/// Handler of requests from other nodes.
pub struct ClusterService {
    cluster: Cluster,
    runtime: Handle,
    tasks: TaskTracker,
}

impl ClusterService {
    /// Creates the handler. Work that continues after a response runs in `tasks`.
    #[must_use]
    pub const fn new(cluster: Cluster, runtime: Handle, tasks: TaskTracker) -> Self {
        Self { cluster, runtime, tasks }
    }

    /// Responds in the form of the request. Members learn of a new cluster version at different
    /// times, so this node reads both forms at every version.
    async fn handle_request(&self, from: u64, request: &[u8]) -> Vec<u8> {
        let incoming = Incoming { from, cluster: &self.cluster, runtime: &self.runtime };
        if request.starts_with(&wire::REQUEST_MAGIC) || request.starts_with(&wire::JOURNAL_MAGIC) {
            serve_by_topic(incoming, request).await.unwrap_or_else(wire::encode_error)
        } else {
            legacy::serve(incoming, request).await
        }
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

    fn is_removed(&self, node: u64) -> bool {
        self.cluster.log().is_removed(node)
    }

    fn removals(&self) -> Option<watch::Receiver<u64>> {
        Some(self.cluster.log().watch_removals())
    }

    fn join(&self, caller: JoiningNode, request: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async move {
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
