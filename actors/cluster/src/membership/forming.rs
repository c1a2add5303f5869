//! A cluster that forms and heals by itself, from `cluster.peers` and a shared secret.
//!
//! ```text
//!  empty node ─ greets its peers ─┬─ one is a member ─> token from the leader ─> join
//!                                 ├─ `expect` are empty, and it has the first name ─> pledges ─> found
//!                                 └─ otherwise: not ready, with the cause
//! ```
//!
//! docs/decisions/079-a-cluster-forms-by-pledges.md says why this founds one cluster only.

mod admission;
mod empty_node;
mod place;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use verdict_config::settings::{ClusterSettings, PEERS_MAX};
use verdict_config::{Code, Fault};
use verdict_consensus::PeerError;
use verdict_consensus::peers::{
    GREETING_CLUSTER, GREETING_NODE, PeerClients, PeerIdentity, identity_of_secret,
};

use crate::secrets::read_secret;

pub(crate) use empty_node::{EmptyNode, Entry};
pub(crate) use place::find_place;

/// The timeout of a name's lookup, and of a greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a request for a token, which changes the log.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause between two looks at the peers.
const PAUSE: Duration = Duration::from_millis(250);
/// The file beside the identity that exists until a node has its place in the cluster.
const FORMING_FILE: &str = "forming.json";

/// The reason that a node which starts is not ready, for `/readyz`.
pub type Obstacle = watch::Sender<Option<String>>;

/// Shows and logs why this node has no cluster yet.
pub(crate) fn report(obstacle: &Obstacle, cause: &str) {
    let text = Some(format!("{} {cause}", Code::ClusterForming));
    if obstacle.send_replace(text.clone()) != text {
        tracing::info!(cause, "this node waits for its cluster");
    }
}

/// What a node tells about itself.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Card {
    name: String,
    /// Its peer address.
    address: String,
    /// An empty node's run in the upper half, and its attempts to found in the lower.
    attempt: u64,
    /// The cluster and the id of a member.
    member: Option<(String, u64)>,
    /// The peer address of a member's leader.
    leader: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Ask {
    /// Nothing but the card.
    Card,
    /// The promise of an empty node to let no other node found.
    Pledge,
    /// A join token, from the leader.
    Token,
}

/// The response to a greeting, which is JSON of a card and an [`Ask`].
#[derive(Serialize, Deserialize)]
struct Reply {
    card: Card,
    /// What was asked for, or the reason against it.
    granted: Result<String, String>,
}

/// The peers of the settings, and the means to greet them.
pub(crate) struct Peers {
    entries: Vec<String>,
    expect: usize,
    pub(crate) identity: Arc<PeerIdentity>,
}

impl Peers {
    /// Reads the secret. Returns `None` without `cluster.peers`. It blocks.
    pub(crate) fn open(settings: &ClusterSettings) -> Result<Option<Self>, Fault> {
        let Some(secret) = &settings.secret else { return Ok(None) };
        let identity = identity_of_secret(&read_secret("cluster.secret", secret.expose())?)
            .map_err(|error| Fault::new(error.code(), "cluster.secret", error.to_string()))?;
        let (entries, expect) = (settings.peers.clone(), settings.expected());
        Ok(Some(Self { entries, expect, identity: Arc::new(identity) }))
    }

    async fn greet(&self, address: &str, own: &Card, ask: Ask) -> Result<Reply, String> {
        let timeout = if ask == Ask::Token { TOKEN_TIMEOUT } else { GREETING_TIMEOUT };
        let (tls, request) = (self.identity.joining(), serde_json::to_vec(&(own, ask)));
        let (cluster, request) = (GREETING_CLUSTER, request.unwrap_or_default());
        match PeerClients::request_to_join(address, cluster, GREETING_NODE, &tls, request, timeout)
            .await
        {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map_err(|_| format!("{address} gives a response that this program cannot read")),
            Err(PeerError::Distrusted(_)) => {
                Err(format!("{address} has another cluster.secret, or none"))
            }
            Err(error) => Err(format!("{address}: {error}")),
        }
    }

    /// Greets every address of the peers, and `further` ones. Returns the cards with the addresses
    /// at which they were found, and what went wrong.
    async fn look(&self, own: &Card, further: &[String]) -> (Vec<(String, Card)>, Vec<String>) {
        let entries: Vec<&String> = self.entries.iter().chain(further).collect();
        let (mut addresses, mut failures) = (BTreeSet::new(), Vec::new());
        for found in join_all(entries.iter().map(|entry| resolve(entry))).await {
            match found {
                Ok(found) => addresses.extend(found.iter().map(ToString::to_string)),
                Err(failure) => failures.push(failure),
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

async fn resolve(entry: &str) -> Result<Vec<std::net::SocketAddr>, String> {
    match tokio::time::timeout(GREETING_TIMEOUT, tokio::net::lookup_host(entry)).await {
        Ok(Ok(found)) => Ok(found.take(PEERS_MAX).collect()),
        _ => Err(format!("{entry} has no address")),
    }
}
