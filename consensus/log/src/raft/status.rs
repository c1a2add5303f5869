//! The status of a cluster as one of its nodes sees it.

use super::core::RaftCore;
use super::members::Member;
use crate::members::NodeId;
use crate::status::{ClusterStatus, LogStatus, PeerStatus};

pub(super) fn cluster_status(core: &RaftCore) -> ClusterStatus {
    let metrics = core.metrics();
    let index = |id: Option<super::types::LogId>| id.map_or(0, |id| id.index);
    let replication = metrics.replication.clone().unwrap_or_default();
    let peer = |member: Member| PeerStatus {
        matched_index: replication.get(&member.node_id).map(|id| index(*id)),
        heard_ms: core
            .network
            .last_response_age(member.node_id)
            .map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX)),
        member,
    };
    let syncs = core.store.durable().metrics();
    ClusterStatus {
        cluster_id: core.network.cluster_id.clone(),
        node_id: core.node_id,
        role: match metrics.state {
            openraft::ServerState::Leader => "leader",
            openraft::ServerState::Follower => "follower",
            openraft::ServerState::Candidate => "candidate",
            openraft::ServerState::Learner => "learner",
            openraft::ServerState::Shutdown => "shutdown",
        },
        leader: core.leader(),
        term: metrics.current_term,
        version: core.shared.state().catalogue.version,
        last_index: metrics.last_log_index.unwrap_or(0),
        applied_index: *core.shared.applied().borrow(),
        committed_durable_index: core.store.committed_durable(),
        snapshot_index: index(metrics.snapshot),
        purged_index: index(metrics.purged),
        quorum_age_ms: metrics.millis_since_quorum_ack,
        commit_us_last: core.counts.lock().commit_us_last,
        syncs: syncs.syncs,
        sync_us_max: syncs.sync_us_max,
        clock_doubt: core.clock_doubt(),
        peers: core.members().members.into_iter().map(peer).collect(),
    }
}

pub(super) fn log_status(core: &RaftCore) -> LogStatus {
    let metrics = core.metrics();
    let counts = *core.counts.lock();
    let removed = core.is_removed();
    LogStatus {
        last_index: core.store.last().map_or(0, |id| id.index),
        revision: core.shared.state().catalogue.revision(),
        snapshot_index: metrics.snapshot.map_or(0, |id| id.index),
        log_bytes: core.store.durable().engine().map_or(0, |engine| engine.disk_bytes()),
        waiting: counts.waiting,
        applied: counts.applied,
        refused: counts.refused,
        sync_us_last: core.store.durable().metrics().sync_us_last,
        purged_index: core.store.purged().map_or(0, |id| id.index),
        missing_blob: core.shared.missing_blob(),
        removed,
        distrusted: removed && core.is_only_distrusted(),
        unknown_leader: core.unknown_leader(),
        forwarding: core.leader().and_then(|leader| failed_forwards(core, leader)),
        failed: core.failure(),
    }
}

/// Describes why forwarded changes do not reach the leader.
fn failed_forwards(core: &RaftCore, leader: NodeId) -> Option<String> {
    let failed = core.network.failed_forwards(leader)?;
    Some(format!(
        "{} requests forwarded to the leader, node {leader}, failed within the last {} s: {}",
        failed.count,
        failed.since.elapsed().as_secs().saturating_add(1),
        failed.last
    ))
}
