//! The first identity of a node: by founding a cluster, by a token, or by its peers.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use verdict_config::settings::Settings;
use verdict_consensus::NodeAttributes;
use verdict_consensus::peers::{CertificateAuthority, NodeKey, StoredIdentity};
use verdict_supervision::clock::system_now;

use super::earlier_cluster::{HasBackups, first_objection, watch_during};
use super::{StartError, checks, cluster_error, log_error, settings_error};
use crate::ClusterError;
use crate::membership::forming::{EmptyNode, Entry, Obstacle, report};
use crate::membership::greeting::Peers;
use crate::membership::join::join;
use crate::membership::provided_certificates::ProvidedCertificates;
use crate::membership::renewal::validity;
use crate::secrets::read_text;

/// The pause after a join that failed. Each attempt leaves a token in the log.
const REJOIN_PAUSE: Duration = Duration::from_secs(10);

/// A node that has no identity.
pub(super) struct NewNode<'a> {
    pub(super) settings: &'a Settings,
    pub(super) folder: &'a Path,
    pub(super) attributes: &'a NodeAttributes,
    pub(super) provided: Option<&'a ProvidedCertificates>,
    pub(super) store: Option<&'a HasBackups>,
}

impl NewNode<'_> {
    /// Founds a cluster alone, once there is no sign of an earlier one.
    pub(super) async fn found(&self, obstacle: &Obstacle) -> Result<StoredIdentity, StartError> {
        let objection = first_objection();
        let mut signs = objection.subscribe();
        let waiting = async {
            loop {
                let Some(sign) = signs.borrow_and_update().clone() else { return };
                report(obstacle, &format!("this node founds no cluster, because {sign}"));
                let _ = signs.changed().await;
            }
        };
        watch_during(self.settings, self.store, &objection, waiting).await?;
        obstacle.send_replace(None);
        self.prepare_journal()?;
        create_identity(self.settings, self.folder, self.provided)
    }

    /// A node that still waits has no journal, so that `verdict restore` accepts its state folder.
    fn prepare_journal(&self) -> Result<(), StartError> {
        checks::prepare_journal(Path::new(&self.settings.node.data_dir), false)
    }

    /// Joins with the token of `cluster.join`.
    pub(super) async fn join_by_setting(&self) -> Result<StoredIdentity, StartError> {
        let token = read_text("cluster.join", &self.settings.cluster.join);
        let token = token.map_err(|fault| settings_error(&fault))?;
        self.prepare_journal()?;
        self.join(&token).await.map_err(|error| cluster_error(&error))
    }

    async fn join(&self, token: &str) -> Result<StoredIdentity, ClusterError> {
        let routes = self.settings.cluster.routes();
        join(self.folder, token, self.attributes, &routes, self.provided).await
    }

    /// Founds a cluster with the peers, or joins theirs. Also returns whether it joined.
    pub(super) async fn form(
        &self,
        peers: &Arc<Peers>,
        listener: &std::net::TcpListener,
        obstacle: &Obstacle,
    ) -> Result<(StoredIdentity, bool), StartError> {
        let objection = first_objection();
        let node =
            EmptyNode::new(Arc::clone(peers), self.folder, self.attributes, objection.clone());
        let node = node.map_err(StartError::Process)?;
        loop {
            let seeking = node.find_entry(listener, obstacle);
            let entry = watch_during(self.settings, self.store, &objection, seeking).await?;
            self.prepare_journal()?;
            match entry.map_err(|error| StartError::Process(error.to_string()))? {
                Entry::Found => {
                    tracing::info!("all expected peers are empty: this node founds the cluster");
                    return Ok((create_identity(self.settings, self.folder, None)?, false));
                }
                Entry::Token(token) => {
                    report(obstacle, "this node joins the cluster");
                    match self.join(&token).await {
                        Ok(identity) => return Ok((identity, true)),
                        Err(error) => report(obstacle, &format!("this node cannot join: {error}")),
                    }
                }
            }
            tokio::time::sleep(REJOIN_PAUSE).await;
        }
    }
}

/// Creates the identity of a cluster's first node: id, certificate authority and key. The log's
/// folder is created afterwards.
fn create_identity(
    settings: &Settings,
    folder: &Path,
    provided: Option<&ProvidedCertificates>,
) -> Result<StoredIdentity, StartError> {
    let creation_failed = |error: verdict_consensus::peers::CredentialError| StartError::State {
        code: error.code(),
        message: error.to_string(),
    };
    let (now, node_id) = (verdict_supervision::clock::now(), u64::from(settings.node.id));
    let cluster_id = match provided {
        Some(provided) => {
            provided.cluster_id_for(node_id).map_err(|error| cluster_error(&error))?
        }
        None => ulid::Ulid::generate().to_string().to_lowercase(),
    };
    let authority = CertificateAuthority::generate(&cluster_id, now).map_err(creation_failed)?;
    let key = NodeKey::generate().map_err(creation_failed)?;
    let validity = validity(settings.cluster.certificate_days);
    let certificate = authority.issue_for(node_id, &key.public(), system_now(), validity);
    let certificate = certificate.map_err(creation_failed)?;
    let stored_identity = StoredIdentity::first(node_id, &key, certificate, &authority);
    stored_identity.save(folder).map_err(|error| log_error(&error))?;
    Ok(stored_identity)
}
