//! The warnings of `admin` commands that write over other people's work.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_api::ChangeResponse;
use verdict_config::{ObjectId, ObjectKind, ObjectName};

use super::authors::{LaterChange, walk_history};
use super::reversals;
use crate::client::Client;
use crate::output::Output;

/// Names each change that the publication of a value replaces.
pub fn warn_of_replaced(
    client: &mut dyn Client,
    id: &ObjectId,
    value: &Json,
    present: &Json,
    output: &Output,
) {
    let history = RefCell::new(client);
    for change in reversals::find_replaced(&history, id, value, present) {
        output.warn(change.describe_as("publishing replaces"));
    }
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
