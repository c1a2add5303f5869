//! The status of a log and of its cluster, as one node sees them.

use serde::Serialize;
use verdict_config::TimestampMs;

use crate::members::{Member, NodeId};

/// The status of a log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct LogStatus {
    /// Index of the last durable command.
    pub last_index: u64,
    /// The revision of the catalogue.
    pub revision: u64,
    /// The last index in the newest snapshot.
    pub snapshot_index: u64,
    /// The last index that was purged from the log.
    pub purged_index: u64,
    /// Bytes of commands after the snapshot.
    pub log_bytes: u64,
    /// Queued proposals.
    pub waiting: u64,
    /// Proposals that made a new revision, since the start.
    pub applied: u64,
    /// Rejected proposals, since the start.
    pub refused: u64,
    /// Duration of the last sync in microseconds.
    pub sync_us_last: u64,
    /// The missing data without which this node cannot apply committed entries. The node keeps
    /// searching for it.
    #[serde(rename = "waits_for")]
    pub missing_blob: Option<String>,
    /// Whether this node was removed from the cluster.
    pub removed: bool,
    /// Whether the removal is only inferred, because the voters do not share this node's
    /// certificate authority.
    pub distrusted: bool,
    /// A leader that this node does not follow, because the known voters do not confirm it.
    pub unknown_leader: Option<NodeId>,
    /// The failure of the requests that this node forwards to the leader, if the last one failed.
    pub forwarding: Option<String>,
    /// The reason why the log accepts no more changes. The process should end and open the log
    /// again.
    pub failed: Option<String>,
}

/// The status of the cluster as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClusterStatus {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The id of this node.
    pub node_id: NodeId,
    /// `leader`, `follower`, `candidate`, `learner` or `shutdown`.
    pub role: &'static str,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// The version of the stored state. It is below the program's until the migration entry.
    pub version: u16,
    /// Index of the last entry of the log.
    pub last_index: u64,
    /// Index of the last entry that is applied.
    pub applied_index: u64,
    /// Index up to which this node would apply entries after a power loss, even without contact
    /// with others.
    pub committed_durable_index: u64,
    /// The last index in the newest snapshot.
    pub snapshot_index: u64,
    /// The last index that was purged from the log.
    pub purged_index: u64,
    /// The time since a majority last responded, in milliseconds. On the leader only.
    pub quorum_age_ms: Option<u64>,
    /// The time between proposing and applying the last entry, in microseconds. On the leader only.
    pub commit_us_last: u64,
    /// Syncs since the start.
    pub syncs: u64,
    /// The duration of the longest sync in microseconds.
    pub sync_us_max: u64,
    /// The reason why this node's clock is not trusted, if so.
    pub clock_doubt: Option<ClockDoubt>,
    /// The members.
    pub peers: Vec<PeerStatus>,
}

/// The status of a member as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PeerStatus {
    /// The member.
    pub member: Member,
    /// The last replicated index of the member. On the leader only.
    pub matched_index: Option<u64>,
    /// The time since the member's last response, in milliseconds. `None` if there was no response.
    pub heard_ms: Option<u64>,
}

/// A clock that differs from the newest time known to the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ClockDoubt {
    /// The time that the clock shows.
    pub shown: TimestampMs,
    /// The newest time known to this node.
    pub newest: TimestampMs,
}
