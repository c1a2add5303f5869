//! The Raft messages between nodes, as versioned envelopes. They are bounded and independent of the
//! transport.
//!
//! ```text
//!   [VDPQ][version][from, to, cluster][request]   ->   [VDPR][version][answer]
//! ```
//!
//! A request names its target node and cluster. The first message therefore reveals an address that
//! now belongs to another node.

pub mod results;

use serde::{Deserialize, Serialize};

use self::results::{MemberResultV1, PlanResultV1, ProposalResultV1};
use super::wire::{EntryV1, LogIdV1, MembersV1, NodeV1, VoteV1};
use crate::catalogue::Bytes;
use crate::command::{EnvelopeError, decode_within, open, seal};
use crate::proof::ProofV1;

/// The longest message between nodes in bytes.
pub const PEER_FRAME_BYTES_MAX: usize = 16 << 20;
/// The length of a snapshot chunk in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;
/// The most change sets in one forwarded message.
pub const FORWARD_MAX: usize = 512;

/// The most memory for decoding a message. Numbers take more bytes in memory than on the wire.
const DECODED_BYTES_MAX: usize = 2 * PEER_FRAME_BYTES_MAX;

const REQUEST_MAGIC: [u8; 4] = *b"VDPQ";
const RESPONSE_MAGIC: [u8; 4] = *b"VDPR";
const VERSION: u16 = 1;

/// A request with its sender and its target.
#[derive(Serialize, Deserialize)]
pub struct Request {
    pub from: u64,
    pub to: u64,
    pub cluster_id: String,
    pub body: RequestBody,
}

/// The content of a request.
#[derive(Serialize, Deserialize)]
pub enum RequestBody {
    Append {
        vote: VoteV1,
        previous: Option<LogIdV1>,
        entries: Vec<EntryV1>,
        committed: Option<LogIdV1>,
    },
    Vote {
        vote: VoteV1,
        last: Option<LogIdV1>,
    },
    Snapshot(SnapshotChunkV1),
    /// Proposes commands without a time, each with the proof of its author. The leader stamps the time.
    Propose {
        proposals: Vec<ProvedV1>,
        wait_ms: u32,
    },
    ReadIndex,
    /// Changes the members, with the proof of the author.
    Member {
        command: MemberCommandV1,
        proof: Option<ProofV1>,
    },
    /// Plans a membership change.
    PlanMembers(MemberCommandV1),
    /// Asks whether a node is a voter. With a term, the called node must also follow it in that
    /// term.
    Confirm {
        node_id: u64,
        term: Option<u64>,
    },
    /// Returns the time of the called node's clock.
    Clock,
    /// Asks whether the called node would vote for the caller, whose log ends with this entry.
    PreVote {
        last: Option<LogIdV1>,
        /// Whether the caller was asked to take over the leadership.
        is_nominee: bool,
    },
    /// Measures the round trip.
    Probe,
}

#[derive(Serialize, Deserialize)]
pub struct ProvedV1 {
    pub command: Bytes,
    /// `None` if the sending node acts by itself.
    pub proof: Option<ProofV1>,
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotChunkV1 {
    pub vote: VoteV1,
    pub last: Option<LogIdV1>,
    pub members: MembersV1,
    pub snapshot_id: String,
    pub bytes: u64,
    pub offset: u64,
    pub data: Bytes,
}

#[derive(Serialize, Deserialize)]
pub enum MemberCommandV1 {
    Allocate { request_id: String },
    AddLearner(NodeV1),
    Promote { node_id: u64 },
    Remove { node_id: u64 },
    SetAttributes(NodeV1),
    Replace { node_id: u64, by: u64 },
}

/// A response.
#[derive(Serialize, Deserialize)]
pub enum Response {
    /// This node cannot process the request.
    Failed(FailureV1),
    Append(AppendResponseV1),
    Vote {
        vote: VoteV1,
        granted: bool,
        last: Option<LogIdV1>,
    },
    /// The receiver's vote, and the offset up to which it has the snapshot.
    Snapshot {
        vote: VoteV1,
        next_offset: u64,
        installed: bool,
    },
    Proposed(Vec<ProposalResultV1>),
    ReadIndex {
        index: u64,
    },
    Member(MemberResultV1),
    Planned(PlanResultV1),
    Confirmed {
        confirmed: bool,
    },
    /// Milliseconds since the epoch.
    Clock {
        now_ms: i64,
    },
    PreVote {
        granted: bool,
    },
    /// The called node's own round trip to a majority of the voters, if it reaches one.
    Probed {
        quorum_round_trip_us: Option<u32>,
    },
}

/// The reason why this node cannot process a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum FailureV1 {
    #[error("the request is for another node, or cannot be read: {0}")]
    Misdirected(String),
    #[error("the node does not lead")]
    NotLeader,
    #[error("the node is shutting down")]
    Stopped,
    #[error("the node is busy")]
    Busy,
    #[error("the asking node was removed from the cluster")]
    Removed,
    /// The request is for voters only, and the calling node is not a known voter.
    #[error("the asking node is no voter: {0}")]
    NotAVoter(String),
}

/// The result of appending entries.
#[derive(Serialize, Deserialize)]
pub enum AppendResponseV1 {
    Success,
    PartialSuccess(Option<LogIdV1>),
    Conflict,
    HigherVote(VoteV1),
}

fn bounded(bytes: Vec<u8>) -> Result<Vec<u8>, EnvelopeError> {
    if bytes.len() > PEER_FRAME_BYTES_MAX {
        return Err(EnvelopeError::TooLong { bytes: bytes.len(), limit: PEER_FRAME_BYTES_MAX });
    }
    Ok(bytes)
}

impl Request {
    pub fn encode(&self) -> Result<Vec<u8>, EnvelopeError> {
        bounded(seal(REQUEST_MAGIC, VERSION, self)?)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, EnvelopeError> {
        let (_, payload) = open(REQUEST_MAGIC, VERSION, PEER_FRAME_BYTES_MAX, bytes)?;
        decode_within::<Self, DECODED_BYTES_MAX>(payload)
    }
}

impl Response {
    pub fn encode(&self) -> Result<Vec<u8>, EnvelopeError> {
        bounded(seal(RESPONSE_MAGIC, VERSION, self)?)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, EnvelopeError> {
        let (_, payload) = open(RESPONSE_MAGIC, VERSION, PEER_FRAME_BYTES_MAX, bytes)?;
        decode_within::<Self, DECODED_BYTES_MAX>(payload)
    }
}

#[cfg(test)]
mod tests;
