//! The work of other people that an `admin` command would write over.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_api::ChangeResponse;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind, ObjectName};

use super::authors::{LaterChange, walk_history};
use super::stale::Review;
use crate::client::Client;
use crate::output::Output;

/// A file with the value of one object.
pub struct ObjectFile {
    /// The object.
    pub id: ObjectId,
    /// The file's value.
    pub body: Json,
    /// The revision of which the file says that it is a copy.
    pub copied_revision: Option<u64>,
}

/// Returns a conflict for each published change that a file would take back.
pub fn find_lacking(
    client: &mut dyn Client,
    file: &ObjectFile,
    caller: &str,
    present: &Json,
) -> Faults {
    let mut review = Review::new(&file.id, caller, &file.body, present);
    walk_history(&RefCell::new(client), &file.id, true, &mut |entry| {
        review.visit(entry, file.copied_revision)
    });

    let to_conflict = |change: LaterChange| {
        let message = format!(
            "{}. Start again from the output of `verdict admin rules show {}`, or add --overwrite",
            change.describe_as("the file would take back"),
            file.id.name
        );
        Fault::new(Code::ChangeConflict, "", message)
    };
    review.finish().into_iter().map(to_conflict).collect()
}

/// Names, for each object of a rollback, the last undone change of each author.
pub fn name_undone(
    client: &mut dyn Client,
    rollback: ChangeResponse,
    to_revision: u64,
    output: &Output,
) {
    let (revision, applied) = match rollback {
        ChangeResponse::DryRun(effect) => (effect.revision, effect.applied),
        ChangeResponse::Applied(done) => (done.revision, done.applied),
    };

    let history = RefCell::new(client);
    for change in applied {
        if matches!(change.kind, ObjectKind::Source | ObjectKind::ChangeDraft) {
            continue;
        }
        let Ok(name) = ObjectName::new(change.kind, change.name.as_str()) else { continue };
        let id = ObjectId { kind: change.kind, name };

        let mut by_author = BTreeMap::new();
        walk_history(&history, &id, false, &mut |entry| {
            let is_later = entry.revision > to_revision;
            if is_later && entry.revision < revision && !entry.is_fact {
                let undone = LaterChange::new(&id, entry, Vec::new(), true);
                by_author.entry(entry.author.clone()).or_insert(undone);
            }
            is_later
        });

        for undone in by_author.values() {
            output.note(format!("{id}: the rollback undoes a change {}", undone.describe_author()));
        }
    }
}
