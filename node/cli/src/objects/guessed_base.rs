//! The limits of a merge whose base is a guess.
//!
//! A folder that the cluster does not know starts from the base of a similar folder, or from the last
//! saves in a watched one. Its files may not descend from these, so a part that they lack can be a
//! colleague's work.

use verdict_config::catalogue::FOLDER_FILE;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};
use verdict_consensus::Change;

use super::authors::LaterChange;
use super::later_changes::Comparison;
use super::reversals::list_replaced;

/// Returns a conflict for each change that is right only if the guess is right.
pub(super) fn find_conflicts(
    comparison: &Comparison<'_>,
    changes: &[Change],
    reversed: &[LaterChange],
) -> Faults {
    let Some(caller) = &comparison.guessing_for else { return Faults::new() };

    let mut conflicts = Faults::new();
    for change in changes {
        let Ok(id) = change.object() else { continue };
        let is_model = matches!(id.kind, ObjectKind::Model | ObjectKind::Alias);
        if is_model && comparison.force_models {
            continue;
        }

        let object = id.to_string();
        let of_colleague =
            reversed.iter().find(|later| later.object == object && later.is_by_other(caller));
        let effect = match of_colleague {
            Some(later) => Some(later.describe_as("the folder would replace")),
            None => describe_removal(comparison, &id, change),
        };
        conflicts.extend(effect.map(|effect| conflict(comparison, &id, &effect)));
    }
    conflicts
}

/// Names a part of an object that a change removes, if there is one.
fn describe_removal(comparison: &Comparison<'_>, id: &ObjectId, change: &Change) -> Option<String> {
    // The fields of a model follow from its files.
    if id.kind == ObjectKind::Model {
        return None;
    }

    let replaced = list_replaced(comparison, id, change).edits;
    let removed = replaced.iter().find(|edit| edit.ours.is_none() && edit.theirs.is_some())?;
    Some(format!("{id}: the folder would remove {}", removed.label()))
}

fn conflict(comparison: &Comparison<'_>, id: &ObjectId, effect: &str) -> Fault {
    let message = format!(
        "{effect}. The cluster has no record that this folder applied the object: write the \
         cluster's side into the file, or add --prefer-folder. With a `name` in {FOLDER_FILE}, the \
         cluster recognises every clone"
    );
    comparison.folder.locate(id, Fault::new(Code::ChangeConflict, "", message))
}
