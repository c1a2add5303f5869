//! The editions and the maintainers of lists in change sets. Pure.
//!
//! Plans keep the entries of publishers and reviewers, and the leader refuses a change set that would
//! alter them (`validate/lists.rs`).

mod comparison;
mod copied_rows;
mod intent;
mod order;
mod restore;
#[cfg(test)]
mod tests;
mod withdrawn;

use verdict_config::definition::{ListDefinition, Maintainer};
use verdict_config::{Code, Fault, FromText, ObjectId, ObjectKind};

pub(crate) use self::intent::ListIntent;
pub use self::intent::{EDITION_PREFIX, EditionTime, OLDER_EDITION_PREFIX};
pub use self::order::is_new_edition;
pub(crate) use self::order::{find_loss_of_import, is_outdated, repeats_replaced};
pub(crate) use self::restore::{restore_list, restore_rows};
pub(crate) use self::withdrawn::find_withdrawal;
pub use self::withdrawn::note_withdrawn;
use crate::catalogue::{Catalogue, HistoryEntry, Object};
use crate::command::{Change, ChangeSet, Op};
use crate::plan_note::PlanNote;

/// The kind of a finding about entries that a change leaves alone.
pub const ENTRIES_KEPT: &str = "entries_kept";
/// The kind of a finding about a rollback that takes an edition back.
pub const OLDER_EDITION: &str = "older_edition";
/// The kind of a finding about an import of entries that a person has withdrawn.
pub const WITHDRAWN_EDITION: &str = "withdrawn_edition";
/// The beginning of the request id with which the leader hashes the stored values of a list.
pub const HASHING_PREFIX: &str = "hashing-";
/// The author of that request. Anybody can choose a request id, but no person can have this name.
pub const HASHING_AUTHOR: &str = "duty:lists";

impl PlanNote {
    fn kept(id: &ObjectId, what: &str) -> Self {
        let message = format!("the list {} keeps {what}", id.name);
        Self { object: id.clone(), kind: ENTRIES_KEPT, message }
    }
}

/// Returns whether a put brings a publisher's edition. The history stores the result, so the rule is fixed.
#[must_use]
pub fn is_edition(set: &ChangeSet, before: Option<&Object>, after: &Object) -> bool {
    is_edition_by(ListIntent::of_request(set), set, before, after)
}

/// Like [`is_edition`], for a log entry whose intent the rules of its version give.
pub(crate) fn is_edition_by(
    intent: ListIntent,
    set: &ChangeSet,
    before: Option<&Object>,
    after: &Object,
) -> bool {
    let Ok(after) = after.list() else { return false };
    let is_declared = after.managed_by == Some(Maintainer::Publisher);
    if set.restores.is_some() || (after.managed_by.is_some() && !is_declared) {
        return false;
    }
    if intent.is_import() {
        return true;
    }

    let Some(Ok(before)) = before.map(Object::list) else { return false };
    let is_newer = after.published > before.published;
    if is_declared || after.is_imported() {
        // A publisher can issue two editions on one day.
        is_newer || after.entries != before.entries
    } else {
        is_newer && before.published.is_some()
    }
}

/// Returns whether a change of a list is no change of configuration.
#[must_use]
pub fn is_fact(catalogue: &Catalogue, entry: &HistoryEntry) -> bool {
    if entry.object.kind != ObjectKind::List {
        return false;
    }

    let list = catalogue.get(&entry.object).and_then(|object| object.list().ok());
    let maintainer = list.and_then(|list| list.managed_by);
    let is_of_folder = maintainer == Some(Maintainer::Folder);
    // Before version 13, the history did not mark editions.
    let is_imported = !is_of_folder && ListIntent::of_history(&entry.head).is_import();
    let is_patch = entry.patch.is_some() && !entry.is_import();
    // A plan has kept the whole list, or a patch has changed only its rows.
    let versions = entry.before.as_ref().zip(entry.after.as_ref());
    let is_kept = versions.is_some_and(|(before, after)| before.hash == after.hash);

    entry.is_edition() || is_imported || is_patch || is_kept
}

/// Returns whether [`keep_facts`] may alter a change.
pub(crate) fn needs_plan(catalogue: &Catalogue, set: &ChangeSet, change: &Change) -> bool {
    copied_rows::may_copy_rows(catalogue, change) || may_replace_facts(catalogue, set, change)
}

/// Returns whether a change can be the `apply` of a file over a list with facts.
fn may_replace_facts(catalogue: &Catalogue, set: &ChangeSet, change: &Change) -> bool {
    let intent = ListIntent::of_request(set);
    let can_have_facts = |object: &Object| {
        object.list().is_ok_and(|list| list.published.is_some() || list.managed_by.is_some())
    };
    change.kind == ObjectKind::List
        && change.op == Op::Put
        && change.expected_revision.is_some()
        && !intent.is_import()
        && !intent.asks_for_older
        && catalogue.find(change.kind, &change.name).is_some_and(can_have_facts)
}

/// Puts the present facts into each file that names no maintainer or is a stale clone's, because a refusal
/// would stop its deployment. `latest` has the history, which `base` lacks in a retry.
pub fn keep_facts(base: &Catalogue, latest: &Catalogue, set: &mut ChangeSet) -> Vec<PlanNote> {
    let mut notes = Vec::new();
    for position in 0..set.changes.len() {
        let change = &mut set.changes[position];
        if copied_rows::may_copy_rows(base, change)
            && let Some(own) = copied_rows::without_rows(base, change)
        {
            change.body = serde_json::to_vec(&own).ok();
        }

        let change = &set.changes[position];
        if may_replace_facts(base, set, change)
            && let Some(stored) = base.find(change.kind, &change.name)
            && let Some(kept) = keep_in_file(latest, stored, change)
        {
            let what = format!("{}: {}", kept.describe_facts(), kept.describe_maintenance());
            notes.push(PlanNote::kept(&stored.id, &what));
            set.changes[position].body = serde_json::to_vec(&kept).ok();
        }
    }
    notes
}

fn keep_in_file(latest: &Catalogue, stored: &Object, change: &Change) -> Option<ListDefinition> {
    let wanted = ListDefinition::from_text(change.body.as_deref()?).ok()?;
    let present = stored.list().ok()?;
    if let Some(maintainer) = wanted.managed_by {
        let is_stale =
            maintainer == Maintainer::Publisher && order::is_replaced(latest, stored, &wanted);
        return is_stale.then(|| wanted.with_edition_of(&present));
    }

    wanted.keep_facts(&present).or_else(|| {
        let is_older = order::is_replaced(latest, stored, &wanted)
            || is_outdated(latest, stored, &wanted, None);
        is_older.then(|| wanted.with_edition_of(&present))
    })
}

/// Returns whether a list has a publisher or reviewers, and any entries.
#[must_use]
pub fn has_facts(catalogue: &Catalogue, stored: &Object) -> bool {
    let Ok(list) = stored.list() else { return false };
    list.has_facts()
        || (list.outside_maintainer().is_some() && catalogue.has_active_rows(&stored.id))
}

/// Checks that the promotion of a rollout's change would leave the facts of a list alone.
pub(crate) fn check_challenger(catalogue: &Catalogue, change: &Change) -> Result<(), Fault> {
    if change.kind != ObjectKind::List {
        return Ok(());
    }
    let wanted = change.body.as_deref().and_then(|text| ListDefinition::from_text(text).ok());
    let Some(stored) = catalogue.find(change.kind, &change.name) else { return Ok(()) };
    let Ok(present) = stored.list() else { return Ok(()) };
    let has_facts = has_facts(catalogue, stored);
    let alters_facts = wanted.map_or(has_facts, |wanted| {
        let kept = wanted.keep_facts(&present).or_else(|| keep_in_file(catalogue, stored, change));
        kept.map_or(has_facts, |kept| kept != wanted)
    });
    if !alters_facts {
        return Ok(());
    }

    let message = format!(
        "the list {} keeps {}: take it out of the rollout",
        change.name,
        present.describe_facts()
    );
    Err(Fault::new(Code::RolloutInvalid, "changes", message))
}
