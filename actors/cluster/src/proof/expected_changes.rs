//! Checks of change sets that the cluster's own flows produce.
//!
//! The leader computes the audit entry of a member change, and the rotation that it starts, from
//! its own catalogue and members. It compares the result with the forwarded change set, so that the
//! forwarding node can neither add nor omit anything.

use verdict_config::definition::{
    AUTHORITY_NAME, ClusterAuthority, MembershipAudit, MembershipState, PendingRotation,
    TIME_RESET_NAME,
};
use verdict_config::{Code, FromText, ObjectKind, ObjectType};
use verdict_consensus::permissions::{cluster_objects, is_planned};
use verdict_consensus::{Change, ChangeSet, Denied, Forwarded, MemberCommand, Op};

use super::invalid;
use crate::membership::member_objects::{
    authority_object, missing_entries, required_entries, start_rotation_change,
};

/// The cluster's identity, as known to the checking node.
pub(super) struct CheckedCluster {
    pub(super) id: String,
    /// SHA-256 of the certificate authority that is trusted until the catalogue lists one. `None`
    /// if the operator provides the certificates, because then nothing is rotated.
    pub(super) first_authority: Option<String>,
}

/// Returns the voter that a command removes.
fn removed_voter(forwarded: &Forwarded<'_>, command: &MemberCommand) -> Option<u64> {
    let MemberCommand::Remove { node_id } = command else { return None };
    forwarded.members.get(*node_id).filter(|member| member.voter).map(|member| member.node_id)
}

impl CheckedCluster {
    /// Returns the catalogue changes that must accompany a membership change.
    fn expected_changes(&self, forwarded: &Forwarded<'_>, command: &MemberCommand) -> Vec<Change> {
        let catalogue = forwarded.catalogue;
        let mut changes = missing_entries(catalogue, &required_entries(command, &self.id));
        let removed = removed_voter(forwarded, command);
        if let (Some(node_id), Some(first)) = (removed, &self.first_authority) {
            let agreed = authority_object(catalogue).filter(|(_, now)| now.cluster_id == self.id);
            let trusted =
                agreed.map_or_else(|| vec![first.clone()], |(_, now)| trusted_hashes(&now));
            changes.extend(start_rotation_change(catalogue, &self.id, &[node_id], trusted));
        }
        changes
    }

    /// Checks that a change set contains exactly the changes that accompany a membership change.
    ///
    /// # Errors
    /// [`Code::ProofInvalid`]; [`Code::ChangeConflict`] if the objects changed since the change was
    /// planned.
    pub(super) fn check_member_change(
        &self,
        forwarded: &Forwarded<'_>,
        command: &MemberCommand,
        set: &ChangeSet,
    ) -> Result<(), Denied> {
        if forwarded.catalogue.is_repeat(set) {
            // A repeated change set changes nothing; it gets the previous response.
            return Ok(());
        }
        let expected = self.expected_changes(forwarded, command);
        let names = |changes: &[Change]| -> Vec<_> {
            changes.iter().map(|change| (change.kind, change.name.clone(), change.op)).collect()
        };
        let mismatch = || invalid("the change set is not what the change of the member brings");
        let mut wanted = ChangeSet::new(set.request_id.as_str(), set.why.as_str(), expected);
        if names(&set.changes) != names(&wanted.changes) || set.restores.is_some() {
            return Err(mismatch());
        }
        wanted = wanted.normalised().map_err(|_| mismatch())?;
        let content = |set: &ChangeSet| -> Vec<_> {
            set.changes.iter().map(|change| change.body.clone()).collect()
        };
        let revisions = |set: &ChangeSet| -> Vec<_> {
            set.changes.iter().map(|change| change.expected_revision).collect()
        };
        if revisions(set) != revisions(&wanted) && set.changes.iter().all(expects_revision) {
            let detail = "what the cluster says of the member changed while this was planned";
            return Err(Denied::new(Code::ChangeConflict, detail));
        }
        let same = content(set) == content(&wanted) && revisions(set) == revisions(&wanted);
        if same { Ok(()) } else { Err(mismatch()) }
    }

    /// Checks a change set sent with an API key, if it contains objects that only the cluster's own
    /// flows may change.
    ///
    /// # Errors
    /// [`Code::ProofInvalid`]: no flow of the cluster produces such a change set.
    pub(super) fn check_cluster_objects(
        &self,
        forwarded: &Forwarded<'_>,
        set: &ChangeSet,
    ) -> Result<(), Denied> {
        let touched = cluster_objects(set).map(|(_, object)| object);
        let touched: Vec<ObjectType> = touched.filter(|object| !is_planned(*object)).collect();
        if touched.is_empty() {
            return Ok(());
        }
        if touched.contains(&ObjectType::ClusterAuthority) {
            return check_rotation_step(forwarded, set);
        }
        if touched.contains(&ObjectType::TimeReset) {
            return check_time_reset(set);
        }
        if touched.len() < set.changes.len() {
            return Err(invalid("the change touches an object that only follows the cluster"));
        }
        let commands = self.possible_commands(forwarded, set);
        let mut last = invalid("the change touches an object that only follows the cluster");
        for command in commands {
            match self.check_member_change(forwarded, &command, set) {
                Ok(()) => return Ok(()),
                Err(denied) => last = denied,
            }
        }
        Err(last)
    }

    /// Returns the membership changes that a change set could accompany.
    fn possible_commands(&self, forwarded: &Forwarded<'_>, set: &ChangeSet) -> Vec<MemberCommand> {
        let commands_of_change = |change: &Change| -> Vec<MemberCommand> {
            let body = change.body.as_deref().unwrap_or_default();
            if let Ok(entry) = MembershipAudit::from_text(body) {
                let node_id = entry.node_id;
                return match entry.standing {
                    MembershipState::Voter => vec![MemberCommand::Promote { node_id }],
                    MembershipState::Removed => vec![MemberCommand::Remove { node_id }],
                    MembershipState::Learner => Vec::new(),
                };
            }
            let rotation = PendingRotation::from_text(body).ok();
            let nodes = rotation.map(|rotation| rotation.nodes).unwrap_or_default();
            let members = nodes.into_iter().filter(|node| forwarded.members.get(*node).is_some());
            members.map(|node_id| MemberCommand::Remove { node_id }).collect()
        };
        // A repeated change set is accepted regardless of its membership change.
        let repeat =
            forwarded.catalogue.is_repeat(set).then_some(MemberCommand::Remove { node_id: 0 });
        set.changes.iter().take(1).flat_map(commands_of_change).chain(repeat).collect()
    }
}

fn expects_revision(change: &Change) -> bool {
    change.expected_revision.is_some()
}

fn trusted_hashes(now: &ClusterAuthority) -> Vec<String> {
    now.trusted.iter().map(|authority| authority.sha256.clone()).collect()
}

/// Checks that a change set is a step of a rotation and was sent by a voter.
///
/// # Errors
/// [`Code::ProofInvalid`].
pub(super) fn check_rotation_step(
    forwarded: &Forwarded<'_>,
    set: &ChangeSet,
) -> Result<(), Denied> {
    if !forwarded.members.get(forwarded.from).is_some_and(|member| member.voter) {
        return Err(invalid("a learner takes no step of a rotation: ask a voter"));
    }
    if only_puts(set, AUTHORITY_NAME) {
        return Ok(());
    }
    Err(invalid("a step of a rotation changes the authorities and nothing else"))
}

/// Checks that a change set only resets the log's time. The leader compares the time with its own
/// clock.
///
/// # Errors
/// [`Code::ProofInvalid`].
pub(super) fn check_time_reset(set: &ChangeSet) -> Result<(), Denied> {
    if only_puts(set, TIME_RESET_NAME) {
        return Ok(());
    }
    Err(invalid("an order about the time changes that object and nothing else"))
}

fn only_puts(set: &ChangeSet, name: &str) -> bool {
    let [change] = set.changes.as_slice() else { return false };
    let is_put = change.kind == ObjectKind::Member && change.op == Op::Put && change.name == name;
    is_put && set.restores.is_none()
}
