//! The files of lists that have sensitive values, or that a publisher or reviewers maintain.

use verdict_cli::catalogue_dir::{ClearValues, FolderError, brings_edition, find_clear_lists};
use verdict_cli::merge::{WATCHED_REASON, take_edition};
use verdict_compiler::CatalogueObjects;
use verdict_config::catalogue::{CatalogueText, read_files};
use verdict_config::definition::{ListDefinition, Maintainer};
use verdict_config::{Faults, FromText, ObjectKind};
use verdict_consensus::lists::{has_facts, is_new_edition, note_withdrawn};
use verdict_consensus::{Catalogue, Change, ChangeSet, Object};

use super::contents::FolderContents;
use super::messages::located_faults;
use super::{ApplyError, FolderSync, aside};

impl FolderSync {
    /// Gives the folder's lists the form that the catalogue stores, so that a file with clear values
    /// equals their hashes.
    pub(super) async fn hash_lists(
        &self,
        folder: &mut CatalogueText,
    ) -> Result<ClearValues, ApplyError> {
        let stored = CatalogueObjects::from(&*self.runtime.log().catalogue());
        let changes = aside(|| find_clear_lists(folder, &stored));
        let set = ChangeSet::new("hashes", WATCHED_REASON, changes.clone());
        let hashed =
            self.runtime.changes().hash_secrets(set).await.map_err(|error| ApplyError {
                faults: located_faults(folder, &changes, &error),
                retryable: error.is_retryable(),
            })?;

        let mut clear_values = ClearValues::default();
        for list in hashed.changes.into_iter().filter(|change| change.kind == ObjectKind::List) {
            if let Some(body) = list.body.and_then(|body| serde_json::from_slice(&body).ok()) {
                clear_values.replace_list(folder, &list.name, body);
            }
        }
        Ok(clear_values)
    }

    /// Applies the new editions of a refused folder, because a newly listed person must not wait for
    /// another file. Returns the faults of a cause outside the folder, such as no leader.
    pub(super) async fn apply_editions(&mut self) -> Result<Option<Faults>, FolderError> {
        let contents = self.read().await?;
        let catalogue = self.runtime.log().catalogue();

        let lists: Vec<_> = catalogue.of_kind(ObjectKind::List).collect();
        for stored in lists {
            let edition = aside(|| self.find_edition(&contents, &catalogue, stored));
            let Some((text, change)) = edition else { continue };

            let list = stored.id.name.as_str();
            match self.propose(&text, vec![change], WATCHED_REASON).await {
                Ok(revision) => tracing::info!(list, revision, "a new edition is applied alone"),
                Err(ApplyError { faults, retryable: true }) => return Ok(Some(faults)),
                Err(ApplyError { faults, .. }) => {
                    let reason = verdict_config::fault::summary(&faults);
                    tracing::warn!(list, %reason, "a new edition is refused");
                }
            }
        }
        Ok(None)
    }

    /// Returns a list's parsed files, and the put of their edition if that is new.
    fn find_edition(
        &self,
        contents: &FolderContents,
        catalogue: &Catalogue,
        stored: &Object,
    ) -> Option<(CatalogueText, Change)> {
        let id = &stored.id;
        stored.list().ok()?.published.as_ref()?;

        // The folder's other files may not parse.
        let prefix = format!("lists/{}.", id.name);
        let own = contents.files.iter().filter(|(path, _)| path.starts_with(&prefix));
        let files = own.map(|(path, bytes)| (path.clone(), bytes.clone())).collect();
        let text = read_files(&files).ok()?;

        let base = self.agreed.get(&id.to_string()).and_then(|agreed| agreed.base.as_ref());
        let file = &text.objects.get(id)?.body;
        let body = take_edition(id, base, file, &stored.json().ok()?)?.to_string();
        let wanted = ListDefinition::from_text(body.as_bytes()).ok()?;
        let change = Change::put(id.kind, id.name.as_str(), body).expecting(stored.revision);

        // The base stays while the folder is refused, so only the history shows a withdrawal.
        let set = ChangeSet::new("edition", WATCHED_REASON, vec![change.clone()]);
        let is_new = is_new_edition(catalogue, stored, &wanted)
            && note_withdrawn(catalogue, &set).is_empty();
        is_new.then_some((text, change))
    }
}

/// Takes out of a folder's changes what would alter such entries.
pub(super) fn keep_facts(catalogue: &Catalogue, changes: &mut Vec<Change>) {
    changes.retain_mut(|change| {
        let stored = catalogue.find(change.kind, &change.name);
        let list = stored.filter(|_| change.kind == ObjectKind::List);
        list.is_none_or(|list| keep_in_change(catalogue, change, list))
    });
}

/// Returns whether the change still has an effect.
fn keep_in_change(catalogue: &Catalogue, change: &mut Change, stored: &Object) -> bool {
    let Ok(present) = stored.list() else { return true };
    let Some(body) = &change.body else {
        let is_kept = has_facts(catalogue, stored);
        if is_kept {
            tracing::warn!(list = %change.name, "a list stays until it has `managed_by: folder`");
        }
        return !is_kept;
    };
    let Ok(saved) = ListDefinition::from_text(body) else { return true };

    // `import sanctions --out` into a watched folder is an import into its node.
    let is_edition = saved.managed_by == Some(Maintainer::Publisher)
        && (saved.published > present.published || brings_edition(&saved, &present));
    let Some(kept) = saved.keep_facts(&present).filter(|_| !is_edition) else { return true };

    if kept.entries != saved.entries {
        tracing::warn!(
            list = %change.name,
            keeps = %kept.describe_facts(),
            remedy = kept.describe_maintenance(),
            "the entries in the file of a list are not applied"
        );
    }
    change.body = serde_json::to_vec(&kept).ok();
    kept != *present
}
