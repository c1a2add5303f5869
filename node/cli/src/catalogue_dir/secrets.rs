//! The lists of a folder whose values a cluster stores as hashes.
//!
//! A file may have them in clear. Only a node can hash them, and the folder is then compared in that form.

use serde_json::Value as Json;
use verdict_compiler::{CatalogueObjects, ListReaders};
use verdict_config::catalogue::CatalogueText;
use verdict_config::definition::ListKey;
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::Change;

/// Returns the puts of the lists with values to hash, and those of the folder's flows and rule sets.
/// Without such a list, it returns none. `stored` has the cluster's flows and rule sets.
#[must_use]
pub fn find_clear_lists(folder: &CatalogueText, stored: &CatalogueObjects) -> Vec<Change> {
    let put =
        |(id, body): (&ObjectId, &Json)| Change::put(id.kind, id.name.as_str(), body.to_string());
    let files = folder.objects.iter().map(|(id, file)| (id, &file.body));
    let of_readers = files.clone().filter(|(id, _)| ListReaders::can_read(id.kind));
    let mut changes: Vec<Change> = of_readers.map(put).collect();
    let objects = stored.changed(&changes);

    let is_clear = |entry: &Json| !entry["value"].as_str().is_some_and(ListKey::is_secret_hash);
    let lists = files.filter(|(id, body)| {
        id.kind == ObjectKind::List
            && body["managed_by"] != "publisher"
            && body["entries"].as_array().is_some_and(|entries| entries.iter().any(is_clear))
            && ListReaders::find(id.name.as_str(), &objects).has_secrets()
    });
    let lists: Vec<Change> = lists.map(put).collect();
    if lists.is_empty() {
        return lists;
    }
    changes.extend(lists);
    changes
}

/// Replaces the value that a folder has for a list.
pub fn replace_list(folder: &mut CatalogueText, name: &str, body: Json) {
    let kind = ObjectKind::List;
    let id = ObjectName::new(kind, name).map(|name| ObjectId { kind, name });
    if let Some(file) = id.ok().and_then(|id| folder.objects.get_mut(&id)) {
        file.body = body;
    }
}
