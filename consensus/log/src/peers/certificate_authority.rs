//! The cluster's certificate authority (CA), and the keys of its nodes.
//!
//! Each cluster has its own CA, which signs the certificates of nodes and operators. The private
//! key is in the state folders of voters only, never in the log, a snapshot or an export.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_ED25519, PublicKeyData,
    SignatureAlgorithm, SigningKey, date_time_ymd,
};
use verdict_config::{Code, TimestampMs};

use super::tls::node_name;
use super::trust;

/// The validity of a certificate that nothing renews. Rotation replaces it much earlier.
pub const LONG_VALIDITY: Duration = Duration::from_secs(10 * 365 * 86_400);
/// The validity of the CA's own certificate.
const CA_VALIDITY: Duration = Duration::from_secs(20 * 365 * 86_400);
/// The largest tolerated difference between the clocks of nodes.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(86_400);
/// The length of an uncompressed P-256 point in bytes.
const PUBLIC_KEY_BYTES: usize = 65;
/// The length of an Ed25519 public key in bytes.
const OPERATOR_KEY_BYTES: usize = 32;

/// The error for a key or certificate that cannot be created or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CredentialError(pub String);

impl CredentialError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        Code::SettingsInvalid
    }

    /// Returns whether a retry could help, which is never the case.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        false
    }
}

impl From<rcgen::Error> for CredentialError {
    fn from(error: rcgen::Error) -> Self {
        Self(error.to_string())
    }
}

/// The private key of a node. It is created on the node and never leaves it.
pub struct NodeKey(KeyPair);

impl std::fmt::Debug for NodeKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("NodeKey(..)")
    }
}

impl NodeKey {
    /// Generates a key.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn generate() -> Result<Self, CredentialError> {
        Ok(Self(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?))
    }

    /// Reads a key from PEM.
    ///
    /// # Errors
    /// The text is not a PKCS#8 key of this type.
    pub fn from_pem(pem: &str) -> Result<Self, CredentialError> {
        Ok(Self(KeyPair::from_pem(pem)?))
    }

    /// Returns the key as PEM. The text is secret.
    #[must_use]
    pub fn to_pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Returns the public key, in the form that a CA signs.
    #[must_use]
    pub fn public(&self) -> Vec<u8> {
        self.0.public_key_raw().to_vec()
    }

    /// Returns the key in PKCS#8.
    #[must_use]
    pub fn pkcs8(&self) -> Vec<u8> {
        self.0.serialize_der()
    }
}

/// A public key received from another node or an operator.
struct PublicKey(Vec<u8>, &'static SignatureAlgorithm);

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.1
    }
}

/// The certificate authority of one cluster.
pub struct CertificateAuthority {
    cluster_id: String,
    certificate: Vec<u8>,
    key: KeyPair,
}

impl std::fmt::Debug for CertificateAuthority {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "CertificateAuthority({})", self.cluster_id)
    }
}

impl CertificateAuthority {
    /// Creates a CA for a cluster.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn generate(cluster_id: &str, now: TimestampMs) -> Result<Self, CredentialError> {
        Self::with_key(cluster_id, KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?, now)
    }

    pub(super) fn with_key(
        cluster_id: &str,
        key: KeyPair,
        now: TimestampMs,
    ) -> Result<Self, CredentialError> {
        let mut parameters = ca_parameters(cluster_id);
        set_validity(&mut parameters, now, CA_VALIDITY);
        let certificate = parameters.self_signed(&key)?.der().to_vec();
        Ok(Self { cluster_id: cluster_id.to_owned(), certificate, key })
    }

    /// Restores a CA from its stored parts.
    ///
    /// # Errors
    /// The key cannot be read.
    pub fn from_parts(
        cluster_id: &str,
        certificate: Vec<u8>,
        key_pem: &str,
    ) -> Result<Self, CredentialError> {
        let key = KeyPair::from_pem(key_pem)?;
        Ok(Self { cluster_id: cluster_id.to_owned(), certificate, key })
    }

    /// Restores the CA whose certificate matches a private key. Returns `None` if no certificate
    /// matches.
    #[must_use]
    pub fn of_key(cluster_id: &str, certificates: &[Vec<u8>], key_pem: &str) -> Option<Self> {
        let key = KeyPair::from_pem(key_pem).ok()?;
        let matches_key = |der: &&Vec<u8>| trust::is_key_of(key.public_key_raw(), der);
        let certificate = certificates.iter().find(matches_key)?.clone();
        Some(Self { cluster_id: cluster_id.to_owned(), certificate, key })
    }

    /// Signs the certificate (DER) of another CA, so that nodes that trust this CA can trust the
    /// other.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn endorse(&self, other: &[u8]) -> Result<Vec<u8>, CredentialError> {
        Ok(self.key.sign(&trust::endorsement(&self.cluster_id, other))?)
    }

    /// Returns the id of the cluster.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the CA's certificate, DER. Nodes trust it.
    #[must_use]
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// Returns the CA's private key as PEM. It is the most sensitive secret of the cluster.
    #[must_use]
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// Signs a node's public key for [`LONG_VALIDITY`].
    ///
    /// # Errors
    /// The bytes are not a public key.
    pub fn issue(
        &self,
        node_id: u64,
        public_key: &[u8],
        now: TimestampMs,
    ) -> Result<Vec<u8>, CredentialError> {
        self.issue_for(node_id, public_key, now, LONG_VALIDITY)
    }

    /// Signs a node's public key in the form of [`NodeKey::public`]. Returns a certificate, DER,
    /// for the node's name.
    ///
    /// # Errors
    /// The bytes are not a public key.
    pub fn issue_for(
        &self,
        node_id: u64,
        public_key: &[u8],
        now: TimestampMs,
        validity: Duration,
    ) -> Result<Vec<u8>, CredentialError> {
        if public_key.len() != PUBLIC_KEY_BYTES || public_key.first() != Some(&4) {
            return Err(CredentialError("this is no public key of a node".to_owned()));
        }
        let name = node_name(&self.cluster_id, node_id);
        let mut parameters = CertificateParams::new(vec![name.clone()])?;
        set_validity(&mut parameters, now, validity);
        parameters.distinguished_name = common_name(&name);
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(parameters, PublicKey(public_key.to_vec(), &PKCS_ECDSA_P256_SHA256))
    }

    /// Signs an operator's Ed25519 public key, 32 bytes. The returned certificate, DER, lets the
    /// operator connect to admin actors. The catalogue defines the operator's permissions.
    ///
    /// # Errors
    /// The bytes are not a public key.
    pub fn issue_operator(
        &self,
        key_name: &str,
        public_key: &[u8],
        now: TimestampMs,
    ) -> Result<Vec<u8>, CredentialError> {
        if public_key.len() != OPERATOR_KEY_BYTES {
            return Err(CredentialError("this is no public key of an operator".to_owned()));
        }
        let name = format!("operator.{}.verdict.internal", self.cluster_id);
        let mut parameters = CertificateParams::new(vec![name])?;
        set_validity(&mut parameters, now, LONG_VALIDITY);
        parameters.distinguished_name = common_name(&format!("Verdict operator {key_name}"));
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(parameters, PublicKey(public_key.to_vec(), &PKCS_ED25519))
    }

    fn sign(
        &self,
        mut parameters: CertificateParams,
        key: PublicKey,
    ) -> Result<Vec<u8>, CredentialError> {
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let issuer = Issuer::new(ca_parameters(&self.cluster_id), &self.key);
        Ok(parameters.signed_by(&key, &issuer)?.der().to_vec())
    }
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn ca_parameters(cluster_id: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = common_name(&format!("Verdict cluster {cluster_id}"));
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    parameters
}

/// Sets the validity of a certificate. It begins a day in the past, because clocks differ.
fn set_validity(parameters: &mut CertificateParams, now: TimestampMs, length: Duration) {
    let epoch = date_time_ymd(1970, 1, 1);
    let now = Duration::from_millis(u64::try_from(now.0).unwrap_or(0)).max(CLOCK_DIFFERENCE_MAX);
    parameters.not_before = epoch + (now - CLOCK_DIFFERENCE_MAX);
    parameters.not_after = epoch + now + length;
}
