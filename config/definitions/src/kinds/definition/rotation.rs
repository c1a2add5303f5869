//! Pending rotation of the certificate authority after the removal of a voter: the object
//! `rotation` of the kind `member`. It exists until the rotation is complete.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, Properties, Restoration};
use crate::{Code, Fault, Faults};

/// Name of the object with the [`PendingRotation`].
pub const ROTATION_NAME: &str = "rotation";

/// A pending rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PendingRotation {
    /// ID of the cluster. A cluster restored from a backup ignores the rotation of the old cluster.
    pub cluster_id: String,
    /// The removed voters that caused the rotation.
    pub nodes: Vec<u64>,
    /// SHA-256 of the certificates of the authorities to replace, in hexadecimal digits.
    pub replaces: Vec<String>,
}

impl PendingRotation {
    /// Creates a rotation that replaces no authority yet.
    #[must_use]
    pub fn new(cluster_id: impl Into<String>) -> Self {
        Self { cluster_id: cluster_id.into(), nodes: Vec::new(), replaces: Vec::new() }
    }

    /// Adds removed voters and the authorities whose keys they had.
    pub fn add(&mut self, nodes: &[u64], authorities: impl Iterator<Item = String>) {
        self.nodes.extend(nodes);
        self.nodes.sort_unstable();
        self.nodes.dedup();
        self.replaces.extend(authorities);
        self.replaces.sort_unstable();
        self.replaces.dedup();
    }

    /// Checks the value and returns its faults.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        for (path, absent) in
            [("nodes", self.nodes.is_empty()), ("replaces", self.replaces.is_empty())]
        {
            if absent {
                faults.push(Fault::new(Code::InvalidValue, path, "at least one is named"));
            }
        }
        faults
    }
}

impl Kind for PendingRotation {
    const PROPERTIES: Properties = Properties {
        changed_only_by: Some(
            "the removal of a voter makes this object, and the rotation that follows deletes it",
        ),
        restoration: Restoration::Never("follows the removal of a voter"),
        example: (ROTATION_NAME, r#"{"cluster_id":"c","nodes":[4],"replaces":["0b"]}"#),
        ..Properties::MEMBER
    };

    fn validate(&self, _: &str) -> Faults {
        self.faults()
    }
}
