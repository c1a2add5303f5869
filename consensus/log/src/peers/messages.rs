//! Messages of a node that joins the cluster.
//!
//! They are envelopes like those of the log: `[magic][version][bincode]`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::command::{EnvelopeError, decode, open, seal};
use crate::members::NodeAttributes;
pub use crate::proof::Secret;

const JOIN_MAGIC: [u8; 4] = *b"VDPJ";
const JOINED_MAGIC: [u8; 4] = *b"VDPK";
const RENEWAL_MAGIC: [u8; 4] = *b"VDPN";
const VERSION: u16 = 1;
/// The longest join request or response in bytes.
pub const WIRE_JOIN_BYTES_MAX: usize = 64 << 10;

/// The error for bytes that are not a valid message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a message between nodes: {0}")]
pub struct WireError(String);

impl From<EnvelopeError> for WireError {
    fn from(error: EnvelopeError) -> Self {
        Self(error.to_string())
    }
}

/// A request to join the cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The id of the join token.
    pub token_id: String,
    /// The token's secret.
    pub secret: String,
    /// The public key of the node.
    pub public_key: Vec<u8>,
    /// The node's attributes for the membership.
    pub attributes: NodeAttributes,
}

impl std::fmt::Debug for JoinRequest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "JoinRequest({}, {:?})", self.token_id, self.attributes)
    }
}

/// A member's request for a new certificate. It needs no proof: the response is for the same name
/// and key, and of no use without the private key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewalRequest {
    /// The member's certificate, DER. It may have expired.
    pub certificate: Vec<u8>,
    /// The public key in it.
    pub public_key: Vec<u8>,
}

/// The response to a join request, or to a renewal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinResponse {
    /// The node is now a member.
    Admitted(Admitted),
    /// The member's new certificate with the intermediate certificates, DER.
    Renewed(Vec<Vec<u8>>),
    /// The request was rejected.
    Refused {
        /// The reason, and the remedy.
        detail: String,
        /// Whether a retry, with this node or another, could help.
        retryable: bool,
    },
}

/// The id and certificates of a new member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admitted {
    /// The node id.
    pub node_id: u64,
    /// The node's certificate with the intermediate certificates, DER.
    pub chain: Vec<Vec<u8>>,
    /// Certificates of the trusted CAs, DER.
    pub authorities: Vec<Vec<u8>>,
    /// The peer addresses of the voters. The node follows only these until its log contains members.
    pub voters: BTreeMap<u64, String>,
}

macro_rules! messages {
    ($($type:ty, $magic:expr, $limit:expr;)*) => {$(
        impl $type {
            /// Encodes the message.
            ///
            /// # Errors
            /// The message is too long.
            pub fn encode(&self) -> Result<Vec<u8>, WireError> {
                let bytes = seal($magic, VERSION, self)?;
                if bytes.len() > $limit {
                    return Err(WireError(format!("{} bytes are too many", bytes.len())));
                }
                Ok(bytes)
            }

            /// Decodes a message.
            ///
            /// # Errors
            /// The bytes are not a valid message.
            pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
                let (_, payload) = open($magic, VERSION, $limit, bytes)?;
                Ok(decode(payload)?)
            }
        }
    )*};
}

messages! {
    JoinRequest, JOIN_MAGIC, WIRE_JOIN_BYTES_MAX;
    RenewalRequest, RENEWAL_MAGIC, WIRE_JOIN_BYTES_MAX;
    JoinResponse, JOINED_MAGIC, WIRE_JOIN_BYTES_MAX;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_bytes_are_rejected() {
        assert!(JoinRequest::decode(b"").is_err());
        assert!(JoinRequest::decode(b"VDPJ\x01\x00\xff\xff\xff\xff\xff").is_err());
        assert!(JoinRequest::decode(&vec![0; WIRE_JOIN_BYTES_MAX + 1]).is_err());
        let refused = JoinResponse::Refused { detail: String::new(), retryable: false };
        let mut longer = refused.encode().unwrap();
        longer.push(0);
        assert!(JoinResponse::decode(&longer).is_err());
        let mut newer = refused.encode().unwrap();
        newer[4] = 9;
        assert!(JoinResponse::decode(&newer).is_err());
    }
}
