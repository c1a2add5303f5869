//! A member's part in forming: tokens for empty nodes, moved addresses, and its own place.

use std::time::Duration;

use verdict_config::Code;
use verdict_consensus::permissions::node_author;
use verdict_consensus::{Author, Log, Member};
use verdict_disk::state_files::FORMING;

use super::{NO_MAJORITY, Obstacle, PAUSE, empty_node, report};
use crate::membership::audit::ChangeOrigin;
use crate::membership::greeting::{Ask, Card, Reply};
use crate::membership::members::TokenOptions;
use crate::membership::observation::tokens;
use crate::membership::token::JoinToken;
use crate::{Cluster, ClusterError};

/// Nodes join as voters up to this number, or `cluster.expect`. So any three are a majority.
const VOTERS_MAX: usize = 5;
/// The silence after which a member can be the former self of an empty node.
const SILENCE_MIN_MS: u64 = 2_000;
const TOKEN_VALIDITY: Duration = Duration::from_secs(60);

impl Cluster {
    /// Returns the leader, unless it has lost its majority: Raft lets such a leader keep its role.
    fn working_leader(&self) -> Option<u64> {
        let silence_max = Duration::from_millis(SILENCE_MIN_MS);
        self.log().leader().filter(|_| self.log().time_since_contact() < silence_max)
    }

    pub(super) fn card(&self) -> Card {
        let (own, leader) = (self.attributes(), self.working_leader());
        let leader = match leader.map(|id| self.member(id)) {
            Some(Ok(leader)) if leader.node_id == self.node_id() => Some(own.peer_address.clone()),
            Some(Ok(leader)) => Some(leader.attributes.peer_address),
            _ => None,
        };
        let member = Some((self.cluster_id(), self.node_id()));
        Card {
            name: own.name.clone(),
            address: own.peer_address.clone(),
            attempt: 0,
            member,
            leader,
            members: self.log().members().members.len(),
            revision: self.log().catalogue().revision(),
            has_yielded: self.inner.peers.as_ref().is_some_and(|it| it.sightings.has_yielded()),
        }
    }

    /// Responds to a node that has the secret.
    pub(crate) async fn answer_greeting(&self, request: &[u8]) -> Vec<u8> {
        let Ok((card, ask)) = serde_json::from_slice::<(Card, Ask)>(request) else {
            return Vec::new();
        };
        if !self.inner.presence.is_serving() {
            // The caller would take the address of a clone for that of the member.
            return Vec::new();
        }
        self.note_address(&card);
        let advise = |error: ClusterError| match error.code {
            Code::NoLeader | Code::OutcomeUnknown => NO_MAJORITY.to_owned(),
            _ => error.detail,
        };
        let granted = match ask {
            Ask::Token => self.token_for(&card).await.map_err(advise),
            Ask::Card | Ask::Pledge => Err("a peer has a cluster already".to_owned()),
        };
        serde_json::to_vec(&Reply { card: self.card(), granted }).unwrap_or_default()
    }

    fn note_address(&self, card: &Card) {
        let Some((cluster_id, node_id)) = &card.member else { return };
        if *cluster_id != self.cluster_id() {
            if let Some(peers) = &self.inner.peers {
                peers.sightings.note(cluster_id);
            }
        } else if let Ok(known) = self.member(*node_id) {
            self.clients().note_move(*node_id, &known.attributes.peer_address, &card.address);
        }
    }

    /// Tells the other members this node's address, and learns theirs.
    pub(crate) async fn announce_address(&self) {
        let Some(peers) = &self.inner.peers else { return };
        let members = self.log().members().members.into_iter();
        let others = members.filter(|member| member.node_id != self.node_id());
        let published: Vec<_> = others.map(|member| member.attributes.peer_address).collect();
        for (_, card) in peers.look(&self.card(), &published).await.0 {
            self.note_address(&card);
        }
    }

    /// Issues a token. A node with the name of a silent member takes that member's place.
    async fn token_for(&self, card: &Card) -> Result<String, ClusterError> {
        let status = self.log().cluster().filter(|it| it.leader == Some(self.node_id()));
        let status = status.ok_or_else(|| ClusterError::refused("the leader has changed"))?;
        // A member that joined by a token may have no name.
        let is_former = |member: &Member| match member.attributes.name.as_str() {
            "" => member.attributes.peer_address == card.address,
            name => name == card.name,
        };
        let former: Vec<_> = status.peers.iter().filter(|peer| is_former(&peer.member)).collect();
        if let Some(live) = former.iter().find(|peer| {
            peer.member.node_id == self.node_id()
                || peer.heard_ms.is_some_and(|ms| ms < SILENCE_MIN_MS)
        }) {
            return Err(ClusterError::refused(format!(
                "node {} has the name {} and answered a moment ago. If it has stopped, this node \
                 takes its place. Otherwise stop it, or set another node.name",
                live.member.node_id, card.name
            )));
        }
        let oldest = former.iter().map(|peer| &peer.member).min_by_key(|member| member.node_id);
        for peer in former.iter().filter(|peer| Some(&peer.member) != oldest) {
            let why = format!("{} lost its state again before it took its place", card.name);
            self.remove(peer.member.node_id, &ChangeOrigin::automatic(why)).await?;
        }
        let expect = self.inner.peers.as_ref().map_or(0, |peers| peers.expect);
        let voters = status.peers.iter().filter(|peer| peer.member.voter).count();
        let voter = oldest.map_or(voters < expect.max(VOTERS_MAX), |member| member.voter);
        let replaces = oldest.map(|member| member.node_id);
        let origin = ChangeOrigin {
            author: Author::named(node_author(self.node_id())),
            why: format!("{} has the cluster's secret, and no state", card.name),
            request_id: None,
        };
        let options = TokenOptions { valid: TOKEN_VALIDITY, voter, replaces };
        let text = self.issue_token(options, &origin).await?.token;
        let mut token = JoinToken::parse(&text).ok_or_else(|| ClusterError::refused("no token"))?;
        // The node would wait for its own address, or for that of another dead member.
        token.members.retain(|(node_id, _)| Some(*node_id) != replaces);
        token.members.sort_by_key(|(node_id, _)| *node_id != self.node_id());
        Ok(token.to_text())
    }

    /// Waits until a node that began empty has its place. A platform stops the next node once this
    /// one is ready, and a lone founder would acknowledge changes that only its disk has.
    pub async fn wait_until_formed(&self, obstacle: &Obstacle) {
        let Some(peers) = &self.inner.peers else { return };
        let file = FORMING.path(&self.inner.folder);

        // A node that comes later must not wait for members that were removed.
        let is_founder = empty_node::load(&self.inner.folder).is_some();
        let expect = if is_founder { peers.expect } else { 0 };
        while file.exists() && !self.log().is_removed(self.node_id()) {
            let Some(cause) = self.missing_for_place(expect) else { break };
            report(obstacle, &cause);
            tokio::time::sleep(PAUSE / 5).await;
        }
        // If the file stays, the next start checks again.
        std::fs::remove_file(file).ok();
        obstacle.send_replace(None);
    }

    fn missing_for_place(&self, expect: usize) -> Option<String> {
        let (members, catalogue, node_id) =
            (self.log().members(), self.log().catalogue(), self.node_id());
        let Some(own) = members.get(node_id) else { return Some("this node catches up".into()) };
        let token =
            tokens(&catalogue).find(|it| it.used_by.as_ref().is_some_and(|by| by.0 == node_id));
        let (is_to_vote, replaces) = token.map_or((false, None), |it| (it.voter, it.replaces));
        let voters = members.members.iter().filter(|member| member.voter).count();
        if let Some(old) = replaces.filter(|old| members.get(*old).is_some()) {
            Some(format!("this node takes the place of node {old}"))
        } else if members.changing || ((is_to_vote || own.voter) && self.authority().is_none()) {
            Some("this node becomes a voter".to_owned())
        } else if voters < expect {
            Some(format!("{voters} of the {expect} expected peers have joined"))
        } else {
            None
        }
    }
}
