//! Permissions of nodes: the changes that a node may make without a person, checked by the leader.
//!
//! A learner may only change its own attributes. A voter may admit nodes and maintain the
//! membership audit. Voters hold the certificate authority's key for that, so this list protects
//! against mistakes and against learners, not against a hostile voter.

use serde::Deserialize;
use verdict_config::definition::JOIN_TOKEN_PREFIX;
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName, ObjectType, TimestampMs};

use crate::catalogue::Catalogue;
use crate::command::{Author, Change, ChangeSet, Op};
use crate::members::{MemberCommand, NodeId};
use crate::proof::Denied;
use crate::proof_check::Forwarded;
use crate::regions::check_move;

/// The author name of changes by which a node maintains the members and the membership audit.
pub const MEMBERSHIP_AUTHOR: &str = "duty:members";

/// Returns the author name of changes that a node makes for itself and for nodes that it admits.
#[must_use]
pub fn node_author(node_id: NodeId) -> String {
    format!("node:{node_id}")
}

/// The fields of a join token that decide about its node.
#[derive(Deserialize)]
struct JoinToken {
    voter: bool,
    #[serde(default)]
    used_by: Option<(u64, String)>,
    #[serde(default)]
    replaces: Option<u64>,
    #[serde(default)]
    expires: Option<TimestampMs>,
}

fn token(catalogue: &Catalogue, token_id: &str) -> Option<JoinToken> {
    let kind = ObjectKind::Member;
    let name = ObjectName::new(kind, format!("{JOIN_TOKEN_PREFIX}{token_id}")).ok()?;
    serde_json::from_slice(&catalogue.get(&ObjectId { kind, name })?.body).ok()
}

/// Checks that a join token exists and is unused. Only such a token may allocate a node id, because
/// node ids are scarce.
///
/// # Errors
/// [`Code::ProofInvalid`] if there is no such token.
pub fn check_token_unused(catalogue: &Catalogue, token_id: &str) -> Result<(), Denied> {
    if token(catalogue, token_id).is_some_and(|token| token.used_by.is_none()) {
        return Ok(());
    }
    let detail = "a node id is given for a token that was made and not used: make a token first";
    Err(Denied::new(Code::ProofInvalid, detail))
}

/// Returns whether a node may still join with the id that was allocated for a token. It compares
/// expiry with the time of the newest change, so that every node gets the same result.
pub(crate) fn can_still_join(catalogue: &Catalogue, node_id: NodeId, token_id: &str) -> bool {
    token(catalogue, token_id).is_some_and(|token| match token.used_by {
        Some((used_by, _)) => used_by == node_id,
        None => token.expires.is_some_and(|expires| catalogue.at < expires),
    })
}

fn denied<T>(detail: String) -> Result<T, Denied> {
    Err(Denied::new(Code::ProofMissing, detail))
}

fn is_voter(forwarded: &Forwarded<'_>) -> bool {
    forwarded.members.get(forwarded.from).is_some_and(|member| member.voter)
}

/// Checks a change set that a node proposes without a person, and returns its author.
///
/// # Errors
/// [`Code::ProofMissing`] with the change that the node may not make.
pub fn check_node_change(forwarded: &Forwarded<'_>, set: &ChangeSet) -> Result<Author, Denied> {
    let from = forwarded.from;
    if !is_voter(forwarded) {
        return denied(format!(
            "node {from} is a learner: it brings no change without a person's proof"
        ));
    }
    let joins = node_author(from);
    let is_membership_duty = forwarded.claimed.name == MEMBERSHIP_AUTHOR;
    let is_allowed = |change: &Change| match change.object_type() {
        ObjectType::MembershipAudit | ObjectType::PendingRotation => true,
        ObjectType::JoinToken => change.op == Op::Put && !is_membership_duty,
        _ => false,
    };
    if let Some(change) = set.changes.iter().find(|change| !is_allowed(change)) {
        return denied(format!(
            "node {from} may not change {}/{} by itself: the change needs a person's proof",
            change.kind, change.name
        ));
    }
    if set.restores.is_some() {
        return denied(format!("node {from} may not roll back by itself"));
    }
    Ok(Author::named(if is_membership_duty { MEMBERSHIP_AUTHOR.to_owned() } else { joins }))
}

/// Checks a membership change that a node requests without a person.
///
/// # Errors
/// [`Code::ProofMissing`] with the action that the node may not take.
pub fn check_node_member_change(
    forwarded: &Forwarded<'_>,
    command: &MemberCommand,
) -> Result<(), Denied> {
    let from = forwarded.from;
    if let MemberCommand::SetAttributes { node_id, attributes } = command
        && let Some(member) = forwarded.members.get(*node_id)
    {
        check_move(forwarded.catalogue, *node_id, &member.attributes.region, &attributes.region)
            .or_else(denied)?;
    }
    let changes_own_attributes = matches!(
        command, MemberCommand::SetAttributes { node_id, .. } if *node_id == from
    );
    if changes_own_attributes {
        return Ok(());
    }
    if !is_voter(forwarded) {
        return denied(format!(
            "node {from} is a learner: it changes no member without a person's proof"
        ));
    }
    match *command {
        MemberCommand::Allocate { ref request_id } => {
            check_token_unused(forwarded.catalogue, request_id)
        }
        MemberCommand::AddLearner { .. } | MemberCommand::SetAttributes { .. } => Ok(()),
        MemberCommand::Promote { node_id } => {
            check_token_permits(forwarded.catalogue, node_id, None)
        }
        MemberCommand::Replace { node_id, by } => {
            check_token_permits(forwarded.catalogue, by, Some(node_id))
        }
        MemberCommand::Remove { .. } => {
            denied(format!("node {from} may not do this by itself: it needs a person's proof"))
        }
    }
}

/// Checks that the join token of a node permits its promotion or replacement.
fn check_token_permits(
    catalogue: &Catalogue,
    node_id: u64,
    replaces: Option<u64>,
) -> Result<(), Denied> {
    let mut objects = catalogue.of_kind(ObjectKind::Member);
    let is_permitted = objects.any(|object| {
        object.id.object_type() == ObjectType::JoinToken
            && serde_json::from_slice::<JoinToken>(&object.body).is_ok_and(|token| {
                token.used_by.is_some_and(|(used_by, _)| used_by == node_id)
                    && (token.voter || replaces.is_some())
                    && token.replaces == replaces
            })
    });
    if is_permitted {
        return Ok(());
    }
    denied(format!("no token says that node {node_id} becomes this: it needs a person's proof"))
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;
    use crate::apply::apply;
    use crate::catalogue::Limits;
    use crate::command::{Command, Propose};
    use crate::members::{Member, Members, NodeAttributes};
    use crate::validate::NoValidation;

    fn members() -> Members {
        let member =
            |node_id, voter| Member { node_id, voter, attributes: NodeAttributes::default() };
        Members { members: vec![member(1, true), member(4, false)], ..Members::default() }
    }

    fn with(changes: Vec<Change>) -> Catalogue {
        let empty = Catalogue::new(Limits::default());
        let change_set = ChangeSet::new("r", "", changes).normalised().unwrap();
        let propose = Propose { change_set, author: Author::named("a"), at: TimestampMs(1) };
        apply(&empty, &Command::Propose(propose), 1, &NoValidation).unwrap().catalogue
    }

    fn change(from: NodeId, author: &str, change: Change) -> Result<Author, Code> {
        let (claimed, members) = (Author::named(author), members());
        let catalogue = Catalogue::new(Limits::default());
        let forwarded = Forwarded {
            from,
            proof: None,
            unit_key: None,
            claimed: &claimed,
            members: &members,
            catalogue: &catalogue,
        };
        let set = ChangeSet::new("r", "", vec![change]);
        check_node_change(&forwarded, &set).map_err(|denied| denied.code)
    }

    #[test]
    fn only_voters_change_the_membership_audit_without_a_person() {
        let put = |name: &str| Change::put(ObjectKind::Member, name, "{}");
        let missing = Err(Code::ProofMissing);
        let author = |name: &str| Ok(Author::named(name));
        assert_eq!(change(1, "node:9", put("join-x")), author("node:1"));
        assert_eq!(change(1, "alice", put("standing-4")), author("node:1"));
        assert_eq!(change(1, MEMBERSHIP_AUTHOR, put("standing-4")), author(MEMBERSHIP_AUTHOR));
        assert_eq!(change(1, MEMBERSHIP_AUTHOR, put("rotation")), author(MEMBERSHIP_AUTHOR));
        assert_eq!(change(1, MEMBERSHIP_AUTHOR, put("join-x")), missing);
        assert_eq!(change(1, "node:1", put("authority")), missing);
        assert_eq!(change(1, "node:1", Change::put(ObjectKind::Key, "k", "{}")), missing);
        assert_eq!(change(1, "node:1", Change::delete(ObjectKind::Member, "join-x")), missing);
        for name in ["join-x", "standing-4", "rotation"] {
            assert_eq!(change(4, MEMBERSHIP_AUTHOR, put(name)), missing);
        }
        // A node that is not a member.
        assert_eq!(change(7, MEMBERSHIP_AUTHOR, put("standing-4")), missing);
    }

    #[test]
    fn a_node_changes_members_only_as_a_join_token_permits() {
        let token = r#"{"voter":true,"used_by":[5,"k"]}"#;
        let replacement = r#"{"voter":true,"used_by":[6,"k"],"replaces":2}"#;
        let catalogue = with(vec![
            Change::put(ObjectKind::Member, "join-a", token),
            Change::put(ObjectKind::Member, "join-b", replacement),
            Change::put(ObjectKind::Member, "join-c", r#"{"voter":true}"#),
        ]);
        let (members, claimed) = (members(), Author::default());
        let is_permitted = |from, command: MemberCommand| {
            let forwarded = Forwarded {
                from,
                proof: None,
                unit_key: None,
                claimed: &claimed,
                members: &members,
                catalogue: &catalogue,
            };
            check_node_member_change(&forwarded, &command).is_ok()
        };
        let own_attributes = |node_id| MemberCommand::SetAttributes {
            node_id,
            attributes: NodeAttributes::default(),
        };
        assert!(
            is_permitted(4, own_attributes(4))
                && !is_permitted(4, own_attributes(1))
                && is_permitted(1, own_attributes(4))
        );
        assert!(is_permitted(1, MemberCommand::Promote { node_id: 5 }));
        assert!(!is_permitted(1, MemberCommand::Promote { node_id: 6 }));
        assert!(is_permitted(1, MemberCommand::Replace { node_id: 2, by: 6 }));
        assert!(!is_permitted(1, MemberCommand::Replace { node_id: 1, by: 6 }));
        assert!(!is_permitted(4, MemberCommand::Promote { node_id: 5 }));
        let allocate = |id: &str| MemberCommand::Allocate { request_id: id.to_owned() };
        assert!(is_permitted(1, allocate("c")) && !is_permitted(4, allocate("c")));
        // A used token, and a token that does not exist.
        assert!(!is_permitted(1, allocate("a")) && !is_permitted(1, allocate("r")));
        assert!(!is_permitted(1, MemberCommand::Remove { node_id: 4 }));
    }
}
