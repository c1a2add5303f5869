//! Permissions for changes: one pure function for HTTP and every other interface that takes
//! commands.
//!
//! Editors draft and publish. Releasers move traffic between existing versions and roll back. Only
//! operators change keys and members.

mod nodes;
mod scope;

pub(crate) use nodes::can_still_join;
pub use nodes::{
    MEMBERSHIP_AUTHOR, check_node_change, check_node_member_change, check_token_unused, node_author,
};
pub use scope::{OutOfScope, Scope};

use verdict_config::ObjectType;
use verdict_config::settings::Role;

use crate::catalogue::Catalogue;
use crate::command::{Change, ChangeSet};
use crate::experiments::find_release;
use crate::learning;
use crate::rollouts::{self, read_answer};

/// The weakest role that may change any object.
pub const CHANGE_ROLE_MIN: Role = Role::Editor;
/// The weakest role that may roll back any object.
pub const ROLLBACK_ROLE_MIN: Role = Role::Releaser;

/// An action that needs a permission.
#[derive(Debug, Clone, Copy)]
pub enum Action<'set> {
    /// Applies changes.
    Change(&'set ChangeSet),
    /// Restores an older state by planned changes.
    Rollback(&'set ChangeSet),
}

/// The error for an action that the role does not permit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what} needs the role {needs}")]
pub struct MissingRole {
    /// The weakest role that would permit it.
    pub needs: Role,
    /// The first change that the role does not permit, or the action itself.
    pub what: String,
}

/// Returns the changes of objects that only the cluster's own operations change, with their
/// positions in the change set.
pub fn cluster_objects(set: &ChangeSet) -> impl Iterator<Item = (usize, ObjectType)> + '_ {
    let types = set.changes.iter().map(Change::object_type);
    types.enumerate().filter(|(_, found)| found.properties().changed_only_by.is_some())
}

/// Returns whether plans change such objects for a person. The leader checks the plan at the commit.
#[must_use]
pub const fn is_planned(object_type: ObjectType) -> bool {
    rollouts::is_planned(object_type) || learning::is_planned(object_type)
}

/// Checks whether a role permits an action.
///
/// # Errors
/// The role that is needed, and the change that needs it.
pub fn check_role(role: Role, action: Action<'_>) -> Result<(), MissingRole> {
    let (set, least, verb) = match action {
        // The gate names who may answer, and the leader checks that at the commit.
        Action::Change(set) if read_answer(&set.changes).is_some() => return Ok(()),
        Action::Change(set) => (set, CHANGE_ROLE_MIN, "change"),
        Action::Rollback(set) => (set, ROLLBACK_ROLE_MIN, "roll back"),
    };
    if role < least {
        return Err(MissingRole { needs: least, what: format!("To {verb} the catalogue") });
    }
    if role < Role::Operator && learning::is_release(&set.changes) {
        let what = "To release a job with suspect labels".to_owned();
        return Err(MissingRole { needs: Role::Operator, what });
    }
    for change in &set.changes {
        let object_type = change.object_type();
        let needs = object_type.properties().role.max(least);
        if role < needs {
            let what = format!("To {verb} {}/{}", change.kind, change.name);
            return Err(MissingRole { needs, what });
        }
    }
    Ok(())
}

/// Checks whether a role permits what a change set does to experiments. Editors change drafts only.
///
/// # Errors
/// The change that needs a releaser.
pub fn check_release(
    role: Role,
    set: &ChangeSet,
    catalogue: &Catalogue,
) -> Result<(), MissingRole> {
    let needs = Role::Releaser;
    let release = (role < needs).then(|| find_release(set, catalogue)).flatten();
    // A retry changes nothing, and the catalogue no longer shows what the first attempt needed.
    release
        .filter(|_| !catalogue.is_repeat(set))
        .map_or(Ok(()), |what| Err(MissingRole { needs, what }))
}

#[cfg(test)]
mod tests {
    use verdict_config::ObjectKind;

    use super::*;
    use crate::command::Op;

    fn change_set_of(kinds: &[ObjectKind]) -> ChangeSet {
        let changes = kinds.iter().map(|kind| Change {
            kind: *kind,
            name: "x".to_owned(),
            op: Op::Delete,
            expected_revision: None,
            body: None,
            blob: None,
        });
        ChangeSet::new("r".to_owned(), String::new(), changes.collect())
    }

    /// Checks that `weakest` and every stronger role permit the action, and that no weaker role
    /// does.
    fn check(action: Action<'_>, weakest: Role) {
        for role in Role::ALL {
            let answer = check_role(role, action);
            assert_eq!(answer.is_ok(), role >= weakest, "{role} {action:?}: {answer:?}");
            if let Err(denied) = answer {
                assert!(denied.needs > role && denied.needs <= weakest, "{denied:?}");
            }
        }
    }

    #[test]
    fn a_change_set_needs_the_strongest_role_of_its_kinds() {
        for kind in ObjectKind::ALL {
            let strict = match kind {
                ObjectKind::Key | ObjectKind::Member => Role::Operator,
                ObjectKind::Alias | ObjectKind::Rollout => Role::Releaser,
                ObjectKind::RolloutState | ObjectKind::RolloutUndo | ObjectKind::Automation => {
                    Role::Releaser
                }
                _ if kind > ObjectKind::RolloutUndo => kind.object_type().properties().role,
                _ => Role::Editor,
            };
            check(Action::Change(&change_set_of(&[kind])), strict);
            check(Action::Change(&change_set_of(&[ObjectKind::List, kind])), strict);
            check(Action::Rollback(&change_set_of(&[kind])), strict.max(Role::Releaser));
            check(
                Action::Rollback(&change_set_of(&[ObjectKind::List, kind])),
                strict.max(Role::Releaser),
            );
        }
        check(Action::Change(&change_set_of(&[])), Role::Editor);
        check(Action::Rollback(&change_set_of(&[])), Role::Releaser);
    }

    #[test]
    fn changes_of_cluster_objects_are_found() {
        let kind = ObjectKind::Member;
        let changes = vec![
            Change::put(ObjectKind::List, "authority", "{}"),
            Change::delete(kind, "rotation"),
            Change::put(kind, "join-x", "{}"),
            Change::put(kind, "authority", "{}"),
            Change::delete(kind, "standing-5"),
        ];
        let set = ChangeSet::new("r", "w", changes);
        let found: Vec<_> = cluster_objects(&set).collect();
        let expected = [
            (1, ObjectType::PendingRotation),
            (3, ObjectType::ClusterAuthority),
            (4, ObjectType::MembershipAudit),
        ];
        assert_eq!(found, expected);
    }
}
