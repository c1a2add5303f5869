//! The merge of a read-only folder with the changes that it could not get as files.

use std::fs::File;

use serde_json::Value as Json;
use verdict_cli::catalogue_dir::has_foreign_entries;
use verdict_cli::merge::{FolderSide, Merged, base_of, copy_facts};
use verdict_config::catalogue::{CatalogueText, FOLDER_FILE, SourceObject};
use verdict_config::{Code, Fault, Faults, ObjectId};
use verdict_consensus::{Catalogue, Change};

use super::FolderSync;

impl FolderSync {
    /// Returns whether later saves need bases.
    pub(super) fn needs_bases(&self) -> bool {
        // A change and a new file can arrive together, before any write has failed.
        let open_for_writing = || File::options().write(true).open(self.dir.join(FOLDER_FILE));
        self.merges && (self.is_read_only || open_for_writing().is_err())
    }

    /// Returns the base of a file with this hash.
    pub(super) fn base_of(&self, file: &SourceObject, hash: &str) -> Json {
        let agreed = self.agreed.get(&file.id.to_string()).filter(|agreed| agreed.folder == hash);
        let stored = agreed.and_then(|agreed| agreed.base.clone());
        stored.unwrap_or_else(|| base_of(&file.id, &file.body))
    }

    /// Adds to the changes of saved files what the catalogue has got since their bases.
    ///
    /// # Errors
    /// The conflicts.
    pub(super) fn keep_later_changes(
        &self,
        folder: &CatalogueText,
        catalogue: &Catalogue,
        changes: &mut Vec<Change>,
    ) -> Result<(), Faults> {
        let mut conflicts = Faults::new();
        changes.retain_mut(|change| {
            let Ok(id) = change.object() else { return true };
            let Some(merged) = self.merge_change(&id, change, catalogue) else { return true };

            for edit in merged.edits.iter().filter(|edit| edit.is_conflict) {
                let last = catalogue.history_entries().find(|entry| entry.object == id);
                let author = last.map_or("somebody", |entry| entry.head.author.name.as_str());
                let message = format!(
                    "{id}, which {author} changed last, has a conflict in {}: give both sides the same value",
                    edit.describe_sides()
                );
                conflicts.push(folder.locate(&id, Fault::new(Code::ChangeConflict, "", message)));
            }
            change.body = merged.value.map(|value| value.to_string().into_bytes());
            !merged.is_applied
        });
        if conflicts.is_empty() { Ok(()) } else { Err(conflicts) }
    }

    /// Returns `None` if the change replaces nothing that the folder must keep.
    fn merge_change(
        &self,
        id: &ObjectId,
        change: &Change,
        catalogue: &Catalogue,
    ) -> Option<Merged> {
        let base = self.agreed.get(&id.to_string())?.base.as_ref().filter(|_| self.merges)?;
        let saved: Option<Json> =
            change.body.as_deref().and_then(|body| serde_json::from_slice(body).ok());
        let stored = |id: &ObjectId| catalogue.get(id).and_then(|object| object.json().ok());
        let mut present = stored(id);

        let mut is_edition = false;
        if let Some((saved, present)) = saved.as_ref().zip(present.as_mut())
            && has_foreign_entries(id, saved, present)
        {
            is_edition = saved["published"] != present["published"];
            copy_facts(saved, present);
        }

        let side = FolderSide { id, base: Some(base), value: saved.as_ref() };
        let mut merged = side.merge_with(present.as_ref(), stored);
        merged.is_applied &= !is_edition;
        (!merged.edits.is_empty()).then_some(merged)
    }
}
