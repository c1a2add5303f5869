//! The value to which a rollback brings a list: its earlier declaration, with the present facts.

use std::sync::Arc;

use verdict_config::ObjectId;
use verdict_config::definition::{ListDefinition, Maintainer};

use super::{ListIntent, OLDER_EDITION, PlanNote};
use crate::catalogue::{Catalogue, Object};
use crate::command::Restores;
use crate::error::ChangeRejected;
use crate::migrations::list_rows::migrate_restored_list;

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

    Ok(if restored == *wanted {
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
