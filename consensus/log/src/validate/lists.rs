//! The leader's guard for the entries of publishers and reviewers. Every change set passes it.

use verdict_config::definition::{ListDefinition, Maintainer};
use verdict_config::{Code, Fault, Faults, ObjectKind};

use crate::catalogue::{Catalogue, Object};
use crate::command::Op;
use crate::experiments::Replaced;
use crate::lists::{
    HASHING_AUTHOR, HASHING_PREFIX, ListIntent, OLDER_EDITION_PREFIX, find_loss_of_import,
    find_withdrawal, has_facts, is_outdated, repeats_replaced,
};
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
        let fault = if replaced.is_rollback || written_state(changes).is_some() {
            // The plan of a rollback keeps the facts, and a rollout that alters them does not start.
            None
        } else {
            before.and_then(|before| check_step(next, replaced, before, after.as_deref()))
        };
        faults.extend(fault.map(|fault| fault.under(&format!("changes[{position}].body"))));
    }
    faults
}

fn check_step(
    next: &Catalogue,
    replaced: Replaced<'_>,
    stored: &Object,
    after: Option<&ListDefinition>,
) -> Option<Fault> {
    let set = replaced.set;
    let intent = ListIntent::of_request(set);
    let may_go_back = intent.asks_for_older;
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
        return (has_facts(next, stored) && !is_meant).then(|| refuse("", &rest));
    };

    match after.managed_by {
        Some(Maintainer::Folder) => None,
        Some(Maintainer::Reviewers) => {
            let rest = "is managed by reviewers, so a whole list does not replace its entries: send \
                        a patch, as `verdict admin list add` and `remove` do";
            let is_hashing =
                replaced.author == HASHING_AUTHOR && set.request_id.starts_with(HASHING_PREFIX);
            (after.entries != before.entries && !is_hashing).then(|| refuse("entries", rest))
        }
        None if before.outside_maintainer().is_some() => {
            let rest = "would lose its maintainer: repeat `managed_by`, or set it to `folder`";
            Some(refuse("managed_by", rest))
        }
        Some(Maintainer::Publisher) | None => {
            if may_go_back {
                return None;
            }

            // A list that declares nothing gets only a warning, because scripts rely on its imports.
            if after.managed_by.is_some()
                && let Some(wanted) = next.get(&stored.id)
                && let Some(withdrawal) = find_withdrawal(next, set, stored, wanted)
                && !withdrawal.is_reissued
            {
                let rest = format!(
                    "would get back {}: import a corrected file. To ask for this edition again, \
                     add --allow-older and --why, or begin the reason with {OLDER_EDITION_PREFIX:?}",
                    withdrawal.description
                );
                return Some(refuse("entries", &rest));
            }

            let cause = if after.is_older_than(&before) {
                "is older or has no date"
            } else if is_outdated(next, stored, after, intent.time()) {
                "is older by its time, or repeats an edition that an import has replaced"
            } else if !intent.is_import() && repeats_replaced(next, stored, after) {
                let rest = "would get back an edition that it has replaced: download the files \
                            again. If the publisher has gone back to it, import them with \
                            --allow-shrink";
                return Some(refuse("entries", rest));
            } else if !intent.is_import()
                && let Some(loss) = find_loss_of_import(next, stored, after)
            {
                let rest = format!(
                    "would {loss}. An import with --list may have brought the newer edition: \
                     download the files again, and repeat their import. If the new download lacks \
                     that name too, import it with --list and --allow-shrink"
                );
                return Some(refuse("entries", &rest));
            } else {
                let loss = after.find_unordered_loss(&before)?;
                let rest = format!(
                    "would {loss}. The cluster may have the newer edition: download the files \
                     again, and repeat their import. Add --allow-shrink only if the new download \
                     lacks that name too"
                );
                return Some(refuse("entries", &rest));
            };
            let rest = format!(
                "has {}, and this one {cause}: check its source. To go back, import it with \
                 --allow-older, or begin the reason with {OLDER_EDITION_PREFIX:?}",
                before.describe_facts()
            );
            Some(refuse("published", &rest))
        }
    }
}
