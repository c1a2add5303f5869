//! The content of signed orders. Outboxes store these bytes, so new variants go at the end.

use serde::{Deserialize, Serialize};

use crate::{ClusterError, wire};

/// An order of a person to nodes other than the leader. One voter checks the person's proof and
/// signs the order. Every node accepts a voter's signature.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Destroys the key of a unit, unless the key is newer than the order.
    EraseUnit {
        /// The unit.
        unit: String,
        /// The time when the voter that checked the proof signed the order, in milliseconds since
        /// the epoch. A second signature by another voter does not change it.
        issued_ms: i64,
    },
    /// Reads a decision.
    ReadDecision {
        /// The decision's id.
        id: String,
        /// The requested view.
        read: DecisionRead,
        /// The node that may read the decision on behalf of the person.
        reader: u64,
        /// The expiry of the order in milliseconds since the epoch.
        expires_ms: i64,
    },
    /// Reads the exposures and outcomes of an experiment.
    ExportExperiment {
        /// The experiment's key.
        key: String,
        /// Whether the lines include their units.
        sees_units: bool,
        /// The node that may read them on behalf of the person.
        reader: u64,
        /// The expiry of the order in milliseconds since the epoch.
        expires_ms: i64,
    },
    /// Reads records for a backtest, and reads or cancels backtests.
    ReadBacktests {
        /// What the person may read.
        grant: verdict_actors::backtests::Grant,
        /// The node that may do so on behalf of the person.
        reader: u64,
        /// The expiry of the order in milliseconds since the epoch.
        expires_ms: i64,
    },
}

impl std::fmt::Debug for Order {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::EraseUnit { .. } => formatter.write_str("EraseUnit"),
            Self::ExportExperiment { key, reader, .. } => {
                write!(formatter, "ExportExperiment({key}, by {reader})")
            }
            Self::ReadBacktests { reader, .. } => write!(formatter, "ReadBacktests(by {reader})"),
            Self::ReadDecision { id, read, reader, .. } => {
                write!(formatter, "ReadDecision({id}, {read:?}, by {reader})")
            }
        }
    }
}

impl Order {
    /// Encodes the message.
    ///
    /// # Errors
    /// The message is too long.
    pub fn encode(&self) -> Result<Vec<u8>, ClusterError> {
        wire::encode(*b"VDNO", self)
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// The bytes are not such a message.
    pub fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        wire::decode(*b"VDNO", bytes)
    }
}

/// A view of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DecisionRead {
    /// Explains the decision.
    Explain {
        /// Whether the response includes sensitive fields.
        sees_sensitive: bool,
    },
    /// Computes the decision again.
    Replay {
        /// Whether the models' scores are computed again too.
        recompute: bool,
    },
    /// Reads the record of a flag evaluation.
    Exposure {
        /// Whether the response includes the unit.
        sees_sensitive: bool,
    },
    /// Reads the decision as a row of a list.
    Summary {
        /// Whether the response includes sensitive fields.
        sees_sensitive: bool,
    },
}
