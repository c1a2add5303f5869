//! The commands in log entries, as versioned envelopes.
//!
//! The leader evaluates a batch of change sets on its applied catalogue, and the entry names the
//! revision of that catalogue. A node applies the batch only on the same revision. Every node
//! therefore accepts what the leader accepted, even if its program has other checks. A batch that
//! lost a race with another leader's batch is rejected as a whole on every node.

use serde::{Deserialize, Serialize};

use super::types::EntryPayload;
use super::wire::ENTRY_BYTES_MAX;
use crate::catalogue::Bytes;
use crate::catalogue::audit::AuditCommand;
use crate::checkpoints::CheckpointWrites;
use crate::command::{EnvelopeError, decode, open, seal};
use crate::digest::ContentHash;
use crate::unit_key::UnitKey;

const MAGIC: [u8; 4] = *b"VDEC";
const VERSION: u16 = 3;

/// A command in a log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryCommand {
    /// Change sets that the leader accepted on a revision.
    Changes {
        /// The revision of the catalogue before the first change set.
        base_revision: u64,
        /// Encoded [`crate::Command`]s, in order.
        commands: Vec<Vec<u8>>,
    },
    /// Allocates a node id. The same request gets the same id.
    AllocateNode {
        /// Identifies the request, so that a retry gets the same id.
        request_id: String,
    },
    /// Migrates the state to a cluster version, and sets the key for hashes of units unless there
    /// is one. Only stored entries of older programs lack the key.
    Migrate { version: u16, unit_key: Option<UnitKey> },
    /// Sets or deletes checkpoints together, if the entry was appended in `term` and the current
    /// value of the first one has the hash `before`.
    Checkpoints { term: u64, before: Option<ContentHash>, writes: CheckpointWrites },
    /// Changes the audit.
    Audit(AuditCommand),
}

#[derive(Serialize, Deserialize)]
enum CommandV1 {
    Changes { base_revision: u64, commands: Vec<Bytes> },
    AllocateNode { request_id: String },
    RaiseVersion { version: u16 },
    RaiseVersionWithKey { version: u16, unit_key: [u8; 16] },
    Checkpoint { term: u64, name: String, before: Option<[u8; 32]>, value: Option<Bytes> },
    Audit(AuditCommand),
    Checkpoints { term: u64, before: Option<[u8; 32]>, writes: Vec<(String, Option<Bytes>)> },
}

impl EntryCommand {
    pub fn encode(self) -> Result<EntryPayload, EnvelopeError> {
        let wire = match self {
            Self::Changes { base_revision, commands } => {
                let commands = commands.into_iter().map(|bytes| Bytes(bytes.into())).collect();
                CommandV1::Changes { base_revision, commands }
            }
            Self::AllocateNode { request_id } => CommandV1::AllocateNode { request_id },
            Self::Migrate { version, unit_key: None } => CommandV1::RaiseVersion { version },
            Self::Migrate { version, unit_key: Some(unit_key) } => {
                CommandV1::RaiseVersionWithKey { version, unit_key: unit_key.0 }
            }
            Self::Checkpoints { term, before, writes } => {
                let before = before.map(|hash| hash.0);
                let writes = writes.into_iter().map(|(name, value)| (name, value.map(Bytes)));
                CommandV1::Checkpoints { term, before, writes: writes.collect() }
            }
            Self::Audit(command) => CommandV1::Audit(command),
        };
        seal(MAGIC, VERSION, &wire).map(|bytes| EntryPayload(bytes.into()))
    }

    pub fn decode(payload: &EntryPayload) -> Result<Self, EnvelopeError> {
        let (_, bytes) = open(MAGIC, VERSION, ENTRY_BYTES_MAX, &payload.0)?;
        Ok(match decode(bytes)? {
            CommandV1::Changes { base_revision, commands } => {
                let commands = commands.into_iter().map(|bytes| bytes.0.to_vec()).collect();
                Self::Changes { base_revision, commands }
            }
            CommandV1::AllocateNode { request_id } => Self::AllocateNode { request_id },
            CommandV1::RaiseVersion { version } => Self::Migrate { version, unit_key: None },
            CommandV1::RaiseVersionWithKey { version, unit_key } => {
                Self::Migrate { version, unit_key: Some(UnitKey(unit_key)) }
            }
            CommandV1::Checkpoint { term, name, before, value } => {
                Self::of_writes(term, before, vec![(name, value)])
            }
            CommandV1::Checkpoints { term, before, writes } => {
                Self::of_writes(term, before, writes)
            }
            CommandV1::Audit(command) => Self::Audit(command),
        })
    }

    fn of_writes(term: u64, before: Option<[u8; 32]>, wire: Vec<(String, Option<Bytes>)>) -> Self {
        let writes = wire.into_iter().map(|(name, value)| (name, value.map(|bytes| bytes.0)));
        Self::Checkpoints { term, before: before.map(ContentHash), writes: writes.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_entries_stay_readable() {
        let changes = EntryCommand::Changes {
            base_revision: 300,
            commands: vec![b"ab".to_vec(), b"c".to_vec()],
        };
        let allocate = EntryCommand::AllocateNode { request_id: "r".to_owned() };
        let raise = EntryCommand::Migrate { version: 2, unit_key: None };
        let keyed = EntryCommand::Migrate { version: 7, unit_key: Some(UnitKey([0xab; 16])) };
        let write = |writes| EntryCommand::Checkpoints { term: 3, before: None, writes };
        let (put, delete) = (("a".to_owned(), Some([9].into())), ("b".to_owned(), None));
        let golden = [
            (changes, "5644454301 0000 fb2c01 02 02 6162 01 63"),
            (allocate, "5644454301 00 01 01 72"),
            (raise, "5644454301 00 02 02"),
            (keyed, "5644454302 00 03 07 abababababababababababababababab"),
            (write(vec![put.clone()]), "5644454302 00 04 03 01 61 00 01 01 09"),
            (write(vec![put, delete]), "5644454303 00 06 03 00 02 01 61 01 01 09 01 62 00"),
            (EntryCommand::Audit(AuditCommand::Stored(7)), "5644454303 00 05 02 07"),
        ];
        for (command, text) in golden {
            let bytes: String = text.split_whitespace().collect();
            assert_eq!(EntryCommand::decode(&command.clone().encode().unwrap()).unwrap(), command);
            let payload = EntryPayload(hex::decode(bytes).unwrap().into());
            assert_eq!(EntryCommand::decode(&payload).unwrap(), command);
        }
    }
}
