//! The value to which a rollback brings a list: its earlier declaration, with the present facts.

use std::sync::Arc;

use verdict_config::ObjectId;
use verdict_config::definition::{ListDefinition, ListPatch, Maintainer};

use super::{ListIntent, OLDER_EDITION, PlanNote};
use crate::catalogue::{Catalogue, Object};
use crate::command::{Change, Restores};
use crate::error::ChangeRejected;
use crate::migrations::list_rows::migrate_restored_list;

/// Returns the patch that undoes what people have done to a list since a revision.
///
/// A rollback that names a list means its value. It means these entries only if the value has not changed.
pub(crate) fn restore_rows(catalogue: &Catalogue, id: &ObjectId, revision: u64) -> Option<Change> {
    let rows = catalogue.list_rows().get(id)?;
    let stored = catalogue.get(id).filter(|stored| stored.revision <= revision)?;
    if stored.list().ok()?.managed_by == Some(Maintainer::Reviewers) {
        return None;
    }

    let mut patch = ListPatch::default();
    for row in rows.iter().filter(|row| row.expires.is_none_or(|end| end > catalogue.at())) {
        match (row.is_in_revision(revision), &row.removed) {
            (false, None) => patch.remove_rows.push(row.id),
            (true, Some(_)) if !row.hides => patch.add.push(row.to_entry()),
            _ => {}
        }
    }
    let body = serde_json::to_vec(&patch).ok().filter(|_| patch.count() > 0)?;
    Some(Change::patch(id.name.as_str(), body).expecting(catalogue.last_change_of(stored)))
}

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

    let migrated = migrate_restored_list(catalogue, id, revision, &wanted);
    let own = migrated.as_ref().unwrap_or(&wanted);
    let restored = combine(own, &present, has_editions && !is_named);
    // A rollback leaves the rows alone, and they need their list.
    if earlier.is_none() && restored.entries.is_empty() && !catalogue.has_active_rows(id) {
        return Ok(None);
    }
    if !has_same_edition(&restored, own) {
        notes.push(PlanNote::kept(id, &present.describe_facts()));
    } else if catalogue.rows_of(id.name.as_str()).revision() > revision {
        notes.push(PlanNote::kept(id, "the entries that people have added or removed"));
    } else if restored.managed_by != wanted.managed_by {
        notes.push(PlanNote::kept(id, "its `managed_by`"));
    }

    Ok(if earlier.is_some() && restored == *wanted {
        earlier
    } else if earlier.is_none() || restored == *present {
        newest
    } else {
        let body = serde_json::to_vec(&restored).unwrap_or_default();
        Some(Arc::new(Object::new(id.clone(), body.into(), revision)))
    })
}

/// Returns the earlier list with the present facts.
fn combine(
    earlier: &ListDefinition,
    present: &ListDefinition,
    keeps_edition: bool,
) -> ListDefinition {
    // Without its maintainer, the list would lose its entries to the next rollback.
    let managed_by = present.outside_maintainer().or(earlier.managed_by);
    let wanted = ListDefinition { managed_by, ..earlier.clone() };

    if keeps_edition {
        wanted.with_edition_of(present)
    } else if present.managed_by == Some(Maintainer::Reviewers) {
        ListDefinition { entries: present.entries.clone(), ..wanted }
    } else {
        wanted
    }
}

fn has_same_edition(one: &ListDefinition, other: &ListDefinition) -> bool {
    one.compare_edition(other).is_eq() && one.entries == other.entries
}

/// Returns the value that a list had when a change after a revision deleted it.
fn last_version(catalogue: &Catalogue, id: &ObjectId, revision: u64) -> Option<Arc<Object>> {
    let deletion = catalogue.history.of_object_after(id, revision).last()?;
    Some(Arc::new(Object::new(id.clone(), catalogue.value_before(deletion)?, revision)))
}
