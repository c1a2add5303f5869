//! The search for sensitive values that stored lists still have in clear.
//!
//! An earlier release or a rollback stored them, or a rule has only now begun to compare their list with a
//! sensitive field.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_compiler::{CatalogueObjects, ListReaders};
use verdict_config::ObjectKind;
use verdict_config::definition::{ListDefinition, ListEntry, ListKey, ListPatch, ListRows};
use verdict_consensus::{Catalogue, Change, ContentHash, Object};

use super::ListSecrets;

/// The most rows of one patch.
const ROWS_MAX: usize = 5_000;

/// The readers of a list, and the parts of it that have no clear value.
struct Examined {
    readers: ListReaders,
    value: Option<ContentHash>,
    rows: ListRows,
}

/// A search that remembers what it has seen, so that a block costs it no pass over the list.
#[derive(Default)]
pub struct ClearValueScan {
    /// The hashes of the flows and rule sets for which `lists` holds.
    readers: Vec<ContentHash>,
    lists: BTreeMap<String, Examined>,
}

impl ClearValueScan {
    /// Returns the next change of each list with clear values. Blocking.
    pub fn find_changes(&mut self, unit_key: [u8; 16], catalogue: &Catalogue) -> Vec<Change> {
        let readers = catalogue.objects().filter(|object| ListReaders::can_read(object.id.kind));
        let readers: Vec<ContentHash> = readers.map(|object| object.hash).collect();
        let has_same_readers = readers == self.readers;
        self.readers = readers;

        let objects = CatalogueObjects::from(catalogue);
        let mut earlier = std::mem::take(&mut self.lists);
        let mut changes = Vec::new();
        for object in catalogue.of_kind(ObjectKind::List) {
            let name = object.id.name.as_str();
            let mut examined = match earlier.remove(name) {
                Some(known) if has_same_readers => known,
                known => {
                    let readers = ListReaders::find(name, &objects);
                    let same = known.filter(|known| known.readers == readers);
                    same.unwrap_or_else(|| Examined {
                        readers,
                        value: None,
                        rows: ListRows::default(),
                    })
                }
            };
            if examined.readers.may_hide() {
                changes.extend(examined.find_change(unit_key, object, catalogue.rows_of(name)));
            }
            self.lists.insert(name.to_owned(), examined);
        }
        changes
    }
}

impl Examined {
    fn find_change(
        &mut self,
        unit_key: [u8; 16],
        object: &Object,
        rows: ListRows,
    ) -> Option<Change> {
        let name = object.id.name.as_str();
        let list: Arc<ListDefinition> = object.list().ok()?;
        let secrets = ListSecrets::new(Some(unit_key), name, &self.readers, &list);
        if !secrets.is_hashed {
            return None;
        }

        // The value goes first, because a put of a new hash would end the removal that hides it.
        if self.value != Some(object.hash) {
            if self.readers.may_hide_in(&object.body)
                && let Ok(Some(body)) = secrets.hash_list(&list, &mut String::new())
            {
                return Some(Change::put(ObjectKind::List, name, body).expecting(object.revision));
            }
            self.value = Some(object.hash);
        }

        let patch = secrets.hash_rows(&list, &rows, &self.rows);
        if patch.hash_rows.is_empty() {
            self.rows = rows;
            return None;
        }
        Some(Change::patch(name, serde_json::to_vec(&patch).ok()?))
    }
}

impl ListSecrets<'_> {
    /// Returns the patch that hashes the rows which have changed since an earlier version.
    fn hash_rows(&self, list: &ListDefinition, rows: &ListRows, earlier: &ListRows) -> ListPatch {
        let is_sample = self.find_samples();
        let mut patch = ListPatch::default();
        for row in rows.changed_since(earlier).into_iter().filter_map(|changed| changed.after) {
            // The removal of a sample must keep the text of the entry that it hides.
            if ListKey::is_secret_hash(&row.value) || (row.hides && is_sample(&row.value)) {
                continue;
            }
            let mut hashes = self.replace(&row.value).unwrap_or_default();
            let Some(first) = hashes.pop() else { continue };
            patch.hash_rows.push((row.id, first));

            // A value with several normal forms needs a row for each.
            for value in hashes.into_iter().filter(|_| row.removed.is_none()) {
                if !row.hides {
                    let mut entry = ListEntry { value, ..row.to_signed_entry() };
                    entry
                        .comment
                        .iter_mut()
                        .for_each(|text| ListEntry::hide_value(text, &row.value));
                    patch.add.push(entry);
                } else if !rows.hides(&value)
                    && !list.entries.with_values(&[value.as_str()].into()).is_empty()
                {
                    patch.remove.push(value);
                }
            }
            if patch.hash_rows.len() == ROWS_MAX {
                break;
            }
        }
        patch
    }
}
