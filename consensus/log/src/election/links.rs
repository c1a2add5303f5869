//! The round trips from one node to the others, measured by probes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::members::NodeId;

/// The interval of the probes to each peer.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of a probe. It includes opening a connection.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after its last response for which a peer counts as reachable.
const REACHABLE_TIME: Duration = PROBE_INTERVAL.saturating_add(PROBE_TIMEOUT);
/// The number of probes whose median is the round trip. Two late responses do not move it.
const SAMPLES_MAX: usize = 5;
/// The fewest probes that give a round trip. The first one also opens the connection.
const SAMPLES_MIN: usize = 3;

/// The round trips from this node to its peers.
#[derive(Debug, Clone, Default)]
pub struct Links {
    peers: BTreeMap<NodeId, Link>,
}

#[derive(Debug, Clone, Default)]
struct Link {
    samples: VecDeque<Duration>,
    /// The time of the last response.
    heard: Duration,
    /// The peer's own round trip to a majority.
    reported: Option<Duration>,
}

impl Links {
    /// Records the response to a probe that arrived at `now`. `reported` is the peer's own round
    /// trip to a majority, if it sent one.
    pub fn record(
        &mut self,
        peer: NodeId,
        now: Duration,
        round_trip: Duration,
        reported: Option<Duration>,
    ) {
        let link = self.peers.entry(peer).or_default();
        if link.samples.len() == SAMPLES_MAX {
            link.samples.pop_front();
        }
        link.samples.push_back(round_trip);
        (link.heard, link.reported) = (now, reported);
    }

    /// Drops the links to nodes that are no longer members.
    pub fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.peers.retain(|peer, _| is_member(*peer));
    }

    /// Returns the median of the last round trips to a peer, also if it is silent now.
    #[must_use]
    pub fn round_trip(&self, peer: NodeId) -> Option<Duration> {
        let link = self.peers.get(&peer).filter(|link| link.samples.len() >= SAMPLES_MIN)?;
        let mut samples: Vec<Duration> = link.samples.iter().copied().collect();
        samples.sort_unstable();
        samples.get((samples.len() - 1) / 2).copied()
    }

    /// Returns whether a peer has responded to a recent probe.
    #[must_use]
    pub fn is_reachable(&self, peer: NodeId, now: Duration) -> bool {
        self.peers.get(&peer).is_some_and(|link| now.saturating_sub(link.heard) <= REACHABLE_TIME)
    }

    /// Returns the round trip to a majority that a reachable peer has reported for itself.
    #[must_use]
    pub fn reported(&self, peer: NodeId, now: Duration) -> Option<Duration> {
        self.peers.get(&peer)?.reported.filter(|_| self.is_reachable(peer, now))
    }

    /// Returns the time in which a majority of the voters responds to the node `own`: the time of a
    /// commit if it leads. Returns `None` if it reaches no majority.
    #[must_use]
    pub fn quorum_round_trip(
        &self,
        own: NodeId,
        voters: &BTreeSet<NodeId>,
        now: Duration,
    ) -> Option<Duration> {
        let round_trip = |voter: &NodeId| match *voter == own {
            true => Some(Duration::ZERO),
            false => self.round_trip(*voter).filter(|_| self.is_reachable(*voter, now)),
        };
        let mut round_trips: Vec<Duration> = voters.iter().filter_map(round_trip).collect();
        round_trips.sort_unstable();
        round_trips.get(voters.len() / 2).copied()
    }

    /// Returns the round trip that the timeouts of the node `own` must allow for: the one to its
    /// leader or to a majority, whichever is longer. One slow voter does not lengthen it.
    #[must_use]
    pub fn election_round_trip(
        &self,
        own: NodeId,
        voters: &BTreeSet<NodeId>,
        leader: Option<NodeId>,
        now: Duration,
    ) -> Duration {
        let to_leader = leader.and_then(|leader| self.round_trip(leader));
        self.quorum_round_trip(own, voters, now).max(to_leader).unwrap_or_default()
    }

    /// Returns whether a leader must stop sending to a peer, because it has lost its majority.
    ///
    /// The nodes that it still reaches would otherwise hear a leader for ever. They would not mark
    /// their responses as stale, and would deny every pre-vote. It keeps sending to silent peers,
    /// whose responses end this state. `quorum_age` is the time since a majority took its entries.
    #[must_use]
    pub fn withholds_heartbeat(
        &self,
        peer: NodeId,
        quorum_age: Duration,
        reaches_majority: bool,
        now: Duration,
    ) -> bool {
        quorum_age > REACHABLE_TIME && !reaches_majority && self.is_reachable(peer, now)
    }
}
