//! The members of a cluster and the changes of its membership, as data.

use serde::{Deserialize, Serialize};

/// The permanent id of a node. The log allocates each id only once.
pub type NodeId = u64;

/// The attributes of a node that all members know.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeAttributes {
    /// The name given by an operator.
    pub name: String,
    /// Address of its peer listener.
    pub peer_address: String,
    /// Address of its HTTP listener.
    pub http_address: String,
    /// Address of its admin listener.
    pub admin_address: String,
    /// The region, or an empty string.
    pub region: String,
    /// The zone in the region, or an empty string.
    pub zone: String,
}

/// The longest text of an attribute in bytes.
pub const ATTRIBUTE_BYTES_MAX: usize = 256;

impl NodeAttributes {
    /// Returns whether every text is within its limit.
    #[must_use]
    pub fn fits(&self) -> bool {
        let texts = [
            &self.name,
            &self.peer_address,
            &self.http_address,
            &self.admin_address,
            &self.region,
            &self.zone,
        ];
        texts.iter().all(|text| text.len() <= ATTRIBUTE_BYTES_MAX)
    }
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Member {
    /// The node id.
    pub node_id: NodeId,
    /// Whether the member is a voter. Otherwise it is a learner.
    pub voter: bool,
    /// The attributes of the node.
    pub attributes: NodeAttributes,
}

/// The members as this node knows them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct Members {
    /// The index of the log entry with this membership.
    pub log_index: u64,
    /// Whether a membership change is in progress.
    pub changing: bool,
    /// The members by node id.
    pub members: Vec<Member>,
}

impl Members {
    /// Returns a member by its id.
    #[must_use]
    pub fn get(&self, node_id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.node_id == node_id)
    }
}

/// A membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberCommand {
    /// Allocates a node id that was never used. The same request gets the same id until the node
    /// has joined.
    Allocate {
        /// Identifies the request.
        request_id: String,
    },
    /// Adds a learner. Its id must have been allocated.
    AddLearner {
        /// The node.
        node_id: NodeId,
        /// The attributes of the node.
        attributes: NodeAttributes,
    },
    /// Promotes a learner that has caught up to a voter.
    Promote {
        /// The node.
        node_id: NodeId,
    },
    /// Removes a voter or a learner. Its id is never reused.
    Remove {
        /// The node.
        node_id: NodeId,
    },
    /// Replaces the attributes of a member.
    SetAttributes {
        /// The node.
        node_id: NodeId,
        /// The new attributes.
        attributes: NodeAttributes,
    },
    /// Replaces a voter by a learner that has caught up, in one change. The number of voters stays
    /// the same, so that a dead voter never counts beside its replacement.
    Replace {
        /// The voter to remove. Its id is never reused.
        node_id: NodeId,
        /// The learner.
        by: NodeId,
    },
}
