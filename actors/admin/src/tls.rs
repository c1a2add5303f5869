//! TLS for both ends of an admin connection. Each presents a certificate that the cluster's
//! certificate authority (CA) has signed. A key file from before a rotation of the CA is the
//! exception: it connects to be renewed.

use std::sync::Arc;
use std::time::Duration;

mod enrolled;

pub use enrolled::IsEnrolled;

use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use tokio::sync::watch;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring, verify_tls13_signature};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use verdict_config::TimestampMs;
use verdict_config::model::sha256_hex;
use verdict_consensus::peers::{TlsClock, node_of_certificate};

use crate::envelope::{NodeSigner, Trust};
use crate::frame::PROTOCOL;

/// Error of a certificate or key that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the certificate or key cannot be used: {0}")]
pub struct TlsError(String);

fn unusable(error: impl std::fmt::Display) -> TlsError {
    TlsError(verdict_config::error_messages::plain_library_error(&error))
}

fn certificates(chain: &[Vec<u8>]) -> Vec<CertificateDer<'static>> {
    chain.iter().cloned().map(CertificateDer::from).collect()
}

fn private_key(pkcs8: &[u8]) -> PrivateKeyDer<'static> {
    PrivateKeyDer::from(PrivatePkcs8KeyDer::from(pkcs8.to_vec()))
}

/// Returns the server name that stands for a CA, from its certificate (DER).
#[must_use]
pub(crate) fn ca_server_name(authority: &[u8]) -> String {
    format!("authority-{}.verdict.internal", &sha256_hex(authority)[..32])
}

/// Returns the public key of a certificate, with the name of its algorithm.
pub(crate) fn key_of_certificate(certificate: &CertificateDer<'_>) -> Vec<u8> {
    let anchor = webpki::anchor_from_trusted_cert(certificate);
    // TLS has parsed the certificate before, so this does not fail.
    anchor.map_or_else(
        |_| certificate.as_ref().to_vec(),
        |anchor| anchor.subject_public_key_info.to_vec(),
    )
}

/// Certificates and key that a node presents to operators.
pub struct AdminIdentity {
    pub(crate) acceptor: TlsAcceptor,
    pub(crate) signer: Arc<NodeSigner>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl std::fmt::Debug for AdminIdentity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("AdminIdentity(..)")
    }
}

impl AdminIdentity {
    /// Creates an identity from the node's certificate chain, the chain of the previous CA (empty
    /// unless it is still trusted), the key of both in PKCS#8, and the CA certificates, the current
    /// one first. Clients that do not name the current CA receive the previous chain. A client whose
    /// key `is_enrolled` needs no valid certificate.
    ///
    /// # Errors
    /// The parts do not fit together.
    pub fn new(
        chain: &[Vec<u8>],
        previous: &[Vec<u8>],
        key_pkcs8: &[u8],
        authorities: &[Vec<u8>],
        is_enrolled: IsEnrolled,
    ) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for authority in certificates(authorities) {
            roots.add(authority).map_err(unusable)?;
        }
        let provider = Arc::new(ring::default_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone());
        let verifier = verifier.build().map_err(unusable)?;
        let certified = |chain: &[Vec<u8>]| {
            CertifiedKey::from_der(certificates(chain), private_key(key_pkcs8), &provider)
                .map(Arc::new)
                .map_err(unusable)
        };
        let resolver = CertificateResolver {
            current_ca_name: authorities
                .first()
                .map(|signs| ca_server_name(signs))
                .unwrap_or_default(),
            current: certified(chain)?,
            previous: if previous.is_empty() { None } else { Some(certified(previous)?) },
        };
        let mut server = ServerConfig::builder_with_details(provider, Arc::new(TlsClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(Arc::new(enrolled::EnrolledVerifier {
                by_authority: Arc::clone(&verifier),
                is_enrolled,
            }))
            .with_cert_resolver(Arc::new(resolver));
        server.alpn_protocols = vec![PROTOCOL.to_vec()];
        let both = previous.iter().chain(chain).cloned().collect();
        let signer = NodeSigner::new(key_pkcs8, both).map_err(unusable)?;
        let acceptor = TlsAcceptor::from(Arc::new(server));
        Ok(Self { acceptor, signer: Arc::new(signer), verifier })
    }

    /// Checks whether a trusted CA has signed a client's chain.
    fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        chain.split_first().is_some_and(|(leaf, intermediates)| {
            self.verifier.verify_client_cert(leaf, intermediates, TlsClock::now()).is_ok()
        })
    }
}

/// The certificates of a node. Each client receives the one that it can verify.
#[derive(Debug)]
struct CertificateResolver {
    current_ca_name: String,
    current: Arc<CertifiedKey>,
    previous: Option<Arc<CertifiedKey>>,
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match &self.previous {
            Some(previous) if hello.server_name() != Some(self.current_ca_name.as_str()) => {
                Some(Arc::clone(previous))
            }
            _ => Some(Arc::clone(&self.current)),
        }
    }
}

/// A replaceable identity, cheap to clone. A replacement closes the connections of clients that the
/// new identity does not trust.
#[derive(Debug, Clone)]
pub struct SharedAdminIdentity(Arc<watch::Sender<Arc<AdminIdentity>>>);

impl From<AdminIdentity> for SharedAdminIdentity {
    fn from(identity: AdminIdentity) -> Self {
        Self(Arc::new(watch::Sender::new(Arc::new(identity))))
    }
}

impl SharedAdminIdentity {
    /// Returns the present identity.
    #[must_use]
    pub fn current(&self) -> Arc<AdminIdentity> {
        Arc::clone(&self.0.borrow())
    }

    /// Replaces the identity.
    pub fn replace(&self, identity: AdminIdentity) {
        self.0.send_replace(Arc::new(identity));
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<AdminIdentity>> {
        self.0.subscribe()
    }
}

/// Waits until a new identity no longer trusts the caller's certificates.
pub(crate) async fn wait_until_distrusted(
    mut identities: watch::Receiver<Arc<AdminIdentity>>,
    chain: Vec<CertificateDer<'static>>,
) {
    while identities.changed().await.is_ok() {
        let identity = Arc::clone(&identities.borrow_and_update());
        if !identity.trusts(&chain) {
            return;
        }
    }
    std::future::pending().await
}

/// Creates the operator's end of a connection, which accepts any node of the cluster and no one
/// else.
///
/// # Errors
/// The parts do not fit together.
pub fn connector(
    cluster_id: &str,
    chain: &[Vec<u8>],
    key_pkcs8: &[u8],
    authorities: &[Vec<u8>],
) -> Result<TlsConnector, TlsError> {
    build_connector(cluster_id, chain, key_pkcs8, Some(authorities))
}

/// Creates the operator's end of a connection. Without `authorities` it accepts any server that
/// claims to be a node, so the caller must verify the response by other means.
pub(crate) fn build_connector(
    cluster_id: &str,
    chain: &[Vec<u8>],
    key_pkcs8: &[u8],
    authorities: Option<&[Vec<u8>]>,
) -> Result<TlsConnector, TlsError> {
    let provider = Arc::new(ring::default_provider());
    let verifier = ClusterNodeVerifier {
        cluster_id: cluster_id.to_owned(),
        authorities: authorities.map(<[_]>::to_vec),
        provider: Arc::clone(&provider),
    };
    let mut client = ClientConfig::builder_with_details(provider, Arc::new(TlsClock))
        .with_protocol_versions(&[&TLS13])
        .map_err(unusable)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_auth_cert(certificates(chain), private_key(key_pkcs8))
        .map_err(unusable)?;
    client.alpn_protocols = vec![PROTOCOL.to_vec()];
    Ok(TlsConnector::from(Arc::new(client)))
}

/// Verifier that accepts every node of the cluster. An operator connects to an address without
/// knowing its node, so only the form of the name is checked.
#[derive(Debug)]
struct ClusterNodeVerifier {
    cluster_id: String,
    authorities: Option<Vec<Vec<u8>>>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for ClusterNodeVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let node = node_of_certificate(end_entity.as_ref(), &self.cluster_id);
        let node_id = node.ok_or(Error::InvalidCertificate(CertificateError::NotValidForName))?;
        let Some(authorities) = &self.authorities else {
            return Ok(ServerCertVerified::assertion());
        };
        let mut chain = vec![end_entity.as_ref().to_vec()];
        chain.extend(intermediates.iter().map(|der| der.as_ref().to_vec()));
        let milliseconds = Duration::from_secs(now.as_secs()).as_millis();
        let now = TimestampMs(i64::try_from(milliseconds).unwrap_or(i64::MAX));
        let trust = Trust { cluster_id: &self.cluster_id, authorities, now };
        trust
            .check_chain(node_id, &chain)
            .map_err(|_| Error::InvalidCertificate(CertificateError::UnknownIssuer))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("TLS 1.2 is not spoken here".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
