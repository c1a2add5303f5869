//! Placement: which members own what, and which must be ready before a change.
//!
//! A placement is a pure function of the members and the catalogue. So every node gives the same
//! answers at one revision, and they can be tested without a cluster. A list of regions, as flows and
//! experiments have one, means all regions if it is empty.

mod routing;

use std::collections::BTreeSet;

use verdict_config::definition::allows_region;
use verdict_consensus::regions::assigned_region;
pub use verdict_consensus::regions::regions_of_flow;
use verdict_consensus::{Catalogue, Member, NodeId};
use verdict_journal::DecisionId;

pub use routing::{RowRouting, is_within};

/// The number of members that keep the rows of a shard.
pub const SHARD_HOLDERS: usize = 2;

/// A member with its region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedMember {
    /// The node.
    pub node_id: NodeId,
    /// Whether it votes.
    pub voter: bool,
    /// Its region, or an empty text.
    pub region: String,
}

/// The members of a cluster as places for data and work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// Sorted by node id.
    members: Vec<PlacedMember>,
}

/// Progress of a member with the blobs of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// It has them.
    Ready,
    /// It can be reached and does not have them.
    Behind,
    /// It cannot be reached.
    Away,
}

/// Members that must have the blobs of a change before it is proposed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadinessQuorum {
    /// For models: a majority of the voters, and every reachable member. A member that is away
    /// fetches the model before it serves the revision.
    EveryLiveNode,
    /// For values: a majority of the voters, the leader, and `count` members or all reachable ones.
    Replicas {
        /// Replicas.
        count: usize,
        /// The leader, which needs the values to check the change.
        leader: Option<NodeId>,
    },
}

impl Placement {
    /// Creates the placement of the members at a catalogue's revision.
    #[must_use]
    pub fn new(members: &[Member], catalogue: &Catalogue) -> Self {
        let place = |member: &Member| PlacedMember {
            node_id: member.node_id,
            voter: member.voter,
            region: assigned_region(catalogue, member.node_id)
                .unwrap_or_else(|| member.attributes.region.clone()),
        };
        Self::of(members.iter().map(place).collect())
    }

    /// Creates the placement of members whose regions are known.
    #[must_use]
    pub fn of(mut members: Vec<PlacedMember>) -> Self {
        members.sort_by_key(|member| member.node_id);
        Self { members }
    }

    /// Returns the members, sorted by node id.
    #[must_use]
    pub fn members(&self) -> &[PlacedMember] {
        &self.members
    }

    /// Returns a member.
    #[must_use]
    pub fn get(&self, node_id: NodeId) -> Option<&PlacedMember> {
        self.members.iter().find(|member| member.node_id == node_id)
    }

    /// Returns the region of a member.
    #[must_use]
    pub fn region_of(&self, node_id: NodeId) -> Option<&str> {
        self.get(node_id).map(|member| member.region.as_str())
    }

    /// Returns the members in one region, ascending.
    #[must_use]
    pub fn in_region(&self, region: &str) -> Vec<NodeId> {
        let members = self.members.iter().filter(|member| member.region == region);
        members.map(|member| member.node_id).collect()
    }

    /// Returns the members that serve a flow with these regions, ascending.
    #[must_use]
    pub fn serving(&self, regions: &[String]) -> Vec<NodeId> {
        let members = self.members.iter().filter(|member| allows_region(regions, &member.region));
        members.map(|member| member.node_id).collect()
    }

    /// Returns whether data of a flow with these regions may go to a node. No data goes to a node
    /// that is no member.
    #[must_use]
    pub fn may_receive(&self, regions: &[String], node_id: NodeId) -> bool {
        self.region_of(node_id).is_some_and(|region| allows_region(regions, region))
    }

    /// Returns the member that owns the record of a decision: the one that made it. Returns `None`
    /// if that node is no longer a member.
    #[must_use]
    pub fn owner_of_decision(&self, id: DecisionId) -> Option<NodeId> {
        self.get(u64::from(id.node())).map(|member| member.node_id)
    }

    /// Returns the members that own data of a unit. Any member may have decided about it, so these
    /// are all.
    #[must_use]
    pub fn owners_of_unit(&self, _unit: &str) -> Vec<NodeId> {
        self.members.iter().map(|member| member.node_id).collect()
    }

    /// Returns the members that keep the rows of a shard: its home, and a second if there is one.
    #[must_use]
    pub fn holders_of_shard(&self, shard: u16) -> Vec<NodeId> {
        let members: Vec<NodeId> = self.members.iter().map(|member| member.node_id).collect();
        rank_for_shard(&members, shard).into_iter().take(SHARD_HOLDERS).collect()
    }

    /// Returns the members from which a node fetches a blob, in the order in which it asks them.
    /// Its own region comes first. Each node begins at its successor, so that requests are spread.
    #[must_use]
    pub fn holders_of_blob(&self, asking: NodeId) -> Vec<NodeId> {
        let (before, after): (Vec<NodeId>, Vec<NodeId>) = self
            .members
            .iter()
            .map(|member| member.node_id)
            .filter(|node_id| *node_id != asking)
            .partition(|node_id| *node_id < asking);
        let mut holders: Vec<NodeId> = after.into_iter().chain(before).collect();
        holders.sort_by_key(|node_id| self.region_of(*node_id) != self.region_of(asking));
        holders
    }

    /// Returns the regions that have members.
    #[must_use]
    pub fn regions(&self) -> BTreeSet<&str> {
        self.members.iter().map(|member| member.region.as_str()).collect()
    }

    /// Returns each region in which `keepers` are no majority, with its keepers and its members.
    #[must_use]
    pub fn regions_without_majority(&self, keepers: &[NodeId]) -> Vec<(&str, usize, usize)> {
        let count = |region| {
            let members = self.in_region(region);
            let kept = members.iter().filter(|node_id| keepers.contains(node_id)).count();
            (kept * 2 <= members.len()).then_some((region, kept, members.len()))
        };
        self.regions().into_iter().filter_map(count).collect()
    }

    /// Returns whether enough members are ready for a change that concerns these regions.
    ///
    /// Models need the reachable members of the regions, and at least one. Values need their quorum,
    /// because every member applies them, and a replica in each of the regions that can be reached.
    pub fn is_ready_in(
        &self,
        regions: &[String],
        quorum: ReadinessQuorum,
        progress: impl Fn(NodeId) -> Progress,
    ) -> bool {
        let has = |nodes: &[NodeId], wanted| nodes.iter().any(|id| progress(*id) == wanted);
        let concerned = self.serving(regions);
        if quorum == ReadinessQuorum::EveryLiveNode && !regions.is_empty() {
            return concerned.is_empty()
                || (has(&concerned, Progress::Ready) && !has(&concerned, Progress::Behind));
        }
        let has_replica = |region: &str| {
            let members = self.in_region(region);
            !allows_region(regions, region)
                || has(&members, Progress::Ready)
                || !has(&members, Progress::Behind)
        };
        let awaited = |node_id| match progress(node_id) {
            Progress::Behind if !concerned.contains(&node_id) => Progress::Away,
            found => found,
        };
        self.regions().into_iter().all(has_replica) && self.is_ready(quorum, awaited)
    }

    /// Returns whether enough members are ready for a change, whatever their regions.
    pub fn is_ready(&self, quorum: ReadinessQuorum, progress: impl Fn(NodeId) -> Progress) -> bool {
        let count = |accepted: &dyn Fn(&PlacedMember, Progress) -> bool| {
            let members = self.members.iter();
            members.filter(|member| accepted(member, progress(member.node_id))).count()
        };
        let voters = self.members.iter().filter(|member| member.voter).count();
        let ready_voters = count(&|member, found| member.voter && found == Progress::Ready);
        let behind = count(&|_, found| found == Progress::Behind);
        let ready = count(&|_, found| found == Progress::Ready);
        let enough = match quorum {
            ReadinessQuorum::EveryLiveNode => behind == 0,
            ReadinessQuorum::Replicas { count, leader } => {
                ready >= count.min(ready + behind)
                    && leader.is_none_or(|leader| progress(leader) == Progress::Ready)
            }
        };
        enough && ready_voters > voters / 2
    }
}

/// Orders nodes for a shard by rendezvous hashing (Thaler and Ravishankar, 1998). The first ones
/// hold the shard. A node that comes or goes never changes the order of the others.
#[must_use]
pub fn rank_for_shard(nodes: &[NodeId], shard: u16) -> Vec<NodeId> {
    // With this salt, the nodes 1 to N get nearly equal shares of 64 shards, for N up to 7.
    const SALT: u64 = 64;
    // The output function of SplitMix64. Programs of all versions must agree on it.
    let weight = |node_id: &NodeId| {
        let mixed =
            (node_id << 32 | SALT << 16 | u64::from(shard)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    };
    let mut ranked = nodes.to_vec();
    ranked.sort_by_key(weight);
    ranked
}

#[cfg(test)]
mod tests;
