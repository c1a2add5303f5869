//! The operator keys that the secrets in `admin.first_key` have given.
//!
//! The leader enrols the key of a secret that the cluster has never had. A checkpoint lists the keys
//! of all secrets so far, so a node with an old secret cannot bring back a revoked key.

use std::sync::Arc;

use serde_json::json;
use verdict_config::ObjectKind;
use verdict_config::definition::KeyDefinition;
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log};

use crate::keys::public_key_of;
use crate::{Cluster, ClusterError};

/// The name of the first operator's key.
pub(super) const FIRST_OPERATOR: &str = "operator";
/// The comment of that key.
pub(super) const FIRST_COMMENT: &str = "made at the first start";
const CHECKPOINT: &str = "secret_keys";
/// The most keys in the checkpoint. That is enough for a weekly rotation over 19 years.
const KEYS_MAX: usize = 1_000;

/// The keys of secrets, as one node has applied them. All public keys are in hexadecimal digits.
pub struct SecretKeys {
    stored: Option<Arc<[u8]>>,
    /// The public keys. The last one is that of the present secret.
    known: Vec<String>,
    /// The public key of this node's secret.
    own: Option<String>,
    catalogue: Arc<Catalogue>,
}

impl SecretKeys {
    /// Reads the keys.
    #[must_use]
    pub fn read(cluster: &Cluster) -> Self {
        // The leader writes in the other order. So a known key that is not enrolled was revoked.
        let stored = cluster.log().checkpoints().get(CHECKPOINT).cloned();
        let catalogue = cluster.log().catalogue();

        let known = match &stored {
            Some(lines) => String::from_utf8_lossy(lines).lines().map(str::to_owned).collect(),
            None => key_of_first_start(&catalogue).into_iter().collect(),
        };

        Self { stored, known, own: cluster.inner.secret_key.get().cloned(), catalogue }
    }

    /// Returns the names of the keys that a later secret has replaced, and that are still enrolled.
    #[must_use]
    pub fn replaced_names(&self) -> Vec<String> {
        let keys = self.enrolled().filter(|(_, public_key)| self.is_replaced(public_key));
        keys.map(|(name, _)| name).collect()
    }

    /// Returns whether this node's secret is new, and the leader has yet to enrol its key.
    ///
    /// Without any known key, a person may have revoked this one before the checkpoint existed.
    #[must_use]
    pub fn awaits_enrolment(&self) -> bool {
        let Some(own) = &self.own else { return false };
        !self.known.is_empty() && !self.is_known(own) && self.name_of(own).is_none()
    }

    pub(super) fn is_known(&self, public_key: &str) -> bool {
        self.known.iter().any(|known| known == public_key)
    }

    pub(super) fn is_replaced(&self, public_key: &str) -> bool {
        self.known.iter().rev().skip(1).any(|known| known == public_key)
    }

    /// Returns the name under which a key is enrolled.
    pub(super) fn name_of(&self, public_key: &str) -> Option<String> {
        self.enrolled().find(|(_, enrolled)| enrolled == public_key).map(|(name, _)| name)
    }

    /// Returns the name and the public key of each operator.
    pub(super) fn enrolled(&self) -> impl Iterator<Item = (String, String)> {
        self.catalogue.of_kind(ObjectKind::Key).filter_map(|object| {
            let public_key = hex::encode(public_key_of(object)?);
            Some((object.id.name.to_string(), public_key))
        })
    }
}

fn key_of_first_start(catalogue: &Catalogue) -> Option<String> {
    let key: KeyDefinition = catalogue.find(ObjectKind::Key, FIRST_OPERATOR)?.parse().ok()?;
    key.public_key.filter(|_| key.comment.as_deref() == Some(FIRST_COMMENT))
}

/// Makes the leader's secret the present one, and enrols its key if it is new. Other nodes do
/// nothing, because they may change no key without a person's proof.
pub(super) async fn adopt_own_secret(cluster: &Cluster) {
    // The caller repeats this, and `verdict doctor` shows a key that waits.
    if let Err(error) = write_own_secret(cluster).await {
        tracing::debug!(%error, "the operator key of this node's secret is not recorded yet");
    }
}

async fn write_own_secret(cluster: &Cluster) -> Result<(), ClusterError> {
    let log = cluster.log();
    let Some(own) = cluster.inner.secret_key.get() else { return Ok(()) };
    let Some(term) = log.leading_term() else { return Ok(()) };
    let is_present =
        log.checkpoints().get(CHECKPOINT).is_some_and(|lines| lines.ends_with(own.as_bytes()));
    if is_present {
        return Ok(());
    }

    // A new leader may not have applied a revocation yet.
    log.linearizable().await?;
    let mut keys = SecretKeys::read(cluster);

    if keys.awaits_enrolment() {
        let name = format!("{FIRST_OPERATOR}-{own:.8}");
        let author = Author::named(format!("node:{}", cluster.node_id()));
        log.propose_in_term(term, enrolment_of(&name, own), author).await?;
        tracing::warn!(
            key = name,
            "a new secret has its operator key: `verdict doctor` names the old key"
        );
    } else if keys.is_known(own) && keys.name_of(own).is_none() {
        return Ok(());
    }

    keys.known.retain(|known| known != own);
    keys.known.push(own.clone());
    let newest = &keys.known[keys.known.len().saturating_sub(KEYS_MAX)..];
    let lines = newest.join("\n").into_bytes();

    log.write_checkpoint(term, CHECKPOINT.to_owned(), keys.stored.as_deref(), Some(lines)).await?;
    Ok(())
}

fn enrolment_of(name: &str, public_key: &str) -> ChangeSet {
    let comment = "derived from a new secret in admin.first_key";
    let body = json!({ "role": "operator", "public_key": public_key, "comment": comment });

    let mut change = Change::put(ObjectKind::Key, name, body.to_string());
    change.expected_revision = Some(0);

    let request_id = format!("secret-operator-{public_key:.16}");
    ChangeSet::new(request_id, "the operator of a new secret".to_owned(), vec![change])
}
