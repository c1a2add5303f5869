//! Application of the cluster's certificate authorities on this node: trusted authorities, the
//! node's own certificate and, on voters, the authorities' private keys.
//!
//! ```text
//!  catalogue (member/authority) ─> trust, on disk ─> own certificate ─> private keys (voters)
//!                                       └─> used by connections to nodes and operators
//! ```
//!
//! The node applies only states that the leader confirms, never an older state from its own replay.
//! An older state might distrust the members that the node needs to catch up.

use serde::{Deserialize, Serialize};
use verdict_config::Code;
use verdict_config::definition::ClusterAuthority;
use verdict_config::model::sha256_hex;
use verdict_consensus::peers::{
    CertificateAuthority, NonSigningCa, Secret, StoredIdentity, is_signed_by,
};
use verdict_consensus::{Catalogue, Log};

use crate::membership::member_objects::authority_object;
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// The last state that was fully applied: the object's revision, and whether this node was a voter.
pub(crate) type AppliedAuthorities = Option<(u64, bool)>;

fn refused(detail: impl Into<String>) -> ClusterError {
    ClusterError {
        code: Code::AuthorityRefused,
        detail: detail.into(),
        retryable: true,
        faults: Vec::new(),
    }
}

impl Cluster {
    /// Returns this cluster's certificate authorities in a catalogue, and the revision of their
    /// last change. Returns `None` if they never changed, or if the object belongs to another
    /// cluster (before a restore).
    pub(crate) fn agreed_authorities(
        &self,
        catalogue: &Catalogue,
    ) -> Option<(u64, ClusterAuthority)> {
        let (revision, agreed) = authority_object(catalogue)?;
        (agreed.cluster_id == self.cluster_id()).then_some((revision, agreed))
    }

    /// Returns whether this node is a voter.
    pub fn is_voter(&self) -> bool {
        self.log().members().get(self.node_id()).is_some_and(|member| member.voter)
    }

    /// Applies the certificate authorities that the leader confirms, unless they are `applied`.
    pub(crate) async fn follow_authority(
        &self,
        applied: &mut AppliedAuthorities,
    ) -> Result<(), ClusterError> {
        let voter = self.is_voter();
        let Some((revision, _)) = self.agreed_authorities(&self.log().catalogue()) else {
            // The cluster still has its first certificate authority, which is not in the catalogue.
            let first = self.inner.identity.lock().authorities.clone();
            return if voter { self.fetch_keys(first).await } else { Ok(()) };
        };
        if *applied == Some((revision, voter)) {
            return Ok(());
        }
        let catalogue = self.log().linearizable().await?;
        let Some((revision, agreed)) = self.agreed_authorities(&catalogue) else { return Ok(()) };
        self.apply_authorities(&agreed)?;
        self.renew_certificate(&agreed).await?;
        if voter {
            self.fetch_keys(agreed.certificates()).await?;
        }
        *applied = Some((revision, voter));
        tracing::info!(revision, issues = agreed.issues, "the trusted CAs were changed");
        Ok(())
    }

    /// Trusts the agreed certificate authorities, also after a restart.
    pub(super) fn apply_authorities(&self, agreed: &ClusterAuthority) -> Result<(), ClusterError> {
        let certificates = agreed.certificates();
        self.change_identity(|identity| {
            (identity.authorities != certificates)
                .then(|| identity.trusting(&certificates, verdict_supervision::clock::now()))
        })
    }

    /// Replaces this node's identity, first on disk and then for its connections.
    pub(super) fn change_identity(
        &self,
        change: impl FnOnce(&StoredIdentity) -> Option<StoredIdentity>,
    ) -> Result<(), ClusterError> {
        let unusable = |error: verdict_consensus::LogError| ClusterError {
            code: error.code(),
            detail: error.to_string(),
            retryable: true,
            faults: Vec::new(),
        };
        let mut identity = self.inner.identity.lock();
        let Some(next) = change(&identity) else { return Ok(()) };
        let connection_identity = next.peer_identity(&self.inner.folder).map_err(unusable)?;
        next.save(&self.inner.folder).map_err(unusable)?;
        *identity = next;
        // Certificates provided by the operator stay in use.
        if !self.has_provided_certificates() {
            self.inner.tls.replace(connection_identity);
        }
        self.inner.identity_changed.send_modify(|count| *count += 1);
        Ok(())
    }

    /// Requests a certificate of the signing certificate authority, unless this node has one.
    async fn renew_certificate(&self, agreed: &ClusterAuthority) -> Result<(), ClusterError> {
        let signs: Vec<Vec<u8>> = agreed.certificates().into_iter().take(1).collect();
        let now = verdict_supervision::clock::now();
        let parts = self.tls_identity();
        if is_signed_by(&parts.chain, &signs, now) {
            return Ok(());
        }
        let public_key = self.public_key()?;
        let der = match self.sign_node(self.node_id(), &public_key) {
            Some(signed) => signed?,
            None => {
                let request = CertificateRequest::CertifyNode { public_key };
                let certificate = |response| match response {
                    CertificateResponse::Certificate { der } => Some(der),
                    _ => None,
                };
                self.request_from_voters(&request, certificate).await?
            }
        };
        let chain = vec![der];
        if !is_signed_by(&chain, &signs, now) {
            return Err(refused("the certificate is of another authority: it is asked for again"));
        }
        self.change_identity(|identity| Some(identity.certified(chain, now)))?;
        tracing::info!(authority = agreed.issues, "this node has a certificate of the new CA");
        Ok(())
    }

    /// Signs a node's key. Returns `None` if this node has no key of the certificate authority.
    pub(crate) fn sign_node(
        &self,
        node_id: u64,
        public_key: &[u8],
    ) -> Option<Result<Vec<u8>, ClusterError>> {
        let (now, validity) =
            (verdict_supervision::clock::system_now(), self.certificate_validity());
        let signed = self.authority()?.issue_for(node_id, public_key, now, validity);
        Some(signed.map_err(|error| refused(error.to_string())))
    }

    /// Fetches the private keys of the certificate authorities that this voter lacks.
    async fn fetch_keys(&self, certificates: Vec<Vec<u8>>) -> Result<(), ClusterError> {
        for certificate in certificates {
            if self.inner.identity.lock().authority_key(&certificate).is_some() {
                continue;
            }
            let request = CertificateRequest::CaKey { certificate: certificate.clone() };
            let key = |response| match response {
                CertificateResponse::CaKey(Secret(key_pem)) => Some(key_pem),
                _ => None,
            };
            let key_pem = self.request_from_voters(&request, key).await?;
            self.store_authority_key(certificate, key_pem)?;
        }
        Ok(())
    }

    /// Stores the private key of a certificate authority after checking that it belongs to it.
    pub(crate) fn store_authority_key(
        &self,
        certificate: Vec<u8>,
        key_pem: String,
    ) -> Result<(), ClusterError> {
        let own = std::slice::from_ref(&certificate);
        if CertificateAuthority::of_key(&self.cluster_id(), own, &key_pem).is_none() {
            return Err(refused("the key is not of this authority"));
        }
        self.change_identity(|identity| {
            let pending = !identity.authorities.contains(&certificate);
            Some(identity.with_spare(NonSigningCa { certificate, key_pem, pending }))
        })
    }

    /// Returns the private key of a trusted certificate authority, for another voter.
    pub(crate) fn authority_key(&self, certificate: &[u8]) -> Option<String> {
        let identity = self.inner.identity.lock();
        let trusted = identity.authorities.iter().any(|known| known == certificate);
        let key = identity.authority_key(certificate).filter(|_| trusted);
        key.map(str::to_owned)
    }

    /// Returns how far this node has applied a rotation, according to its identity on disk.
    pub(crate) fn authority_state(&self) -> CaRotationState {
        let (now, identity) = (verdict_supervision::clock::now(), self.inner.identity.lock());
        let digests = |list: Vec<&Vec<u8>>| list.into_iter().map(|der| sha256_hex(der)).collect();
        let signed =
            |der: &&Vec<u8>| is_signed_by(&identity.chain, std::slice::from_ref(*der), now);
        let has_key = |der: &&Vec<u8>| identity.authority_key(der).is_some();
        let signer = identity.authorities.iter().find(signed);
        CaRotationState {
            trusts: digests(identity.authorities.iter().collect()),
            certified_by: signer.map(|der| sha256_hex(der)).unwrap_or_default(),
            keys: digests(identity.authorities.iter().filter(has_key).collect()),
        }
    }

    /// Asks the other voters one after another until one returns the wanted response.
    async fn request_from_voters<T>(
        &self,
        request: &CertificateRequest,
        select: impl Fn(CertificateResponse) -> Option<T>,
    ) -> Result<T, ClusterError> {
        let voters = self.log().members().members.into_iter().filter(|member| member.voter);
        let mut last = refused("there is no other voter");
        for voter in voters.filter(|voter| voter.node_id != self.node_id()) {
            match self.request(voter.node_id, request).await.map(&select) {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => last = refused("a voter answers with something else"),
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}

/// The requests about certificates of nodes and keys of CAs.
#[derive(Clone, Serialize, Deserialize)]
pub enum CertificateRequest {
    /// Stores the CA's private key, before the node becomes a voter.
    StoreCaKey {
        /// The key, PEM.
        key_pem: Secret,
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
    /// Signs the calling node's public key with the current signing CA.
    CertifyNode {
        /// The public key.
        public_key: Vec<u8>,
    },
    /// Returns the node's progress in a CA rotation.
    CaRotationState,
}

/// The responses of the topic `certificates`.
#[derive(Debug, Serialize, Deserialize)]
pub enum CertificateResponse {
    /// The request succeeded.
    Done,
    /// The requested private key, PEM.
    CaKey(Secret),
    /// A certificate.
    Certificate {
        /// The certificate, DER.
        der: Vec<u8>,
    },
    /// The node's progress in a CA rotation.
    CaRotationState(CaRotationState),
}

impl Topic for CertificateRequest {
    type Feature = Cluster;
    const NAME: &'static str = "certificates";
    type Response = CertificateResponse;

    fn senders(&self) -> Senders {
        match self {
            Self::StoreCaKey { .. } | Self::StoreNextCaKey { .. } | Self::CaKey { .. } => {
                Senders::Voters
            }
            Self::CertifyNode { .. } | Self::CaRotationState => Senders::Members,
        }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, .. } = incoming;
        let no_key = || refused("this node has no key of the authority");
        Ok(match self {
            Self::StoreCaKey { key_pem } => {
                cluster.accept_authority_key(key_pem.0)?;
                CertificateResponse::Done
            }
            Self::StoreNextCaKey { certificate, key_pem } => {
                if !cluster.is_voter() {
                    return Err(ClusterError::new(
                        Code::NotAVoter,
                        "this node does not vote",
                        false,
                    ));
                }
                cluster.store_authority_key(certificate, key_pem.0)?;
                CertificateResponse::Done
            }
            Self::CaKey { certificate } => {
                let key_pem = cluster.authority_key(&certificate).ok_or_else(no_key)?;
                CertificateResponse::CaKey(Secret(key_pem))
            }
            Self::CertifyNode { public_key } => {
                let der = cluster.sign_node(from, &public_key).ok_or_else(no_key)??;
                CertificateResponse::Certificate { der }
            }
            Self::CaRotationState => {
                // A promotion asks this first, and must not make a voter of a node without a log.
                if let Some(failure) = cluster.log().status().failed {
                    return Err(ClusterError::new(Code::OutOfService, failure, true));
                }
                CertificateResponse::CaRotationState(cluster.authority_state())
            }
        })
    }
}

/// The progress of a node in a CA rotation. CAs are named by the SHA-256 of their certificates, in
/// hex.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaRotationState {
    /// The CAs that the node trusts, as stored on its disk.
    pub trusts: Vec<String>,
    /// The CA that signed the node's current certificate. Empty if the node does not trust that CA.
    pub certified_by: String,
    /// The CAs whose private keys the node has.
    pub keys: Vec<String>,
}
