//! The lists of a folder whose values a cluster stores as hashes.
//!
//! A file may have them in clear. Only a node can hash them, and the folder is then compared in that form.

use std::borrow::Cow;
use std::collections::BTreeMap;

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

    let lists = files.filter(|(id, body)| {
        id.kind == ObjectKind::List
            && body["managed_by"] != "publisher"
            && has_value_to_hash(body, &ListReaders::find(id.name.as_str(), &objects))
    });
    let lists: Vec<Change> = lists.map(put).collect();
    if lists.is_empty() {
        return lists;
    }
    changes.extend(lists);
    changes
}

fn has_value_to_hash(list: &Json, readers: &ListReaders) -> bool {
    let entries = list["entries"].as_array().into_iter().flatten();
    entries.map(|entry| &entry["value"]).any(|value| match value.as_str() {
        Some(text) => readers.hides(text) && !ListKey::is_secret_hash(text),
        None => readers.hides(&value.to_string()),
    })
}

/// The values that a folder's files have in clear, by their hashes. The files may be their only copy.
#[derive(Default)]
pub struct ClearValues(BTreeMap<ObjectId, BTreeMap<String, Json>>);

impl ClearValues {
    /// Gives a folder the hashed form of a list, and remembers the values of its file.
    pub fn replace_list(
        &mut self,
        folder: &mut CatalogueText,
        name: &str,
        hashed: Json,
    ) -> Option<()> {
        let kind = ObjectKind::List;
        let id = ObjectId { kind, name: ObjectName::new(kind, name).ok()? };
        let file = folder.objects.get_mut(&id)?;
        let clear = std::mem::replace(&mut file.body, hashed);

        // A value with several normal forms has several hashes, and then the positions differ.
        let hashed = file.body["entries"].as_array()?;
        let clear = clear["entries"].as_array().filter(|clear| clear.len() == hashed.len())?;
        let pairs = hashed.iter().zip(clear).filter_map(|(hashed, clear)| {
            Some((hashed["value"].as_str()?.to_owned(), clear["value"].clone()))
        });
        self.0.insert(id, pairs.collect());
        Some(())
    }

    /// Returns a catalogue's objects for writing to the folder. A list whose file must change keeps the
    /// clear values that the file has.
    #[must_use]
    pub fn restore<'a>(
        &self,
        folder: &CatalogueText,
        objects: &'a BTreeMap<ObjectId, Json>,
    ) -> Cow<'a, BTreeMap<ObjectId, Json>> {
        let mut restored = Cow::Borrowed(objects);
        for (id, values) in &self.0 {
            let Some((file, stored)) = folder.objects.get(id).zip(objects.get(id)) else {
                continue;
            };
            if file.body["entries"] == stored["entries"] {
                continue;
            }

            let entries =
                restored.to_mut().get_mut(id).and_then(|list| list["entries"].as_array_mut());
            for entry in entries.into_iter().flatten() {
                if let Some(clear) = entry["value"].as_str().and_then(|hash| values.get(hash)) {
                    entry["value"] = clear.clone();
                }
            }
        }
        restored
    }
}
