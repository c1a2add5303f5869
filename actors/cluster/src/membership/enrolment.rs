//! The first operator's key, and certificates for all operators.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use verdict_admin::{AdminAddress, Enrolment, KeyFile};
use verdict_config::definition::FIRST_START;
use verdict_config::definition::{AUTHORITY_NAME, ClusterAuthority};
use verdict_config::settings::{AdminSettings, SecretText};
use verdict_config::{Code, Fault, ObjectKind};
use verdict_consensus::peers::key_of_secret;
use verdict_consensus::{
    Author, Change, ChangeRejected, ChangeSet, HistoryQuery, Log, Proof, ProofV1, ProposeError,
};

use super::secret_keys::{FIRST_COMMENT, FIRST_OPERATOR, SecretKeys, adopt_own_secret};
use crate::keys::operator_key;
use crate::proof::Sender;
use crate::secrets::read_secret;
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// The pause after an attempt at the first enrolment that the cluster could not serve.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Result of enrolling the first operator.
enum FirstEnrolment {
    /// A key was created and enrolled.
    Created,
    /// The key in the file is already enrolled.
    AlreadyEnrolled,
    /// Other operators are enrolled; the file is missing or holds none of their keys.
    OtherOperators,
}

/// The settings of the first operator's key.
#[derive(Clone)]
pub struct FirstOperator {
    path: PathBuf,
    /// The key that `admin.first_key` gives.
    derived: Option<KeyFile>,
}

impl FirstOperator {
    /// Reads the settings. Returns `None` if they name no file. It blocks.
    ///
    /// # Errors
    /// The secret cannot be read.
    pub fn open(settings: &AdminSettings) -> Result<Option<Self>, Fault> {
        let derive = |secret: &SecretText| {
            let secret = read_secret("admin.first_key", secret.expose())?;
            let key =
                KeyFile::of_key(FIRST_OPERATOR, key_of_secret(&secret, "Verdict operator"), None);
            let invalid = |error| Fault::new(Code::SettingsInvalid, "admin.first_key", error);
            key.map(|key| key.file).map_err(|error| invalid(error.to_string()))
        };
        let derived = settings.first_key.as_ref().map(derive).transpose()?;
        let path = PathBuf::from(&settings.first_key_file);
        Ok((!settings.first_key_file.is_empty()).then_some(Self { path, derived }))
    }
}

fn failed(error: &dyn std::fmt::Display) -> ClusterError {
    ClusterError {
        code: Code::OperatorUnknown,
        detail: error.to_string(),
        retryable: false,
        faults: Vec::new(),
    }
}

/// Enrols the first operator, or continues an interrupted enrolment.
///
/// The key is on the disk before the catalogue names it. Otherwise a crash, a timeout or a bad path
/// would leave the cluster with an operator whose key nobody has.
async fn enrol_first_operator(
    cluster: &Cluster,
    first: &FirstOperator,
) -> Result<FirstEnrolment, ClusterError> {
    let path = &first.path;
    let own = first.derived.as_ref().map(|derived| &derived.public_key);
    if let Some(own) = own {
        cluster.inner.secret_key.get_or_init(|| own.clone());
    }

    cluster.log().linearizable().await?;
    adopt_own_secret(cluster).await;
    let keys = SecretKeys::read(cluster);

    // The key of this node's secret replaces that of another secret, but no person's key.
    let successor = own.filter(|own| keys.name_of(own).is_some());
    let kept = KeyFile::load(path).ok().filter(|file| {
        let is_outdated =
            keys.is_known(&file.public_key) && successor.is_some_and(|own| *own != file.public_key);
        keys.name_of(&file.public_key).is_some() && !file.chain.is_empty() && !is_outdated
    });
    if let Some(existing) = &kept {
        refresh_key_file(cluster, existing, path).await?;
    }
    if keys.awaits_enrolment() {
        return Err(ClusterError::new(Code::NoLeader, "no leader has the new secret yet", true));
    }
    if kept.is_some() {
        return Ok(FirstEnrolment::AlreadyEnrolled);
    }

    let has_operators = keys.enrolled().next().is_some();
    let pending = path.with_extension("key.pending");
    let state_folder = std::fs::metadata(&cluster.inner.folder).map_err(|error| failed(&error))?;
    let file = match first.derived.clone().or_else(|| load_own_key(&pending, state_folder.uid())) {
        Some(file) if keys.name_of(&file.public_key).is_some() => Some(file),
        Some(file) if keys.is_replaced(&file.public_key) => None,
        _ if has_operators => None,
        _ if cluster.inner.peers.is_some() && cluster.log().leader() != Some(cluster.node_id()) => {
            return Err(ClusterError::new(Code::NoLeader, "the leader enrols the operator", true));
        }
        earlier => {
            let file = earlier.map_or_else(|| generate_key(&pending), Ok)?;
            propose_first_key(cluster, &file.public_key).await?.then_some(file)
        }
    };
    let Some(mut file) = file else { return Ok(FirstEnrolment::OtherOperators) };
    if let Some(name) = keys.name_of(&file.public_key) {
        file.name = name;
    }

    let file = certify_file(cluster, file).await?;
    keep_older_file(path).map_err(|error| failed(&error))?;
    file.save(path).map_err(|error| failed(&error))?;
    if first.derived.is_none() {
        std::fs::remove_file(&pending).map_err(|error| failed(&error))?;
    }
    Ok(FirstEnrolment::Created)
}

/// Reads a key file, if it belongs to this user. Another user who can write to its folder could
/// otherwise place a key there, and become the operator.
fn load_own_key(path: &Path, user: u32) -> Option<KeyFile> {
    let owner = std::fs::symlink_metadata(path).ok()?.uid();
    if owner != user {
        tracing::warn!(file = %path.display(), owner, "a key file of another user is ignored");
        return None;
    }
    KeyFile::load(path).ok()
}

fn generate_key(path: &Path) -> Result<KeyFile, ClusterError> {
    let key = KeyFile::generate(FIRST_OPERATOR, None).map_err(|error| failed(&error))?;
    key.file.save(path).map_err(|error| failed(&error))?;
    Ok(key.file)
}

/// Adds the first operator's key to the catalogue. Returns false if another node came first.
async fn propose_first_key(cluster: &Cluster, public_key: &str) -> Result<bool, ClusterError> {
    let body = json!({ "role": "operator", "public_key": public_key,
        "comment": FIRST_COMMENT });
    let mut change = Change::put(ObjectKind::Key, FIRST_OPERATOR, body.to_string());
    // The first enrolment wins: two nodes cannot both enrol an operator.
    change.expected_revision = Some(0);
    let request_id = format!("first-operator-{public_key:.16}");
    let set = ChangeSet::new(request_id, "the first operator".to_owned(), vec![change]);
    match cluster.propose(set, Author::named(FIRST_START)).await {
        Ok(_) => Ok(true),
        Err(ProposeError::Refused(ChangeRejected::Conflict(_))) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Gives a key file a new certificate and the current certificate authorities.
async fn certify_file(cluster: &Cluster, mut file: KeyFile) -> Result<KeyFile, ClusterError> {
    let public = hex::decode(&file.public_key).map_err(|error| failed(&error))?;
    let enrolment = cluster.certify(&file.name, &public, None).await?;
    file.complete(enrolment).map_err(|error| failed(&error))?;
    Ok(file)
}

/// Updates the key file after a change of the cluster's certificate authorities, even if nobody
/// used the file meanwhile. This grants nothing new: a person who starts the node has its state
/// folder, which permits more than the file.
async fn refresh_key_file(
    cluster: &Cluster,
    existing: &KeyFile,
    path: &Path,
) -> Result<(), ClusterError> {
    let trusted = cluster.tls_identity().authorities;
    if trusted.iter().map(hex::encode).eq(existing.authorities.iter().cloned()) {
        return Ok(());
    }
    let file = certify_file(cluster, existing.clone()).await?;
    file.save(path).map_err(|error| failed(&error))?;
    tracing::info!(file = %path.display(), "the key file of the first operator was renewed");
    Ok(())
}

/// Renames an older file at the path, such as that of an earlier secret.
fn keep_older_file(path: &Path) -> std::io::Result<()> {
    match std::fs::rename(path, path.with_extension("key.old")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Updates the first operator's key file whenever the cluster's certificate authorities change. The
/// removal of a voter changes them automatically. `is_due` is the result of [`enrol_first`].
pub async fn follow_first_operator(cluster: Cluster, first: FirstOperator, mut is_due: bool) {
    let mut changes = cluster.identity_changes();
    if is_due {
        tracing::warn!(
            file = %first.path.display(),
            "the key of the first operator is not checked or written yet: the node tries again \
             until the cluster responds, and its leader has the same admin.first_key"
        );
    }
    loop {
        match tokio::time::timeout(RETRY_INTERVAL, changes.changed()).await {
            Ok(Err(_closed)) => return,
            // This node may have become the leader.
            Err(_elapsed) if !is_due => adopt_own_secret(&cluster).await,
            _ => is_due = enrol_first(&cluster, &first).await,
        }
    }
}

/// Enrols the cluster's first operator once, and writes the key to a file. Returns whether another
/// attempt is due, because the cluster could not serve this one.
#[must_use]
pub async fn enrol_first(cluster: &Cluster, first: &FirstOperator) -> bool {
    let path = &first.path;
    match enrol_first_operator(cluster, first).await {
        Ok(FirstEnrolment::Created) => {
            tracing::info!(file = %path.display(), "the key of the first operator was written");
        }
        Ok(FirstEnrolment::AlreadyEnrolled) => {}
        Ok(FirstEnrolment::OtherOperators) => {
            tracing::warn!(
                file = %path.display(),
                    "no operator's key was written: operators are enrolled already; one of them \
                     can enrol more"
            );
        }
        Err(error) if error.retryable => {
            tracing::debug!(%error, "the key of the first operator waits for the cluster");
            return true;
        }
        Err(error) => {
            tracing::warn!(
                %error,
                "no operator was enrolled: operators connect once this is corrected and the \
                 node restarted"
            );
        }
    }
    false
}

impl Cluster {
    /// Has an operator's public key signed by this node, or by a voter that has the certificate
    /// authority's key.
    ///
    /// # Errors
    /// No voter with the key responds.
    pub async fn certify(
        &self,
        name: &str,
        public_key: &[u8],
        proof: Option<&Proof>,
    ) -> Result<Enrolment, ClusterError> {
        let certificate = match self.sign_operator(name, public_key) {
            Some(signed) => signed?,
            None => self.request_operator_certificate(name, public_key, proof).await?,
        };
        let parts = self.tls_identity();
        let members = self.reachable_members();
        let addresses =
            members.filter(|member| !member.attributes.admin_address.is_empty()).map(|member| {
                AdminAddress { node_id: member.node_id, address: member.attributes.admin_address }
            });
        Ok(Enrolment {
            cluster_id: parts.cluster_id,
            name: name.to_owned(),
            chain: vec![hex::encode(certificate)],
            authorities: parts.authorities.iter().map(hex::encode).collect(),
            authority: self.authorities_with_predecessors(),
            addresses: addresses.collect(),
        })
    }

    /// Returns the trusted CAs after the earlier ones that the history has, oldest first. Each
    /// endorses the next, so a key file can follow several rotations at once.
    fn authorities_with_predecessors(&self) -> Option<ClusterAuthority> {
        let catalogue = self.log().catalogue();
        let (_, mut agreed) = self.agreed_authorities(&catalogue)?;
        let (kind, name) = (Some(ObjectKind::Member), Some(AUTHORITY_NAME.to_owned()));
        let history = catalogue.history(&HistoryQuery { kind, name, limit: 1_000, cursor: None });
        let entries = history.unwrap_or_default().entries;
        let bodies = entries.iter().filter_map(|entry| entry.before.as_ref()?.body.as_deref());
        let earlier = bodies.filter_map(|body| serde_json::from_slice(body).ok());
        for authority in earlier.flat_map(|earlier: ClusterAuthority| earlier.trusted) {
            let oldest = agreed.trusted.first().and_then(|oldest| oldest.endorsed.as_ref());
            if oldest.is_some_and(|endorsed| endorsed.by == authority.sha256) {
                agreed.trusted.insert(0, authority);
            }
        }
        Some(agreed)
    }

    /// Signs an operator's key for a person at another node. The catalogue must have the key under
    /// this name, and the proof must show that the person may request the certificate.
    ///
    /// # Errors
    /// The person lacks the permission, the catalogue has another key, or this node has no key of
    /// the certificate authority.
    pub(crate) fn certify_for(
        &self,
        from: u64,
        name: &str,
        public_key: &[u8],
        proof: &Proof,
    ) -> Result<Vec<u8>, ClusterError> {
        let catalogue = &self.log().catalogue();
        self.authoriser().check_certificate_request(Sender { from, proof, catalogue }, name)?;
        let known = operator_key(catalogue, name);
        if known.is_none_or(|known| known.public_key != public_key) {
            return Err(failed(&"the catalogue has no such public key under this name"));
        }
        let signed = self.sign_operator(name, public_key);
        signed.unwrap_or_else(|| Err(failed(&"this node has no key of the authority")))
    }

    /// Signs an operator's key. Returns `None` if this node has no key of the certificate
    /// authority.
    pub(crate) fn sign_operator(
        &self,
        name: &str,
        public_key: &[u8],
    ) -> Option<Result<Vec<u8>, ClusterError>> {
        let authority = self.authority()?;
        let signed = authority.issue_operator(name, public_key, verdict_supervision::clock::now());
        Some(signed.map_err(|error| failed(&error)))
    }

    async fn request_operator_certificate(
        &self,
        name: &str,
        public_key: &[u8],
        proof: Option<&Proof>,
    ) -> Result<Vec<u8>, ClusterError> {
        let Some(proof) = proof else {
            let detail =
                "this node has no key of the CA, and a voter signs only with a person's proof";
            return Err(ClusterError::new(Code::ProofMissing, detail, false));
        };
        let request = OperatorRequest {
            name: name.to_owned(),
            public_key: public_key.to_vec(),
            proof: proof.into(),
        };

        let voters = self.log().members().members.into_iter().filter(|member| member.voter);
        let mut last = failed(&"no voter has the authority's key");
        for voter in voters.filter(|voter| voter.node_id != self.node_id()) {
            match self.request(voter.node_id, &request).await {
                Ok(der) => return Ok(der),
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}

/// The request to sign an operator's public key. The response is the certificate, DER.
#[derive(Clone, Serialize, Deserialize)]
pub struct OperatorRequest {
    /// The name of the operator's key object.
    pub name: String,
    /// The Ed25519 public key, 32 bytes, which must equal the one in the object.
    pub public_key: Vec<u8>,
    /// The proof of the person who asks.
    pub proof: ProofV1,
}

impl Topic for OperatorRequest {
    type Feature = Cluster;
    const NAME: &'static str = "operators";
    type Response = Vec<u8>;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, .. } = incoming;
        cluster.certify_for(from, &self.name, &self.public_key, &self.proof.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_node::start_node;

    fn enrolled_key(cluster: &Cluster) -> Option<String> {
        operator_key(&cluster.log().catalogue(), FIRST_OPERATOR)
            .map(|key| hex::encode(key.public_key))
    }

    fn first_at(path: &Path) -> FirstOperator {
        FirstOperator { path: path.to_owned(), derived: None }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_key_that_cannot_be_written_is_not_enrolled() {
        let folder = tempfile::tempdir().unwrap();
        let (cluster, _runtime) = start_node(folder.path()).await.unwrap();
        let path = folder.path().join("keys/operator.key");
        assert!(!enrol_first(&cluster, &first_at(&path)).await, "a person must correct the path");
        assert_eq!(enrolled_key(&cluster), None);

        std::fs::create_dir(folder.path().join("keys")).unwrap();
        assert!(!enrol_first(&cluster, &first_at(&path)).await);
        assert_eq!(enrolled_key(&cluster), Some(KeyFile::load(&path).unwrap().public_key));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_interrupted_enrolment_continues_with_its_key() {
        for was_committed in [false, true] {
            let folder = tempfile::tempdir().unwrap();
            let (cluster, _runtime) = start_node(folder.path()).await.unwrap();
            let pending = folder.path().join("operator.key.pending");
            let public_key = generate_key(&pending).unwrap().public_key;
            if was_committed {
                assert!(propose_first_key(&cluster, &public_key).await.unwrap());
            }

            let path = folder.path().join("operator.key");
            follow_until_written(&cluster, &path).await;
            let file = KeyFile::load(&path).unwrap();
            assert!(file.public_key == public_key && !file.chain.is_empty());
            assert_eq!(enrolled_key(&cluster), Some(public_key));
            assert!(!pending.exists());
        }
    }

    #[test]
    fn a_pending_key_of_another_user_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("operator.key.pending");
        let key = generate_key(&path).unwrap();
        let owner = std::fs::metadata(&path).unwrap().uid();
        assert_eq!(load_own_key(&path, owner), Some(key));
        assert_eq!(load_own_key(&path, owner + 1), None);
    }

    /// Continues as a node does whose first attempt found no leader.
    async fn follow_until_written(cluster: &Cluster, path: &Path) {
        tokio::select! {
            () = follow_first_operator(cluster.clone(), first_at(path), true) => {}
            () = verdict_test_support::until("the key is written", || path.exists()) => {}
        }
    }
}
