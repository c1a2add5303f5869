//! Duty of the leader: to complete replacements of members.

use std::time::Duration;

use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::membership::audit::origin_from_token;
use verdict_cluster::membership::observation::tokens;
use verdict_consensus::{Catalogue, ClusterStatus, MemberCommand};

use crate::handle::{Agent, Leader};

/// The silence after which a new member counts as down.
const SILENCE_MS_MAX: u64 = 3_000;

/// Removes each member that a new one replaces, once the new one has joined.
pub(crate) struct CompleteReplacements {
    runtime: Handle,
}

impl LeaderDuty for CompleteReplacements {
    type Feature = crate::Records;
    const NAME: &'static str = "replacements";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let pending = replacements(&leader.catalogue, &leader.status);
        if pending.is_empty() {
            return Ok(Next::Change);
        }

        let mut last = Ok(Next::Period);
        for replacement in pending {
            // A member that cannot be replaced yet must not delay the others.
            if let Err(error) = complete(leader, &self.runtime, replacement).await {
                last = Err(error);
            }
        }
        last
    }
}

/// A member, and the one that joined to replace it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Replacement {
    old: u64,
    new: u64,
}

fn replacements(catalogue: &Catalogue, status: &ClusterStatus) -> Vec<Replacement> {
    let is_member = |node_id| status.peers.iter().any(|peer| peer.member.node_id == node_id);
    let ordered: Vec<Replacement> = tokens(catalogue)
        .filter_map(|token| Some(Replacement { old: token.replaces?, new: token.used_by?.0 }))
        .collect();

    let mut pending = Vec::new();
    for &Replacement { old, new } in ordered.iter().filter(|order| is_member(order.old)) {
        // A new member that was itself replaced passes its task on.
        let successors = std::iter::successors(Some(new), |node_id| {
            ordered.iter().filter(|order| order.old == *node_id).map(|order| order.new).max()
        });
        let successor = successors.take(ordered.len()).find(|node_id| is_member(*node_id));

        pending.extend(successor.map(|new| Replacement { old, new }));
    }
    pending
}

fn responds(status: &ClusterStatus, node_id: u64) -> bool {
    let peer = status.peers.iter().find(|peer| peer.member.node_id == node_id);
    let silence_ms = peer.and_then(|peer| peer.heard_ms);

    node_id == status.node_id || silence_ms.is_some_and(|ms| ms <= SILENCE_MS_MAX)
}

async fn complete(
    leader: &Leader,
    runtime: &Handle,
    replacement: Replacement,
) -> Result<(), ClusterError> {
    let Replacement { old, new } = replacement;
    let cluster = &leader.cluster;
    let is_voter =
        leader.status.peers.iter().any(|peer| peer.member.node_id == old && peer.member.voter);

    // Each attempt takes the old member out of service, so none begins before it can succeed.
    if !responds(&leader.status, new) {
        return Err(ClusterError::refused(format!(
            "node {new} is to replace node {old}, but does not respond: start it, or replace it too"
        )));
    }
    if old == cluster.node_id() {
        cluster.step_down().await;
        return Ok(());
    }
    if is_voter {
        cluster.log().plan_members(MemberCommand::Replace { node_id: old, by: new }).await?;
    }

    cluster.experiments.try_to_secure_rows_of(runtime, old).await;

    let what = format!("node {new} takes the place of node {old}");
    let origin = origin_from_token(&leader.catalogue, new, &what);
    let removal = async {
        cluster.secure_journals_of(runtime, old).await?;
        match is_voter {
            true => cluster.replace_voter(old, new, &origin).await,
            false => cluster.remove(old, &origin).await,
        }
    };
    cluster.retire(runtime, old, removal).await?;

    tracing::info!(old, new, "a member was replaced");
    Ok(())
}
