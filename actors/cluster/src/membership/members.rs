//! Changes of the cluster's members: tokens, promotion, removal, leaving.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_config::model::sha256_hex;
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::peers::{Secret, name_of_node};
use verdict_consensus::{
    Author, Change, ChangeSet, ClusterStatus, Log, Member, MemberCommand, MemberResponse,
    MembershipError, Proof,
};

use crate::membership::audit::{ChangeOrigin, origin_from_token};
use crate::membership::certificate_authority::CertificateRequest;
use crate::membership::token::{JoinToken, StoredToken, token_object_name};
use crate::request_ids::{result_name, token_request_id};
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// Timeout for a learner to catch up before its promotion.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
/// Validity of a token for a replacement.
const REPLACEMENT_VALIDITY: Duration = Duration::from_secs(86_400);
/// Timeout for a leadership transfer and the removal of a drained member.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);
/// Interval between attempts at a promotion or a removal.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Options of a join token.
#[derive(Debug, Clone, Copy)]
pub struct TokenOptions {
    /// Validity of the token.
    pub valid: Duration,
    /// Whether the joining node becomes a voter.
    pub voter: bool,
    /// The member that the joining node replaces.
    pub replaces: Option<u64>,
}

/// An issued join token.
#[derive(Debug, Clone)]
pub struct IssuedToken {
    /// The token text, which is secret.
    pub token: String,
    /// If the operator provides the certificates: the reserved node id and the name that its
    /// certificate must have. Otherwise the node gets its id when it joins.
    pub for_node: Option<(u64, String)>,
}

/// Returns the target of a leadership transfer when this leader stops: the voter with the most
/// replicated entries.
pub fn next_leader(status: &ClusterStatus) -> Option<u64> {
    let others = status
        .peers
        .iter()
        .filter(|peer| peer.member.voter && peer.member.node_id != status.node_id);
    let next = others.max_by_key(|peer| peer.matched_index);
    next.filter(|_| status.leader == Some(status.node_id)).map(|next| next.member.node_id)
}

/// Makes a rejection retryable, because a node with hardly any log entries does not know the
/// members yet.
fn retry_after_catch_up(node_id: u64, error: ClusterError) -> ClusterError {
    if error.code != Code::MembershipRefused {
        return error;
    }
    let detail = format!(
        "node {node_id} cannot take the authority's key yet ({}): try again once it has caught up",
        error.detail
    );
    ClusterError { detail, retryable: true, ..error }
}

impl Cluster {
    /// Issues a token that lets one node join.
    ///
    /// # Errors
    /// There is no leader, or the log rejects the change.
    pub async fn issue_token(
        &self,
        options: TokenOptions,
        origin: &ChangeOrigin,
    ) -> Result<IssuedToken, ClusterError> {
        let secret = hex::encode(rand::random::<[u8; 24]>());
        let id = result_name(origin.author.proof.as_ref());
        let now = verdict_supervision::clock::now();
        let valid = i64::try_from(options.valid.as_millis()).unwrap_or(i64::MAX);
        let stored_token = StoredToken {
            secret_sha256: sha256_hex(secret.as_bytes()),
            expires: TimestampMs(now.0.saturating_add(valid)),
            voter: options.voter,
            used_by: None,
            replaces: options.replaces,
        };
        let body = serde_json::to_string(&stored_token).unwrap_or_default();
        let change = Change::put(ObjectKind::Member, token_object_name(&id), body);
        let request_id = origin.request_id.clone().unwrap_or_else(|| token_request_id(&id));
        let set = ChangeSet::new(request_id, origin.why.clone(), vec![change]);
        self.propose(set, origin.author.clone()).await?;
        let for_node = if self.has_provided_certificates() {
            Some(self.reserve(&id, &origin.author).await?)
        } else {
            None
        };
        let identity = self.inner.identity.lock();
        let mut authorities =
            identity.authorities.iter().map(|der| JoinToken::encode_authority(der));
        let authority = authorities.next().unwrap_or_default();
        let members = self.reachable_members();
        let token = JoinToken {
            cluster_id: identity.cluster_id.clone(),
            members: members
                .filter(|member| member.voter)
                .map(|member| (member.node_id, member.attributes.peer_address))
                .collect(),
            authority,
            others: authorities.collect(),
            id,
            secret,
        };
        Ok(IssuedToken { token: token.to_text(), for_node })
    }

    /// Reserves the node id for a token. The node's certificate must contain the id before the node
    /// joins.
    async fn reserve(
        &self,
        token_id: &str,
        author: &Author,
    ) -> Result<(u64, String), ClusterError> {
        let command = MemberCommand::Allocate { request_id: token_id.to_owned() };
        let allocating = self.log().change_members_for(command, author.proof.clone());
        let MemberResponse::Allocated(node_id) = allocating.await? else {
            return Err(ClusterError::refused("no id was given"));
        };
        Ok((node_id, name_of_node(&self.cluster_id(), node_id)))
    }

    /// Issues a token for a node that replaces a member. The new node follows as a learner. Once it
    /// has caught up, one change makes it a voter and permanently removes the other node.
    ///
    /// # Errors
    /// The member does not exist, or there is no leader.
    pub async fn replace(
        &self,
        node_id: u64,
        origin: &ChangeOrigin,
    ) -> Result<IssuedToken, ClusterError> {
        let (valid, voter) = (REPLACEMENT_VALIDITY, self.member(node_id)?.voter);
        self.issue_token(TokenOptions { valid, voter, replaces: Some(node_id) }, origin).await
    }

    /// Returns the members, this node with its present addresses. After a restore the log has none.
    pub(super) fn reachable_members(&self) -> impl Iterator<Item = Member> {
        self.log().members().members.into_iter().map(|member| {
            match member.node_id == self.node_id() {
                true => Member { attributes: self.attributes().clone(), ..member },
                false => member,
            }
        })
    }

    /// Returns a member.
    ///
    /// # Errors
    /// No member has this id.
    pub fn member(&self, node_id: u64) -> Result<Member, ClusterError> {
        let absent = || ClusterError::refused(format!("node {node_id} is no member"));
        self.log().members().get(node_id).cloned().ok_or_else(absent)
    }

    /// Permanently removes a member. If it leads, it transfers its leadership first.
    ///
    /// # Errors
    /// Those of [`Self::remove`], or no other voter takes over leadership.
    pub async fn drain(&self, node_id: u64, origin: &ChangeOrigin) -> Result<(), ClusterError> {
        if let Err(absent) = self.member(node_id) {
            // A client repeats its request if the response was lost with the member.
            if !self.log().is_removed(node_id) {
                self.log().linearizable().await?;
            }
            return if self.log().is_removed(node_id) { Ok(()) } else { Err(absent) };
        }
        let draining = async {
            loop {
                if self.log().leader() == Some(node_id) {
                    self.transfer_leadership(node_id).await?;
                } else {
                    match self.remove(node_id, origin).await {
                        Err(error) if error.retryable => {}
                        done => return done,
                    }
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        let timed_out = || ClusterError {
            code: Code::NoLeader,
            detail: "no other voter took the lead in time".to_owned(),
            retryable: true,
            faults: Vec::new(),
        };
        tokio::time::timeout(DRAIN_TIMEOUT, draining).await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Requests another voter to start an election.
    async fn transfer_leadership(&self, from: u64) -> Result<(), ClusterError> {
        let candidates = self.leadership_candidates(from);
        if candidates.is_empty() {
            return Err(ClusterError::refused("the last voter cannot go"));
        }
        for node_id in candidates {
            let accepted = if node_id == self.node_id() {
                self.log().elect().await.is_ok()
            } else {
                self.request(node_id, &MemberRequest::StandForElection).await.is_ok()
            };
            if accepted {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Returns the voters that can take over leadership from a node, in the order in which they are
    /// asked.
    pub fn leadership_candidates(&self, from: u64) -> Vec<u64> {
        let members = self.log().members().members.into_iter();
        let others = members.filter(|member| member.voter && member.node_id != from);
        others.map(|member| member.node_id).collect()
    }

    /// Promotes a learner to a voter.
    ///
    /// # Errors
    /// The node is no member, has not caught up, or cannot be reached.
    pub async fn promote(&self, node_id: u64, origin: &ChangeOrigin) -> Result<(), ClusterError> {
        self.change_member_role(MemberCommand::Promote { node_id }, origin).await
    }

    /// Replaces a voter with a learner.
    pub async fn replace_voter(
        &self,
        node_id: u64,
        by: u64,
        origin: &ChangeOrigin,
    ) -> Result<(), ClusterError> {
        self.change_member_role(MemberCommand::Replace { node_id, by }, origin).await
    }

    /// Sends the certificate authority's key to a new voter, because voters sign certificates. This
    /// happens only after the promotion: if the promotion failed, a learner would have the key, and
    /// its removal does not rotate the authority.
    pub(super) async fn send_authority_key(&self, node_id: u64) {
        let Some(key_pem) = self.authority_key_for(node_id) else { return };
        let request = CertificateRequest::StoreCaKey { key_pem: Secret(key_pem) };
        if let Err(error) = self.request(node_id, &request).await {
            tracing::info!(node_id, %error, "the new voter has no key of the CA yet: it asks for it");
        }
    }

    /// Checks whether a node could accept the certificate authority's key now, without sending it.
    pub async fn check_can_receive_key(&self, node_id: u64) -> Result<(), ClusterError> {
        if self.authority_key_for(node_id).is_none() {
            return Ok(());
        }
        let state = self.request(node_id, &CertificateRequest::CaRotationState).await;
        state.map(|_| ()).map_err(|error| retry_after_catch_up(node_id, error))
    }

    /// Returns the certificate authority's key for another node, if this node has it.
    fn authority_key_for(&self, node_id: u64) -> Option<String> {
        let key = self.inner.identity.lock().authority_key_pem.clone();
        key.filter(|_| node_id != self.node_id())
    }

    /// Promotes a learner as soon as it has caught up.
    pub(crate) async fn promote_when_ready(self, node_id: u64) {
        let attempt = || async {
            // The committed catalogue contains the token's author, but this node may not have that
            // entry yet.
            let catalogue = self.log().linearizable().await?;
            let what = format!("node {node_id} votes");
            let origin = origin_from_token(&catalogue, node_id, &what);
            self.promote(node_id, &origin).await
        };
        let trying = async {
            loop {
                match attempt().await {
                    Ok(()) => return,
                    Err(error) => tracing::debug!(node_id, %error, "not a voter yet"),
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        if tokio::time::timeout(CATCH_UP_TIMEOUT, trying).await.is_err() {
            tracing::warn!(
                node_id,
                "the node did not catch up: it stays a learner; promote it later"
            );
        }
    }

    /// Permanently removes a member. Fails if the remaining members would have no majority.
    ///
    /// # Errors
    /// The removal is rejected, or there is no leader.
    pub async fn remove(&self, node_id: u64, origin: &ChangeOrigin) -> Result<(), ClusterError> {
        self.change_member_role(MemberCommand::Remove { node_id }, origin).await
    }

    /// Transfers leadership to the voter with the most replicated entries, before this node leaves.
    pub async fn step_down(&self) {
        let Some(node_id) = self.log().cluster().as_ref().and_then(next_leader) else { return };
        // This node leaves in any case, so it also asks a voter that has not caught up.
        let pause = self.log().pause_writes_for(node_id).await;
        match self.request(node_id, &MemberRequest::StandForElection).await {
            Ok(()) => {
                tracing::info!(node_id, "another node was asked to lead");
                if let Some(pause) = pause {
                    pause.end_with_term().await;
                }
            }
            Err(error) => tracing::debug!(node_id, %error, "nobody takes the lead at once"),
        }
    }

    /// Changes the members, either for a person with this proof or on this node's own behalf.
    pub async fn change(
        &self,
        command: MemberCommand,
        proof: Option<&Proof>,
    ) -> Result<(), ClusterError> {
        let changing = match (self.term, proof) {
            (Some(term), None) => self.log().change_members_in_term(term, command),
            _ => self.log().change_members_for(command, proof.cloned()),
        };
        changing.await.map(|_| ()).map_err(ClusterError::from)
    }

    pub(crate) async fn change_members(
        &self,
        command: MemberCommand,
    ) -> Result<MemberResponse, MembershipError> {
        self.log().change_members(command).await
    }
}

/// The requests about leadership.
#[derive(Clone, Serialize, Deserialize)]
pub enum MemberRequest {
    /// Starts an election, because the leader is about to leave.
    StandForElection,
}

impl Topic for MemberRequest {
    type Feature = Cluster;
    const NAME: &'static str = "members";
    type Response = ();

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Self::StandForElection = self;
        let elected = incoming.cluster.log().elect().await;
        elected.map_err(|error| ClusterError::refused(error.to_string()))
    }
}
