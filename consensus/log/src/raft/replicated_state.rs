//! The replicated state as a pure value, and the application of log entries to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::EntryPayload as Content;

use super::blobs::{self, ApplyError, Blobs};
use super::entry::EntryCommand;
use super::types::{Entry, EntryReply, LogId, NodeId, StoredMembership};
use crate::apply::{LogPosition, apply_in_place};
use crate::catalogue::Catalogue;
use crate::checkpoints::{CheckpointWrites, Checkpoints};
use crate::command::Command;
use crate::digest::ContentHash;
use crate::migrations::entries::EntryRules;
use crate::migrations::state as migration;
use crate::permissions::can_still_join;
use crate::unit_key::UnitKey;
use crate::validate::NoValidation;

/// The most allocated node ids that have not joined yet. Further requests are rejected, which
/// bounds the state.
const PENDING_NODES_MAX: usize = 1_000;

/// The replicated state outside the catalogue and the membership.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ClusterState {
    /// The id of the cluster. Peers of other clusters are rejected.
    pub cluster_id: String,
    /// The id of the next node. It only grows, so that no id is allocated twice.
    pub next_node_id: NodeId,
    /// Allocated ids of nodes that have not joined yet, with the request id of each.
    pub pending: BTreeMap<NodeId, String>,
    /// The key for hashes of units. It is set once.
    pub unit_key: Option<UnitKey>,
    pub checkpoints: Checkpoints,
}

/// The complete replicated state.
#[derive(Debug, Clone, PartialEq)]
pub struct ReplicatedState {
    pub last_applied: Option<LogId>,
    pub members: StoredMembership,
    pub catalogue: Arc<Catalogue>,
    pub cluster: ClusterState,
}

impl ReplicatedState {
    /// Creates the state before the first entry.
    pub fn empty(catalogue: Catalogue) -> Self {
        Self {
            last_applied: None,
            members: StoredMembership::default(),
            catalogue: Arc::new(catalogue.at_version(0)),
            cluster: ClusterState::default(),
        }
    }

    /// Returns whether a node was a member of this cluster and was removed. Ids are allocated once
    /// and in order, so no list of removed nodes is needed.
    pub fn is_removed(&self, node_id: NodeId) -> bool {
        (1..self.cluster.next_node_id).contains(&node_id)
            && !self.cluster.pending.contains_key(&node_id)
            && self.members.membership().get_node(&node_id).is_none()
    }

    /// Applies the next entry with its blobs.
    ///
    /// # Errors
    /// A newer program wrote the entry, so that this one cannot continue, or blobs are missing.
    pub fn apply(&mut self, entry: &Entry, blobs: &Blobs) -> Result<EntryReply, ApplyError> {
        let reply = match &entry.payload {
            Content::Blank => EntryReply::Nothing,
            Content::Membership(members) => {
                self.members = StoredMembership::new(Some(entry.log_id), members.clone());
                let pending = &mut self.cluster.pending;
                pending.retain(|id, _| members.get_node(id).is_none());
                EntryReply::Nothing
            }
            Content::Normal(payload) => match EntryCommand::decode(payload)? {
                EntryCommand::Changes { base_revision, commands } => {
                    self.change(entry.log_id.index, base_revision, &commands, blobs)?
                }
                EntryCommand::AllocateNode { request_id } => self.allocate(request_id),
                EntryCommand::Migrate { version, unit_key } => {
                    migration::check_known(version)?;
                    self.migrate(version, unit_key, entry.log_id.index);
                    EntryReply::Nothing
                }
                EntryCommand::Checkpoints { term, .. } if term != entry.log_id.leader_id.term => {
                    EntryReply::Stale { revision: self.catalogue.revision() }
                }
                EntryCommand::Checkpoints { before, writes, .. } => {
                    self.replace_checkpoints(before, &writes)
                }
                EntryCommand::Audit(command) => {
                    Arc::make_mut(&mut self.catalogue).apply_audit(command, entry.log_id.index);
                    EntryReply::Nothing
                }
            },
        };
        self.last_applied = Some(entry.log_id);
        Ok(reply)
    }

    fn replace_checkpoints(
        &mut self,
        before: Option<ContentHash>,
        writes: &CheckpointWrites,
    ) -> EntryReply {
        let checkpoints = &mut self.cluster.checkpoints;
        let first = writes.first().and_then(|(name, _)| checkpoints.get(name));
        // A write that timed out may have been committed since the leader read the checkpoint.
        if first.map(|found| ContentHash::of(found)) != before {
            return EntryReply::Stale { revision: self.catalogue.revision() };
        }
        match checkpoints.with(writes) {
            Ok(next) => {
                *checkpoints = next;
                EntryReply::Nothing
            }
            Err(detail) => EntryReply::Refused { detail },
        }
    }

    fn migrate(&mut self, version: u16, unit_key: Option<UnitKey>, index: u64) {
        self.cluster.unit_key = self.cluster.unit_key.or(unit_key);
        if migration::raises(&self.catalogue, version, self.cluster.unit_key.is_some()) {
            migration::raise(Arc::make_mut(&mut self.catalogue), version, index);
        }
    }

    /// Applies the next entry by taking over its known result.
    pub fn apply_precomputed(&mut self, log_id: LogId, catalogue: Arc<Catalogue>) -> EntryReply {
        let revision = catalogue.revision();
        (self.last_applied, self.catalogue) = (Some(log_id), catalogue);
        EntryReply::Applied { revision }
    }

    /// Applies a batch as a whole or not at all, because its change sets build on each other.
    fn change(
        &mut self,
        index: u64,
        base_revision: u64,
        commands: &[Vec<u8>],
        blobs: &Blobs,
    ) -> Result<EntryReply, ApplyError> {
        let stale = EntryReply::Stale { revision: self.catalogue.revision() };
        if base_revision != self.catalogue.revision() {
            return Ok(stale);
        }
        let mut catalogue = Catalogue::clone(&self.catalogue);
        for (position, bytes) in (0u32..).zip(commands) {
            let mut command = Command::decode(bytes)?;
            let Command::Propose(propose) = &mut command;
            let missing = blobs::fill(&mut propose.change_set, blobs);
            if !missing.is_empty() {
                return Err(ApplyError::Missing(missing));
            }
            // The leader validated the change set on this very revision. Validation that differs
            // between program versions must not make nodes diverge.
            let place = LogPosition { index, position };
            if apply_in_place(&mut catalogue, &command, place, &NoValidation).is_err() {
                return Ok(stale);
            }
        }
        let revision = catalogue.revision();
        self.catalogue = Arc::new(catalogue);
        Ok(EntryReply::Applied { revision })
    }

    fn allocate(&mut self, request_id: String) -> EntryReply {
        let pending = &mut self.cluster.pending;
        if let Some((id, _)) = pending.iter().find(|(_, request)| **request == request_id) {
            return EntryReply::Allocated { node_id: *id };
        }
        if pending.len() >= PENDING_NODES_MAX
            && EntryRules::of(self.catalogue.version).drops_unusable_node_ids
        {
            let catalogue = &self.catalogue;
            pending.retain(|id, request| can_still_join(catalogue, *id, request));
        }
        if pending.len() >= PENDING_NODES_MAX {
            let detail = format!("{PENDING_NODES_MAX} node ids were given and wait to be used");
            return EntryReply::Refused { detail };
        }
        let node_id = self.cluster.next_node_id;
        self.cluster.next_node_id = node_id.saturating_add(1);
        pending.insert(node_id, request_id);
        EntryReply::Allocated { node_id }
    }
}

#[cfg(test)]
mod tests;
