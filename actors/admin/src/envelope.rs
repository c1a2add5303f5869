//! Wire format of signed requests and responses. Pure.
//!
//! ```text
//! request  = "VDAS" version { signed, signature }
//!   signed = "VDAQ" version { cluster, node, key, nonce, times, body, boot id }
//! response = "VDAT" version { signed, signature }
//!   signed = "VDAA" version { cluster, node, nonce, time, chain, body }
//! ```
//!
//! Operators sign requests with Ed25519 keys. Nodes sign responses with their TLS key (ECDSA on
//! P-256). Verification uses the received bytes, never a second encoding of their meaning. Both
//! formats are versioned bincode, and tests compare them with fixed bytes.

use ring::rand::{SecureRandom, SystemRandom};
use ring::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ED25519, EcdsaKeyPair, Ed25519KeyPair, KeyPair,
    UnparsedPublicKey,
};
use rustls_pki_types::{CertificateDer, TrustAnchor, UnixTime};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use verdict_config::definition::{GateAnswer, RolloutState};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::EnvelopeError;
use verdict_consensus::command::{decode_within, open, seal};
use verdict_consensus::peers::is_certificate_of_node;
use verdict_consensus::rollouts::gate_message;

const SEALED_REQUEST_MAGIC: [u8; 4] = *b"VDAS";
const REQUEST_MAGIC: [u8; 4] = *b"VDAQ";
const SEALED_RESPONSE_MAGIC: [u8; 4] = *b"VDAT";
const RESPONSE_MAGIC: [u8; 4] = *b"VDAA";
const SEALED_STATEMENT_MAGIC: [u8; 4] = *b"VDAU";
const STATEMENT_MAGIC: [u8; 4] = *b"VDAW";
/// Newest version of both envelopes.
pub const ENVELOPE_VERSION: u16 = 1;
/// Maximum length of a request in bytes.
pub const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Maximum length of a response in bytes.
pub const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Maximum number of certificates of a node: one of the current CA and one of the previous.
const CERTIFICATES_MAX: usize = 2;
/// Maximum time in milliseconds between issue and expiry of a request.
pub const VALID_MS_MAX: i64 = 120_000;

/// Reason for which an envelope is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct EnvelopeFault {
    /// The stable error code.
    pub code: Code,
    /// Description for people.
    pub detail: String,
}

impl EnvelopeFault {
    /// Creates a fault.
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into() }
    }

    /// Checks whether a newly signed request could succeed.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self.code, Code::EnvelopeExpired | Code::EnvelopeReplayed | Code::Overloaded)
    }
}

impl From<EnvelopeError> for EnvelopeFault {
    fn from(error: EnvelopeError) -> Self {
        Self::new(Code::EnvelopeInvalid, error.to_string())
    }
}

fn forged(detail: String) -> EnvelopeFault {
    EnvelopeFault::new(Code::EnvelopeForeign, format!("the node: {detail}"))
}

fn invalid(detail: &str) -> EnvelopeFault {
    EnvelopeFault::new(Code::EnvelopeInvalid, detail)
}

/// The signed content of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestEnvelope {
    /// Id of the target cluster.
    pub cluster_id: String,
    /// Id of the target node.
    pub node_id: u64,
    /// Name of the operator's key.
    pub key: String,
    /// Random bytes that a key never uses twice.
    pub nonce: [u8; 16],
    /// Time of signing.
    pub issued_at: TimestampMs,
    /// Time from which on nodes reject the request.
    pub expires_at: TimestampMs,
    /// The call, from [`encode_request`](crate::encode_request).
    pub body: Vec<u8>,
    /// Id of the node's run, from its greeting. Another run rejects the request.
    pub boot_id: u32,
}

pub(crate) fn generate_random<const N: usize>() -> Result<[u8; N], EnvelopeFault> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| EnvelopeFault::new(Code::Internal, "the system has no randomness"))?;
    Ok(bytes)
}

/// The signed content of a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseEnvelope {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Id of the node that responds.
    pub node_id: u64,
    /// Nonce of the request.
    pub nonce: [u8; 16],
    /// Time of signing.
    pub at: TimestampMs,
    /// The node's certificate and intermediates, DER. While the previous CA is trusted, its
    /// certificate comes first.
    pub chain: Vec<Vec<u8>>,
    /// The response as JSON.
    pub body: Vec<u8>,
}

/// A signed statement to other nodes, for example that the proof of an erasure was valid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Id of the node that makes the statement.
    pub node_id: u64,
    /// Certificates of the node, as in a response.
    pub chain: Vec<Vec<u8>>,
    /// Content of the statement.
    pub body: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct SealedV1 {
    signed: Vec<u8>,
    signature: Vec<u8>,
}

fn unseal<T: DeserializeOwned, const LIMIT: usize>(
    magic: [u8; 4],
    bytes: &[u8],
) -> Result<T, EnvelopeFault> {
    let (_, payload) = open(magic, ENVELOPE_VERSION, LIMIT, bytes)?;
    Ok(decode_within::<T, LIMIT>(payload)?)
}

/// Signs requests of an operator.
pub struct OperatorSigner(Ed25519KeyPair);

impl std::fmt::Debug for OperatorSigner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("OperatorSigner(..)")
    }
}

impl OperatorSigner {
    /// Creates a signer from a key in PKCS#8.
    ///
    /// # Errors
    /// The bytes are not an Ed25519 key.
    pub fn from_pkcs8(pkcs8: &[u8]) -> Result<Self, EnvelopeFault> {
        let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(pkcs8);
        key.map(Self).map_err(|error| {
            invalid(&format!(
                "the key cannot be used: {}",
                verdict_config::error_messages::plain_library_error(&error)
            ))
        })
    }

    /// Returns the public key.
    #[must_use]
    pub fn public(&self) -> Vec<u8> {
        self.0.public_key().as_ref().to_vec()
    }

    /// Signs the answer to a gate of a rollout. The signed text cannot pass for a request.
    #[must_use]
    pub fn sign_answer(&self, key: &str, state: &RolloutState, answer: &GateAnswer) -> Vec<u8> {
        self.0.sign(gate_message(key, state, answer).as_bytes()).as_ref().to_vec()
    }

    /// Signs a request.
    ///
    /// # Errors
    /// The request is longer than [`REQUEST_BYTES_MAX`].
    pub fn seal(&self, request: &RequestEnvelope) -> Result<Vec<u8>, EnvelopeFault> {
        let signed = seal(REQUEST_MAGIC, ENVELOPE_VERSION, request)?;
        let signature = self.0.sign(&signed).as_ref().to_vec();
        let sealed = seal(SEALED_REQUEST_MAGIC, ENVELOPE_VERSION, &SealedV1 { signed, signature })?;
        if sealed.len() > REQUEST_BYTES_MAX {
            let detail = format!("a request has at most {REQUEST_BYTES_MAX} bytes");
            return Err(EnvelopeFault::new(Code::BodyTooLarge, detail));
        }
        Ok(sealed)
    }
}

/// A request with an unverified signature.
#[derive(Debug)]
pub struct UnverifiedRequest {
    envelope: RequestEnvelope,
    signed: Vec<u8>,
    signature: Vec<u8>,
}

impl UnverifiedRequest {
    /// Reads a request.
    ///
    /// # Errors
    /// The bytes are not a request, are too long, or come from a newer program.
    pub fn read(bytes: &[u8]) -> Result<Self, EnvelopeFault> {
        let SealedV1 { signed, signature } =
            unseal::<_, REQUEST_BYTES_MAX>(SEALED_REQUEST_MAGIC, bytes)?;
        let envelope = unseal::<_, REQUEST_BYTES_MAX>(REQUEST_MAGIC, &signed)?;
        Ok(Self { envelope, signed, signature })
    }

    /// Returns the unverified content.
    #[must_use]
    pub const fn claims(&self) -> &RequestEnvelope {
        &self.envelope
    }

    /// Returns the content if the key has signed it.
    ///
    /// # Errors
    /// The signature is not of this key.
    pub fn verify(self, public_key: &[u8]) -> Result<RequestEnvelope, EnvelopeFault> {
        let key = UnparsedPublicKey::new(&ED25519, public_key);
        match key.verify(&self.signed, &self.signature) {
            Ok(()) => Ok(self.envelope),
            Err(_) => Err(EnvelopeFault::new(
                Code::OperatorUnknown,
                "the signature is not of the key that the request names",
            )),
        }
    }
}

/// Signs responses and statements of a node.
pub struct NodeSigner {
    key: EcdsaKeyPair,
    random: SystemRandom,
    chain: Vec<Vec<u8>>,
}

impl std::fmt::Debug for NodeSigner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("NodeSigner(..)")
    }
}

impl NodeSigner {
    /// Creates a signer from the node's key in PKCS#8 and its certificate chain, DER.
    ///
    /// # Errors
    /// The bytes are not a P-256 key.
    pub fn new(pkcs8: &[u8], chain: Vec<Vec<u8>>) -> Result<Self, EnvelopeFault> {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8, &random)
            .map_err(|error| {
                invalid(&format!(
                    "the node's key cannot be used: {}",
                    verdict_config::error_messages::plain_library_error(&error)
                ))
            })?;
        Ok(Self { key, random, chain })
    }

    /// Returns the certificate chain that every response contains.
    #[must_use]
    pub fn chain(&self) -> &[Vec<u8>] {
        &self.chain
    }

    /// Signs a response.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn seal(&self, response: &ResponseEnvelope) -> Result<Vec<u8>, EnvelopeFault> {
        let signed = seal(RESPONSE_MAGIC, ENVELOPE_VERSION, response)?;
        let signature = self.key.sign(&self.random, &signed);
        let signature = signature.map_err(|_| invalid("the answer cannot be signed"))?;
        let sealed = SealedV1 { signed, signature: signature.as_ref().to_vec() };
        Ok(seal(SEALED_RESPONSE_MAGIC, ENVELOPE_VERSION, &sealed)?)
    }

    /// Signs a statement to other nodes.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn sign_statement(
        &self,
        cluster_id: &str,
        node_id: u64,
        body: Vec<u8>,
    ) -> Result<Vec<u8>, EnvelopeFault> {
        let (cluster_id, chain) = (cluster_id.to_owned(), self.chain.clone());
        let statement = Statement { cluster_id, node_id, chain, body };
        let signed = seal(STATEMENT_MAGIC, ENVELOPE_VERSION, &statement)?;
        let signature = self.key.sign(&self.random, &signed);
        let signature = signature.map_err(|_| invalid("the statement cannot be signed"))?;
        let sealed = SealedV1 { signed, signature: signature.as_ref().to_vec() };
        Ok(seal(SEALED_STATEMENT_MAGIC, ENVELOPE_VERSION, &sealed)?)
    }
}

/// Returns the body of a response without checking who sent it.
pub(crate) fn unverified_response_body(bytes: &[u8]) -> Result<Vec<u8>, EnvelopeFault> {
    let sealed: SealedV1 = unseal::<_, RESPONSE_BYTES_MAX>(SEALED_RESPONSE_MAGIC, bytes)?;
    Ok(unseal::<ResponseEnvelope, RESPONSE_BYTES_MAX>(RESPONSE_MAGIC, &sealed.signed)?.body)
}

/// Data that a client needs to verify nodes.
#[derive(Debug, Clone, Copy)]
pub struct Trust<'a> {
    /// Id of the cluster.
    pub cluster_id: &'a str,
    /// Trusted CA certificates, DER.
    pub authorities: &'a [Vec<u8>],
    /// The present time.
    pub now: TimestampMs,
}

impl Trust<'_> {
    /// Returns the certificate of a chain that a trusted CA has signed for the node. During a
    /// rotation of the CA, a node presents the certificates of both.
    ///
    /// # Errors
    /// No certificate qualifies; the error is that of the first.
    pub fn check_chain<'a>(
        &self,
        node_id: u64,
        chain: &'a [Vec<u8>],
    ) -> Result<&'a [u8], EnvelopeFault> {
        let mut first = None;
        for (position, leaf) in chain.iter().enumerate().take(CERTIFICATES_MAX) {
            let others = chain.iter().enumerate().filter(|(other, _)| *other != position);
            let others: Vec<&[u8]> = others.map(|(_, der)| der.as_slice()).collect();
            match self.check_leaf(node_id, leaf, &others) {
                Ok(()) => return Ok(leaf),
                Err(fault) => drop(first.get_or_insert(fault)),
            }
        }
        Err(first.unwrap_or_else(|| forged("it sent no certificate".to_owned())))
    }

    fn check_leaf(
        &self,
        node_id: u64,
        leaf: &[u8],
        intermediates: &[&[u8]],
    ) -> Result<(), EnvelopeFault> {
        let authorities: Vec<CertificateDer<'_>> =
            self.authorities.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
        let anchors: Vec<TrustAnchor<'_>> = authorities
            .iter()
            .filter_map(|der| webpki::anchor_from_trusted_cert(der).ok())
            .collect();
        let intermediates: Vec<CertificateDer<'_>> =
            intermediates.iter().map(|der| CertificateDer::from(*der)).collect();
        let leaf_der = CertificateDer::from(leaf);
        let end = webpki::EndEntityCert::try_from(&leaf_der)
            .map_err(|error| forged(verdict_config::error_messages::plain_library_error(&error)))?;
        let seconds = u64::try_from(self.now.0 / 1_000).unwrap_or(0);
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
        end.verify_for_usage(
            webpki::ALL_VERIFICATION_ALGS,
            &anchors,
            &intermediates,
            now,
            webpki::KeyUsage::server_auth(),
            None,
            None,
        )
        .map_err(|error| forged(verdict_config::error_messages::plain_library_error(&error)))?;
        if !is_certificate_of_node(leaf, self.cluster_id, node_id) {
            return Err(forged(format!("its certificate is not for node {node_id}")));
        }
        Ok(())
    }

    /// Checks that a node of the cluster has signed some bytes.
    fn check_signature(
        &self,
        node_id: u64,
        chain: &[Vec<u8>],
        sealed: &SealedV1,
    ) -> Result<(), EnvelopeFault> {
        let leaf = CertificateDer::from(self.check_chain(node_id, chain)?);
        let end = webpki::EndEntityCert::try_from(&leaf).map_err(|error| {
            invalid(&format!(
                "the node's certificate cannot be read: {}",
                verdict_config::error_messages::plain_library_error(&error)
            ))
        })?;
        end.verify_signature(webpki::ring::ECDSA_P256_SHA256, &sealed.signed, &sealed.signature)
            .map_err(|_| invalid("the signature is not the node's"))
    }

    /// Reads a statement that a node of the cluster has signed.
    ///
    /// # Errors
    /// The bytes are not such a statement.
    pub fn read_statement(&self, bytes: &[u8]) -> Result<Statement, EnvelopeFault> {
        let sealed: SealedV1 = unseal::<_, REQUEST_BYTES_MAX>(SEALED_STATEMENT_MAGIC, bytes)?;
        let statement: Statement = unseal::<_, REQUEST_BYTES_MAX>(STATEMENT_MAGIC, &sealed.signed)?;
        if statement.cluster_id != self.cluster_id {
            let detail = "the statement is of another cluster";
            return Err(EnvelopeFault::new(Code::EnvelopeForeign, detail));
        }
        self.check_signature(statement.node_id, &statement.chain, &sealed)?;
        Ok(statement)
    }

    /// Reads the response to one request, and verifies the node's signature.
    ///
    /// # Errors
    /// The bytes are not such a response.
    pub fn read_response(
        &self,
        bytes: &[u8],
        node_id: u64,
        nonce: [u8; 16],
    ) -> Result<Vec<u8>, EnvelopeFault> {
        let sealed: SealedV1 = unseal::<_, RESPONSE_BYTES_MAX>(SEALED_RESPONSE_MAGIC, bytes)?;
        let response: ResponseEnvelope =
            unseal::<_, RESPONSE_BYTES_MAX>(RESPONSE_MAGIC, &sealed.signed)?;
        if response.cluster_id != self.cluster_id || response.node_id != node_id {
            let detail =
                format!("the answer is of node {} of {}", response.node_id, response.cluster_id);
            return Err(EnvelopeFault::new(Code::EnvelopeForeign, detail));
        }
        self.check_signature(node_id, &response.chain, &sealed)?;
        if response.nonce != nonce {
            return Err(EnvelopeFault::new(
                Code::EnvelopeReplayed,
                "the answer belongs to another request",
            ));
        }
        Ok(response.body)
    }
}
