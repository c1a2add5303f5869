//! The times of a node's contacts and the round trips of its links, as input of [`crate::election`].

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::super::messages::{Request, RequestBody, Response};
use super::super::types::{NodeId, Vote};
use super::PeerNetwork;
use crate::command::EnvelopeError;
use crate::election::{APPEND_TIMEOUT_MAX, ElectionState, Role, Timeouts};
use crate::transport::{Peer, PeerChannel, PeerError};

impl PeerNetwork {
    /// Returns the time since the start.
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the voters in this node's log.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        let Some(view) = self.membership.get() else { return BTreeSet::new() };
        view.metrics.borrow().membership_config.membership().voter_ids().collect()
    }

    /// Returns the time since a majority of the voters last responded. This node counts as one.
    pub fn quorum_age(&self) -> Duration {
        let voters = self.voters();
        let others = voters.iter().copied().filter(|id| *id != self.node_id);
        self.quorum_contact_age(others, voters.len() / 2)
    }

    /// Returns the measured round trip to a majority of the voters.
    pub fn quorum_round_trip(&self) -> Option<Duration> {
        let voters = self.voters();
        self.links.lock().quorum_round_trip(self.node_id, &voters, self.now())
    }

    /// Returns the timeouts for the measured round trips.
    pub fn timeouts(&self) -> Timeouts {
        let voters = self.voters();
        let leader = self.membership.get().and_then(|view| view.metrics.borrow().current_leader);
        let links = self.links.lock();
        let round_trip = links.election_round_trip(self.node_id, &voters, leader, self.now());
        self.configured.measured(round_trip)
    }

    /// Returns the state that elections depend on.
    pub fn election_state(&self, role: Role) -> ElectionState {
        let since_start = |at: Instant| at.saturating_duration_since(self.started);
        let timeouts = self.timeouts();
        let bare_heartbeat = *self.bare_heartbeat.lock();
        ElectionState {
            now: self.now(),
            role,
            timeouts,
            leader_contact: self.leader_contact().max(bare_heartbeat).map(since_start),
            voted: self.voted().map(since_start),
            nominated: self.nominated.lock().map(since_start),
            saw_longer_log: self.saw_longer_log(),
        }
    }

    /// Records that this node was asked to take over the leadership, or that this has ended.
    pub fn set_nominated(&self, is_nominated: bool) {
        *self.nominated.lock() = is_nominated.then(Instant::now);
    }

    /// Sets whether this node sends heartbeats while it leads.
    pub fn set_heartbeats(&self, are_sent: bool) {
        self.sends_heartbeats.store(are_sent, Ordering::Relaxed);
    }

    /// Returns whether this node sends heartbeats while it leads. Without them it wants to be replaced.
    pub fn sends_heartbeats(&self) -> bool {
        self.sends_heartbeats.load(Ordering::Relaxed)
    }

    /// Returns whether this node, as a leader without a majority, must send nothing to a peer.
    pub fn withholds_heartbeat(&self, peer: NodeId) -> bool {
        let now = self.now();
        let quorum_age = self.quorum_age().min(now);
        if quorum_age < self.configured.lease {
            return false;
        }
        let reaches_majority = self.quorum_round_trip().is_some();
        self.links.lock().withholds_heartbeat(peer, quorum_age, reaches_majority, now)
    }

    /// Sends heartbeats without a place in the log, beside a snapshot. openraft sends none to the
    /// receiver of a snapshot, which would lose its leader during a long transfer.
    pub async fn send_bare_heartbeats(&self, peer: &Peer, vote: Vote) -> Infallible {
        loop {
            tokio::time::sleep(self.configured.heartbeat).await;
            if !self.sends_heartbeats() || self.withholds_heartbeat(peer.node_id) {
                continue;
            }
            let (vote, entries) = ((&vote).into(), Vec::new());
            let body = RequestBody::Append { vote, previous: None, entries, committed: None };
            // The transfer itself detects a failure or a higher vote.
            drop(self.send_request(peer, PeerChannel::Raft, body, APPEND_TIMEOUT_MAX).await);
        }
    }

    /// Records such a heartbeat. It prevents elections, but does not make this node's state fresh.
    pub fn record_bare_heartbeat(&self) {
        *self.bare_heartbeat.lock() = Some(Instant::now());
    }

    /// Sends a request on the connection of the heartbeats. The response does not count as contact,
    /// because it does not show that the peer takes entries.
    pub async fn call(
        &self,
        peer: &Peer,
        body: RequestBody,
        timeout: Duration,
    ) -> Result<Response, PeerError> {
        let invalid = |error: EnvelopeError| PeerError::Invalid(error.to_string());
        let cluster_id = self.cluster_id.clone();
        let request = Request { from: self.node_id, to: peer.node_id, cluster_id, body };
        let bytes = request.encode().map_err(invalid)?;
        let call = self.transport.call(peer.clone(), PeerChannel::Raft, bytes, timeout);
        let response = tokio::time::timeout(timeout, call).await;
        let response = response.map_err(|_| PeerError::NoAnswer(format!("within {timeout:?}")))?;
        Response::decode(&response?).map_err(invalid)
    }
}
