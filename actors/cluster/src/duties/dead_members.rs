//! Duty of the leader: to remove members that have been silent for too long, if the policy says so.

use std::time::Duration;

use verdict_consensus::ClusterStatus;
use verdict_consensus::rollouts::{SILENT_MEMBER_REQUEST, is_frozen};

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
        if !is_frozen(&leader.catalogue)
            && let Some(node_id) = member_to_remove(&leader.status, leader.since, after)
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
/// node led.
fn member_to_remove(status: &ClusterStatus, led_for: Duration, after: Duration) -> Option<u64> {
    let silence = |heard_ms: Option<u64>| {
        // This node contacts the members only while it leads.
        heard_ms.map_or(led_for, |ms| Duration::from_millis(ms).min(led_for))
    };
    let voters = status.peers.iter().filter(|peer| peer.member.voter).count();
    let dead = status.peers.iter().filter(|peer| {
        peer.member.node_id != status.node_id
            && silence(peer.heard_ms) >= after
            && (!peer.member.voter || voters > VOTERS_MIN)
    });
    dead.map(|peer| peer.member.node_id).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::observation::tests::{peer, status};

    #[test]
    fn silent_voters_are_removed_only_if_three_voters_remain() {
        let hour = Duration::from_secs(3_600);
        let silent = |id, ms| peer(id, "r", ms, 0);
        let four = || vec![peer(1, "r", None, 100), silent(2, Some(5)), silent(3, Some(5))];
        let mut peers = four();
        peers.push(silent(4, Some(4_000_000)));
        assert_eq!(member_to_remove(&status(peers.clone()), hour * 2, hour), Some(4));
        // The node has not led for long enough, and it contacts members only while it leads.
        assert_eq!(member_to_remove(&status(peers), hour / 2, hour), None);
        let mut peers = four();
        peers[2].heard_ms = None;
        assert_eq!(
            member_to_remove(&status(peers.clone()), hour * 2, hour),
            None,
            "three voters stay three"
        );
        peers[2].member.voter = false;
        assert_eq!(
            member_to_remove(&status(peers), hour * 2, hour),
            Some(3),
            "a learner may always go"
        );
    }
}
