//! The merge of a saved list with the patches that its file does not have yet.

use std::collections::HashSet;

use serde_json::Value as Json;
use verdict_config::definition::ListPatch;
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::Catalogue;

/// Returns the saved list with the patches after the agreed value; `None` if there are none.
pub(super) fn keep_patches(
    id: &ObjectId,
    saved: &Json,
    agreed_hash: &str,
    catalogue: &Catalogue,
) -> Option<Json> {
    if id.kind != ObjectKind::List {
        return None;
    }
    let changes = catalogue.history_entries().filter(|entry| entry.object == *id);
    let newer = changes
        .take_while(|entry| entry.after.as_ref().is_some_and(|it| it.hash.to_hex() != agreed_hash));
    let patches: Vec<_> =
        newer.filter_map(|entry| ListPatch::read(&entry.patch.as_ref()?.body).ok()).collect();
    let added = patches.iter().flat_map(|patch| &patch.add).map(|entry| &entry.value);
    let values: HashSet<&str> =
        patches.iter().flat_map(|patch| &patch.remove).chain(added).map(String::as_str).collect();
    let is_patched =
        |entry: &&Json| entry["value"].as_str().is_some_and(|value| values.contains(value));
    let present = catalogue.get(id).filter(|_| !values.is_empty())?.json().ok()?;
    let own = saved["entries"].as_array()?.iter().filter(|entry| !is_patched(entry));
    let mut merged = saved.clone();
    merged["entries"] =
        own.chain(present["entries"].as_array()?.iter().filter(is_patched)).cloned().collect();
    Some(merged)
}
