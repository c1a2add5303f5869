//! Topics: the kinds of requests between members, apart from those of the log.
//!
//! A topic is an enum of requests in the module that owns the work. It has a name, and declares who
//! may send each request. A change of its requests or responses needs a new
//! [`PROTOCOL`](verdict_consensus::peers::PROTOCOL).

use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_actors::Handle;
use verdict_consensus::{Log, PeerChannel, PeerError, PeerTransport};

use crate::cluster::REQUEST_TIMEOUT;
use crate::wire;
use crate::{Cluster, ClusterError, Feature};

/// Maximum number of attempts for a request if the connection breaks.
const ATTEMPTS_MAX: u32 = 3;

/// The requests of a topic. They must be safe to repeat.
pub trait Topic: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The feature that handles the requests.
    type Feature: Feature;
    /// Name in messages and in metrics.
    const NAME: &'static str;
    /// The connection for the requests. Urgent topics have their own, which no blob delays.
    const CHANNEL: PeerChannel = PeerChannel::Blob;
    /// Whether a member handles the requests also for a copy or an inherited journal.
    const FOR_ANY_JOURNAL: bool = false;
    /// The response to a request that succeeded.
    type Response: Serialize + DeserializeOwned + Send;

    /// Returns who may send this request.
    fn senders(&self) -> Senders;

    /// Returns the connection for this request, where the requests of one topic differ in urgency.
    fn channel(&self) -> PeerChannel {
        Self::CHANNEL
    }

    /// Handles a request whose sender is permitted.
    fn handle(
        self,
        incoming: Incoming<'_, Self::Feature>,
    ) -> impl Future<Output = Result<Self::Response, ClusterError>> + Send;
}

/// The members that may send a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Senders {
    /// Every member. If the request has a proof or a signed order, its handler checks that.
    Members,
    /// Voters.
    Voters,
}

/// The sender of a request, and the parts of this node that handle it.
pub struct Incoming<'a, F = Cluster> {
    /// The sending node, which its certificate proves.
    pub from: u64,
    /// The handle of the topic's feature.
    pub cluster: &'a F,
    /// The runtime, with the journal that the request names.
    pub runtime: &'a Handle,
}

impl<F> Clone for Incoming<'_, F> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<F> Copy for Incoming<'_, F> {}

impl<'a, F: Feature> Incoming<'a, F> {
    /// Returns the same request for the handle of another feature.
    pub(crate) const fn with<G>(self, cluster: &'a G) -> Incoming<'a, G> {
        Incoming { from: self.from, cluster, runtime: self.runtime }
    }

    /// Checks the sender of a request, and handles it.
    ///
    /// # Errors
    /// The sender is not permitted, or the request fails.
    pub async fn serve<T: Topic<Feature = F>>(
        self,
        request: T,
    ) -> Result<T::Response, ClusterError> {
        self.check_sender(request.senders())?;
        request.handle(self).await
    }

    /// Checks that the sender is one of `senders`.
    pub(crate) fn check_sender(self, senders: Senders) -> Result<(), ClusterError> {
        let (from, log) = (self.from, self.cluster.cluster().log());
        let Some(voter) = log.members().get(from).map(|member| member.voter) else {
            return Err(ClusterError::refused(format!("node {from} is no member")));
        };
        match senders {
            Senders::Members => Ok(()),
            Senders::Voters if voter => Ok(()),
            Senders::Voters => Err(ClusterError::refused("only voters may send this request")),
        }
    }
}

pub(crate) type ResponseFuture<'a> = BoxFuture<'a, Result<Vec<u8>, ClusterError>>;

/// What a node knows about a topic, apart from its handler.
#[derive(Clone, Copy)]
pub struct TopicInfo {
    /// [`Topic::NAME`].
    pub name: &'static str,
    pub(crate) for_any_journal: bool,
}

/// A row of a table of topics.
pub struct TopicRow<F> {
    pub(crate) info: TopicInfo,
    pub(crate) serve: for<'a> fn(Incoming<'a, F>, &'a [u8]) -> ResponseFuture<'a>,
}

/// Returns the row of a topic.
#[must_use]
pub const fn row<T: Topic>() -> TopicRow<T::Feature> {
    let info = TopicInfo { name: T::NAME, for_any_journal: T::FOR_ANY_JOURNAL };
    TopicRow { info, serve: serve_payload::<T> }
}

fn serve_payload<'a, T: Topic>(
    incoming: Incoming<'a, T::Feature>,
    payload: &'a [u8],
) -> ResponseFuture<'a> {
    Box::pin(async move {
        let request: T = wire::decode_payload(payload)?;
        wire::encode_response(&incoming.serve(request).await?)
    })
}

impl Cluster {
    /// Sends a request to another member.
    pub async fn request<T: Topic>(
        &self,
        node_id: u64,
        request: &T,
    ) -> Result<T::Response, ClusterError> {
        metrics::counter!("verdict_peer_requests_total", "topic" => T::NAME).increment(1);
        let bytes = wire::encode_request(T::NAME, request)?;
        let response = self.exchange(node_id, request.channel(), bytes).await?;

        wire::decode_response(&response).map_err(|error| error.at_member(node_id))
    }

    pub(crate) async fn exchange(
        &self,
        node_id: u64,
        channel: PeerChannel,
        bytes: Vec<u8>,
    ) -> Result<Vec<u8>, ClusterError> {
        if self.inner.presence.has_left() {
            // The members would take the request for one of the original.
            return Err(PeerError::Unreachable("this process is a clone".to_owned()).into());
        }
        let peer = self
            .peer(node_id)
            .ok_or_else(|| ClusterError::refused(format!("node {node_id} is no member")))?;
        let deadline = tokio::time::Instant::now() + REQUEST_TIMEOUT;
        let mut attempts_left = ATTEMPTS_MAX;
        loop {
            attempts_left -= 1;
            let left = deadline.saturating_duration_since(tokio::time::Instant::now());
            let call = self.clients().call(peer.clone(), channel, bytes.clone(), left);
            match call.await {
                // The connection broke. All requests between nodes can be repeated: they either
                // read, or have the same effect again.
                Err(PeerError::NoAnswer(_))
                    if attempts_left > 0 && tokio::time::Instant::now() < deadline => {}
                other => return Ok(other?),
            }
        }
    }
}
