//! The TLS identity of a node: its certificate, its key and the certificate authorities that it
//! trusts.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use tokio::sync::watch;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::time_provider::TimeProvider;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use verdict_config::Code;

/// The clock that checks the cluster's certificates. It is also the one that dates them.
#[derive(Debug)]
pub struct TlsClock;

impl TlsClock {
    /// Returns the present time.
    #[must_use]
    pub fn now() -> UnixTime {
        let elapsed = verdict_time::system_time().duration_since(UNIX_EPOCH);
        UnixTime::since_unix_epoch(elapsed.unwrap_or_default())
    }
}

impl TimeProvider for TlsClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(Self::now())
    }
}

/// Returns the name that a node's certificate is valid for.
#[must_use]
pub fn node_name(cluster_id: &str, node_id: u64) -> String {
    format!("node-{node_id}.{cluster_id}.verdict.internal")
}

/// A node's certificate, key and trusted CAs, prepared for both ends of a connection.
#[derive(Clone)]
pub struct PeerIdentity {
    /// The cluster.
    pub cluster_id: Arc<str>,
    /// The node id, or 0 for a node that has yet to join.
    pub node_id: u64,
    pub(super) acceptor: TlsAcceptor,
    pub(super) connector: TlsConnector,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl std::fmt::Debug for PeerIdentity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "PeerIdentity(node {} of {})", self.node_id, self.cluster_id)
    }
}

/// The error for an identity that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the node's certificate cannot be used: {0}")]
pub struct PeerIdentityError(String);

impl PeerIdentityError {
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

fn unusable(error: impl std::fmt::Display) -> PeerIdentityError {
    PeerIdentityError(verdict_config::error_messages::plain_library_error(&error))
}

fn roots(authorities: &[Vec<u8>]) -> Result<RootCertStore, PeerIdentityError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(CertificateDer::from(authority.clone())).map_err(unusable)?;
    }
    Ok(roots)
}

impl PeerIdentity {
    /// Creates an identity from a certificate chain (DER), a key (PKCS#8) and the certificates of
    /// the trusted CAs (DER). There are several CAs during a rotation.
    ///
    /// # Errors
    /// The parts do not match, or the certificate is not for this node.
    pub fn new(
        cluster_id: &str,
        node_id: u64,
        chain: &[Vec<u8>],
        key_pkcs8: &[u8],
        authorities: &[Vec<u8>],
    ) -> Result<Self, PeerIdentityError> {
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key_pkcs8.to_vec()));
        Self::with_key(cluster_id, node_id, chain, key, authorities)
    }

    /// Creates an identity like [`new`](Self::new), from a key in any encoding that rustls
    /// supports.
    ///
    /// # Errors
    /// The parts do not match, or the certificate is not for this node.
    pub fn with_key(
        cluster_id: &str,
        node_id: u64,
        chain: &[Vec<u8>],
        key: PrivateKeyDer<'static>,
        authorities: &[Vec<u8>],
    ) -> Result<Self, PeerIdentityError> {
        let leaf = chain.first().ok_or_else(|| unusable("there is none"))?;
        if !is_for(leaf, cluster_id, node_id) {
            let name = node_name(cluster_id, node_id);
            return Err(unusable(format!("it is not for {name}")));
        }
        let trusted = Arc::new(roots(authorities)?);
        let chain: Vec<CertificateDer<'static>> =
            chain.iter().cloned().map(CertificateDer::from).collect();
        let provider = Arc::new(ring::default_provider());
        // Nodes that have yet to join have no certificate. The handshake limits their requests.
        let verifier = WebPkiClientVerifier::builder_with_provider(
            Arc::clone(&trusted),
            Arc::clone(&provider),
        )
        .allow_unauthenticated()
        .build()
        .map_err(unusable)?;
        let server = ServerConfig::builder_with_details(Arc::clone(&provider), Arc::new(TlsClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(Arc::clone(&verifier))
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(unusable)?;
        let client = ClientConfig::builder_with_details(provider, Arc::new(TlsClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_root_certificates(trusted)
            .with_client_auth_cert(chain, key)
            .map_err(unusable)?;
        Ok(Self {
            cluster_id: cluster_id.into(),
            node_id,
            acceptor: TlsAcceptor::from(Arc::new(server)),
            connector: TlsConnector::from(Arc::new(client)),
            verifier,
        })
    }

    /// Returns whether a client with this certificate chain would be accepted now.
    pub(super) fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        chain.split_first().is_some_and(|(leaf, between)| {
            self.verifier.verify_client_cert(leaf, between, TlsClock::now()).is_ok()
        })
    }

    /// Returns the TLS client for a join request. It presents this certificate.
    #[must_use]
    pub fn joining(&self) -> JoiningTls {
        JoiningTls(self.connector.clone())
    }
}

/// A TLS identity that can be replaced while connections use it. Cheap to clone.
///
/// After a replacement, clients open new connections with the new identity. Old connections end
/// when their pending requests end. The server side closes connections whose certificate is no
/// longer trusted.
#[derive(Clone)]
pub struct SharedPeerIdentity(Arc<watch::Sender<Arc<PeerIdentity>>>);

impl std::fmt::Debug for SharedPeerIdentity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.current().fmt(formatter)
    }
}

impl From<PeerIdentity> for SharedPeerIdentity {
    fn from(identity: PeerIdentity) -> Self {
        Self(Arc::new(watch::Sender::new(Arc::new(identity))))
    }
}

impl SharedPeerIdentity {
    /// Returns the current identity.
    #[must_use]
    pub fn current(&self) -> Arc<PeerIdentity> {
        Arc::clone(&self.0.borrow())
    }

    /// Replaces the identity.
    pub fn replace(&self, identity: PeerIdentity) {
        self.0.send_replace(Arc::new(identity));
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Arc<PeerIdentity>> {
        self.0.subscribe()
    }
}

/// The TLS client of a node that requests to join.
#[derive(Clone)]
pub struct JoiningTls(pub(super) TlsConnector);

impl std::fmt::Debug for JoiningTls {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("JoiningTls(..)")
    }
}

impl JoiningTls {
    /// Creates a client without a certificate that trusts the given CAs, DER.
    ///
    /// # Errors
    /// The bytes are not a certificate.
    pub fn trusting(authorities: &[Vec<u8>]) -> Result<Self, PeerIdentityError> {
        let provider = Arc::new(ring::default_provider());
        let client = ClientConfig::builder_with_details(provider, Arc::new(TlsClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_root_certificates(roots(authorities)?)
            .with_no_client_auth();
        Ok(Self(TlsConnector::from(Arc::new(client))))
    }
}

/// Returns whether a certificate is valid for a node's name. TLS has already checked the issuer.
pub fn is_for(certificate: &[u8], cluster_id: &str, node_id: u64) -> bool {
    let certificate = CertificateDer::from(certificate);
    let (Ok(parsed), Ok(name)) =
        (ParsedCertificate::try_from(&certificate), server_name(cluster_id, node_id))
    else {
        return false;
    };
    verify_server_name(&parsed, &name).is_ok()
}

/// Returns the node of a certificate, if the certificate is for this cluster. The caller must check
/// the issuer.
#[must_use]
pub fn node_of_certificate(certificate: &[u8], cluster_id: &str) -> Option<u64> {
    let certificate = CertificateDer::from(certificate);
    let end = webpki::EndEntityCert::try_from(&certificate).ok()?;
    let suffix = format!(".{cluster_id}.verdict.internal");
    end.valid_dns_names()
        .find_map(|name| name.strip_prefix("node-")?.strip_suffix(suffix.as_str())?.parse().ok())
}

/// Returns the nodes that a certificate is valid for, each with its cluster.
#[must_use]
pub fn names_of_certificate(certificate: &[u8]) -> Vec<(u64, String)> {
    let certificate = CertificateDer::from(certificate);
    let Ok(end) = webpki::EndEntityCert::try_from(&certificate) else { return Vec::new() };
    let node_and_cluster = |name: &str| {
        let (id, cluster) =
            name.strip_prefix("node-")?.strip_suffix(".verdict.internal")?.split_once('.')?;
        let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        let fits = (1..=63).contains(&cluster.len()) && cluster.bytes().all(plain);
        Some((id.parse().ok()?, cluster.to_owned())).filter(|_| fits)
    };
    end.valid_dns_names().filter_map(node_and_cluster).collect()
}

/// Returns the TLS server name of a node.
///
/// # Errors
/// The cluster id cannot be part of a name.
pub fn server_name(
    cluster_id: &str,
    node_id: u64,
) -> Result<ServerName<'static>, PeerIdentityError> {
    ServerName::try_from(node_name(cluster_id, node_id)).map_err(unusable)
}
