//! Duty of the leader: to transfer leadership to the preferred region, or away from slow links.
//!
//! The policy is [`Succession`]. This duty supplies its observations.

use std::time::Duration;

use verdict_actors::placement::Placement;
use verdict_consensus::election::{Succession, Successor, Transfer, TransferReason};
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Catalogue, ClusterStatus, Member, NodeId, PeerStatus};

use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next};
use crate::membership::members::MemberRequest;
use crate::membership::observation::{is_up_to_date, policy_of};

/// The timeout of the request to the successor. Changes wait meanwhile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Transfers leadership to an up-to-date voter in a better place.
#[derive(Default)]
pub(super) struct PreferRegion {
    succession: Succession,
}

impl LeaderDuty for PreferRegion {
    type Feature = crate::Cluster;
    const NAME: &'static str = "preferred_region";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        if is_frozen(&leader.catalogue) || leader.status.peers.len() <= 1 {
            return Ok(Next::Change);
        }
        let (status, measured) = (&leader.status, leader.cluster.log().link_status());
        let round_trip_of = |node_id| match node_id == status.node_id {
            true => measured.quorum_round_trip,
            false => measured.links.reported(node_id, measured.now),
        };
        let region = policy_of(&leader.catalogue).preferred_leader_region;
        let Some((own, others)) = voters(&leader.catalogue, status, &region, round_trip_of) else {
            return Ok(Next::Period);
        };
        let due = self.succession.step(measured.now, leader.since, &own, &others);
        let Some(Transfer { to: node_id, reason }) = due else { return Ok(Next::Period) };
        let Some(pause) = leader.cluster.log().pause_writes_for(node_id).await else {
            tracing::warn!(node_id, ?reason, "leadership stays: the successor did not catch up");
            return Ok(Next::Period);
        };
        let label = match reason {
            TransferReason::PreferredRegion => {
                tracing::info!(
                    node_id,
                    region,
                    "leadership goes to a voter of the preferred region"
                );
                "preferred_region"
            }
            TransferReason::SlowLinks => {
                let (here, there) = (own.quorum_round_trip, round_trip_of(node_id));
                tracing::warn!(
                    node_id,
                    ?here,
                    ?there,
                    "leadership goes to a voter with faster links"
                );
                "slow_links"
            }
        };
        metrics::counter!("verdict_raft_transfers_total", "reason" => label).increment(1);
        let request = leader.cluster.request(node_id, &MemberRequest::StandForElection);
        match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
            Ok(response) => response?,
            Err(_) => tracing::warn!(node_id, "the successor does not respond"),
        }
        pause.end_with_term().await;
        Ok(Next::Period)
    }
}

/// Returns the leader, and the other voters that are up to date. Returns `None` if the leader is no
/// longer a member.
fn voters(
    catalogue: &Catalogue,
    status: &ClusterStatus,
    preferred: &str,
    round_trip_of: impl Fn(NodeId) -> Option<Duration>,
) -> Option<(Successor, Vec<Successor>)> {
    let members: Vec<Member> = status.peers.iter().map(|peer| peer.member.clone()).collect();
    let placement = Placement::new(&members, catalogue);
    let successor = |peer: &PeerStatus| {
        let node_id = peer.member.node_id;
        Successor {
            node_id,
            is_preferred: !preferred.is_empty() && placement.region_of(node_id) == Some(preferred),
            quorum_round_trip: round_trip_of(node_id),
            matched_index: peer.matched_index.unwrap_or(0),
        }
    };
    let is_own = |peer: &PeerStatus| peer.member.node_id == status.node_id;
    let own = status.peers.iter().find(|peer| is_own(peer))?;
    let is_able =
        |peer: &&PeerStatus| !is_own(peer) && peer.member.voter && is_up_to_date(status, peer);
    Some((successor(own), status.peers.iter().filter(is_able).map(successor).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::observation::tests::{peer, status};

    fn successor_in(region: &str, peers: Vec<PeerStatus>) -> Option<NodeId> {
        let round_trip = |_| Some(Duration::from_millis(1));
        let (own, others) = voters(&Catalogue::default(), &status(peers), region, round_trip)?;
        let now = Duration::from_secs(60);
        Succession::default().step(now, now, &own, &others).map(|transfer| transfer.to)
    }

    #[test]
    fn leadership_moves_to_an_up_to_date_voter_in_the_region() {
        let leader_for = |peers| successor_in("west", peers);
        let leader = || peer(1, "east", None, 100);
        assert_eq!(
            leader_for(vec![leader(), peer(2, "west", Some(5), 99), peer(3, "west", Some(5), 98)]),
            Some(2)
        );
        // No voter in the region; a lagging voter; a silent voter; a learner; the leader is already
        // there.
        assert_eq!(leader_for(vec![leader(), peer(2, "east", Some(5), 100)]), None);
        assert_eq!(leader_for(vec![leader(), peer(2, "west", Some(5), 80)]), None);
        assert_eq!(leader_for(vec![leader(), peer(2, "west", Some(5_000), 100)]), None);
        let mut learner = peer(2, "west", Some(5), 100);
        learner.member.voter = false;
        assert_eq!(leader_for(vec![leader(), learner]), None);
        assert_eq!(
            leader_for(vec![peer(1, "west", None, 100), peer(2, "west", Some(5), 100)]),
            None
        );
        // Without a preferred region, leadership stays.
        assert_eq!(successor_in("", vec![leader(), peer(2, "", Some(5), 100)]), None);
    }
}
