//! Joining a cluster, on both sides: token, public key, node id, certificate.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use tokio_util::task::TaskTracker;
use verdict_config::definition::{MembershipAudit, MembershipState};
use verdict_config::model::sha256_hex;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::peers::{
    Admitted, CertificateAuthority, JoinError, JoinRequest, JoinResponse, JoiningNode, JoiningTls,
    NodeKey, PeerClients, StoredIdentity, node_of_certificate,
};
use verdict_consensus::permissions::node_author;
use verdict_consensus::{
    Author, Catalogue, Change, ChangeSet, Log, LogError, MemberCommand, MemberResponse,
    NodeAttributes, PeerError,
};
use verdict_disk::parse_json;
use verdict_disk::state_files::VOTERS;

use crate::membership::member_objects;
use crate::membership::provided_certificates::ProvidedCertificates;
use crate::membership::token::{JoinToken, StoredToken, token_object_name};
use crate::{Cluster, ClusterError};

/// Timeout for a join request to one member.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of rounds over the members in a token before joining fails.
const ROUNDS_MAX: u32 = 30;
/// Pause between two rounds.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

impl Cluster {
    /// Admits a node that presents a valid token.
    pub(crate) async fn admit(
        &self,
        request: JoinRequest,
        caller: JoiningNode,
        tasks: &TaskTracker,
    ) -> JoinResponse {
        match self.try_admit(request, caller, tasks).await {
            Ok(admitted) => JoinResponse::Admitted(admitted),
            Err(error) => {
                tracing::warn!(code = %error.code, %error, "a node may not join");
                JoinResponse::Refused { detail: error.detail, retryable: error.retryable }
            }
        }
    }

    /// Returns the voters with their peer addresses.
    fn voters(&self) -> BTreeMap<u64, String> {
        let voters = self.reachable_members().filter(|member| member.voter);
        voters.map(|member| (member.node_id, member.attributes.peer_address)).collect()
    }

    async fn try_admit(
        &self,
        request: JoinRequest,
        caller: JoiningNode,
        tasks: &TaskTracker,
    ) -> Result<Admitted, ClusterError> {
        let certified_id = self.certified_node_id(caller.certificate)?;
        let does_not_sign = || ClusterError {
            code: Code::MembershipRefused,
            detail: "this node does not sign: ask a voter".to_owned(),
            retryable: true,
            faults: Vec::new(),
        };
        self.authority().ok_or_else(does_not_sign)?;
        if !request.attributes.fits() {
            return Err(ClusterError::refused("an attribute is too long"));
        }
        let catalogue = self.log().linearizable().await?;
        // The joining node must trust the cluster's current certificate authorities and be signed
        // by the current one.
        if let Some((_, agreed)) = self.agreed_authorities(&catalogue) {
            self.apply_authorities(&agreed)?;
        }
        let (authority, authorities) = {
            let identity = self.inner.identity.lock();
            (identity.authority(), identity.authorities.clone())
        };
        let authority = authority.ok_or_else(does_not_sign)?;
        let (node_id, promoted) = self.use_token(&catalogue, &request, certified_id).await?;
        let now = verdict_supervision::clock::system_now();
        let certificate = authority
            .issue_for(node_id, &request.public_key, now, self.certificate_validity())
            .map_err(|error| ClusterError::refused(error.to_string()))?;
        self.add_member(node_id, request.attributes).await?;
        // The leader promotes a node that replaces another one: see `member_management`.
        if promoted {
            tasks.spawn(self.clone().promote_when_ready(node_id));
        }
        tracing::info!(node_id, "a node joined");
        Ok(Admitted { node_id, chain: vec![certificate], authorities, voters: self.voters() })
    }

    /// Returns the node id in a joining node's certificate, if the operator provides the
    /// certificates.
    fn certified_node_id(&self, certificate: Option<Vec<u8>>) -> Result<Option<u64>, ClusterError> {
        if !self.has_provided_certificates() {
            return Ok(None);
        }
        let node_id = certificate.and_then(|der| node_of_certificate(&der, &self.cluster_id()));
        let absent = || ClusterError {
            code: Code::CertificateInvalid,
            detail: "nodes of this cluster have certificates that the operator gives: set \
                     cluster.tls_certificate, tls_key and tls_authorities"
                .to_owned(),
            retryable: false,
            faults: Vec::new(),
        };
        node_id.map(Some).ok_or_else(absent)
    }

    /// Checks a token and marks it as used. Returns the node's id, and whether it becomes an
    /// additional voter.
    async fn use_token(
        &self,
        catalogue: &Catalogue,
        request: &JoinRequest,
        certified_id: Option<u64>,
    ) -> Result<(u64, bool), ClusterError> {
        let name = token_object_name(&request.token_id);
        let invalid = || ClusterError::refused("the token is not valid here");
        let object = catalogue
            .of_kind(ObjectKind::Member)
            .find(|object| object.id.name.as_str() == name)
            .ok_or_else(invalid)?;
        if catalogue.is_before_restore(object.revision) {
            let detail = "the token is of the cluster before the restore: make a new one";
            return Err(ClusterError::refused(detail));
        }
        let mut stored_token: StoredToken =
            serde_json::from_slice(&object.body).map_err(|_| invalid())?;
        let known = stored_token
            .check_use(&request.secret, &request.public_key, verdict_supervision::clock::now())
            .map_err(ClusterError::refused)?;
        if let Some(node_id) = known {
            return Ok((node_id, stored_token.voter && stored_token.replaces.is_none()));
        }
        let command = MemberCommand::Allocate { request_id: request.token_id.clone() };
        let MemberResponse::Allocated(node_id) = self.change_members(command).await? else {
            return Err(ClusterError::refused("no id was given"));
        };
        if let Some(certified_id) = certified_id
            && certified_id != node_id
        {
            let detail =
                format!("the token is for node {node_id}, the certificate for node {certified_id}");
            return Err(ClusterError::refused(detail));
        }
        stored_token.used_by = Some((node_id, sha256_hex(&request.public_key)));
        let body = serde_json::to_string(&stored_token).unwrap_or_default();
        let mut change = Change::put(ObjectKind::Member, name.as_str(), body);
        // If two nodes use the same token, only the first change succeeds.
        change.expected_revision = Some(object.revision);
        let id = format!("join-{}-{}", request.token_id, &sha256_hex(&request.public_key)[..16]);
        let learner = MembershipAudit::new(self.cluster_id(), node_id, MembershipState::Learner);
        let changes = vec![change, member_objects::put_entry(catalogue, &learner)];
        let set = ChangeSet::new(id, format!("node {node_id} joins"), changes);
        self.propose(set, Author::named(node_author(self.node_id()))).await?;
        Ok((node_id, stored_token.voter && stored_token.replaces.is_none()))
    }

    async fn add_member(
        &self,
        node_id: u64,
        attributes: NodeAttributes,
    ) -> Result<(), ClusterError> {
        let known = self.log().members().get(node_id).is_some();
        let command = if known {
            MemberCommand::SetAttributes { node_id, attributes }
        } else {
            MemberCommand::AddLearner { node_id, attributes }
        };
        self.change_members(command).await?;
        Ok(())
    }

    /// Stores the certificate authority's private key, because this node is about to become a
    /// voter.
    pub(crate) fn accept_authority_key(&self, key_pem: String) -> Result<(), ClusterError> {
        let known = self.inner.identity.lock().authorities.clone();
        let own = CertificateAuthority::of_key(&self.cluster_id(), &known, &key_pem);
        let own = own.ok_or_else(|| ClusterError {
            code: Code::MembershipRefused,
            detail: "the key is of no authority that this node trusts yet".to_owned(),
            retryable: true,
            faults: Vec::new(),
        })?;
        if self.authority_key(own.certificate()).is_some() {
            return Ok(());
        }
        self.store_authority_key(own.certificate().to_vec(), key_pem)
    }
}

/// Joins a cluster with a token and stores the resulting identity in `folder`. `routes` overrides
/// the members' addresses in the token. The node's key is stored first, so that a retry after an
/// interruption joins as the same node.
///
/// # Errors
/// The token is invalid or rejected, no member responds, or a disk error.
pub(crate) async fn join(
    folder: &Path,
    text: &str,
    attributes: &NodeAttributes,
    routes: &BTreeMap<u64, String>,
    provided: Option<&ProvidedCertificates>,
) -> Result<StoredIdentity, ClusterError> {
    let disk = |error: LogError| ClusterError {
        code: error.code(),
        detail: error.to_string(),
        retryable: false,
        faults: Vec::new(),
    };
    let no_token = || ClusterError::refused("cluster.join is no token: copy it whole");
    let token = JoinToken::parse(text).ok_or_else(no_token)?;
    let authorities = token.authorities_der().ok_or_else(no_token)?;
    let tls = match provided {
        None => JoiningTls::trusting(&authorities).map_err(|_| no_token())?,
        Some(provided) if provided.cluster_id == token.cluster_id => provided.identity.joining(),
        Some(provided) => {
            let needed = format!("cluster {}, which the token is for", token.cluster_id);
            return Err(provided.mismatch(&needed));
        }
    };
    let stored_identity = match StoredIdentity::load(folder).map_err(disk)? {
        Some(stored_identity) => stored_identity,
        None => {
            let key =
                NodeKey::generate().map_err(|error| ClusterError::refused(error.to_string()))?;
            let stored_identity = StoredIdentity::joining(&key);
            stored_identity.save(folder).map_err(disk)?;
            stored_identity
        }
    };
    let key = NodeKey::from_pem(&stored_identity.key_pem)
        .map_err(|error| ClusterError::refused(error.to_string()))?;
    let request = JoinRequest {
        token_id: token.id.clone(),
        secret: token.secret.clone(),
        public_key: key.public(),
        attributes: attributes.clone(),
    };
    let admitted = request_admission(&token, &tls, routes, &request).await?;
    // The voters are saved before the identity: once the identity is complete, the node does not
    // ask again.
    save_voters(folder, &admitted.voters).map_err(disk)?;
    let stored_identity = StoredIdentity {
        cluster_id: token.cluster_id,
        node_id: admitted.node_id,
        chain: admitted.chain,
        authorities: admitted.authorities,
        ..stored_identity
    };
    stored_identity.save(folder).map_err(disk)?;
    Ok(stored_identity)
}

fn save_voters(folder: &Path, voters: &BTreeMap<u64, String>) -> Result<(), LogError> {
    Ok(VOTERS.write_json(folder, voters)?)
}

/// Returns the voters that admitted this node, or none if it has not joined by a token.
///
/// # Errors
/// The file cannot be read. Without it, the node would follow any node with a certificate.
pub fn load_voters(folder: &Path) -> Result<BTreeMap<u64, String>, LogError> {
    Ok(VOTERS.try_read(folder, parse_json)?.intact().unwrap_or_default())
}

async fn request_admission(
    token: &JoinToken,
    tls: &JoiningTls,
    routes: &BTreeMap<u64, String>,
    request: &JoinRequest,
) -> Result<Admitted, ClusterError> {
    let bytes = request.encode().map_err(|error| ClusterError::refused(error.to_string()))?;
    let mut last = ClusterError::refused("the token names no member");
    for round in 0..ROUNDS_MAX {
        if round > 0 {
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        let mut distrusted = 0;
        for (member, advertised) in &token.members {
            let address = routes.get(member).unwrap_or(advertised);
            let (cluster_id, bytes) = (&token.cluster_id, bytes.clone());
            let joining = PeerClients::request_to_join(
                address,
                cluster_id,
                *member,
                tls,
                bytes,
                JOIN_TIMEOUT,
            );
            match joining.await.map(|response| JoinResponse::decode(&response)) {
                Ok(Ok(JoinResponse::Admitted(admitted))) => return Ok(admitted),
                Ok(Ok(JoinResponse::Renewed(_))) => last = ClusterError::unexpected_response(),
                Ok(Ok(JoinResponse::Refused { detail, retryable: false })) => {
                    return Err(ClusterError::refused(detail));
                }
                Ok(Ok(JoinResponse::Refused { detail, .. })) => {
                    last = ClusterError::refused(detail)
                }
                Ok(Err(error)) => last = ClusterError::refused(error.to_string()),
                Err(error) => {
                    distrusted +=
                        usize::from(matches!(error, JoinError::Peer(PeerError::Distrusted(_))));
                    last = error.into();
                }
            }
            tracing::warn!(address, error = %last, "this node could not join yet: it tries again");
        }
        if distrusted == token.members.len() && distrusted > 0 {
            // A retry does not change the certificates.
            let code = Code::CertificateInvalid;
            let detail = format!(
                "no member and this node trust each other's authority ({last}): a token of before a \
                 change of the authority is of no use, and certificates that were given have to lead \
                 to the same authorities on every node"
            );
            return Err(ClusterError { code, detail, retryable: false, faults: Vec::new() });
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrupted_voters_are_an_error_and_no_empty_list() {
        let folder = tempfile::tempdir().unwrap();
        let voters = BTreeMap::from([(1, "node-1:7000".to_owned())]);
        save_voters(folder.path(), &voters).unwrap();
        assert_eq!(load_voters(folder.path()).unwrap(), voters);

        std::fs::write(VOTERS.path(folder.path()), "{").unwrap();
        assert!(matches!(load_voters(folder.path()), Err(LogError::Damaged { .. })));
    }
}
