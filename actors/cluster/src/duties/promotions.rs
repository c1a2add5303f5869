//! Duty of the leader: to promote learners that joined to vote.

use std::time::Duration;

use verdict_consensus::{Catalogue, ClusterStatus};

use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next, report_failed_step};
use crate::membership::audit::origin_from_token;
use crate::membership::observation::{is_up_to_date, tokens};
use crate::membership::token::StoredToken;

/// Promotes learners that have caught up. Normally the node that admitted a learner promotes it;
/// the leader does so if that node is gone.
pub(super) struct PromoteLearners;

impl LeaderDuty for PromoteLearners {
    type Feature = crate::Cluster;
    const NAME: &'static str = "promotions";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        for node_id in learners_to_promote(&leader.catalogue, &leader.status) {
            let what = format!("node {node_id} becomes a voter");
            let origin = origin_from_token(&leader.catalogue, node_id, &what);
            // An unreachable node must not delay the others.
            if let Err(error) = leader.cluster.promote(node_id, &origin).await {
                report_failed_step(&format!("the promotion of node {node_id}"), &error);
            }
        }

        // A learner catches up without a change of the leader's log.
        let has_learner = leader.status.peers.iter().any(|peer| !peer.member.voter);
        Ok(if has_learner { Next::Period } else { Next::Change })
    }
}

/// Returns learners that joined to become voters and have caught up.
fn learners_to_promote(catalogue: &Catalogue, status: &ClusterStatus) -> Vec<u64> {
    let is_ready = |node_id| {
        let mut peers = status.peers.iter();
        peers.any(|peer| {
            peer.member.node_id == node_id && !peer.member.voter && is_up_to_date(status, peer)
        })
    };
    let learner_to_promote = |token: StoredToken| {
        let (node_id, _) = token.used_by?;
        (token.voter && token.replaces.is_none() && is_ready(node_id)).then_some(node_id)
    };
    tokens(catalogue).filter_map(learner_to_promote).collect()
}

#[cfg(test)]
mod tests {
    use verdict_config::definition::JOIN_TOKEN_PREFIX;
    use verdict_config::{ObjectKind, TimestampMs};
    use verdict_consensus::{
        Author, Change, ChangeSet, Command, DefinitionValidator, Propose, apply,
    };

    use super::*;
    use crate::membership::observation::tests::{peer, status};

    #[test]
    fn learners_with_a_voter_token_are_promoted_once_they_have_caught_up() {
        let token = |id: u64, voter: bool, replaces: Option<u64>| {
            let (secret_sha256, expires) = ("0".repeat(64), TimestampMs(0));
            let used_by = Some((id, "1".repeat(64)));
            let stored_token = StoredToken { secret_sha256, expires, voter, used_by, replaces };
            let name = format!("{JOIN_TOKEN_PREFIX}{id}");
            Change::put(ObjectKind::Member, name, serde_json::to_string(&stored_token).unwrap())
        };
        let changes = vec![
            token(2, true, None),
            token(3, false, None),
            token(4, true, Some(2)),
            token(5, true, None),
            token(6, true, None),
        ];
        let change_set = ChangeSet::new("r", "", changes).normalised().unwrap();
        let (author, at) = (Author::named("test"), TimestampMs(1));
        let command = Command::Propose(Propose { change_set, author, at });
        let catalogue = apply(&Catalogue::default(), &command, 1, &DefinitionValidator).unwrap();
        let learner = |id, heard, matched| {
            let mut peer = peer(id, "r", heard, matched);
            peer.member.voter = false;
            peer
        };
        let peers = vec![
            peer(1, "r", None, 100),
            learner(2, Some(5), 99),
            learner(3, Some(5), 100),
            learner(4, Some(5), 100),
            learner(5, Some(5), 50),
            learner(6, Some(60_000), 100),
        ];
        assert_eq!(learners_to_promote(&catalogue.catalogue, &status(peers)), [2]);
        let voter = vec![peer(1, "r", None, 100), peer(2, "r", Some(5), 100)];
        assert_eq!(learners_to_promote(&catalogue.catalogue, &status(voter)), [0; 0]);
    }
}
