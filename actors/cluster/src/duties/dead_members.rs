//! Duty of the leader: to remove members that have been silent for too long, if the policy says so.

use std::time::Duration;

use verdict_consensus::peers::ProtocolRefusals;
use verdict_consensus::rollouts::{SILENT_MEMBER_REQUEST, is_frozen};
use verdict_consensus::{ClusterStatus, PeerStatus};

use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next};
use crate::membership::audit::ChangeOrigin;
use crate::membership::observation::policy_of;
use crate::request_ids::result_name;

/// Minimum number of voters that must remain when a silent voter is removed.
const VOTERS_MIN: usize = 3;

/// Removes members that nobody heard of for the time in the policy.
pub(super) struct RemoveDeadMembers;

impl LeaderDuty for RemoveDeadMembers {
    type Feature = crate::Cluster;
    const NAME: &'static str = "dead_members";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let after = Duration::from_secs(policy_of(&leader.catalogue).remove_dead_after_s);
        if after.is_zero() {
            return Ok(Next::Change);
        }

        let refusals = leader.cluster.clients().protocol_refusals();
        if !is_frozen(&leader.catalogue)
            && let Some(node_id) = member_to_remove(&leader.status, refusals, leader.since, after)
        {
            tracing::warn!(
                node_id,
                silent_s = after.as_secs(),
                "a member is removed: it was silent for longer than remove_dead_after_s"
            );
            let why = format!("nobody heard of node {node_id} for {} s", after.as_secs());
            // By this id the leader refuses the removal if a freeze comes first.
            let request_id = format!("{SILENT_MEMBER_REQUEST}{}", result_name(None));
            let origin =
                ChangeOrigin { request_id: Some(request_id), ..ChangeOrigin::automatic(why) };
            leader.cluster.remove(node_id, &origin).await?;
        }
        Ok(Next::Period)
    }
}

/// Returns a member that can be removed because it has been silent for the given time while this
/// node led. A member with another protocol is not silent: it runs, and waits for its upgrade.
fn member_to_remove(
    status: &ClusterStatus,
    refusals: &ProtocolRefusals,
    led_for: Duration,
    after: Duration,
) -> Option<u64> {
    let silence = |peer: &PeerStatus| {
        let heard = peer.heard_ms.map(Duration::from_millis);
        let refused = refusals.time_since_last(peer.member.node_id);
        // This node contacts the members only while it leads.
        heard.into_iter().chain(refused).fold(led_for, Duration::min)
    };
    let voters = status.peers.iter().filter(|peer| peer.member.voter).count();
    let dead = status.peers.iter().filter(|peer| {
        peer.member.node_id != status.node_id
            && silence(peer) >= after
            && (!peer.member.voter || voters > VOTERS_MIN)
    });
    dead.map(|peer| peer.member.node_id).min()
}

#[cfg(test)]
mod tests {
    use verdict_consensus::peers::OtherProtocol;

    use super::*;
    use crate::membership::observation::tests::{peer, status};

    #[test]
    fn silent_voters_are_removed_only_if_three_voters_remain() {
        let hour = Duration::from_secs(3_600);
        let refusals = ProtocolRefusals::default();
        let silent = |id, ms| peer(id, "r", ms, 0);
        let four = || vec![peer(1, "r", None, 100), silent(2, Some(5)), silent(3, Some(5))];
        let mut peers = four();
        peers.push(silent(4, Some(4_000_000)));
        assert_eq!(member_to_remove(&status(peers.clone()), &refusals, hour * 2, hour), Some(4));
        // The node has not led for long enough, and it contacts members only while it leads.
        assert_eq!(member_to_remove(&status(peers), &refusals, hour / 2, hour), None);
        let mut peers = four();
        peers[2].heard_ms = None;
        assert_eq!(
            member_to_remove(&status(peers.clone()), &refusals, hour * 2, hour),
            None,
            "three voters stay three"
        );
        peers[2].member.voter = false;
        assert_eq!(
            member_to_remove(&status(peers), &refusals, hour * 2, hour),
            Some(3),
            "a learner may always go"
        );
    }

    #[test]
    fn a_member_with_another_protocol_is_not_removed() {
        let hour = Duration::from_secs(3_600);
        let heard = |node_id| peer(node_id, "r", Some(5), 0);
        let status = status(vec![heard(1), heard(2), heard(3), peer(4, "r", None, 0)]);
        let refusals = ProtocolRefusals::default();
        assert_eq!(member_to_remove(&status, &refusals, hour * 2, hour), Some(4));

        refusals.record(4, Err(OtherProtocol(None)));
        assert_eq!(member_to_remove(&status, &refusals, hour * 2, hour), None);

        refusals.record(4, Ok(()));
        assert_eq!(
            member_to_remove(&status, &refusals, hour * 2, hour),
            None,
            "it has just returned"
        );
    }
}
