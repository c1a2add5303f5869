//! The finding for a change of flows or rules after which the stored hashes of a list stop matching.
//!
//! The cluster lacks their values, so it cannot hash them again in another form.

use std::collections::BTreeSet;

use verdict_compiler::{CatalogueObjects, ComparedField, ListReaders, ObjectFinding};
use verdict_config::definition::ListEntry;
use verdict_config::{ObjectId, ObjectKind, TimestampMs};

/// Returns a finding for each list that keeps hashes which its new readers cannot match.
pub(crate) fn find_unmatched_hashes(
    before: &CatalogueObjects,
    after: &CatalogueObjects,
    now: TimestampMs,
) -> Vec<ObjectFinding> {
    let examine = |id: &ObjectId| {
        if !has_hashes(before, id) {
            return None;
        }
        let name = id.name.as_str();
        let cause =
            describe_change(&ListReaders::find(name, before), &ListReaders::find(name, after))?;

        let old = collect_hashes(before, id, now)?;
        let count = collect_hashes(after, id, now)?.intersection(&old).count();
        let message = format!(
            "{count} entries of the list {name} are stored as hashes, and may match nothing once \
             {cause}: use a new list for that, or add their values again after the change"
        );
        (count > 0)
            .then(|| ObjectFinding::new(id.clone(), "hashes_unmatched", "entries".into(), message))
    };

    let ids = after.objects.iter().map(|(id, _)| id);
    ids.filter(|id| id.kind == ObjectKind::List).filter_map(examine).collect()
}

fn is_hash(entry: &ListEntry) -> bool {
    ListEntry::hash_key(&entry.value).is_some()
}

/// Returns whether a list has any hash. It spares most lists the search for their readers.
fn has_hashes(objects: &CatalogueObjects, id: &ObjectId) -> bool {
    let list = objects.objects.get(id).and_then(|object| object.list().ok());
    objects.rows.get(id).is_some_and(|rows| !rows.hash_keys().is_empty())
        || list.is_some_and(|list| list.entries.select("hashed", is_hash).count() > 0)
}

/// Returns the hashes that are in force at a time.
fn collect_hashes(
    objects: &CatalogueObjects,
    id: &ObjectId,
    now: TimestampMs,
) -> Option<BTreeSet<String>> {
    let list = objects.objects.get(id)?.list().ok()?;
    let rows = objects.rows.get(id).cloned().unwrap_or_default();
    let merged = rows.merged(&list, now);

    let valid = merged.entries.iter().filter(|entry| entry.expires.is_none_or(|end| now < end));
    let hashes = valid.filter(is_hash).map(|entry| entry.value).collect();
    Some(hashes)
}

/// Returns why hashes stop matching. One more compared field takes no match away.
fn describe_change(before: &ListReaders, after: &ListReaders) -> Option<String> {
    if after.needs_texts && !before.needs_texts {
        return Some("a function such as `name_match` or `keywords` reads their texts".to_owned());
    }

    for old in before.fields.iter().filter(|field| !is_compared(after, field)) {
        for new in after.fields.iter().filter(|field| !is_compared(before, field)) {
            if new.name.is_empty() {
                return Some(format!("an expression takes the place of the field {}", old.name));
            }
            if new.form != old.form {
                return Some(format!(
                    "the field {} is compared with another `normalise`",
                    new.name
                ));
            }
        }
    }
    None
}

fn is_compared(readers: &ListReaders, field: &ComparedField) -> bool {
    readers.fields.iter().any(|other| other.name == field.name && other.form == field.form)
}
