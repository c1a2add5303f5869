//! Objects that the cluster stores about itself: audit entries, trusted CAs and a pending rotation.
//!
//! These are pure functions of a catalogue. A node uses them to build a change, and the leader uses
//! them to check that a forwarded change is the expected one.

use verdict_config::definition::{
    AUTHORITY_NAME, ClusterAuthority, MembershipAudit, MembershipState, PendingRotation,
    ROTATION_NAME,
};
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Catalogue, Change, MemberCommand};

/// Returns the audit entries that a membership change must leave.
pub(crate) fn required_entries(command: &MemberCommand, cluster_id: &str) -> Vec<MembershipAudit> {
    let entry = |node_id, standing| MembershipAudit::new(cluster_id, node_id, standing);
    match *command {
        MemberCommand::Promote { node_id } => vec![entry(node_id, MembershipState::Voter)],
        MemberCommand::Remove { node_id } => vec![entry(node_id, MembershipState::Removed)],
        MemberCommand::Replace { node_id, by } => vec![
            MembershipAudit { replaced_by: Some(by), ..entry(node_id, MembershipState::Removed) },
            MembershipAudit { in_place_of: Some(node_id), ..entry(by, MembershipState::Voter) },
        ],
        // The entry of a joining node is part of the change that uses its token. The other commands
        // change no role.
        MemberCommand::Allocate { .. }
        | MemberCommand::AddLearner { .. }
        | MemberCommand::SetAttributes { .. } => Vec::new(),
    }
}

/// Returns a node's audit entry and the revision of its object, or 0 without an object.
pub(crate) fn audit_entry(catalogue: &Catalogue, node_id: u64) -> (u64, Option<MembershipAudit>) {
    let kind = ObjectKind::Member;
    let name = ObjectName::new(kind, MembershipAudit::name_of(node_id)).ok();
    match name.and_then(|name| catalogue.get(&ObjectId { kind, name })) {
        Some(object) => (object.revision, object.parse().ok()),
        None => (0, None),
    }
}

/// Returns the change that writes an audit entry. It expects the current revision, so that only one
/// of two concurrent changes succeeds.
pub(crate) fn put_entry(catalogue: &Catalogue, standing: &MembershipAudit) -> Change {
    let body = serde_json::to_string(standing).unwrap_or_default();
    let name = MembershipAudit::name_of(standing.node_id);
    let (revision, _) = audit_entry(catalogue, standing.node_id);
    Change::put(ObjectKind::Member, name, body).expecting(revision)
}

/// Returns the changes for wanted audit entries that the catalogue does not have yet.
pub(crate) fn missing_entries(catalogue: &Catalogue, wanted: &[MembershipAudit]) -> Vec<Change> {
    let news = wanted
        .iter()
        .filter(|standing| audit_entry(catalogue, standing.node_id).1.as_ref() != Some(standing));
    news.map(|standing| put_entry(catalogue, standing)).collect()
}

/// Returns the object with the cluster's certificate authorities, and the revision of its last
/// change.
pub(crate) fn authority_object(catalogue: &Catalogue) -> Option<(u64, ClusterAuthority)> {
    let kind = ObjectKind::Member;
    let name = ObjectName::new(kind, AUTHORITY_NAME).ok()?;
    let object = catalogue.get(&ObjectId { kind, name })?;
    Some((object.revision, object.parse().ok()?))
}

/// Returns the pending rotation in a catalogue, and the revision of its object.
pub(crate) fn pending_object(catalogue: &Catalogue) -> Option<(u64, PendingRotation)> {
    let kind = ObjectKind::Member;
    let name = ObjectName::new(kind, ROTATION_NAME).ok()?;
    let object = catalogue.get(&ObjectId { kind, name })?;
    Some((object.revision, object.parse().ok()?))
}

/// Returns the change that starts or extends a rotation because voters are removed. `trusted` are
/// the authorities to replace. Returns `None` if the rotation already covers these voters.
pub(crate) fn start_rotation_change(
    catalogue: &Catalogue,
    cluster_id: &str,
    removed: &[u64],
    trusted: Vec<String>,
) -> Option<Change> {
    let found = pending_object(catalogue);
    let revision = found.as_ref().map_or(0, |(revision, _)| *revision);
    let pending = found.map(|(_, pending)| pending).filter(|one| one.cluster_id == cluster_id);
    let mut pending = pending.unwrap_or_else(|| PendingRotation::new(cluster_id));
    if removed.iter().all(|node_id| pending.nodes.contains(node_id)) {
        return None;
    }
    pending.add(removed, trusted.into_iter());
    let body = serde_json::to_string(&pending).unwrap_or_default();
    Some(Change::put(ObjectKind::Member, ROTATION_NAME, body).expecting(revision))
}
