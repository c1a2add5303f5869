//! Greetings between the nodes that share `cluster.secret`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use verdict_config::Fault;
use verdict_config::settings::{ClusterSettings, PEERS_MAX};
use verdict_consensus::PeerError;
use verdict_consensus::peers::{
    GREETING_CLUSTER, GREETING_NODE, JoinError, OtherProtocol, PeerClients, PeerIdentity,
    identity_of_secret,
};

use crate::secrets::read_secret;

/// The timeout of a name's lookup, and of a greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a request for a token, which changes the log.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(15);

/// The reason why a peer sent no card.
#[derive(Debug, thiserror::Error)]
pub(super) enum GreetingError {
    #[error("{address} has another cluster.secret, or none")]
    OtherSecret { address: String },
    #[error("{address}: {protocol}")]
    OtherProtocol { address: String, protocol: OtherProtocol },
    #[error("{0}")]
    NoResponse(String),
}

/// What a node tells about itself.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Card {
    pub(super) name: String,
    /// Its peer address.
    pub(super) address: String,
    /// An empty node's run in the upper half, and its attempts to found in the lower.
    pub(super) attempt: u64,
    /// The cluster and the id of a member.
    pub(super) member: Option<(String, u64)>,
    /// The peer address of a member's leader.
    pub(super) leader: Option<String>,
    /// The number of members in a member's cluster.
    pub(super) members: usize,
    /// The revision of a member's catalogue.
    pub(super) revision: u64,
    /// Whether a member has left the service for another cluster.
    pub(super) has_yielded: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Ask {
    /// Nothing but the card.
    Card,
    /// The promise of an empty node to let no other node found.
    Pledge,
    /// A join token, from the leader.
    Token,
}

/// The response to a greeting, which is JSON of a card and an [`Ask`].
#[derive(Serialize, Deserialize)]
pub(super) struct Reply {
    pub(super) card: Card,
    /// What was asked for, or the reason against it.
    pub(super) granted: Result<String, String>,
}

/// What a member has seen of other clusters.
#[derive(Default)]
pub(super) struct Sightings {
    /// The other clusters of the last look.
    pub(super) clusters: Mutex<BTreeSet<String>>,
    /// The addresses of the cluster for which this node has left the service.
    pub(super) winners: Mutex<Vec<(String, Card)>>,
    pub(super) new_cluster: Notify,
}

impl Sightings {
    pub(super) fn has_yielded(&self) -> bool {
        !self.winners.lock().is_empty()
    }

    /// Notes a greeting from another cluster.
    pub(super) fn note(&self, cluster_id: &str) {
        if !self.clusters.lock().contains(cluster_id) {
            self.new_cluster.notify_one();
        }
    }
}

/// The peers of the settings, and the means to greet them.
pub(crate) struct Peers {
    entries: Vec<String>,
    pub(super) expect: usize,
    pub(crate) identity: Arc<PeerIdentity>,
    pub(super) sightings: Sightings,
}

impl Peers {
    /// Reads the secret. Returns `None` without `cluster.peers`. It blocks.
    pub(crate) fn open(settings: &ClusterSettings) -> Result<Option<Self>, Fault> {
        let Some(secret) = &settings.secret else { return Ok(None) };
        let identity = identity_of_secret(&read_secret("cluster.secret", secret.expose())?)
            .map_err(|error| Fault::new(error.code(), "cluster.secret", error.to_string()))?;
        let (entries, expect) = (settings.peers.clone(), settings.expected());
        let (identity, sightings) = (Arc::new(identity), Sightings::default());
        Ok(Some(Self { entries, expect, identity, sightings }))
    }

    pub(super) async fn greet(
        &self,
        address: &str,
        own: &Card,
        ask: Ask,
    ) -> Result<Reply, GreetingError> {
        let timeout = if ask == Ask::Token { TOKEN_TIMEOUT } else { GREETING_TIMEOUT };
        let (tls, request) = (self.identity.joining(), serde_json::to_vec(&(own, ask)));
        let (cluster, request) = (GREETING_CLUSTER, request.unwrap_or_default());
        let response =
            PeerClients::request_to_join(address, cluster, GREETING_NODE, &tls, request, timeout)
                .await;

        let address = address.to_owned();
        match response {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|_| {
                GreetingError::NoResponse(format!(
                    "{address} gives a response that this program cannot read"
                ))
            }),
            Err(JoinError::Peer(PeerError::Distrusted(_))) => {
                Err(GreetingError::OtherSecret { address })
            }
            Err(JoinError::Protocol(protocol)) => {
                Err(GreetingError::OtherProtocol { address, protocol })
            }
            Err(error) => Err(GreetingError::NoResponse(format!("{address}: {error}"))),
        }
    }

    /// Greets every address of the peers, and `further` ones. Returns the cards with the addresses
    /// at which they were found, and what went wrong.
    pub(super) async fn look(
        &self,
        own: &Card,
        further: &[String],
    ) -> (Vec<(String, Card)>, Vec<GreetingError>) {
        let entries: Vec<&String> = self.entries.iter().chain(further).collect();
        let (mut addresses, mut failures) = (BTreeSet::new(), Vec::new());
        for found in join_all(entries.iter().map(|entry| resolve(entry))).await {
            match found {
                Ok(found) => addresses.extend(found.iter().map(ToString::to_string)),
                Err(failure) => failures.push(GreetingError::NoResponse(failure)),
            }
        }
        let mut cards = Vec::new();
        let replies = join_all(addresses.iter().map(|it| self.greet(it, own, Ask::Card))).await;
        for (address, reply) in addresses.into_iter().zip(replies) {
            match reply {
                Ok(reply) => cards.push((address, reply.card)),
                Err(failure) => failures.push(failure),
            }
        }
        (cards, failures)
    }
}

pub(super) async fn resolve(entry: &str) -> Result<Vec<std::net::SocketAddr>, String> {
    match tokio::time::timeout(GREETING_TIMEOUT, tokio::net::lookup_host(entry)).await {
        Ok(Ok(found)) => Ok(found.take(PEERS_MAX).collect()),
        _ => Err(format!("{entry} has no address")),
    }
}
