//! Proofs that a person made a request. `proof_check` has their check by the leader.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::Code;

/// The credentials that a person sent. They travel between nodes and are never stored or logged.
#[derive(Clone, PartialEq, Eq)]
pub enum Proof {
    /// An API key. It proves the caller, but not the request: a node that receives the key can use
    /// it for any request.
    ApiKey(Arc<str>),
    /// An operator's signed request in its original form. It also proves the request's content.
    Envelope(Arc<[u8]>),
}

impl std::fmt::Debug for Proof {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::ApiKey(_) => "ApiKey(..)",
            Self::Envelope(_) => "Envelope(..)",
        })
    }
}

impl Proof {
    /// Returns the length in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::ApiKey(key) => key.len(),
            Self::Envelope(sealed) => sealed.len(),
        }
    }
}

/// A text that debug output never shows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Secret(..)")
    }
}

/// The wire form of a proof.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProofV1 {
    /// An API key.
    ApiKey(Secret),
    /// An operator's signed request.
    Envelope(Vec<u8>),
}

impl std::fmt::Debug for ProofV1 {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ProofV1(..)")
    }
}

impl From<&Proof> for ProofV1 {
    fn from(proof: &Proof) -> Self {
        match proof {
            Proof::ApiKey(key) => Self::ApiKey(Secret(key.as_ref().to_owned())),
            Proof::Envelope(sealed) => Self::Envelope(sealed.to_vec()),
        }
    }
}

impl From<ProofV1> for Proof {
    fn from(proof: ProofV1) -> Self {
        match proof {
            ProofV1::ApiKey(key) => Self::ApiKey(key.0.into()),
            ProofV1::Envelope(sealed) => Self::Envelope(sealed.into()),
        }
    }
}

/// The error for a rejected request that a node forwarded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct Denied {
    /// The stable code.
    pub code: Code,
    /// The reason, in a sentence.
    pub detail: String,
}

impl Denied {
    /// Creates the error.
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Author;

    #[test]
    fn debug_output_hides_a_proof() {
        let key = Proof::ApiKey("vk_secret".into());
        let author = Author { proof: Some(key.clone()), ..Author::named("ann") };
        for shown in [format!("{key:?}"), format!("{author:?}")] {
            assert!(!shown.contains("vk_secret"), "{shown}");
        }
        assert_eq!(author.without_proof(), Author::named("ann"));
    }
}
