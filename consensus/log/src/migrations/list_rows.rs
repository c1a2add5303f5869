//! The move of people's entries from the values of lists into their rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::definition::{
    ListDefinition, ListEntry, ListPatch, ListRows, Maintainer, RowChange,
};
use verdict_config::{ObjectId, ObjectKind};

use super::entries::MIGRATION_AUTHOR;
use crate::catalogue::{Catalogue, ChangeHead, HistoryEntry};
use crate::command::Change;

/// The author of an entry whose patch the history has dropped.
const UNKNOWN_AUTHOR: &str = "unknown";

/// The change set that began each value's last period in a list, as far as the history has it.
type Additions = BTreeMap<String, Arc<ChangeHead>>;

/// Gives each list its rows at a revision, and returns the puts that take them out of its value.
pub(super) fn move_entries(catalogue: &mut Catalogue, revision: u64) -> Vec<Change> {
    let mut changes = Vec::new();
    let lists: Vec<_> = catalogue.of_kind(ObjectKind::List).cloned().collect();
    for object in lists {
        let Ok(list) = object.list() else { continue };
        let additions = find_additions(catalogue, &object.id);

        let mut rows = ListRows::default();
        for entry in list.entries.iter().filter(|entry| is_of_people(entry, &list, &additions)) {
            let change = describe_addition(&entry, additions.get(&entry.value), revision);
            rows.push(entry, Arc::new(change));
        }
        if rows.open_len() > 0 {
            catalogue.rows.insert(object.id.clone(), rows);
            let body = serde_json::to_vec(&keep_own(&list, &additions)).unwrap_or_default();
            changes.push(Change::put(ObjectKind::List, object.id.name.as_str(), body));
        }
    }
    changes
}

/// Returns the value that a list had at a revision before the migration, without people's entries.
pub(crate) fn migrate_restored_list(
    catalogue: &Catalogue,
    id: &ObjectId,
    revision: u64,
    earlier: &ListDefinition,
) -> Option<ListDefinition> {
    let mut later = catalogue.history.of_object_after(id, revision);
    let is_older = later
        .any(|entry| entry.head.author.name == MIGRATION_AUTHOR || read_patch(entry).is_some());
    is_older.then(|| keep_own(earlier, &find_additions(catalogue, id)))
}

fn read_patch(entry: &HistoryEntry) -> Option<ListPatch> {
    ListPatch::read(&entry.patch.as_ref()?.body).ok()
}

fn find_additions(catalogue: &Catalogue, id: &ObjectId) -> Additions {
    let mut additions = Additions::new();
    let mut removed = std::collections::BTreeSet::new();
    for entry in catalogue.history.of_object_after(id, 0) {
        let Some(patch) = read_patch(entry) else { continue };
        removed.extend(patch.remove);
        for added in patch.add {
            if removed.remove(&added.value) || !additions.contains_key(&added.value) {
                additions.insert(added.value, Arc::clone(&entry.head));
            }
        }
    }
    additions
}

fn is_of_people(entry: &ListEntry, list: &ListDefinition, additions: &Additions) -> bool {
    // A publisher's entries have ids, and its checksum covers them.
    let is_published = list.published.is_some() && entry.qualifiers.contains_key("id");
    entry.is_of_review()
        || ListEntry::hash_key(&entry.value).is_some()
        || (list.managed_by == Some(Maintainer::Reviewers) && entry.is_signed())
        || (additions.contains_key(&entry.value) && !is_published)
}

fn keep_own(list: &ListDefinition, additions: &Additions) -> ListDefinition {
    let own = list.entries.iter().filter(|entry| !is_of_people(entry, list, additions));
    ListDefinition { entries: own.collect(), ..list.clone() }
}

/// Without its patch, an entry counts from the beginning of time, as it did before.
fn describe_addition(
    entry: &ListEntry,
    head: Option<&Arc<ChangeHead>>,
    revision: u64,
) -> RowChange {
    let reviewer = entry.case().map(|(_, reviewer)| reviewer);
    let signed = entry.qualifiers.get("author").map(String::as_str).or(reviewer);
    let author = signed.or(head.map(|head| head.author.name.as_str())).unwrap_or(UNKNOWN_AUTHOR);

    let at = head.map(|head| head.at).unwrap_or_default();
    RowChange::new(revision, at, author, head.map_or("", |head| head.why.as_str()))
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, ChangeSet, Command, Propose};
    use crate::migrations::entries::CLUSTER_VERSION;
    use crate::migrations::state::raise;
    use crate::validate::NoValidation;

    fn commit(catalogue: &Catalogue, change: Change) -> Catalogue {
        let change_set = ChangeSet::new(catalogue.revision().to_string(), "stolen", vec![change]);
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
        crate::apply(catalogue, &Command::Propose(propose), 1, &NoValidation).unwrap().catalogue
    }

    #[test]
    fn patched_entries_become_rows_and_no_rollback_puts_them_back() {
        let file = r#"{"entries":[{"value":"own"}]}"#;
        let older = Catalogue::default().at_version(13);
        let older = commit(&older, Change::put(ObjectKind::List, "l", file));
        let mut catalogue = commit(&older, Change::patch("l", r#"{"add":[{"value":"thief"}]}"#));
        raise(&mut catalogue, CLUSTER_VERSION, 7);

        assert_eq!(*catalogue.find(ObjectKind::List, "l").unwrap().body, *file.as_bytes());
        let rows = catalogue.rows_of("l");
        let row = rows.get(1).unwrap();
        assert_eq!(row.value, "thief");
        assert_eq!(*row.added, RowChange::new(3, TimestampMs(1_000), "ann", "stolen"));

        let freed = commit(&catalogue, Change::patch("l", r#"{"remove":["thief"]}"#));
        let refused = crate::plan_rollback(&freed, "back", "w", 2, &[]).unwrap_err();
        assert!(format!("{refused:?}").contains("nothing to roll back"), "{refused:?}");
    }
}
