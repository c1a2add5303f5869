//! Observations of the leader's duties: the policy, join tokens and the progress of members.

use verdict_config::definition::{ClusterPolicy, POLICY_NAME};
use verdict_config::{ObjectKind, ObjectType};
use verdict_consensus::{Catalogue, ClusterStatus, PeerStatus};

use crate::membership::token::StoredToken;

/// A voter may take over, and a learner may be promoted, if it lags by at most this many entries
/// and has responded within this many milliseconds.
const LAG_ENTRIES_MAX: u64 = 10;
const RESPONSE_AGE_MS_MAX: u64 = 1_000;

/// Returns the cluster's policy for automatic member management.
pub(crate) fn policy_of(catalogue: &Catalogue) -> ClusterPolicy {
    let object =
        catalogue.of_kind(ObjectKind::Member).find(|object| object.id.name.as_str() == POLICY_NAME);
    // The object was validated when it was proposed.
    object.and_then(|object| object.parse().ok()).unwrap_or_default()
}

/// Returns the tokens in the catalogue, including used ones.
pub fn tokens(catalogue: &Catalogue) -> impl Iterator<Item = StoredToken> {
    let objects = catalogue.of_kind(ObjectKind::Member);
    let tokens = objects.filter(|object| object.id.object_type() == ObjectType::JoinToken);
    tokens.filter_map(|object| serde_json::from_slice(&object.body).ok())
}

/// Returns whether a member responds and has almost every entry of the leader.
pub(crate) fn is_up_to_date(status: &ClusterStatus, peer: &PeerStatus) -> bool {
    peer.heard_ms.is_some_and(|ms| ms <= RESPONSE_AGE_MS_MAX)
        && peer.matched_index.is_some_and(|at| status.last_index <= at + LAG_ENTRIES_MAX)
}

#[cfg(test)]
pub(crate) mod tests {
    use verdict_consensus::{Member, NodeAttributes};

    use super::*;

    pub(crate) fn peer(
        node_id: u64,
        region: &str,
        heard_ms: Option<u64>,
        matched: u64,
    ) -> PeerStatus {
        let attributes = NodeAttributes { region: region.to_owned(), ..NodeAttributes::default() };
        let member = Member { node_id, voter: true, attributes };
        PeerStatus { member, matched_index: Some(matched), heard_ms }
    }

    /// Returns the status of node 1, which leads and has 100 entries.
    pub(crate) fn status(peers: Vec<PeerStatus>) -> ClusterStatus {
        ClusterStatus {
            cluster_id: "c".to_owned(),
            node_id: 1,
            role: "leader",
            leader: Some(1),
            term: 1,
            version: 1,
            last_index: 100,
            applied_index: 100,
            committed_durable_index: 100,
            snapshot_index: 0,
            purged_index: 0,
            quorum_age_ms: Some(1),
            commit_us_last: 0,
            syncs: 0,
            sync_us_max: 0,
            clock_doubt: None,
            peers,
        }
    }
}
