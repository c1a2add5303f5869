//! The initial trust of a node whose log does not yet name the voters to follow.
//!
//! It is the file `trust` in the log's folder. It holds the voters in the join response, which
//! count until the log names members. It also holds the leader that an operator set, which counts
//! until the log names that node as a voter.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use verdict_disk::parse_json;
use verdict_disk::state_files::RAFT_TRUST;

use super::super::folder::open_folder;
use super::super::types::NodeId;
use crate::error::LogError;

/// The nodes to follow while the log does not name them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustRoot {
    /// Voters in the join response, with their peer addresses.
    #[serde(default)]
    pub voters: BTreeMap<NodeId, String>,
    /// The leader that an operator set.
    #[serde(default)]
    pub named: Option<NodeId>,
}

impl TrustRoot {
    /// Reads the file. Without a file, the result is empty.
    pub fn load(folder: &Path) -> Result<Self, LogError> {
        Ok(RAFT_TRUST.try_read(folder, parse_json)?.intact().unwrap_or_default())
    }

    /// Writes the file durably.
    pub fn save(&self, folder: &Path) -> Result<(), LogError> {
        Ok(RAFT_TRUST.write_json(folder, self)?)
    }
}

/// Sets the leader that a stopped node follows at its next start. It is for a node whose log names
/// only voters that are gone.
///
/// # Errors
/// The folder is in use or has no log, the leader is the node itself, or the disk failed.
pub fn trust_leader(folder: &Path, leader: NodeId) -> Result<(), LogError> {
    let (_locked, identity) = open_folder(folder)?;
    if identity.node_id == leader || leader == 0 {
        let detail = format!(
            "node {leader} is this node itself, or no node: name another node of the cluster"
        );
        return Err(LogError::Foreign { folder: folder.display().to_string(), detail });
    }
    let root = TrustRoot { named: Some(leader), ..TrustRoot::load(folder)? };
    root.save(folder)?;
    tracing::warn!(leader, "this node follows the leader that an operator named");
    Ok(())
}
