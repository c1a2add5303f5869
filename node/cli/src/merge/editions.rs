//! The editions that `import sanctions --out` writes into a folder.
//!
//! An edition is whole and replaces the one before it, so it is never merged entry by entry.

use serde_json::Value as Json;
use verdict_config::definition::{ListDefinition, Maintainer};
use verdict_config::{FromText, ObjectId, ObjectKind};

use super::matches;

/// Returns the cluster's list with a file's new edition, and with none of the file's other edits.
#[must_use]
pub fn take_edition(
    id: &ObjectId,
    base: Option<&Json>,
    file: &Json,
    present: &Json,
) -> Option<Json> {
    if id.kind != ObjectKind::List {
        return None;
    }
    // An edition that the folder has applied before is not new, even if a person has withdrawn it.
    let checksum = file.get("checksum")?;
    let applied = base.and_then(|base| base.get("checksum"));
    if *checksum == present["checksum"] || matches(applied, Some(checksum)) {
        return None;
    }

    let wanted = read_imported(file)?;
    let is_intact = *checksum == wanted.compute_checksum();
    if !is_intact || wanted.compare_edition(&read_imported(present)?).is_lt() {
        return None;
    }

    let mut value = present.clone();
    copy_edition(file, &mut value);
    Some(value)
}

fn read_imported(value: &Json) -> Option<ListDefinition> {
    let list = ListDefinition::from_text(value.to_string().as_bytes()).ok()?;
    let is_publisher = |maintainer| maintainer == Maintainer::Publisher;
    list.managed_by.map_or(list.is_imported(), is_publisher).then_some(list)
}

/// Like [`copy_facts`], but keeps the entries that people have added. These have no id.
pub(super) fn copy_edition(from: &Json, to: &mut Json) {
    let has_id = |entry: &Json| !entry["qualifiers"]["id"].is_null();
    let imported = from["entries"].as_array().into_iter().flatten().filter(|entry| has_id(entry));
    let added = to["entries"].as_array().into_iter().flatten().filter(|entry| !has_id(entry));
    let entries: Json = imported.chain(added).cloned().collect();

    copy_facts(from, to);
    if let Some(field) = to.get_mut("entries") {
        *field = entries;
    }
}

/// Makes two lists agree in what a publisher or reviewers maintain, because that is never merged.
pub(super) fn copy_facts(from: &Json, to: &mut Json) {
    let Some(fields) = to.as_object_mut() else { return };
    for field in ["entries", "published", "published_at", "checksum", "shrinks_to"] {
        match from.get(field) {
            Some(value) => fields.insert(field.to_owned(), value.clone()),
            None => fields.shift_remove(field),
        };
    }
}
