//! The value to which a rollback brings a list: its earlier declaration, with the present facts.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::ObjectId;
use verdict_config::definition::{ListDefinition, ListEntry, ListPatch, Maintainer};

use super::{ListIntent, OLDER_EDITION, PlanNote};
use crate::catalogue::{Catalogue, Object};
use crate::command::Restores;
use crate::error::ChangeRejected;

/// Returns the list after a rollback, or `None` if there is none then.
pub(crate) fn restore_list(
    catalogue: &Catalogue,
    id: &ObjectId,
    restores: &Restores,
    notes: &mut Vec<PlanNote>,
) -> Result<Option<Arc<Object>>, ChangeRejected> {
    let revision = restores.to_revision;
    let is_named = restores.objects.contains(id);
    let stored = catalogue.get(id).cloned();
    let earlier = match catalogue.object_at(id, revision) {
        Err(_) if !is_named => {
            notes.push(PlanNote::kept(id, "its value, because the history lacks the earlier one"));
            return Ok(stored);
        }
        found => found?,
    };

    // A deleted list comes back with the facts that it had at its end.
    let newest = stored.or_else(|| earlier.as_ref().and(last_version(catalogue, id, revision)));
    let Some(Ok(present)) = newest.as_deref().map(Object::list) else { return Ok(earlier) };
    let wanted = earlier.as_ref().and_then(|object| object.list().ok()).unwrap_or_default();

    let has_editions = match present.managed_by {
        Some(maintainer) => maintainer == Maintainer::Publisher,
        None => {
            // Before version 13, the history did not mark editions.
            let mut later = catalogue.history.of_object_after(id, revision);
            wanted.is_older_than(&present)
                || later.any(|entry| {
                    entry.is_edition() || ListIntent::of_history(&entry.head).is_import()
                })
        }
    };
    if has_editions && is_named && !has_same_edition(&wanted, &present) {
        let message = format!(
            "the list {} loses {}, so parties that were listed since then pass until the next import",
            id.name,
            present.describe_facts()
        );
        notes.push(PlanNote { object: id.clone(), kind: OLDER_EDITION, message });
    }

    let cleared = if is_named { None } else { without_cleared(catalogue, id, revision, &wanted) };
    let (restored, what) =
        combine(cleared.as_ref().unwrap_or(&wanted), &present, has_editions && !is_named);
    if earlier.is_none() && restored.entries.is_empty() {
        return Ok(None);
    }
    if !has_same_edition(&restored, &wanted) {
        notes.push(PlanNote::kept(id, &what));
    } else if restored.managed_by != wanted.managed_by {
        notes.push(PlanNote::kept(id, "its `managed_by`"));
    }

    Ok(if restored == *wanted {
        earlier
    } else if earlier.is_none() || restored == *present {
        newest
    } else {
        let body = serde_json::to_vec(&restored).unwrap_or_default();
        Some(Arc::new(Object::new(id.clone(), body.into(), revision)))
    })
}

/// Returns the earlier list with the present facts, and the words for these.
fn combine(
    earlier: &ListDefinition,
    present: &ListDefinition,
    keeps_edition: bool,
) -> (ListDefinition, String) {
    // Without its maintainer, the list would lose its entries to the next rollback.
    let managed_by = present.outside_maintainer().or(earlier.managed_by);
    let wanted = ListDefinition { managed_by, ..earlier.clone() };

    if keeps_edition {
        (wanted.with_edition_of(present), present.describe_facts())
    } else if present.managed_by == Some(Maintainer::Reviewers) {
        (ListDefinition { entries: present.entries.clone(), ..wanted }, present.describe_facts())
    } else {
        (wanted.with_cases_of(present), "the present entries from resolved cases".to_owned())
    }
}

/// Returns an earlier list without the entries of cases that a patch has removed since, if there are any.
fn without_cleared(
    catalogue: &Catalogue,
    id: &ObjectId,
    revision: u64,
    earlier: &ListDefinition,
) -> Option<ListDefinition> {
    let later = catalogue.history.of_object_after(id, revision);
    let patches = later.filter_map(|entry| ListPatch::read(&entry.patch.as_ref()?.body).ok());
    let removed: BTreeSet<String> = patches.flat_map(|patch| patch.remove).collect();

    let is_cleared = |entry: &ListEntry| entry.is_of_review() && removed.contains(&entry.value);
    earlier.entries_of_cases().find(is_cleared)?;
    let entries = earlier.entries.iter().filter(|entry| !is_cleared(entry)).collect();
    Some(ListDefinition { entries, ..earlier.clone() })
}

fn has_same_edition(one: &ListDefinition, other: &ListDefinition) -> bool {
    one.compare_edition(other).is_eq() && one.entries == other.entries
}

/// Returns the value that a list had when a change after a revision deleted it.
fn last_version(catalogue: &Catalogue, id: &ObjectId, revision: u64) -> Option<Arc<Object>> {
    let deletion = catalogue.history.of_object_after(id, revision).last()?;
    Some(Arc::new(Object::new(id.clone(), catalogue.value_before(deletion)?, revision)))
}
