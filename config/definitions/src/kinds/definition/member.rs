//! Member objects: the location of each node, and the policy by which the cluster maintains itself.
//!
//! The names of these objects say what they are. The [table of kinds](crate::kinds::ObjectKind) has a
//! row for each.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::kinds::{Kind, Properties, Restoration, number_after};
use crate::name::is_plain_name;
use crate::{Code, Fault, Faults};

/// Prefix of the names of objects with a [`MemberLocation`].
pub const NODE_PREFIX: &str = "node-";

/// Name of the object with the [`ClusterPolicy`].
pub const POLICY_NAME: &str = "cluster";
/// Minimum time without contact before a member may be removed.
const REMOVE_AFTER_S_MIN: u64 = 60;
/// Maximum time without contact before a member is removed.
const REMOVE_AFTER_S_MAX: u64 = 90 * 86_400;

/// Prefix of the names of join tokens.
pub const JOIN_TOKEN_PREFIX: &str = "join-";

/// An object of the kind `member` whose name has no meaning: any JSON object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct MemberValue(pub Map<String, Json>);

impl Kind for MemberValue {
    const PROPERTIES: Properties = Properties { title: "Members", ..Properties::MEMBER };
}

/// A one-time join token. The node that issues it defines its keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct JoinTokenValue(pub Map<String, Json>);

impl Kind for JoinTokenValue {
    const PROPERTIES: Properties = Properties {
        // A used token would become valid again.
        restoration: Restoration::Never("is a one-time token: make a new one"),
        example: ("join-1", r#"{"voter":true}"#),
        ..Properties::MEMBER
    };
}

/// Location of a member. It overrides the node's own settings. Every node applies it from the same
/// revision on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "MemberPlace")]
pub struct MemberLocation {
    /// The region, a plain name. Flags may be limited to regions.
    pub region: String,
}

impl MemberLocation {
    /// Returns the node ID in an object's name: 4 for `node-4`.
    #[must_use]
    pub fn node_of(name: &str) -> Option<u64> {
        number_after(NODE_PREFIX, name)
    }

    /// Checks the value and returns its faults.
    #[must_use]
    pub fn faults(&self) -> Faults {
        location_fault("region", &self.region).into_iter().collect()
    }
}

/// Policy by which the cluster maintains itself.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterPolicy {
    /// Preferred region of the leader, a plain name; any region if empty. A leader in another
    /// region transfers leadership to an up-to-date voter in this one.
    pub preferred_leader_region: String,
    /// Time without contact after which a member is removed; 0: never. At least three voters, and a
    /// reachable majority, must remain.
    pub remove_dead_after_s: u64,
}

impl ClusterPolicy {
    /// Checks the value and returns its faults.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        if !self.preferred_leader_region.is_empty() {
            faults.extend(location_fault("preferred_leader_region", &self.preferred_leader_region));
        }
        let after = self.remove_dead_after_s;
        if after != 0 && !(REMOVE_AFTER_S_MIN..=REMOVE_AFTER_S_MAX).contains(&after) {
            let message =
                format!("0, or {REMOVE_AFTER_S_MIN} to {REMOVE_AFTER_S_MAX} seconds, got {after}");
            faults.push(Fault::new(Code::InvalidValue, "remove_dead_after_s", message));
        }
        faults
    }
}

fn location_fault(path: &str, name: &str) -> Option<Fault> {
    let message = || format!("{name:?}: {}", Code::InvalidName.advice());
    (!is_plain_name(name)).then(|| Fault::new(Code::InvalidValue, path, message()))
}

impl Kind for MemberLocation {
    const PROPERTIES: Properties =
        Properties { example: ("node-4", r#"{"region":"eu"}"#), ..Properties::MEMBER };

    fn validate(&self, _: &str) -> Faults {
        self.faults()
    }
}

impl Kind for ClusterPolicy {
    const PROPERTIES: Properties = Properties {
        example: (POLICY_NAME, r#"{"remove_dead_after_s":600}"#),
        ..Properties::MEMBER
    };

    fn validate(&self, _: &str) -> Faults {
        self.faults()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_nodes() {
        for (name, node) in [("node-4", Some(4)), ("node-04", None), ("node-", None)] {
            assert_eq!(MemberLocation::node_of(name), node, "{name}");
        }
        assert_eq!(MemberLocation::node_of("join-4"), None);
        assert_eq!(MemberLocation::node_of("node-+4"), None);
    }

    #[test]
    fn invalid_values_are_reported() {
        assert!(ClusterPolicy::default().faults().is_empty());
        let hasty = ClusterPolicy {
            preferred_leader_region: "Not plain".to_owned(),
            remove_dead_after_s: 5,
        };
        let paths: Vec<_> = hasty.faults().into_iter().map(|fault| fault.path).collect();
        assert_eq!(paths, ["preferred_leader_region", "remove_dead_after_s"]);
    }
}
