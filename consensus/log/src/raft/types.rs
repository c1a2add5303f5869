//! The type parameters of openraft. None of them leaves this crate.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::snapshot_file::SnapshotFile;
use crate::catalogue::Bytes;
pub use crate::members::{NodeAttributes, NodeId};

/// The payload of a log entry: an encoded [`super::entry::EntryCommand`]. It stays encoded in the
/// store and on the network, and is decoded once when it is applied.
#[derive(Clone, PartialEq, Eq)]
pub struct EntryPayload(pub Arc<[u8]>);

impl std::fmt::Debug for EntryPayload {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

impl Serialize for EntryPayload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Bytes(Arc::clone(&self.0)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for EntryPayload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Bytes::deserialize(deserializer).map(|bytes| Self(bytes.0))
    }
}

/// The result of applying an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryReply {
    /// No result, for an entry of Raft itself.
    Nothing,
    Applied {
        /// The new revision.
        revision: u64,
    },
    /// The change sets were evaluated on another revision and none was applied. The proposer
    /// evaluates them again. For a checkpoint: its term has ended, or its value has changed.
    Stale {
        /// The current revision.
        revision: u64,
    },
    Allocated {
        /// The id.
        node_id: NodeId,
    },
    /// The command was rejected, equally on every node.
    Refused {
        /// The reason.
        detail: String,
    },
}

openraft::declare_raft_types!(
    /// The configuration of openraft with our types.
    pub TypeConfig:
        D = EntryPayload,
        R = EntryReply,
        NodeId = NodeId,
        Node = NodeAttributes,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = SnapshotFile,
        AsyncRuntime = openraft::TokioRuntime,
);

/// The position of an entry in the log, with the leader that appended it.
pub type LogId = openraft::LogId<NodeId>;
pub type Entry = openraft::Entry<TypeConfig>;
pub type Vote = openraft::Vote<NodeId>;
/// The membership, with the position of its log entry.
pub type StoredMembership = openraft::StoredMembership<NodeId, NodeAttributes>;
pub type StorageError = openraft::StorageError<NodeId>;
/// The Raft instance.
pub type Raft = openraft::Raft<TypeConfig>;

/// Returns the reason why Raft has ended, without openraft's wording. The store logs its own
/// failures.
pub const fn plain_fatal(fatal: &openraft::error::Fatal<NodeId>) -> &'static str {
    match fatal {
        openraft::error::Fatal::StorageError(_) => {
            "its storage failed: the log of this node names the file and the reason"
        }
        openraft::error::Fatal::Panicked => {
            "a fault of the program stopped it: restart the node and report the node's log"
        }
        openraft::error::Fatal::Stopped => "it has stopped: restart the node",
    }
}
