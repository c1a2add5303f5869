//! Topics: the kinds of requests between members, apart from those of the log.
//!
//! A topic is an enum of requests in the module that owns the work. It has a name and a version, and
//! declares who may send each request. Every request passes [`Incoming::serve`], whatever its
//! encoding, so no encoding can avoid a check.

use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_actors::Handle;
use verdict_config::Code;
use verdict_consensus::{Log, PeerChannel, PeerError, PeerTransport};

use crate::cluster::REQUEST_TIMEOUT;
use crate::wire::{self, RawRequest};
use crate::{Cluster, ClusterError, Feature};

/// The first cluster version in which nodes send messages by topic.
pub const TOPICS_VERSION: u16 = 5;
/// Maximum number of attempts for a request if the connection breaks.
const ATTEMPTS_MAX: u32 = 3;

/// The requests of a topic. They must be safe to repeat, and new variants go at the end.
pub trait Topic: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The feature that handles the requests.
    type Feature: Feature;
    /// Name in messages and in metrics.
    const NAME: &'static str;
    /// Version of the requests and responses. Another version is another type with the same name.
    const VERSION: u16 = 1;
    /// The first cluster version in which every member knows this version of the topic.
    const SINCE: u16 = 0;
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

/// The form of a topic's messages below [`Topic::SINCE`]. A topic that older programs do not have
/// implements it without methods: its requests then fail with a code until the version is raised.
pub trait OlderForm: Topic {
    /// Encodes the request for an older program.
    ///
    /// # Errors
    /// Older programs have no such request.
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let detail =
            format!("the topic {} needs version {} of the cluster", Self::NAME, Self::SINCE);
        Err(ClusterError::new(Code::PeerTopicUnknown, detail, false))
    }

    /// Decodes the response of an older program.
    ///
    /// # Errors
    /// The error that the other node sent, or the bytes are no response.
    fn decode_older(_response: &[u8]) -> Result<Self::Response, ClusterError> {
        Err(ClusterError::unexpected_response())
    }
}

/// The members that may send a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Senders {
    /// Every member. If the request has a proof or a signed order, its handler checks that.
    Members,
    /// Voters.
    Voters,
    /// Voters, and also learners until the cluster's version requires proofs.
    VotersOnceProofsApply,
    /// Every member until the cluster's version requires proofs, and then none.
    MembersUntilProofsApply,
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
            Senders::Voters | Senders::VotersOnceProofsApply if voter => Ok(()),
            Senders::Voters => Err(ClusterError::refused("only voters may send this request")),
            _ if !log.needs_proof() => Ok(()),
            Senders::VotersOnceProofsApply | Senders::MembersUntilProofsApply => {
                tracing::warn!(
                    from,
                    "a request of a node is refused: it has no proof of who asked for it"
                );
                let detail = format!("node {from} may not ask for this without a person's proof");
                Err(ClusterError::new(Code::ProofMissing, detail, false))
            }
        }
    }
}

pub(crate) type ResponseFuture<'a> = BoxFuture<'a, Result<Vec<u8>, ClusterError>>;

/// What a node knows about a topic, apart from its handler.
#[derive(Clone, Copy)]
pub struct TopicInfo {
    /// [`Topic::NAME`].
    pub name: &'static str,
    /// [`Topic::VERSION`].
    pub version: u16,
    pub(crate) for_any_journal: bool,
    /// Decodes a request or a response, and encodes it again. Tests give it the messages of releases.
    pub encode_again: fn(&[u8]) -> Result<Vec<u8>, ClusterError>,
}

/// A row of a table of topics.
pub struct TopicRow<F> {
    pub(crate) info: TopicInfo,
    pub(crate) serve: for<'a> fn(Incoming<'a, F>, &'a [u8]) -> ResponseFuture<'a>,
}

/// Returns the row of a topic.
#[must_use]
pub const fn row<T: Topic>() -> TopicRow<T::Feature> {
    let info = TopicInfo {
        name: T::NAME,
        version: T::VERSION,
        for_any_journal: T::FOR_ANY_JOURNAL,
        encode_again: encode_again::<T>,
    };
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

fn encode_again<T: Topic>(bytes: &[u8]) -> Result<Vec<u8>, ClusterError> {
    if bytes.starts_with(&wire::REQUEST_MAGIC) {
        let request: T = wire::decode_payload(RawRequest::read(bytes)?.payload)?;
        return wire::encode_request(T::NAME, T::VERSION, &request);
    }
    wire::encode_response(&wire::decode_response::<T::Response>(bytes)?)
}

impl Cluster {
    /// Sends a request to another member.
    pub async fn request<T: Topic>(
        &self,
        node_id: u64,
        request: &T,
    ) -> Result<T::Response, ClusterError> {
        metrics::counter!("verdict_peer_requests_total", "topic" => T::NAME).increment(1);
        let bytes = wire::encode_request(T::NAME, T::VERSION, request)?;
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
