//! The network of openraft on a [`PeerTransport`], with one client for each peer.

mod client;
mod freshness;
mod timing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use verdict_time::BootInstant;

pub use client::RaftClients;
use freshness::Freshness;
pub use freshness::complete_commit;

use super::admission::MembershipView;
use super::messages::{FailureV1, Request, RequestBody, Response};
use super::types::{NodeId, Vote};
use super::wire::VoteV1;
use crate::election::{Links, Timeouts};
use crate::log::NO_CONTACT;
use crate::transport::{Peer, PeerChannel, PeerError, PeerTransport};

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
    /// The same moment for [`Self::uptime`].
    up_since: BootInstant,
    /// Whether this node sends heartbeats while it leads.
    sends_heartbeats: AtomicBool,
    /// The time when this node was asked to take over the leadership.
    nominated: Mutex<Option<Instant>>,
    /// The time of the last response of each peer.
    last_responses: Mutex<BTreeMap<NodeId, Instant>>,
    /// The time of the last contact with a leader.
    leader_contact: Mutex<Option<Instant>>,
    freshness: Mutex<Freshness>,
    /// Signals a leader's message that may be old.
    doubted_message: Notify,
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
            up_since: BootInstant::now(),
            sends_heartbeats: AtomicBool::new(true),
            nominated: Mutex::new(None),
            last_responses: Mutex::new(BTreeMap::new()),
            leader_contact: Mutex::new(None),
            freshness: Mutex::default(),
            doubted_message: Notify::new(),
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
        self.freshness.lock().retain(&members);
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
            RequestBody::Propose { .. } | RequestBody::Member { .. } | RequestBody::ReadIndex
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
