//! The changes by people that a folder's own edits take back.
//!
//! An old checkout removes a rule that an export has brought, or a commit brings back what on-call has
//! rolled back. To a merge both are edits of the folder. The first shows in the commit's diff, so it
//! applies. The second does not, so it is a conflict.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use verdict_api::{HistoryEntry, ObjectVersion};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};
use verdict_consensus::Change;

use super::authors::{
    self, History, LaterChange, WalkEnd, is_by_folder, places_of, undo, walk_history,
};
use super::later_changes::{Comparison, Reconciled};
use crate::client::HttpClient;
use crate::merge::{Edit, FolderSide, Strategy, base_of, wanted_value};

/// Returns what a folder's changes take back, apart from the places that are named already.
pub(super) fn find(
    client: &HttpClient,
    comparison: &Comparison<'_>,
    reconciled: &Reconciled,
) -> Vec<LaterChange> {
    let changes = reconciled.changes.iter();
    changes.flat_map(|change| examine(client, comparison, change, reconciled)).collect()
}

/// Returns a conflict for each rollback of rules or of a flag that a merge would undo.
pub(super) fn find_undone_rollbacks(
    comparison: &Comparison<'_>,
    reversed: &[LaterChange],
) -> Faults {
    if comparison.strategy != Strategy::Merge {
        return Faults::new();
    }

    let to_conflict = |change: &LaterChange| {
        let is_guarded = |id: &&ObjectId| matches!(id.kind, ObjectKind::RuleSet | ObjectKind::Flag);
        let id = comparison
            .present
            .keys()
            .filter(is_guarded)
            .find(|id| id.to_string() == change.object)?;

        let message = format!(
            "{}. That change is a rollback: follow it in the file, or add --prefer-folder",
            change.describe_as("the folder would take back")
        );
        Some(comparison.folder.locate(id, Fault::new(Code::ChangeConflict, "", message)))
    };
    let rollbacks = reversed.iter().filter(|change| change.is_rollback && change.is_undone);
    rollbacks.filter_map(to_conflict).collect()
}

/// The parts of the cluster's object that a change replaces.
pub(super) struct Replaced {
    /// The new value, and its base.
    value: Option<Json>,
    base: Json,
    pub edits: Vec<Edit>,
}

pub(super) fn list_replaced(
    comparison: &Comparison<'_>,
    id: &ObjectId,
    change: &Change,
) -> Replaced {
    // With the new value as the base, every part that will change is an edit of the cluster.
    let present = comparison.present.get(id).map(|object| &object.body);
    let value = wanted_value(id, change, present);
    let base = value.as_ref().map(|value| base_of(id, value)).unwrap_or_default();

    let side = FolderSide { id, base: Some(&base), value: value.as_ref() };
    let edits = side.merge_with(present, |id| comparison.stored(id)).edits;
    Replaced { value, base, edits }
}

fn examine(
    client: &HttpClient,
    comparison: &Comparison<'_>,
    change: &Change,
    reconciled: &Reconciled,
) -> Vec<LaterChange> {
    let Ok(id) = change.object() else { return Vec::new() };
    let is_own_work = reconciled.own_work.contains(&id);
    let is_doubtful = is_own_work || comparison.bases.is_borrowed || comparison.bases.lacks_export;

    // Values are slow to compare, and only folders write most objects. A flag has its experiment too.
    if !is_doubtful
        && id.kind != ObjectKind::Flag
        && walk_history(client, &id, false, &mut is_by_folder) == WalkEnd::Complete
    {
        return Vec::new();
    }

    let Replaced { value, base, mut edits } = list_replaced(comparison, &id, change);
    let side = FolderSide { id: &id, base: Some(&base), value: value.as_ref() };

    let object = id.to_string();
    drop_named(&mut edits, reconciled.later.iter().filter(|change| change.object == object));

    let of_experiment =
        edits.iter().find_map(|edit| authors::find_in_experiment(client, &id, edit));
    drop_named(&mut edits, of_experiment.iter());
    let mut found = search(client, side, &edits, comparison.bases.lacks_export);
    found.extend(of_experiment.filter(|change| is_doubtful || !change.is_by_folder));

    // The files may not descend from the base, so any replaced part can be somebody else's.
    drop_named(&mut edits, found.iter());
    edits.retain(|edit| edit.theirs.is_some());
    if is_doubtful && !edits.is_empty() {
        let mut replaced = authors::find(client, FolderSide { base: None, ..side }, &edits);
        // Such a rollback has only brought the caller's value back, and the folder does not undo it.
        replaced.retain(|change| !(is_own_work && change.is_rollback));
        found.extend(replaced);
    }
    found
}

fn drop_named<'a>(edits: &mut Vec<Edit>, named: impl Iterator<Item = &'a LaterChange>) {
    let places = named.flat_map(|change| &change.places);
    let places: BTreeSet<&str> = places.map(String::as_str).collect();
    edits.retain(|edit| !places.contains(edit.label()));
}

/// Returns people's changes of the parts that the folder removes, or returns to an earlier value.
fn search(
    client: &dyn History,
    side: FolderSide<'_>,
    edits: &[Edit],
    is_old_checkout: bool,
) -> Vec<LaterChange> {
    if edits.is_empty() {
        return Vec::new();
    }
    let undoing = edits.iter().filter(|edit| is_old_checkout || edit.ours.is_none());
    let mut reversed: BTreeSet<String> = undoing.map(|edit| edit.label().to_owned()).collect();
    let mut open = places_of(edits);
    let mut found: Vec<LaterChange> = Vec::new();
    let mut certain = true;

    let end = walk_history(client, side.id, true, &mut |entry| {
        let touched = undo(entry, side, &mut open);
        certain &= touched.is_some();
        let is_sure = certain || (touched.is_some() && entry.patch.is_some());
        let mut places = touched.unwrap_or_else(|| open.keys().cloned().collect());

        for edit in edits.iter().filter(|edit| is_renamed_return(edit, entry)) {
            places.extend(open.remove_entry(edit.label()).map(|(place, _)| place));
        }

        // A place that is no longer open had the folder's value before this change.
        if entry.before.is_some() {
            reversed.extend(places.iter().filter(|place| !open.contains_key(*place)).cloned());
        }
        if !is_by_folder(entry) && (is_sure || !found.iter().any(|change| change.suspects(entry))) {
            let is_undone = is_sure && places.iter().any(|place| !open.contains_key(place));
            let mut change = LaterChange::new(side.id, entry, places, is_sure);
            change.is_undone = is_undone;
            found.push(change);
        }
        !open.is_empty()
    });

    // A search without a result must not look as if nobody's change were replaced.
    if end == WalkEnd::Failed {
        reversed.extend(open.keys().cloned());
    }
    let existing = open.into_iter().filter(|(_, value)| end == WalkEnd::Failed || value.is_some());
    found.push(LaterChange::without_author(side.id, existing.map(|(place, _)| place).collect()));

    for change in &mut found {
        change.places.retain(|place| reversed.contains(place));
    }
    found.retain(|change| !change.places.is_empty());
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
