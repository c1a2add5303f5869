//! The work of other people that an `admin` command would write over.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_api::{ChangeResponse, Object};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind, ObjectName};

use super::authors::{LaterChange, walk_history};
use super::stale::Review;
use crate::client::Client;
use crate::merge::{FolderSide, base_of};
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

impl ObjectFile {
    /// Returns the value to publish over the present one. If the revision from which the file began
    /// is known, the value keeps what other people have changed since.
    ///
    /// # Errors
    /// The published changes that the file would take back.
    pub fn reconcile(
        &self,
        client: &mut dyn Client,
        caller: &str,
        present: &Json,
        base_revision: Option<u64>,
        output: &Output,
    ) -> Result<Json, Faults> {
        let lacking = self.find_lacking(client, caller, &self.body, present);
        if lacking.is_empty() {
            return Ok(self.body.clone());
        }

        // The caller may want to take back a change of their own, which a merge would keep.
        let is_by_others = lacking.iter().all(|change| change.is_by_other(caller));
        if let Some(revision) = base_revision.filter(|_| is_by_others)
            && let Some(merged) = self.merge(client, revision, present)
            && self.find_lacking(client, caller, &merged, present).is_empty()
        {
            lacking.iter().for_each(|change| output.warn(change.describe_as("the merge keeps")));
            return Ok(merged);
        }

        let to_conflict = |change: &LaterChange| {
            let message = format!(
                "{}. Start again from the output of `verdict admin rules show {}`, or add --overwrite",
                change.describe_as("the file would take back"),
                self.id.name
            );
            Fault::new(Code::ChangeConflict, "", message)
        };
        Err(lacking.iter().map(to_conflict).collect())
    }

    /// Names each published change that the file takes back.
    pub fn name_overwritten(
        &self,
        client: &mut dyn Client,
        caller: &str,
        present: &Json,
        output: &Output,
    ) {
        for change in self.find_lacking(client, caller, &self.body, present) {
            output.warn(change.describe_as("the file takes back"));
        }
    }

    fn find_lacking(
        &self,
        client: &mut dyn Client,
        caller: &str,
        value: &Json,
        present: &Json,
    ) -> Vec<LaterChange> {
        let mut review = Review::new(&self.id, caller, value, present);
        walk_history(&RefCell::new(client), &self.id, true, &mut |entry| {
            review.visit(entry, self.copied_revision)
        });
        review.finish()
    }

    /// Returns `None` after a conflict, or if the history has lost that revision.
    fn merge(&self, client: &mut dyn Client, base_revision: u64, present: &Json) -> Option<Json> {
        let found = client.object(self.id.kind, self.id.name.as_str(), Some(base_revision)).ok()?;
        let base = base_of(&self.id, &found.read::<Object>().ok()?.body);

        let side = FolderSide { id: &self.id, base: Some(&base), value: Some(&self.body) };
        let merged = side.merge(Some(present));
        if merged.has_conflict() { None } else { merged.value }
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
