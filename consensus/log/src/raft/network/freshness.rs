//! The last moment at which a node had every committed entry.
//!
//! Contact alone does not show this. A node that returns from a partition hears the leader before
//! it has the entries that it missed, and one of these may be a rollback.
//!
//! Nor does the arrival of a message show its age. A node that resumes after a pause first reads
//! the heartbeats that have waited in its sockets. So after a silence, messages count only from the
//! next read index on (Ongaro, "Consensus: Bridging Theory and Practice", 6.4). A majority confirms
//! that index after this node has asked for it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::types::NodeId;
use super::super::wire::{LogIdV1, VoteV1};
use super::PeerNetwork;
use crate::log::NO_CONTACT;

/// The silence, in heartbeats, after which a leader's messages may be old. A shorter silence can make
/// a node seem fresher than it is, by at most that time.
const SILENCE_HEARTBEATS: u32 = 3;

/// The evidence that a node is up to date. Times are those of [`PeerNetwork::uptime`].
#[derive(Debug, Default)]
pub(super) struct Freshness {
    /// The time of the last message or read whose commit index this node has applied.
    confirmed: Option<Duration>,
    /// The time and commit index of the first one after it. Later ones do not replace it, so that a
    /// node that stays a few entries behind a busy leader still reaches it.
    pending: Option<(Duration, u64)>,
    /// The time of the last message or read that counted.
    heard: Duration,
    /// The sender of the last message that did not count, until a read begins or a message counts.
    doubted_leader: Option<NodeId>,
    /// The time when this node sent the last request by which each peer accepted it as its leader.
    accepted: BTreeMap<NodeId, Duration>,
}

impl Freshness {
    fn confirmed(&mut self, applied: u64) -> Option<Duration> {
        if let Some((at, _)) = self.pending.take_if(|(_, committed)| *committed <= applied) {
            self.confirmed = self.confirmed.max(Some(at));
        }
        self.confirmed
    }

    /// Records that nothing after `committed` was committed at the time `at`.
    fn record(&mut self, at: Duration, committed: u64, applied: u64) {
        self.confirmed(applied);
        self.pending.get_or_insert((at, committed));
        self.heard = self.heard.max(at);
    }

    /// Returns whether a message that arrives now follows a silence.
    fn follows_silence(&self, now: Duration, heartbeat: Duration) -> bool {
        now.saturating_sub(self.heard) > heartbeat * SILENCE_HEARTBEATS
    }

    /// Returns the time by which `needed` of these peers had accepted this node as their leader.
    fn accepted_by(&self, peers: impl Iterator<Item = NodeId>, needed: usize) -> Option<Duration> {
        let mut times: Vec<_> = peers.filter_map(|peer| self.accepted.get(&peer)).collect();
        times.sort_unstable();
        times.into_iter().rev().nth(needed.checked_sub(1)?).copied()
    }

    pub(super) fn retain(&mut self, members: impl Fn(NodeId) -> bool) {
        self.accepted.retain(|id, _| members(*id));
    }
}

/// Returns a leader's commit index, if it covers all earlier terms. That is so once the leader has
/// committed an entry of its own term (Ongaro, "Consensus: Bridging Theory and Practice", 6.4).
pub fn complete_commit(vote: VoteV1, committed: Option<LogIdV1>) -> Option<u64> {
    committed.filter(|id| id.term == vote.term).map(|id| id.index)
}

impl PeerNetwork {
    /// Returns the time since the start, with the machine's sleep: a sleeping node misses entries.
    pub fn uptime(&self) -> Duration {
        self.up_since.elapsed()
    }

    /// Records the commit index of a leader's message. `applied` is this node's applied index.
    pub fn record_commit(&self, leader: NodeId, committed: u64, applied: u64) {
        let (heartbeat, now) = (self.timeouts().heartbeat, self.uptime());
        let mut freshness = self.freshness.lock();
        if freshness.follows_silence(now, heartbeat) {
            freshness.doubted_leader = Some(leader);
            self.doubted_message.notify_one();
        } else {
            freshness.doubted_leader = None;
            freshness.record(now, committed, applied);
        }
    }

    /// Waits for a message that does not count, and returns its sender.
    pub async fn next_doubted_leader(&self) -> NodeId {
        loop {
            self.doubted_message.notified().await;
            if let Some(leader) = self.freshness.lock().doubted_leader.take() {
                return leader;
            }
        }
    }

    /// Records the read index that a request got, which this node sent at the time `sent`.
    pub fn record_read(&self, sent: Duration, index: u64, applied: u64) {
        self.freshness.lock().record(sent, index, applied);
    }

    /// Records that a peer accepted this node as its leader, in a request of the time `sent`.
    pub(super) fn record_acceptance(&self, peer: NodeId, sent: Duration) {
        self.freshness.lock().accepted.insert(peer, sent);
    }

    /// Returns the time since this node had every committed entry, as a follower or as a leader.
    pub fn freshness_age(&self, applied: u64, leads: bool) -> Duration {
        let voters = self.voters();
        if leads && voters.len() <= 1 {
            return Duration::ZERO;
        }
        let others = voters.iter().copied().filter(|id| *id != self.node_id);
        let mut freshness = self.freshness.lock();
        let as_leader = freshness.accepted_by(others, voters.len() / 2);
        let latest = freshness.confirmed(applied).max(as_leader);
        latest.map_or(NO_CONTACT, |at| self.uptime().saturating_sub(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_message_counts_once_its_commit_index_is_applied() {
        let mut freshness = Freshness::default();
        freshness.record(s(1), 5, 5);
        freshness.record(s(30), 9, 5);
        assert_eq!(freshness.confirmed(8), Some(s(1)));
        assert_eq!(freshness.confirmed(9), Some(s(30)));
    }

    #[test]
    fn a_node_behind_a_busy_leader_stays_fresh() {
        let mut freshness = Freshness::default();
        for second in 1..100 {
            freshness.record(s(second), second + 2, second);
        }
        assert!(freshness.confirmed(99) >= Some(s(96)));
    }

    #[test]
    fn a_silence_lasts_until_a_read_that_began_after_it() {
        let mut freshness = Freshness::default();
        freshness.record(s(10), 5, 5);
        assert!(!freshness.follows_silence(s(13), s(1)));
        assert!(freshness.follows_silence(s(30), s(1)));
        // The response to an earlier read has waited too.
        freshness.record(s(9), 5, 5);
        assert!(freshness.follows_silence(s(30), s(1)));
        assert_eq!(freshness.confirmed(5), Some(s(10)));
        freshness.record(s(30), 9, 5);
        assert!(!freshness.follows_silence(s(31), s(1)));
    }

    #[test]
    fn a_leader_is_as_fresh_as_the_last_voter_of_its_majority() {
        let accepted = BTreeMap::from([(2, s(7)), (3, s(9)), (4, s(1)), (6, s(20))]);
        let freshness = Freshness { accepted, ..Freshness::default() };
        assert_eq!(freshness.accepted_by(2..=5, 2), Some(s(7)));
        assert_eq!(freshness.accepted_by(2..=5, 4), None);
    }
}
