//! Certificates between nodes that the operator provides, in place of those of the cluster's own
//! certificate authority.
//!
//! The certificate holds the node's identity: it is issued for `node-N.CLUSTER.verdict.internal`,
//! with one N and one CLUSTER. The first node takes its id and the cluster's id from there. A
//! joining node is accepted if its token was made for this N. Operators still use certificates of
//! the cluster's own authority.

use std::path::{Path, PathBuf};

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use verdict_config::model::sha256_hex;
use verdict_config::settings::ClusterSettings;
use verdict_config::{Code, TimestampMs};
use verdict_consensus::peers::{
    PeerIdentity, StoredIdentity, check_chain_of_node, names_of_certificate,
};

use crate::ClusterError;

/// Maximum size of a file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Paths of the provided certificates in the settings.
#[derive(Debug, Clone)]
pub struct ProvidedCertificatePaths {
    certificate: PathBuf,
    key: PathBuf,
    authorities: PathBuf,
}

/// Validated contents of the files.
pub struct ProvidedCertificates {
    /// The cluster's id in the certificate.
    pub(crate) cluster_id: String,
    /// The node's id in the certificate.
    pub(crate) node_id: u64,
    /// The identity for connections.
    pub(crate) identity: PeerIdentity,
}

/// The hash of each file, to detect replaced files. A renewed one can have the same time and size.
pub(crate) type FileStamps = [Option<String>; 3];

fn invalid_file(path: &Path, what: impl std::fmt::Display) -> ClusterError {
    ClusterError {
        code: Code::CertificateInvalid,
        detail: format!("{}: {what}", path.display()),
        retryable: false,
        faults: Vec::new(),
    }
}

impl ProvidedCertificatePaths {
    /// Returns the paths, if the settings contain them.
    pub fn from_settings(settings: &ClusterSettings) -> Option<Self> {
        (!settings.tls_certificate.is_empty()).then(|| Self {
            certificate: PathBuf::from(&settings.tls_certificate),
            key: PathBuf::from(&settings.tls_key),
            authorities: PathBuf::from(&settings.tls_authorities),
        })
    }

    /// Reads the files and checks that they belong together.
    ///
    /// # Errors
    /// [`Code::CertificateInvalid`] with the file and the reason.
    pub fn load(&self, now: TimestampMs) -> Result<ProvidedCertificates, ClusterError> {
        let chain = certificates(&self.certificate)?;
        let authorities = certificates(&self.authorities)?;
        let leaf = chain.first().ok_or_else(|| invalid_file(&self.certificate, "it is empty"))?;
        let (node_id, cluster_id) = match names_of_certificate(leaf).as_slice() {
            [(node_id, cluster_id)] => (*node_id, cluster_id.clone()),
            [] => {
                let detail = "no DNS name is like node-1.CLUSTER.verdict.internal";
                return Err(invalid_file(&self.certificate, detail));
            }
            _ => return Err(invalid_file(&self.certificate, "it is for several nodes")),
        };
        check_chain_of_node(&chain, &authorities, now).map_err(|why| {
            let bundle = self.authorities.display();
            invalid_file(&self.certificate, format!("no authority of {bundle} signed it: {why}"))
        })?;
        let key = read(&self.key)?;
        let key =
            PrivateKeyDer::from_pem_slice(&key).map_err(|error| invalid_file(&self.key, error))?;
        let identity = PeerIdentity::with_key(&cluster_id, node_id, &chain, key, &authorities)
            .map_err(|error| invalid_file(&self.key, error))?;
        Ok(ProvidedCertificates { cluster_id, node_id, identity })
    }

    /// Returns the current stamps of the files.
    pub(crate) fn stamps(&self) -> FileStamps {
        [&self.certificate, &self.key, &self.authorities]
            .map(|path| read(path).ok().map(|bytes| sha256_hex(&bytes)))
    }
}

impl ProvidedCertificates {
    /// Returns the provided certificates if they match the identity in a state folder.
    ///
    /// # Errors
    /// [`Code::CertificateInvalid`].
    pub(crate) fn matching(self, stored: &StoredIdentity) -> Result<Self, ClusterError> {
        if (self.node_id, &self.cluster_id) == (stored.node_id, &stored.cluster_id) {
            return Ok(self);
        }
        Err(self.mismatch(&format!("node {} of cluster {}", stored.node_id, stored.cluster_id)))
    }

    /// Returns the id of the cluster to create as node `node_id`.
    ///
    /// # Errors
    /// [`Code::CertificateInvalid`]: the certificate belongs to another node.
    pub fn cluster_id_for(&self, node_id: u64) -> Result<String, ClusterError> {
        if self.node_id == node_id {
            return Ok(self.cluster_id.clone());
        }
        Err(self.mismatch(&format!("node {node_id}")))
    }

    /// Returns the error of a certificate that does not match what is needed.
    pub(crate) fn mismatch(&self, needed: &str) -> ClusterError {
        let Self { node_id, cluster_id, .. } = self;
        let detail = format!("it is for node {node_id} of cluster {cluster_id}, not for {needed}");
        ClusterError {
            code: Code::CertificateInvalid,
            detail,
            retryable: false,
            faults: Vec::new(),
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, ClusterError> {
    let metadata = std::fs::metadata(path).map_err(|error| invalid_file(path, error))?;
    if metadata.len() > FILE_BYTES_MAX {
        return Err(invalid_file(path, "it is too long"));
    }
    std::fs::read(path).map_err(|error| invalid_file(path, error))
}

fn certificates(path: &Path) -> Result<Vec<Vec<u8>>, ClusterError> {
    let pem = read(path)?;
    let list: Result<Vec<Vec<u8>>, _> = CertificateDer::pem_slice_iter(&pem)
        .map(|certificate| certificate.map(|der| der.to_vec()))
        .collect();
    let list = list.map_err(|error| invalid_file(path, error))?;
    if list.is_empty() {
        Err(invalid_file(path, "it holds no certificate in PEM"))
    } else {
        Ok(list)
    }
}
