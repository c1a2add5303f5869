//! Duty of the leader: to give leadership to the preferred region, if the policy names one.

use std::time::Duration;

use tokio::time::Instant;
use verdict_actors::placement::Placement;
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Catalogue, ClusterStatus, Member};

use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next};
use crate::members::MemberRequest;
use crate::observation::{is_up_to_date, policy_of};

/// Minimum time as leader before a leadership transfer.
const LEADING_TIME_MIN: Duration = Duration::from_secs(5);
/// Shortest and longest pause between transfers. The pause grows, because a region whose voters
/// cannot keep leadership must not cause an election every few seconds.
const TRANSFER_PAUSE_MIN: Duration = Duration::from_secs(10);
const TRANSFER_PAUSE_MAX: Duration = Duration::from_secs(600);

/// Transfers leadership to an up-to-date voter in the preferred region.
#[derive(Default)]
pub(super) struct PreferRegion {
    last_transfer: Option<Transfer>,
}

struct Transfer {
    at: Instant,
    /// Minimum time until the next one.
    pause: Duration,
}

impl LeaderDuty for PreferRegion {
    const NAME: &'static str = "preferred_region";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let region = policy_of(&leader.catalogue).preferred_leader_region;
        if leader.since >= LEADING_TIME_MIN
            && !is_frozen(&leader.catalogue)
            && let Some(node_id) = preferred_leader(&leader.catalogue, &leader.status, &region)
            && self.may_transfer(Instant::now())
        {
            tracing::info!(node_id, region, "leadership goes to a voter of the preferred region");
            leader.cluster.request(node_id, &MemberRequest::StandForElection).await?;
        }
        Ok(Next::Period)
    }
}

impl PreferRegion {
    /// Returns whether a transfer is allowed now. Transfers in quick succession double the pause.
    fn may_transfer(&mut self, now: Instant) -> bool {
        let pause = match &self.last_transfer {
            None => TRANSFER_PAUSE_MIN,
            Some(last) => {
                let since = now.saturating_duration_since(last.at);
                if since < last.pause {
                    return false;
                }
                if since > TRANSFER_PAUSE_MAX {
                    TRANSFER_PAUSE_MIN
                } else {
                    (last.pause * 2).min(TRANSFER_PAUSE_MAX)
                }
            }
        };
        self.last_transfer = Some(Transfer { at: now, pause });
        true
    }
}

/// Returns an up-to-date voter in the preferred region. Returns `None` if the leader is already
/// there, or if there is no such voter.
fn preferred_leader(catalogue: &Catalogue, status: &ClusterStatus, preferred: &str) -> Option<u64> {
    let members: Vec<Member> = status.peers.iter().map(|peer| peer.member.clone()).collect();
    let placement = Placement::new(&members, catalogue);
    let is_preferred =
        |node_id| placement.get(node_id).is_some_and(|member| member.region == preferred);
    placement.get(status.node_id)?;
    if preferred.is_empty() || is_preferred(status.node_id) {
        return None;
    }
    let able = status.peers.iter().filter(|peer| {
        peer.member.voter && is_up_to_date(status, peer) && is_preferred(peer.member.node_id)
    });
    able.max_by_key(|peer| peer.matched_index).map(|peer| peer.member.node_id)
}

#[cfg(test)]
mod tests {
    use verdict_consensus::PeerStatus;

    use super::*;
    use crate::observation::tests::{peer, status};

    #[test]
    fn leadership_moves_to_an_up_to_date_voter_in_the_region() {
        let catalogue = Catalogue::default();
        let leader_for =
            |peers: Vec<PeerStatus>| preferred_leader(&catalogue, &status(peers), "west");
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
        let peers = vec![leader(), peer(2, "", Some(5), 100)];
        assert_eq!(preferred_leader(&catalogue, &status(peers), ""), None);
    }

    #[test]
    fn the_pause_between_leadership_transfers_grows() {
        let (mut duty, start) = (PreferRegion::default(), Instant::now());
        let after_seconds = |s| start + Duration::from_secs(s);
        let tries =
            [(0, true), (5, false), (10, true), (25, false), (30, true), (69, false), (70, true)];
        for (second, expected) in tries {
            assert_eq!(duty.may_transfer(after_seconds(second)), expected, "at {second} s");
        }
        // After a long time the pause starts again from its shortest value.
        assert!(duty.may_transfer(after_seconds(2_000)));
        assert!(duty.may_transfer(after_seconds(2_020)));
    }
}
