//! The TLS identity of all nodes that share a secret.
//!
//! Each derives the same CA from the secret, and signs a certificate for itself. A handshake then
//! proves to both ends that the other has the secret, which is never sent.

use std::time::Duration;

use rcgen::{KeyPair, PKCS_ED25519};
use ring::hmac;
use rustls_pki_types::PrivatePkcs8KeyDer;
use verdict_config::TimestampMs;

use super::certificate_authority::{CertificateAuthority, CredentialError, NodeKey};
use super::tls::PeerIdentity;

/// The cluster that such an identity names.
pub const GREETING_CLUSTER: &str = "greeting-by-secret";
/// The node that such an identity names.
pub const GREETING_NODE: u64 = 1;
/// The validity of the certificate, from 1970 on, so that no clock matters.
const VALIDITY: Duration = Duration::from_secs(500 * 365 * 86_400);
/// The bytes before the seed of an Ed25519 key in PKCS#8 (RFC 8410).
const ED25519_HEAD: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Derives an Ed25519 key, PKCS#8, from a secret. Each purpose gives another key.
#[must_use]
pub fn key_of_secret(secret: &str, purpose: &str) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    [ED25519_HEAD, hmac::sign(&key, purpose.as_bytes()).as_ref()].concat()
}

/// Creates an identity that trusts exactly the nodes with this secret.
///
/// # Errors
/// The system has no randomness.
pub fn identity_of_secret(secret: &str) -> Result<PeerIdentity, CredentialError> {
    let pkcs8 = PrivatePkcs8KeyDer::from(key_of_secret(secret, "Verdict greeting"));
    let key = KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8, &PKCS_ED25519)?;
    let authority = CertificateAuthority::with_key(GREETING_CLUSTER, key, TimestampMs(0))?;
    let own = NodeKey::generate()?;
    let chain = [authority.issue_for(GREETING_NODE, &own.public(), TimestampMs(0), VALIDITY)?];
    let trusted = [authority.certificate().to_vec()];
    PeerIdentity::new(GREETING_CLUSTER, GREETING_NODE, &chain, &own.pkcs8(), &trusted)
        .map_err(|error| CredentialError(error.to_string()))
}
