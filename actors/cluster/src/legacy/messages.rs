//! The requests and responses of cluster version 4 and before. Golden bytes fix their form.

use serde::{Deserialize, Serialize};
use verdict_actors::NewOutcomeInput;
use verdict_actors::readiness::Preparation;
use verdict_consensus::ProofV1;
use verdict_consensus::peers::Secret;

use crate::membership::certificate_authority::CaRotationState;
use crate::order_format::{DecisionRead, Order};
use crate::{ClusterError, wire};

/// A request of one member to another.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeRequest {
    /// Stores the CA's private key, before the node becomes a voter.
    StoreCaKey {
        /// The key, PEM.
        key_pem: String,
    },
    /// Starts an election, because the leader is about to leave.
    StandForElection,
    /// Lists the files of a model folder.
    DescribeFolder {
        /// The folder's content hash.
        hash: String,
    },
    /// Reads a chunk of a file in a model folder.
    FolderChunk {
        /// The folder's content hash.
        hash: String,
        /// The file's path in the folder.
        path: String,
        /// The offset of the chunk in bytes.
        offset: u64,
    },
    /// Reads a decision that the called node made. The response is an HTTP response.
    Decision {
        /// The decision's id.
        id: String,
        /// The requested view.
        read: DecisionRead,
    },
    /// Records labels of decisions that the called node made.
    RecordLabels {
        /// The labels in the JSON form that clients send.
        json: Vec<u8>,
    },
    /// Destroys the key of a unit.
    EraseUnit {
        /// The unit.
        unit: String,
    },
    /// Stores an erasure for nodes that are offline, and delivers it later.
    StoreErasure {
        /// The unit.
        unit: String,
        /// The offline nodes.
        nodes: Vec<u64>,
    },
    /// Returns the erasures that the calling node has to perform.
    PendingErasures {
        /// The number of the last received erasure, or 0 at first.
        after: u64,
    },
    /// Fetches, verifies, loads and warms what a change needs. The work continues after the
    /// response.
    Prepare {
        /// Content hashes of model folders.
        models: Vec<String>,
        /// Hashes and lengths of object values.
        objects: Vec<([u8; 32], u64)>,
    },
    /// Reads a chunk of an object's value.
    ObjectChunk {
        /// The hash of the value, in hex.
        hash: String,
        /// The offset of the chunk in bytes.
        offset: u64,
    },
    /// Returns the newest command version that the node's program supports.
    CommandVersion,
    /// Signs an operator's public key, because the calling node does not have the CA's key.
    CertifyOperator {
        /// The name of the operator's key object.
        name: String,
        /// The Ed25519 public key, 32 bytes, which must equal the one in the object.
        public_key: Vec<u8>,
    },
    /// Lists the blobs of the called node: model folders and large object values.
    ListBlobs,
    /// Signs the calling node's public key with the current signing CA.
    CertifyNode {
        /// The public key.
        public_key: Vec<u8>,
    },
    /// Stores the key of a CA that the cluster is about to trust. Only between voters.
    StoreNextCaKey {
        /// The CA's certificate, DER.
        certificate: Vec<u8>,
        /// The CA's private key, PEM.
        key_pem: Secret,
    },
    /// Returns the private key of a trusted CA. Only between voters.
    CaKey {
        /// The CA's certificate, DER.
        certificate: Vec<u8>,
    },
    /// Returns the node's progress in a CA rotation.
    CaRotationState,
    /// Checks a person's proof and signs an order. Members send it to voters.
    SignOrder {
        /// The order.
        order: Order,
        /// The person's proof.
        proof: ProofV1,
    },
    /// Executes an order that a voter signed.
    ExecuteOrder {
        /// The signed order.
        sealed: Vec<u8>,
    },
    /// Stores a signed erasure for nodes that are offline, and delivers it later.
    StoreSignedErasure {
        /// The signed order.
        sealed: Vec<u8>,
        /// The offline nodes.
        nodes: Vec<u64>,
    },
    /// Returns the signed erasures that the calling node has to perform.
    PendingOrders {
        /// The number of the last received erasure, or 0 at first.
        after: u64,
    },
    /// Signs an operator's public key, on behalf of a person with this proof.
    CertifyProved {
        /// The name of the operator's key object.
        name: String,
        /// The Ed25519 public key, 32 bytes, which must equal the one in the object.
        public_key: Vec<u8>,
        /// The person's proof.
        proof: ProofV1,
    },
    /// Does the same as `Prepare`, on behalf of a person with this proof. Learners send it.
    PrepareProved {
        /// Content hashes of model folders.
        models: Vec<String>,
        /// Hashes and lengths of object values.
        objects: Vec<([u8; 32], u64)>,
        /// The person's proof.
        proof: ProofV1,
    },
}

impl std::fmt::Debug for NodeRequest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::StoreCaKey { .. } => formatter.write_str("StoreCaKey"),
            Self::StandForElection => formatter.write_str("StandForElection"),
            Self::RecordLabels { json } => write!(formatter, "RecordLabels({} bytes)", json.len()),
            Self::EraseUnit { .. } => formatter.write_str("EraseUnit"),
            Self::CertifyOperator { name, .. } => write!(formatter, "CertifyOperator({name})"),
            Self::StoreErasure { nodes, .. } => write!(formatter, "StoreErasure({nodes:?})"),
            Self::PendingErasures { after } => write!(formatter, "PendingErasures({after})"),
            Self::Decision { id, read } => write!(formatter, "Decision({id}, {read:?})"),
            Self::DescribeFolder { hash } => write!(formatter, "DescribeFolder({hash})"),
            Self::FolderChunk { hash, path, offset } => {
                write!(formatter, "FolderChunk({hash}, {path}, {offset})")
            }
            Self::Prepare { models, objects } | Self::PrepareProved { models, objects, .. } => {
                write!(formatter, "Prepare({models:?}, {} objects)", objects.len())
            }
            Self::ObjectChunk { hash, offset } => {
                write!(formatter, "ObjectChunk({hash}, {offset})")
            }
            Self::CommandVersion => formatter.write_str("CommandVersion"),
            Self::ListBlobs => formatter.write_str("ListBlobs"),
            Self::CertifyNode { .. } => formatter.write_str("CertifyNode"),
            Self::StoreNextCaKey { .. } => formatter.write_str("StoreNextCaKey"),
            Self::CaKey { .. } => formatter.write_str("CaKey"),
            Self::CaRotationState => formatter.write_str("CaRotationState"),
            Self::SignOrder { order, .. } => write!(formatter, "SignOrder({order:?})"),
            Self::ExecuteOrder { .. } => formatter.write_str("ExecuteOrder"),
            Self::StoreSignedErasure { nodes, .. } => {
                write!(formatter, "StoreSignedErasure({nodes:?})")
            }
            Self::PendingOrders { after } => write!(formatter, "PendingOrders({after})"),
            Self::CertifyProved { name, .. } => write!(formatter, "CertifyProved({name})"),
        }
    }
}

/// The response to a [`NodeRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeResponse {
    /// The request succeeded.
    Done,
    /// The request was rejected or failed.
    Refused {
        /// The reason.
        detail: String,
    },
    /// The files of a folder: path, SHA-256 in hex, bytes.
    Folder(Vec<(String, String, u64)>),
    /// A chunk of a file. It is shorter at the end of the file.
    Chunk(Vec<u8>),
    /// An HTTP response.
    Http {
        /// The status.
        status: u16,
        /// The JSON body.
        body: Vec<u8>,
    },
    /// The unit's key is destroyed.
    Erased {
        /// Whether there was a key.
        found: bool,
    },
    /// Units to erase, with increasing numbers.
    Erasures(Vec<(u64, String)>),
    /// The progress of models, then of objects, in the order of the request.
    Prepared(Vec<Preparation>),
    /// The newest command version that the node's program supports.
    CommandVersion(u16),
    /// A certificate.
    Certificate {
        /// The certificate, DER.
        der: Vec<u8>,
    },
    /// The blobs of the node, sorted by hash.
    Blobs {
        /// Model folders: content hash in hex, bytes, whether it is loaded.
        folders: Vec<(String, u64, bool)>,
        /// Values of large objects: hash in hex, bytes.
        objects: Vec<(String, u64)>,
        /// The number of blobs that are not listed.
        left_out: u64,
    },
    /// The requested private key, PEM.
    CaKey(Secret),
    /// The node's progress in a CA rotation.
    CaRotationState(CaRotationState),
    /// The person lacks the permission, or the proof is missing or invalid.
    Denied {
        /// The stable code.
        code: String,
        /// The reason.
        detail: String,
    },
    /// A signed order.
    Order {
        /// The signed order.
        sealed: Vec<u8>,
    },
    /// Signed erasures, with increasing numbers.
    Orders(Vec<(u64, Vec<u8>)>),
}

impl NodeRequest {
    /// Encodes the message.
    ///
    /// # Errors
    /// The message is too long.
    pub fn encode(&self) -> Result<Vec<u8>, ClusterError> {
        wire::encode(*b"VDNQ", self)
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// The bytes are not such a message.
    pub fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        wire::decode(*b"VDNQ", bytes)
    }
}

impl NodeResponse {
    /// Encodes the message.
    ///
    /// # Errors
    /// The message is too long.
    pub fn encode(&self) -> Result<Vec<u8>, ClusterError> {
        wire::encode(*b"VDNR", self)
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// The bytes are not such a message.
    pub fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        wire::decode(*b"VDNR", bytes)
    }
}

/// Outcomes for another node, from a key that is limited to some flows. Other outcomes are sent as
/// a plain list.
#[derive(Serialize, Deserialize)]
pub struct LimitedOutcomes {
    /// The flows of the key.
    pub flows: Vec<String>,
    /// The outcomes.
    pub outcomes: Vec<NewOutcomeInput>,
}
