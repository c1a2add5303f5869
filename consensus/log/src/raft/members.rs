//! Changes of the membership by Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Membership};
use tokio::sync::watch;
use verdict_config::Code;

use super::core::{Leadership, RaftCore};
use super::entry::EntryCommand;
use super::messages::MemberCommandV1;
use super::types::{EntryReply, NodeAttributes, NodeId, plain_fatal};
use super::wire::NodeV1;
use crate::command::REQUEST_ID_BYTES_MAX;
pub use crate::members::{Member, MemberCommand, Members};
use crate::proof::Denied;

mod plan;

pub use plan::{MemberPlan, PlannedMember};
use plan::{PlanInput, plan};

impl Members {
    pub(super) fn of(log_index: u64, members: &Membership<NodeId, NodeAttributes>) -> Self {
        let voters: BTreeSet<NodeId> = members.voter_ids().collect();
        let member = |(id, node): (&NodeId, &NodeAttributes)| Member {
            node_id: *id,
            voter: voters.contains(id),
            attributes: node.clone(),
        };
        Self {
            log_index,
            changing: members.get_joint_config().len() > 1,
            members: members.nodes().map(member).collect(),
        }
    }
}

type Metrics = openraft::RaftMetrics<NodeId, NodeAttributes>;

/// A watch of the membership.
pub struct MembersWatch {
    metrics: watch::Receiver<Metrics>,
}

impl MembersWatch {
    pub(super) const fn new(metrics: watch::Receiver<Metrics>) -> Self {
        Self { metrics }
    }

    /// Returns the current members.
    #[must_use]
    pub fn get(&self) -> Members {
        let stored = Arc::clone(&self.metrics.borrow().membership_config);
        Members::of(stored.log_id().map_or(0, |id| id.index), stored.membership())
    }

    /// Waits until the membership differs from the one at `log_index`. Returns `None` when the log
    /// has ended.
    pub async fn changed(&mut self, log_index: u64) -> Option<Members> {
        let has_changed = |metrics: &Metrics| {
            metrics.membership_config.log_id().map_or(0, |id| id.index) != log_index
        };
        self.metrics.wait_for(has_changed).await.ok()?;
        Some(self.get())
    }
}

/// The result of a membership change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberResponse {
    /// The change is complete.
    Done,
    /// The allocated id.
    Allocated(NodeId),
}

/// The error of a failed membership change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// No leader could be reached. Nothing changed.
    #[error("the cluster has no leader that can be reached")]
    NoLeader,
    /// The change is not permitted.
    #[error("{0}")]
    Refused(String),
    /// Another membership change is in progress. Try again.
    #[error("another change of members is under way")]
    InProgress,
    /// The change may or may not have been made. Check the members.
    #[error("the change of members may or may not have been made")]
    OutcomeUnknown,
    /// The storage failed.
    #[error("the log cannot be written: {0}")]
    Storage(String),
    /// The leader found no proof that the caller may make the change. Nothing changed.
    #[error(transparent)]
    Denied(#[from] Denied),
}

impl MembershipError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::NoLeader => Code::NoLeader,
            Self::Refused(_) => Code::MembershipRefused,
            Self::InProgress => Code::ChangeConflict,
            Self::OutcomeUnknown => Code::OutcomeUnknown,
            Self::Storage(_) => Code::StorageFailed,
            Self::Denied(denied) => denied.code,
        }
    }

    /// Returns whether the same command may succeed later.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self, Self::NoLeader | Self::InProgress | Self::OutcomeUnknown)
    }
}

impl From<MemberCommand> for MemberCommandV1 {
    fn from(command: MemberCommand) -> Self {
        match command {
            MemberCommand::Allocate { request_id } => Self::Allocate { request_id },
            MemberCommand::AddLearner { node_id, attributes } => {
                Self::AddLearner(NodeV1::new(node_id, &attributes))
            }
            MemberCommand::Promote { node_id } => Self::Promote { node_id },
            MemberCommand::Remove { node_id } => Self::Remove { node_id },
            MemberCommand::SetAttributes { node_id, attributes } => {
                Self::SetAttributes(NodeV1::new(node_id, &attributes))
            }
            MemberCommand::Replace { node_id, by } => Self::Replace { node_id, by },
        }
    }
}

impl From<MemberCommandV1> for MemberCommand {
    fn from(command: MemberCommandV1) -> Self {
        match command {
            MemberCommandV1::Allocate { request_id } => Self::Allocate { request_id },
            MemberCommandV1::AddLearner(node) => {
                let (node_id, attributes) = node.into_parts();
                Self::AddLearner { node_id, attributes }
            }
            MemberCommandV1::Promote { node_id } => Self::Promote { node_id },
            MemberCommandV1::Remove { node_id } => Self::Remove { node_id },
            MemberCommandV1::SetAttributes(node) => {
                let (node_id, attributes) = node.into_parts();
                Self::SetAttributes { node_id, attributes }
            }
            MemberCommandV1::Replace { node_id, by } => Self::Replace { node_id, by },
        }
    }
}

fn reject<T>(detail: impl Into<String>) -> Result<T, MembershipError> {
    Err(MembershipError::Refused(detail.into()))
}

/// Executes a command on the leader.
pub(super) async fn execute(
    core: &RaftCore,
    command: MemberCommand,
) -> Result<MemberResponse, MembershipError> {
    match command {
        MemberCommand::Allocate { request_id } => allocate(core, request_id).await,
        MemberCommand::AddLearner { node_id, attributes } => {
            check_attributes(&attributes)?;
            let state = core.shared.state();
            let member = state.members.membership().get_node(&node_id);
            if member.is_some_and(|known| *known == attributes) {
                return Ok(MemberResponse::Done);
            }
            if member.is_some() || !state.cluster.pending.contains_key(&node_id) {
                return reject(format!("node id {node_id} was not allocated, or is used up"));
            }
            change(core, ChangeMembers::AddNodes(BTreeMap::from([(node_id, attributes)]))).await
        }
        MemberCommand::Promote { .. }
        | MemberCommand::Remove { .. }
        | MemberCommand::Replace { .. } => {
            let planned = plan(&PlanInput::of(core), &command)?;
            match raft_change(&command, &planned) {
                Some(wanted) => change(core, wanted).await,
                None => Ok(MemberResponse::Done),
            }
        }
        MemberCommand::SetAttributes { node_id, attributes } => {
            check_attributes(&attributes)?;
            if core.members().get(node_id).is_none() {
                return reject(format!("node {node_id} is no member"));
            }
            change(core, ChangeMembers::SetNodes(BTreeMap::from([(node_id, attributes)]))).await
        }
    }
}

/// Completes a membership change that an earlier leader left unfinished.
pub(super) async fn finish_change(core: &RaftCore) {
    if matches!(core.leadership(), Leadership::Local(_)) && core.members().changing {
        // An empty change makes openraft complete the second step of the unfinished one.
        let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
        let ended = tokio::time::timeout(core.options.timeout, change(core, nothing)).await;
        tracing::debug!(?ended, "a change of members was half done");
    }
}

/// Computes the members after a change, as the leader sees them, without changing them.
pub(super) fn plan_change(
    core: &RaftCore,
    command: &MemberCommand,
) -> Result<MemberPlan, MembershipError> {
    plan(&PlanInput::of(core), command)
}

/// Returns the Raft change that produces the planned members, or `None` if they are already in
/// place.
fn raft_change(
    command: &MemberCommand,
    planned: &MemberPlan,
) -> Option<ChangeMembers<NodeId, NodeAttributes>> {
    if planned.is_done() {
        return None;
    }
    let is_voter = |members: &[PlannedMember], node_id| {
        members.iter().any(|member| member.node_id == node_id && member.voter)
    };
    let change = match *command {
        MemberCommand::Promote { node_id } => ChangeMembers::AddVoterIds(BTreeSet::from([node_id])),
        MemberCommand::Remove { node_id } if !is_voter(&planned.before, node_id) => {
            ChangeMembers::RemoveNodes(BTreeSet::from([node_id]))
        }
        // The replacement is already a voter, so it is enough to remove the other one.
        MemberCommand::Replace { by, .. } if !is_voter(&planned.before, by) => {
            let voters = planned.after.iter().filter(|member| member.voter);
            ChangeMembers::ReplaceAllVoters(voters.map(|member| member.node_id).collect())
        }
        MemberCommand::Remove { node_id } | MemberCommand::Replace { node_id, .. } => {
            ChangeMembers::RemoveVoters(BTreeSet::from([node_id]))
        }
        MemberCommand::Allocate { .. }
        | MemberCommand::AddLearner { .. }
        | MemberCommand::SetAttributes { .. } => return None,
    };
    Some(change)
}

fn check_attributes(attributes: &NodeAttributes) -> Result<(), MembershipError> {
    if attributes.fits() {
        Ok(())
    } else {
        reject("a name, address, region or zone of the node is too long")
    }
}

async fn allocate(core: &RaftCore, request_id: String) -> Result<MemberResponse, MembershipError> {
    if request_id.is_empty() || request_id.len() > REQUEST_ID_BYTES_MAX {
        return reject(format!("a request id has 1 to {REQUEST_ID_BYTES_MAX} bytes"));
    }
    match write(core, EntryCommand::AllocateNode { request_id }).await? {
        EntryReply::Allocated { node_id } => Ok(MemberResponse::Allocated(node_id)),
        EntryReply::Refused { detail } => Err(MembershipError::Refused(detail)),
        _ => Err(MembershipError::Storage("the log gave a response of another kind".to_owned())),
    }
}

async fn write(core: &RaftCore, command: EntryCommand) -> Result<EntryReply, MembershipError> {
    let payload = command.encode().map_err(|error| MembershipError::Refused(error.to_string()))?;
    core.raft.client_write(payload).await.map(|response| response.data).map_err(write_error)
}

fn write_error(
    error: RaftError<NodeId, ClientWriteError<NodeId, NodeAttributes>>,
) -> MembershipError {
    match error {
        // The leader may have changed after the entry was appended.
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
            MembershipError::OutcomeUnknown
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::InProgress(_) => MembershipError::InProgress,
            ChangeMembershipError::EmptyMembership(_) => {
                MembershipError::Refused("the last voter cannot be removed".to_owned())
            }
            ChangeMembershipError::LearnerNotFound(absent) => {
                MembershipError::Refused(format!("node {} is no member", absent.node_id))
            }
        },
        RaftError::Fatal(fatal) => MembershipError::Storage(plain_fatal(&fatal).to_owned()),
    }
}

async fn change(
    core: &RaftCore,
    change: ChangeMembers<NodeId, NodeAttributes>,
) -> Result<MemberResponse, MembershipError> {
    core.raft.change_membership(change, false).await.map_err(write_error)?;
    Ok(MemberResponse::Done)
}
