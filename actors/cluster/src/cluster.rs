//! Handle of this node's membership in its cluster.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use verdict_actors::outbox::Outbox;
use verdict_actors::placement::Placement;
use verdict_alerts::Alert;
use verdict_consensus::peers::{
    CertificateAuthority, NodeKey, PeerClients, SharedPeerIdentity, StoredIdentity,
};
use verdict_consensus::{
    Applied, Author, ChangeSet, Log, NodeAttributes, Peer, ProposeError, RaftLog,
};

use crate::ClusterError;
use crate::alerts::Alerts;
use crate::audit_store::AuditStore;
use crate::membership::greeting::Peers;
use crate::membership::presence::Presence;
use crate::membership::provided_certificates::ProvidedCertificatePaths;
use crate::proof::ForwardedRequestAuthoriser;
use crate::sightings::Sightings;

/// Timeout for requests between members, apart from those of the log.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Handle of this node's cluster membership, shared by the node's parts. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    pub(crate) inner: Arc<Inner>,
    /// The only term in which changes through this handle apply, or `None` for any.
    pub(crate) term: Option<u64>,
}

/// State shared by the clones of a [`Cluster`].
pub(crate) struct Inner {
    pub(crate) log: Arc<RaftLog>,
    pub(crate) clients: Arc<PeerClients>,
    pub(crate) identity: Mutex<StoredIdentity>,
    /// Number of replacements of `identity`.
    pub(crate) identity_changed: watch::Sender<u64>,
    /// Identity for connections between nodes.
    pub(crate) tls: SharedPeerIdentity,
    /// Files that `tls` comes from, instead of the cluster's own certificate authority.
    pub(crate) provided_certificates: Option<ProvidedCertificatePaths>,
    /// The validity of the certificates that this node signs.
    pub(crate) certificate_days: u16,
    /// The peers of the settings, if the cluster forms by itself.
    pub(crate) peers: Option<Arc<Peers>>,
    pub(crate) presence: Arc<Presence>,
    /// Whether `cluster.id` is set.
    pub(crate) has_id_setting: bool,
    pub(crate) folder: PathBuf,
    pub(crate) attributes: NodeAttributes,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) alerts: Alerts,
    pub(crate) audit: Arc<AuditStore>,
    /// The exchange of windows.
    pub(crate) windows: crate::windows::links::Exchange,
    /// Authorisation of forwarded requests.
    pub(crate) authoriser: Arc<ForwardedRequestAuthoriser>,
    /// Whether this node has fetched its pending erasures.
    pub(crate) may_read: AtomicBool,
    pub(crate) sightings: Sightings,
    /// The public key that `admin.first_key` gives, in hexadecimal digits.
    pub(crate) secret_key: OnceLock<String>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Cluster({:?})", self.inner.identity.lock())
    }
}

/// The node's identity for TLS: certificates in DER, the key in PKCS#8.
pub struct TlsIdentity {
    /// The cluster's id.
    pub cluster_id: String,
    /// The node's certificate with the intermediate certificates.
    pub chain: Vec<Vec<u8>>,
    /// The previous chain while its certificate authority is trusted; else empty.
    pub previous_chain: Vec<Vec<u8>>,
    /// The private key.
    pub key_pkcs8: Vec<u8>,
    /// The trusted certificate authorities.
    pub authorities: Vec<Vec<u8>>,
}

/// Parts of a [`Cluster`].
pub(crate) struct ClusterParts {
    pub(crate) log: Arc<RaftLog>,
    pub(crate) clients: Arc<PeerClients>,
    /// Identity for connections between nodes.
    pub(crate) tls: SharedPeerIdentity,
    /// Files that `tls` comes from, instead of the cluster's own certificate authority.
    pub(crate) provided_certificates: Option<ProvidedCertificatePaths>,
    pub(crate) certificate_days: u16,
    pub(crate) peers: Option<Arc<Peers>>,
    pub(crate) presence: Arc<Presence>,
    pub(crate) has_id_setting: bool,
    /// Folder of the identity.
    pub(crate) folder: PathBuf,
    pub(crate) identity: StoredIdentity,
    pub(crate) attributes: NodeAttributes,
    pub(crate) outbox: Outbox,
    pub(crate) audit: AuditStore,
    pub(crate) alerts: Alerts,
    pub(crate) authoriser: Arc<ForwardedRequestAuthoriser>,
}

impl Cluster {
    pub(crate) fn new(parts: ClusterParts) -> Self {
        let ClusterParts { log, clients, tls, provided_certificates, folder, identity, .. } = parts;
        let inner = Inner {
            log,
            clients,
            identity: Mutex::new(identity),
            identity_changed: watch::Sender::new(0),
            tls,
            provided_certificates,
            certificate_days: parts.certificate_days,
            peers: parts.peers,
            presence: parts.presence,
            has_id_setting: parts.has_id_setting,
            folder,
            attributes: parts.attributes,
            outbox: Arc::new(parts.outbox),
            alerts: parts.alerts,
            audit: Arc::new(parts.audit),
            windows: crate::windows::links::Exchange::new(),
            authoriser: parts.authoriser,
            may_read: AtomicBool::new(false),
            sightings: Sightings::default(),
            secret_key: OnceLock::new(),
        };
        Self { inner: Arc::new(inner), term: None }
    }

    /// Returns the only term in which changes through this handle apply, or `None` for any.
    #[must_use]
    pub const fn term(&self) -> Option<u64> {
        self.term
    }

    /// Returns the ids of the members, ascending.
    #[must_use]
    pub fn member_ids(&self) -> Vec<u64> {
        self.log().members().members.iter().map(|member| member.node_id).collect()
    }

    /// Returns the outbox with the entries for other nodes.
    #[must_use]
    pub fn outbox(&self) -> &Arc<Outbox> {
        &self.inner.outbox
    }

    /// Proposes a change set.
    pub async fn propose(&self, set: ChangeSet, author: Author) -> Result<Applied, ProposeError> {
        match self.term {
            Some(term) => self.log().propose_in_term(term, set, author).await,
            None => self.log().propose(set, author).await,
        }
    }

    /// Returns this node's webhooks, and its access to the state of alerts.
    #[must_use]
    pub fn alerts(&self) -> &Alerts {
        &self.inner.alerts
    }

    /// Replaces all alerts of a scope: new ones fire, and missing ones are resolved. A duty of the
    /// leader calls it in every round; it writes only if something has changed.
    ///
    /// # Errors
    /// This handle is not that of the leader's term, or the write failed.
    pub async fn set_alerts(&self, scope: &str, firing: Vec<Alert>) -> Result<(), ClusterError> {
        let now = verdict_supervision::clock::now();
        self.alerts().update(self.log(), self.term, |state| state.set(scope, firing, now)).await
    }

    /// Returns the alerts of a scope that fire.
    #[must_use]
    pub fn firing_alerts(&self, scope: &str) -> Vec<Alert> {
        let state = self.alerts().state(self.log());
        let in_scope = state.firing.iter().filter(|known| known.scope == scope);
        in_scope.map(|known| known.alert.clone()).collect()
    }

    /// Returns the log.
    #[must_use]
    pub fn log(&self) -> &Arc<RaftLog> {
        &self.inner.log
    }

    /// Returns this node's id.
    #[must_use]
    pub fn node_id(&self) -> u64 {
        self.inner.log.node_id()
    }

    /// Returns the authorisation of forwarded requests.
    pub fn authoriser(&self) -> &ForwardedRequestAuthoriser {
        &self.inner.authoriser
    }

    /// Returns the connections to other nodes.
    #[must_use]
    pub fn clients(&self) -> &Arc<PeerClients> {
        &self.inner.clients
    }

    /// Allows this node to return its decisions, because it has fetched its pending erasures.
    pub fn allow_reads(&self) {
        self.inner.may_read.store(true, Ordering::Release);
    }

    /// Returns whether this node may return its decisions.
    pub fn may_read(&self) -> bool {
        self.inner.may_read.load(Ordering::Acquire)
    }

    /// Returns this node's attributes, which all members store.
    #[must_use]
    pub fn attributes(&self) -> &NodeAttributes {
        &self.inner.attributes
    }

    /// Returns this node's identity for TLS.
    pub fn tls_identity(&self) -> TlsIdentity {
        let identity = self.inner.identity.lock();
        let key = NodeKey::from_pem(&identity.key_pem);
        TlsIdentity {
            cluster_id: identity.cluster_id.clone(),
            chain: identity.chain.clone(),
            previous_chain: identity.previous_chain.clone(),
            // The key has already been used for connections, so it can be parsed.
            key_pkcs8: key.map(|key| key.pkcs8()).unwrap_or_default(),
            authorities: identity.authorities.clone(),
        }
    }

    /// Returns the cluster's id.
    pub fn cluster_id(&self) -> String {
        self.inner.identity.lock().cluster_id.clone()
    }

    /// Returns whether `cluster.id` is set.
    #[must_use]
    pub fn has_id_setting(&self) -> bool {
        self.inner.has_id_setting
    }

    /// Returns whether the operator provides the certificates between nodes.
    pub fn has_provided_certificates(&self) -> bool {
        self.inner.provided_certificates.is_some()
    }

    /// Returns this node's public key.
    ///
    /// # Errors
    /// The key cannot be parsed.
    pub(crate) fn public_key(&self) -> Result<Vec<u8>, ClusterError> {
        let key = NodeKey::from_pem(&self.inner.identity.lock().key_pem);
        key.map(|key| key.public()).map_err(|error| ClusterError::refused(error.to_string()))
    }

    /// Returns a receiver that is notified whenever this node's identity changes.
    pub fn identity_changes(&self) -> watch::Receiver<u64> {
        self.inner.identity_changed.subscribe()
    }

    /// Returns a digest of the certificate authorities that this node trusts.
    pub fn trust_digest(&self) -> String {
        verdict_admin::trust_digest(&self.inner.identity.lock().authorities)
    }

    /// Returns the certificate authority if this node has its key.
    pub fn authority(&self) -> Option<CertificateAuthority> {
        self.inner.identity.lock().authority()
    }

    /// Returns the placement of data and work on the members.
    pub fn placement(&self) -> Placement {
        Placement::new(&self.inner.log.members().members, &self.inner.log.catalogue())
    }

    /// Returns a member other than this node, as the target of a request.
    pub(crate) fn peer(&self, node_id: u64) -> Option<Peer> {
        let members = self.inner.log.members();
        let member = members.get(node_id)?;
        Some(Peer { node_id, attributes: Arc::new(member.attributes.clone()) })
    }
}
