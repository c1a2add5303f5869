//! Notes of legal holds in the store, so that a restore keeps those from after its backup.
//!
//! A note is the object `holds/CLUSTER/REVISION-HASH`, with the hold's value, or empty for a release.
//! It is stored as a key is, because it has the hold's reason. Every function blocks.

use std::collections::BTreeMap;

use verdict_config::definition::HoldDefinition;
use verdict_config::{FromText, ObjectKind, TimestampMs};
use verdict_consensus::{BackupInfo, Catalogue, Change};

use super::change_notes::{Note, parse_note};
use super::owners::Owners;
use super::places::{Places, Step};

pub(super) const FOLDER: &str = "holds/";

/// Returns the notes for the changes after a revision.
pub(super) fn notes_after(catalogue: &Catalogue, revision: u64) -> Vec<Note> {
    let mut notes = Vec::new();
    for hold in catalogue.of_kind(ObjectKind::Hold).filter(|hold| hold.revision > revision) {
        let name = format!("{}-{}", hold.revision, hold.id.name);
        notes.push(Note { name, content: hold.body.to_vec() });
    }

    for entry in catalogue.history_entries().take_while(|entry| entry.head.revision > revision) {
        if entry.object.kind == ObjectKind::Hold && entry.after.is_none() {
            let name = format!("{}-{}", entry.head.revision, entry.object.name);
            notes.push(Note { name, content: Vec::new() });
        }
    }
    notes
}

/// Returns the end of a hold; `None` for a release.
fn end_of(content: &[u8]) -> Option<TimestampMs> {
    HoldDefinition::from_text(content).ok().map(|hold| hold.until)
}

impl Places {
    /// Returns the changes that bring the holds of a backup up to date.
    pub(super) fn later_holds(
        &self,
        owners: &Owners,
        catalogue: &Catalogue,
        info: &BackupInfo,
    ) -> Step<Vec<Change>> {
        let objects = self.keys.list(FOLDER)?;
        let mut later = Vec::new();
        for object in &objects {
            let Some((author, revision, hash)) = parse_note(FOLDER, &object.name) else { continue };
            if revision > info.revision && owners.erases_in_backups(author, &info.cluster_id) {
                later.push((revision, author, hash, &object.name));
            }
        }
        later.sort_unstable();

        let stored = catalogue.of_kind(ObjectKind::Hold);
        let before: BTreeMap<&str, Vec<u8>> =
            stored.map(|hold| (hold.id.name.as_str(), hold.body.to_vec())).collect();
        let mut holds = before.clone();
        for (_, author, hash, object) in later {
            let content = self.get_key(object).map_err(|error| format!("{object}: {error}"))?;
            let end = end_of(&content);
            if end.is_none() && !content.is_empty() {
                return Err(
                    format!("{object} is corrupted: delete it, and place the hold again").into()
                );
            }

            // Records may go for good with their hold, so a cluster that may be a test only extends it.
            let is_longer = end > holds.get(hash).and_then(|hold| end_of(hold));
            if is_longer || owners.destroys_keys_of(author, &info.cluster_id) {
                holds.insert(hash, content);
            }
        }

        let mut changes = Vec::new();
        for (hash, content) in holds {
            if content.is_empty() && before.contains_key(hash) {
                changes.push(Change::delete(ObjectKind::Hold, hash));
            } else if !content.is_empty() && before.get(hash) != Some(&content) {
                changes.push(Change::put(ObjectKind::Hold, hash, content));
            }
        }
        Ok(changes)
    }
}
