//! The leader's guard for the entries of publishers and reviewers. Every change set passes it.

use verdict_config::definition::{ListDefinition, Maintainer};
use verdict_config::{Code, Fault, Faults, ObjectKind};

use crate::catalogue::{Catalogue, Object};
use crate::command::{FATES_SINCE, Op};
use crate::experiments::Replaced;
use crate::lists::{OLDER_EDITION_PREFIX, asks_for_older, check_declaration};
use crate::rollouts::written_state;

/// Returns a fault for each put or delete that would undo what has happened to a list.
pub(super) fn check(next: &Catalogue, replaced: Replaced<'_>) -> Faults {
    let mut faults = Faults::new();
    let changes = &replaced.set.changes;
    for (position, ((id, before), change)) in replaced.iter().zip(changes).enumerate() {
        if id.kind != ObjectKind::List || change.op == Op::Patch {
            continue;
        }

        let after = next.get(id).and_then(|object| object.list().ok());
        let fault = if next.version() < FATES_SINCE {
            after.and_then(|after| check_declaration(next, &after).err())
        } else if replaced.is_rollback || written_state(changes).is_some() {
            // The plan of a rollback keeps the facts, and a rollout that alters them does not start.
            None
        } else {
            let may_go_back = asks_for_older(replaced.set);
            before.and_then(|before| check_step(before, after.as_deref(), may_go_back))
        };
        faults.extend(fault.map(|fault| fault.under(&format!("changes[{position}].body"))));
    }
    faults
}

fn check_step(stored: &Object, after: Option<&ListDefinition>, may_go_back: bool) -> Option<Fault> {
    let before = stored.list().ok()?;
    let refuse = |path: &str, rest: &str| {
        Fault::new(Code::InvalidValue, path, format!("the list {} {rest}", stored.id.name))
    };

    let Some(after) = after else {
        let is_meant = may_go_back && before.managed_by == Some(Maintainer::Publisher);
        let rest = format!(
            "has {}: to delete it, give it `managed_by: folder` first",
            before.describe_facts()
        );
        return (before.has_facts() && !is_meant).then(|| refuse("", &rest));
    };

    match after.managed_by {
        Some(Maintainer::Folder) => None,
        Some(Maintainer::Reviewers) => {
            let rest = "is managed by reviewers, so a whole list does not replace its entries: send \
                        a patch, as `verdict admin list add` and `remove` do";
            (after.entries != before.entries).then(|| refuse("entries", rest))
        }
        None if before.outside_maintainer().is_some() => {
            let rest = "would lose its maintainer: repeat `managed_by`, or set it to `folder`";
            Some(refuse("managed_by", rest))
        }
        Some(Maintainer::Publisher) | None => {
            let rest = format!(
                "has the edition of {}, and this one is older or has no date: check its source. To \
                 go back, begin the reason with {OLDER_EDITION_PREFIX:?}",
                before.published?
            );
            (after.is_older_than(&before) && !may_go_back).then(|| refuse("published", &rest))
        }
    }
}
