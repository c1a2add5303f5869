//! The changes of saved files, merged with the catalogue as `verdict apply` merges them.

use serde_json::Value as Json;
use verdict_cli::catalogue_dir::{has_files, is_applied, is_expired_snooze};
use verdict_cli::merge::{Edit, FolderObject, MergedChange, Strategy, WATCHED_REASON};
use verdict_cli::objects::stale::find_returns;
use verdict_config::catalogue::CatalogueText;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};
use verdict_consensus::{Catalogue, Change, HistoryEntry};

use super::{FolderSync, learning, lists};

/// The beginning of the request id of a save that has kept changes which its files lacked.
const MERGED_PREFIX: &str = "merged-";
/// The field of a flag that holds its kill switch.
const KILL_FIELD: &str = "off";

impl FolderSync {
    /// Returns the changes of the files that were saved or deleted since the last agreed state.
    ///
    /// # Errors
    /// The conflicts with later changes of the catalogue.
    pub(super) fn merge_saves(
        &self,
        folder: &CatalogueText,
        catalogue: &Catalogue,
    ) -> Result<Vec<Change>, Faults> {
        let mut saves = self.list_saves(folder, catalogue);
        lists::keep_facts(catalogue, &mut saves);
        learning::keep_promotions(folder, catalogue, &mut saves);

        let mut changes = Vec::new();
        let mut conflicts = Faults::new();
        for mut change in saves {
            let id = change.object().map_err(|fault| vec![fault])?;
            let object = FolderObject {
                id: &id,
                base: self.agreed.get(&id.to_string()).and_then(|agreed| agreed.base.as_ref()),
                file: folder.objects.get(&id).map(|file| &file.body),
                strategy: Strategy::Merge,
                force_models: false,
            };

            let locate = |fault| folder.locate(&id, fault);
            let stored = |id: &ObjectId| catalogue.get(id)?.json().ok();
            let Some(MergedChange { merged, .. }) = object.merge(&change, stored) else {
                conflicts.extend(find_undone(&id, &change, catalogue).map(locate));
                changes.push(change);
                continue;
            };

            for edit in &merged.edits {
                if edit.is_conflict {
                    conflicts.push(locate(describe_conflict(&id, edit, catalogue)));
                } else {
                    tracing::debug!(object = %id, part = edit.label(), "a save keeps a later change");
                }
            }
            if !merged.is_applied {
                change.body = merged.value.map(|value| value.to_string().into_bytes());
                conflicts.extend(find_undone(&id, &change, catalogue).map(locate));
                changes.push(change);
            }
        }
        if conflicts.is_empty() { Ok(changes) } else { Err(conflicts) }
    }

    /// Returns a put for each saved file that differs from the catalogue, and a delete for each
    /// deleted file. A killed flag stays.
    fn list_saves(&self, folder: &CatalogueText, catalogue: &Catalogue) -> Vec<Change> {
        let mut changes = Vec::new();
        for (id, file) in folder.objects.iter().filter(|(_, file)| self.is_saved(file)) {
            let found = catalogue.get(id);
            // A folder that is older than the end of a snooze must remain usable.
            let is_over = found.is_none() && is_expired_snooze(id, &file.body);
            if !is_over && !is_applied(id, &file.body, |id| catalogue.get(id)?.json().ok()) {
                let revision = found.map_or(0, |found| found.revision);
                let body = file.body.to_string();
                changes.push(Change::put(id.kind, id.name.as_str(), body).expecting(revision));
            }
        }

        for object in catalogue.objects().filter(|object| has_files(object.id.kind)) {
            let id = &object.id;
            if !self.agreed.contains_key(&id.to_string()) || folder.objects.contains_key(id) {
                continue;
            }

            // As with `apply --prune`: without the flag, applications would use their fallback.
            let is_killed = id.kind == ObjectKind::Flag
                && object.json().is_ok_and(|flag| flag[KILL_FIELD].is_string());
            if is_killed {
                tracing::warn!(object = %id, "a killed flag is not deleted: lift the kill first");
            } else {
                changes.push(Change::delete(id.kind, id.name.as_str()).expecting(object.revision));
            }
        }
        changes
    }
}

/// Returns a new request id, which says whether the editor may lack a part of the changes.
pub(super) fn request_id(folder: &CatalogueText, changes: &[Change]) -> String {
    let differs_from_file = |change: &Change| {
        let id = change.object().ok().filter(is_guarded)?;
        let file = &folder.objects.get(&id)?.body;
        let saved: Json = serde_json::from_slice(change.body.as_ref()?).ok()?;
        Some(!find_returns(&id, file, &saved, file).is_empty())
    };

    let is_merged = changes.iter().any(|change| differs_from_file(change) == Some(true));
    let prefix = if is_merged { MERGED_PREFIX } else { "" };
    format!("{prefix}{}", ulid::Ulid::generate())
}

fn is_guarded(id: &ObjectId) -> bool {
    matches!(id.kind, ObjectKind::RuleSet | ObjectKind::Flow | ObjectKind::Flag)
}

/// Returns a conflict if a save takes back a change that came after the last save. The node has
/// written that change into the file, so the base has it, but an open editor may not.
fn find_undone(id: &ObjectId, save: &Change, catalogue: &Catalogue) -> Option<Fault> {
    if !is_guarded(id) {
        return None;
    }
    let present = catalogue.get(id)?.json().ok()?;
    let saved = read_saved(id, save)?;

    let entries = catalogue.history_entries().filter(|entry| entry.object == *id);
    let mut unseen = entries.take_while(|entry| {
        !entry.head.why.starts_with(WATCHED_REASON)
            || entry.head.request_id.starts_with(MERGED_PREFIX)
    });
    unseen.find_map(|entry| {
        if entry.head.why.starts_with(WATCHED_REASON) {
            return None;
        }

        let place = find_place(entry, &saved, &present, catalogue)?;

        // Any merge by `apply` would keep the change, and so leave this conflict.
        let override_command = if place == KILL_FIELD {
            format!("verdict admin flag kill {} --undo", id.name)
        } else if saved.is_null() {
            "verdict apply DIR --no-merge --prune".to_owned()
        } else {
            "verdict apply DIR --no-merge".to_owned()
        };
        let message = format!(
            "{id}: the file would take back a change by {} in revision {} ({:?}): {place}; run \
             `verdict export DIR` and make your edit again, or overwrite with `{override_command}`",
            entry.head.author.name, entry.head.revision, entry.head.why
        );
        Some(Fault::new(Code::ChangeConflict, "", message))
    })
}

/// Returns the value of a save in the form of the present one, or null for the deletion of a flag.
fn read_saved(id: &ObjectId, save: &Change) -> Option<Json> {
    let Some(text) = &save.body else {
        // Flags share files, so an old file can lack one.
        return (id.kind == ObjectKind::Flag).then_some(Json::Null);
    };

    // A file can have a flag's experiment inline, where the catalogue has its key.
    let mut saved: Json = serde_json::from_slice(text).ok()?;
    if let Some(experiment) = saved.get_mut("experiment")
        && let Some(key) = experiment.get("key").cloned()
    {
        *experiment = key;
    }
    Some(saved)
}

/// Returns the place at which a save takes back one change of its object.
fn find_place(
    entry: &HistoryEntry,
    saved: &Json,
    present: &Json,
    catalogue: &Catalogue,
) -> Option<String> {
    let Some(before) = &entry.before else {
        // An object from before the first save is one with which the folder began.
        let mut older =
            catalogue.history_entries().filter(|other| other.head.revision < entry.head.revision);
        let is_later =
            saved.is_null() && older.any(|other| other.head.why.starts_with(WATCHED_REASON));
        return is_later.then(|| "the whole flag".to_owned());
    };

    if saved.is_null() {
        return None;
    }
    let earlier: Json = serde_json::from_slice(before.body.as_ref()?).ok()?;

    // The folder may return to an earlier value at a place that only its own saves have changed.
    let after = entry.after.as_ref().and_then(|after| after.body.as_ref());
    let after: Option<Json> = after.and_then(|body| serde_json::from_slice(body).ok());
    let id = &entry.object;
    let changed = find_returns(id, &earlier, after.as_ref().unwrap_or(present), &earlier);
    find_returns(id, saved, present, &earlier).into_iter().find(|place| changed.contains(place))
}

fn describe_conflict(id: &ObjectId, edit: &Edit, catalogue: &Catalogue) -> Fault {
    let last = catalogue.history_entries().find(|entry| entry.object == *id);
    let author = last.map_or("somebody", |entry| entry.head.author.name.as_str());
    let message = format!(
        "{id}, which {author} changed last, has a conflict in {}: write the cluster's side into the \
         file, or run `verdict apply DIR --prefer-folder`",
        edit.describe_sides()
    );
    Fault::new(Code::ChangeConflict, "", message)
}
