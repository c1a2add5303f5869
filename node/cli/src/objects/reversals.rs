//! The changes by people that a folder's own edits take back.
//!
//! An old checkout removes a rule that an export has brought, or a commit brings back what on-call has
//! rolled back. To a merge both are edits of the folder, so they apply, and the command names the author.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_api::{HistoryEntry, ObjectVersion};
use verdict_config::ObjectId;
use verdict_consensus::Change;

use super::APPLY_PREFIX;
use super::authors::{LaterChange, places_of, undo, walk_history};
use crate::catalogue_dir::PresentObject;
use crate::client::HttpClient;
use crate::merge::{Edit, FolderSide, WATCHED_REASON, base_of};

/// The most objects that are searched, the bytes of each, and its newest changes. Every `apply` pays for it.
const OBJECTS_MAX: usize = 100;
const BYTES_MAX: usize = 256 << 10;
const ENTRIES_MAX: usize = 28;

/// Returns what some changes take back, apart from the places that are `named` already.
pub(super) fn find(
    client: &mut HttpClient,
    present: &BTreeMap<ObjectId, PresentObject>,
    changes: &[Change],
    named: &[LaterChange],
) -> Vec<LaterChange> {
    let is_small = |change: &&Change| change.body.as_ref().map_or(0, Vec::len) <= BYTES_MAX;
    let mut found = Vec::new();
    for change in changes.iter().filter(is_small).take(OBJECTS_MAX) {
        let Ok(id) = change.object() else { continue };
        let value: Option<Json> =
            change.body.as_deref().and_then(|body| serde_json::from_slice(body).ok());

        // With the new value as the base, every part that will change is an edit of the cluster.
        let base = value.as_ref().map(|value| base_of(&id, value));
        let side = FolderSide { id: &id, base: base.as_ref(), value: value.as_ref() };
        let mut edits = side.merge(present.get(&id).map(|object| &object.body)).edits;

        let object = id.to_string();
        let of_object = named.iter().filter(|change| change.object == object);
        let known: BTreeSet<&str> =
            of_object.flat_map(|change| &change.places).map(String::as_str).collect();
        edits.retain(|edit| !known.contains(edit.label()));
        if !edits.is_empty() {
            found.extend(search(client, side, &edits));
        }
    }
    found
}

fn search(client: &mut HttpClient, side: FolderSide<'_>, edits: &[Edit]) -> Vec<LaterChange> {
    let removed: BTreeSet<&str> =
        edits.iter().filter(|edit| edit.ours.is_none()).map(Edit::label).collect();
    let mut open = places_of(edits);
    let mut found = Vec::new();
    let mut visited = 0;

    walk_history(client, side.id, &mut |entry| {
        let Some(mut places) = undo(entry, side, &mut open) else { return false };

        // A place that is no longer open had the folder's value before this change.
        places.retain(|place| {
            removed.contains(place.as_str())
                || (open.remove(place).is_none() && entry.before.is_some())
        });
        for edit in edits.iter().filter(|edit| is_renamed_return(edit, entry)) {
            places.extend(open.remove_entry(edit.label()).map(|(place, _)| place));
        }

        let is_by_folder =
            entry.request_id.starts_with(APPLY_PREFIX) || entry.why == WATCHED_REASON;
        if !places.is_empty() && !is_by_folder {
            found.push(LaterChange::new(side.id, entry, places, true));
        }
        visited += 1;
        !open.is_empty() && visited < ENTRIES_MAX
    });
    found
}

/// Returns whether a new rule has the condition of a rule that a change has removed.
fn is_renamed_return(edit: &Edit, entry: &HistoryEntry) -> bool {
    let Some(condition) = edit.ours.as_ref().and_then(|rule| rule.get("when")) else {
        return false;
    };
    let has_condition = |version: &ObjectVersion| {
        version.body["rules"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|rule| rule["when"] == *condition)
    };
    edit.theirs.is_none()
        && entry.before.as_ref().is_some_and(has_condition)
        && !entry.after.as_ref().is_some_and(has_condition)
}
