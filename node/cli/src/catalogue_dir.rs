//! Catalogue folders on disk: reading their files, and comparing them with a catalogue.

mod batches;
mod experiments;
mod kills;
mod learning;
mod listed;
mod rollouts;
mod secrets;
mod sources;
mod write;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize as _;
use serde_json::Value as Json;
use verdict_config::catalogue::{CatalogueText, editor_schemas};
use verdict_config::definition::SnoozeDefinition;
use verdict_config::{ObjectId, ObjectKind, ObjectType};
use verdict_consensus::Change;

pub use batches::batches;
pub(crate) use experiments::experiment_id;
pub use experiments::is_applied;
use kills::hold_kill;
pub(crate) use kills::{describe_held_kills, describe_kill, killed_variant};
pub use learning::{LearntNote, keep_learnt, keep_versions, shapes_learning};
pub use listed::{
    brings_edition, describe_held_lists, drop_reviewed_entries, has_foreign_entries, hold_listed,
    is_kept_list, lacks_facts,
};
pub(crate) use rollouts::exported_value;
pub use secrets::{ClearValues, find_clear_lists};
pub use sources::{accompanies, batches_with_sources, source_change, source_deletes};
pub use write::write;

/// Maximum number of files in a catalogue folder.
const FILES_MAX: usize = 20_000;
/// Maximum depth of its sub-folders.
const DEPTH_MAX: usize = 8;

/// Reason that a folder cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// An error of the operating system.
    #[error("{}: {}", .path.display(), crate::error_text::io(.source))]
    Io {
        /// The path.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A broken link. Skipping it would silently omit a file.
    #[error("{} is a link to a file that is not there: remove the link, or put the file back", .0.display())]
    BrokenLink(PathBuf),
    /// A pipe, a socket or a device.
    #[error("{} is a pipe or a device and no file: move it out of the catalogue folder", .0.display())]
    NoFile(PathBuf),
    /// The folder has too many files or nested folders.
    #[error(
        "{} holds more than {FILES_MAX} files, or folders nest deeper than {DEPTH_MAX}: is it a \
         catalogue folder?",
        .0.display()
    )]
    TooMuch(PathBuf),
}

/// Reads all files below a folder. The keys are relative paths with `/`.
///
/// # Errors
/// [`FolderError`].
pub fn read_dir(folder: &Path) -> Result<BTreeMap<String, Vec<u8>>, FolderError> {
    let mut files = BTreeMap::new();
    for (relative, path) in list_dir(folder)? {
        files.extend(read_file(&path)?.map(|bytes| (relative, bytes)));
    }
    Ok(files)
}

/// Lists all files below a folder by their relative paths with `/`.
pub fn list_dir(folder: &Path) -> Result<BTreeMap<String, PathBuf>, FolderError> {
    let mut files = BTreeMap::new();
    let mut waiting = vec![(folder.to_owned(), 0usize)];
    while let Some((current, depth)) = waiting.pop() {
        let failed = |source| FolderError::Io { path: current.clone(), source };
        for entry in std::fs::read_dir(&current).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            // Editors and version control create such files; they are not part of the catalogue.
            if name.starts_with('.') || name.ends_with('~') || name.ends_with(".partial") {
                continue;
            }
            if path.is_dir() {
                if depth == DEPTH_MAX {
                    return Err(FolderError::TooMuch(folder.to_owned()));
                }
                waiting.push((path, depth + 1));
                continue;
            }
            if files.len() == FILES_MAX {
                return Err(FolderError::TooMuch(folder.to_owned()));
            }
            let relative = path.strip_prefix(folder).unwrap_or(&path);
            let relative = relative.to_string_lossy().replace('\\', "/");
            files.insert(relative, path);
        }
    }
    Ok(files)
}

/// Returns the bytes of a file, or `None` if an editor has removed or replaced it since the folder
/// was listed. Pipes and devices are rejected, because reading them may never end.
pub fn read_file(path: &Path) -> Result<Option<Vec<u8>>, FolderError> {
    let failed = |source| FolderError::Io { path: path.to_owned(), source };
    let is_gone = |error: &std::io::Error| error.kind() == std::io::ErrorKind::NotFound;
    let found = match std::fs::metadata(path) {
        Ok(found) => found,
        Err(error) if is_gone(&error) && path.is_symlink() => {
            return Err(FolderError::BrokenLink(path.to_owned()));
        }
        Err(error) if is_gone(&error) => return Ok(None),
        Err(source) => return Err(failed(source)),
    };
    if !found.is_file() {
        return Err(FolderError::NoFile(path.to_owned()));
    }
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if is_gone(&error) => Ok(None),
        Err(source) => Err(failed(source)),
    }
}

/// Writes the JSON Schemas that the files' `yaml-language-server` lines refer to. Unchanged schemas
/// are not rewritten.
///
/// # Errors
/// [`FolderError`].
pub fn write_schemas(folder: &Path) -> Result<(), FolderError> {
    for (name, schema) in editor_schemas() {
        let path = folder.join("schemas").join(name);
        let text = format!("{schema:#}\n");
        if std::fs::read(&path).is_ok_and(|present| present == text.as_bytes()) {
            continue;
        }
        write(&path, text.as_bytes())?;
    }
    Ok(())
}

/// Returns the files of one model's folder within a catalogue folder.
#[must_use]
pub fn model_files(files: &BTreeMap<String, Vec<u8>>, name: &str) -> BTreeMap<String, Vec<u8>> {
    let prefix = format!("models/{name}/");
    files
        .iter()
        .filter_map(|(path, bytes)| Some((path.strip_prefix(&prefix)?.to_owned(), bytes.clone())))
        .collect()
}

/// Returns whether objects of a kind are stored as files in the folder.
#[must_use]
pub const fn has_files(kind: ObjectKind) -> bool {
    kind.object_type().properties().file.is_some()
}

/// Returns whether an object of a folder is an expired snooze. The catalogue accepts no new snooze
/// that has expired, so proposing it would prevent all other changes of the folder.
#[must_use]
pub fn is_expired_snooze(id: &ObjectId, body: &Json) -> bool {
    id.object_type() == ObjectType::Snooze
        && SnoozeDefinition::deserialize(body)
            .is_ok_and(|snooze| snooze.until <= verdict_supervision::clock::now())
}

/// An object of the catalogue, for comparison with a folder.
#[derive(Debug, Clone)]
pub struct PresentObject {
    /// The revision of its last change.
    pub revision: u64,
    /// Its value.
    pub body: Json,
}

/// Returns the changes that make a catalogue match a folder: puts of all differing objects and,
/// with `prune`, deletes of objects that the folder lacks. Expired snoozes are not added, killed
/// flags stay killed, and lists keep the entries of publishers and reviewers.
///
/// # Errors
/// A value that does not serialize. Values that were parsed always do.
pub fn changes(
    desired: &CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
    prune: bool,
) -> Result<Vec<Change>, serde_json::Error> {
    let mut changes = Vec::new();
    for (id, object) in &desired.objects {
        let found = present.get(id);
        let held = found.and_then(|found| {
            hold_kill(id, &object.body, &found.body)
                .or_else(|| hold_listed(id, &object.body, &found.body))
        });
        let wanted = held.as_ref().unwrap_or(&object.body);
        let needs_no_change = found.map_or_else(
            || is_expired_snooze(id, &object.body),
            |_| is_applied(id, wanted, |id| Some(present.get(id)?.body.clone())),
        );
        if needs_no_change {
            continue;
        }
        let body = serde_json::to_vec(wanted)?;
        let expected = found.map_or(0, |found| found.revision);
        changes.push(Change::put(id.kind, id.name.as_str(), body).expecting(expected));
    }
    if prune {
        let inline = experiments::inline_ids(desired);
        let gone = present
            .iter()
            .filter(|(id, _)| has_files(id.kind) && !desired.objects.contains_key(*id))
            .filter(|(id, found)| {
                !inline.contains(*id)
                    && killed_variant(id, &found.body).is_none()
                    && !is_kept_list(id, &found.body)
            });
        changes.extend(gone.map(|(id, found)| {
            Change::delete(id.kind, id.name.as_str()).expecting(found.revision)
        }));
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use verdict_config::ObjectName;
    use verdict_config::catalogue::read_files;
    use verdict_consensus::Op;

    fn id(kind: ObjectKind, name: &str) -> ObjectId {
        ObjectId { kind, name: ObjectName::new(kind, name).unwrap() }
    }

    #[cfg(unix)]
    #[test]
    fn dangling_links_and_pipes_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let rules = folder.path().join("rules");
        std::fs::create_dir(&rules).unwrap();
        let link = rules.join("a.yaml");
        std::os::unix::fs::symlink("gone.yaml", &link).unwrap();
        assert!(
            matches!(read_dir(folder.path()), Err(FolderError::BrokenLink(path)) if path == link)
        );
        std::fs::write(rules.join("gone.yaml"), "x").unwrap();
        assert_eq!(read_dir(folder.path()).unwrap().len(), 2);
        std::fs::remove_file(&link).unwrap();
        // A socket is one of the files that cannot be read to an end.
        let _socket = std::os::unix::net::UnixListener::bind(rules.join("s.yaml")).unwrap();
        assert!(matches!(read_dir(folder.path()), Err(FolderError::NoFile(_))));
    }

    #[test]
    fn an_expired_snooze_of_a_folder_is_not_added() {
        let snooze = |until: &str| {
            let body = serde_json::json!({ "flow": "payment", "rule_set": "fraud", "rule": "large",
                "salt": "0a".repeat(16), "unit_hash": "0b".repeat(32), "until": until,
                "comment": "case 7" });
            body.to_string().into_bytes()
        };
        let files = BTreeMap::from([
            ("lists/a.csv".to_owned(), b"value\nx\n".to_vec()),
            ("settings/snooze-1.json".to_owned(), snooze("2020-01-01T00:00:00Z")),
            ("settings/snooze-2.json".to_owned(), snooze("2999-01-01T00:00:00Z")),
        ]);
        let text = read_files(&files).unwrap();
        let changes = changes(&text, &BTreeMap::new(), false).unwrap();
        let names: Vec<_> = changes.into_iter().map(|change| change.name).collect();
        assert_eq!(names, ["a", "snooze-2"]);
    }

    #[test]
    fn only_differing_objects_are_changed() {
        let folder = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("lists/a.csv", "value\nx\n"),
            ("lists/b.csv", "value\ny\n"),
            ("lists/.b.csv.swp", "rubbish"),
        ] {
            let path = folder.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let text = read_files(&read_dir(folder.path()).unwrap()).unwrap();
        let a = id(ObjectKind::List, "a");
        let mut present = BTreeMap::new();
        present
            .insert(a.clone(), PresentObject { revision: 3, body: text.objects[&a].body.clone() });
        let gone = PresentObject { revision: 2, body: Json::Null };
        present.insert(id(ObjectKind::List, "c"), gone.clone());
        present.insert(id(ObjectKind::Key, "shop"), gone);
        let planned_changes = |prune| {
            let changes = changes(&text, &present, prune).unwrap();
            let summarise = |change: Change| (change.op, change.name, change.expected_revision);
            changes.into_iter().map(summarise).collect::<Vec<_>>()
        };
        assert_eq!(planned_changes(false), [(Op::Put, "b".to_owned(), Some(0))]);
        let both = [(Op::Put, "b".to_owned(), Some(0)), (Op::Delete, "c".to_owned(), Some(2))];
        assert_eq!(planned_changes(true), both);
    }
}
