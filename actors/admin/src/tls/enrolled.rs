//! The verifier of operators' certificates.
//!
//! TLS proves that a client has the private key of its certificate. If the catalogue has that key,
//! the client is an operator, even if the certificate has expired or its CA is gone.

use std::sync::Arc;

use rustls_pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::key_of_certificate;

/// Check whether an Ed25519 key of 32 bytes is that of an operator.
pub type IsEnrolled = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// The DER before the bits of an Ed25519 key: its algorithm and the head of a bit string (RFC 8410).
const ED25519_PREFIX: [u8; 10] = [0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

/// Verifier that accepts the certificates of a trusted CA, and any certificate of an enrolled key.
pub(super) struct EnrolledVerifier {
    pub by_authority: Arc<dyn ClientCertVerifier>,
    pub is_enrolled: IsEnrolled,
}

impl std::fmt::Debug for EnrolledVerifier {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("EnrolledVerifier(..)")
    }
}

impl ClientCertVerifier for EnrolledVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.by_authority.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.by_authority.verify_client_cert(end_entity, intermediates, now).or_else(|error| {
            match key_of_certificate(end_entity).strip_prefix(&ED25519_PREFIX) {
                Some(key) if (self.is_enrolled)(key) => Ok(ClientCertVerified::assertion()),
                _ => Err(error),
            }
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authority.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authority.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_authority.supported_verify_schemes()
    }
}
