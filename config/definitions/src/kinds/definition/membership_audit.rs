//! Membership audit entries: the role of each node in the cluster, as objects `standing-N` of the
//! kind `member`.
//!
//! The consensus layer owns the membership itself. These objects record who requested each change,
//! and they appear in the history like every other change.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, Properties, Restoration};
use crate::{Code, Fault, Faults};

/// Prefix of the names of these objects.
pub const MEMBERSHIP_AUDIT_PREFIX: &str = "standing-";

/// Role of a node in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Standing")]
pub enum MembershipState {
    /// A member that replicates the log but does not vote.
    Learner,
    /// A member that votes.
    Voter,
    /// A former member. It can never return.
    Removed,
}

impl MembershipState {
    /// Returns the role of a member.
    #[must_use]
    pub const fn of_member(voter: bool) -> Self {
        if voter { Self::Voter } else { Self::Learner }
    }

    /// Returns the role as written in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Voter => "voter",
            Self::Removed => "removed",
        }
    }
}

/// Role of a node in its cluster, and the replacement that led to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "MemberStanding")]
pub struct MembershipAudit {
    /// ID of the cluster. A cluster restored from a backup ignores the members of the old cluster.
    pub cluster_id: String,
    /// The node ID. It matches the object's name.
    pub node_id: u64,
    /// Role of the node.
    pub standing: MembershipState,
    /// The node that this node replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_place_of: Option<u64>,
    /// The node that replaced this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<u64>,
}

impl MembershipAudit {
    /// Creates the audit entry for a node.
    #[must_use]
    pub fn new(cluster_id: impl Into<String>, node_id: u64, standing: MembershipState) -> Self {
        let cluster_id = cluster_id.into();
        Self { cluster_id, node_id, standing, in_place_of: None, replaced_by: None }
    }

    /// Returns the name of the object for a node.
    #[must_use]
    pub fn name_of(node_id: u64) -> String {
        format!("{MEMBERSHIP_AUDIT_PREFIX}{node_id}")
    }

    /// Checks the value under an object name and returns its faults.
    #[must_use]
    pub fn faults(&self, name: &str) -> Faults {
        let mut faults = Faults::new();
        if Self::name_of(self.node_id) != name {
            let message = format!("the object of node {} is called {name}", self.node_id);
            faults.push(Fault::new(Code::InvalidValue, "node_id", message));
        }
        let own = Some(self.node_id);
        for (path, other) in [("in_place_of", self.in_place_of), ("replaced_by", self.replaced_by)]
        {
            if other == own {
                let message = "a node does not take its own place".to_owned();
                faults.push(Fault::new(Code::InvalidValue, path, message));
            }
        }
        faults
    }
}

impl Kind for MembershipAudit {
    const PROPERTIES: Properties = Properties {
        changed_only_by: Some(
            "POST /v1/admin/members/{key} changes the members, and with them this object",
        ),
        restoration: Restoration::Never(
            "is what a node is in the cluster: promote, remove or replace the member",
        ),
        example: ("standing-4", r#"{"cluster_id":"c","node_id":4,"standing":"voter"}"#),
        ..Properties::MEMBER
    };

    fn validate(&self, name: &str) -> Faults {
        self.faults(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_describes_the_node_in_its_name() {
        let standing = MembershipAudit::new("c", 4, MembershipState::Voter);
        assert_eq!(standing.faults("standing-4"), []);
        let body = serde_json::to_string(&standing).unwrap();
        assert_eq!(body, r#"{"cluster_id":"c","node_id":4,"standing":"voter"}"#);
        assert_eq!(serde_json::from_str::<MembershipAudit>(&body).unwrap(), standing);

        let wrong = MembershipAudit { in_place_of: Some(4), ..standing };
        let paths: Vec<String> =
            wrong.faults("standing-04").into_iter().map(|fault| fault.path).collect();
        assert_eq!(paths, ["node_id", "in_place_of"]);
    }
}
