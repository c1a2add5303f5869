//! The command `export`, which writes a node's catalogue to a folder.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use serde_json::Value as Json;
use verdict_api::{GET_MODEL, ModelParameters};
use verdict_config::catalogue::{
    CatalogueText, EXPORT_FILE, FOLDER_FILE, FilePlan, plan_files, read_files,
};
use verdict_config::{ObjectId, ObjectKind};

use super::bases::{
    Bases, ClusterState, EXPORTED, ExportNote, Identity, hash_path, outline_folder,
};
use super::secrets::{hash_lists, keep_clear_entries};
use super::{fetch_kinds, read_catalogue, shapes_files, texts, write_schemas};
use crate::client::HttpClient;
use crate::connect::Target;
use crate::merge::{DEFAULTS_VERSION, FolderSettings, FolderSide};
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, catalogue_dir, data};

/// The hidden folder with the copies of replaced files that had edits.
const SAVED_FOLDER: &str = ".before-export";

type Files = BTreeMap<String, Vec<u8>>;

/// Arguments of `export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Folder to write.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    target: Target,
}

/// An export that deletes fewer files than this is always allowed.
const DELETES_CHECKED_MIN: usize = 3;

/// Rejects an export that would delete most files of a folder. The usual cause is a node that has
/// no catalogue yet, and the folder may be the only copy.
fn reject_mass_deletes(deleted: usize, files: usize, dir: &Path) -> Result<(), Failure> {
    if deleted < DELETES_CHECKED_MIN || deleted * 2 <= files {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the node lacks the objects of {deleted} of the {files} files and models in {}, and the \
         export would delete them: export to an empty folder, or delete them first",
        dir.display(),
    )))
}

/// Puts an export into the audit.
pub(super) fn record_export(client: &HttpClient) -> Result<(), Failure> {
    let audited = verdict_api::ObjectListParameters {
        kind: ObjectKind::Flow,
        revision: None,
        bodies: Some(false),
        export: Some(true),
    };
    client.send(&verdict_api::LIST_OBJECTS.call(&audited)).map(drop)
}

/// Writes a node's catalogue to a folder. Files with equivalent content stay unchanged.
pub fn export(arguments: &ExportArgs, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Exported<'a> {
        dir: &'a Path,
        written: usize,
        deleted: usize,
        models: usize,
    }
    let mut client = arguments.target.connect()?;
    record_export(&client)?;
    let present = fetch_kinds(&mut client, shapes_files)?;
    let cluster = ClusterState::fetch(&mut client)?;
    let stored = |id: &ObjectId| Some(present.get(id)?.body.clone());
    let mut objects: BTreeMap<ObjectId, Json> = present
        .iter()
        .filter(|(id, _)| catalogue_dir::has_files(id.kind))
        .map(|(id, object)| (id.clone(), catalogue_dir::exported_value(id, &object.body, stored)))
        .collect();
    std::fs::create_dir_all(&arguments.dir)
        .map_err(|error| Failure::new(data::unwritable(&arguments.dir, &error)))?;
    let stored_files = read_catalogue(&arguments.dir)?;
    let mut text = read_files(&stored_files)?;
    let lists = hash_lists(&mut client, &mut text, &present)?;
    keep_clear_entries(&text, &lists.skipped, &mut objects, output);
    let mut plan = plan_files(&text, &lists.clear_values.restore(&text, &objects))?;
    texts::plan(&mut client, &text, &objects, &mut plan, output)?;
    let written = plan.writes.len();
    let mut deleted = plan.deletes.len() + plan.model_deletes.len();
    let files: BTreeSet<&str> = text.objects.values().map(|object| object.file.as_str()).collect();
    reject_mass_deletes(deleted, files.len(), &arguments.dir)?;

    let bases = fetch_bases(&client, &cluster, &arguments.dir, &stored_files, &text);
    for file in find_unapplied(&text, &objects, &plan, &bases) {
        set_aside(&arguments.dir, file, &stored_files, output)?;
    }

    for (path, bytes) in &plan.writes {
        data::write_bytes(&arguments.dir.join(path), bytes)?;
    }
    for path in &plan.deletes {
        std::fs::remove_file(arguments.dir.join(path)).map_err(anyhow::Error::from)?;
    }
    for path in &plan.model_deletes {
        std::fs::remove_dir_all(arguments.dir.join(path)).map_err(anyhow::Error::from)?;
    }
    write_schemas(&arguments.dir)?;
    let bar = output.progress(plan.models.len() as u64, "fetching models");
    for name in plan.models.keys() {
        let fetched = fetch_model(&client, &arguments.dir, name.as_str())?;

        // A file of the earlier version, such as its card, would make the folder another model.
        let prefix = format!("models/{name}/");
        let earlier = stored_files.keys().filter(|path| path.starts_with(&prefix));
        for path in earlier.map(|path| arguments.dir.join(path)) {
            if !fetched.contains(&path) {
                std::fs::remove_file(path).map_err(anyhow::Error::from)?;
                deleted += 1;
            }
        }
        bar.inc(1);
    }
    bar.finish_and_clear();

    if text.objects.is_empty() && !stored_files.contains_key(FOLDER_FILE) {
        let name = format!("{EXPORTED}{}-{}", hash_path(&arguments.dir), cluster.revision);
        let mut settings = FolderSettings::text(&name);
        if cluster.version >= DEFAULTS_VERSION {
            settings += &FolderSettings::version_text();
        }
        data::write_bytes(&arguments.dir.join(FOLDER_FILE), settings.as_bytes())?;
    }
    drop((objects, stored_files, text));
    let hash = |folder: &mut CatalogueText| hash_lists(&mut client, folder, &present).map(drop);
    note_origin(&arguments.dir, &bases, cluster, written + deleted + plan.models.len() > 0, hash)?;

    if output.is_json() {
        let (dir, models) = (&arguments.dir, plan.models.len());
        output.json(&Exported { dir, written, deleted, models });
    } else {
        output.print(format!(
            "Wrote {written} files and {} model folders to {}; deleted {deleted}.",
            plan.models.len(),
            arguments.dir.display(),
        ));
    }
    Ok(EXIT_OK)
}

/// Returns the folder's base, if it can be read. An export also works without a leader.
fn fetch_bases(
    client: &HttpClient,
    cluster: &ClusterState,
    dir: &Path,
    files: &Files,
    folder: &CatalogueText,
) -> Bases {
    if files.is_empty() {
        return Bases::default();
    }
    let identity = Identity {
        name: FolderSettings::read(files).unwrap_or_default().name,
        path_hash: hash_path(dir),
        export_note: files.get(EXPORT_FILE).map(Vec::as_slice),
    };
    Bases::fetch(client, cluster, folder, &identity).unwrap_or_default()
}

/// Returns the files and model folders that a plan replaces, although the cluster lacks their edits.
fn find_unapplied<'a>(
    folder: &'a CatalogueText,
    objects: &BTreeMap<ObjectId, Json>,
    plan: &FilePlan,
    bases: &Bases,
) -> BTreeSet<&'a String> {
    let mut unapplied = BTreeSet::new();
    for (id, object) in &folder.objects {
        let is_replaced = |file: &&String| {
            plan.writes.contains_key(*file)
                || plan.deletes.contains(*file)
                || plan.model_deletes.contains(*file)
                || (id.kind == ObjectKind::Model && plan.models.contains_key(&id.name))
        };
        let files = object.ownership_file.iter().chain([&object.file]);
        let replaced: Vec<&String> = files.filter(is_replaced).collect();
        if replaced.is_empty() {
            continue;
        }

        // A base also has the entries that `apply` has left out, so a merge takes them for applied.
        let present = objects.get(id);
        let lacks_facts =
            present.is_some_and(|present| catalogue_dir::lacks_facts(id, &object.body, present));

        let base = bases.current().and_then(|base| base.get(&id.to_string()));
        let side = FolderSide { id, base, value: Some(&object.body) };
        let stored = |id: &ObjectId| objects.get(id).cloned();
        if lacks_facts || !side.merge_with(present, stored).is_applied {
            unapplied.extend(replaced);
        }
    }
    unapplied
}

/// Copies a file or a model's folder to where neither git nor `apply` reads it.
fn set_aside(dir: &Path, file: &str, files: &Files, output: &Output) -> Result<(), Failure> {
    let saved = dir.join(SAVED_FOLDER);
    data::write_bytes(&saved.join(".gitignore"), b"*\n")?;
    for (path, bytes) in files.iter().filter(|(path, _)| Path::new(path).starts_with(file)) {
        data::write_bytes(&saved.join(path), bytes)?;
    }

    output.warn(format!(
        "{file} has edits that the cluster lacks, and the export removes them: a copy is in {}",
        saved.join(file).display()
    ));
    Ok(())
}

/// Notes where the folder's files come from. An export that changes nothing leaves git clean.
fn note_origin(
    dir: &Path,
    bases: &Bases,
    cluster: ClusterState,
    has_changed: bool,
    hash_secrets: impl FnOnce(&mut CatalogueText) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let files = read_catalogue(dir)?;
    let mut folder = read_files(&files)?;
    hash_secrets(&mut folder)?;
    let note = bases.note_export(cluster, outline_folder(&folder));

    let earlier = files.get(EXPORT_FILE).and_then(|bytes| ExportNote::parse(bytes));
    let is_known = earlier.is_some_and(|earlier| {
        earlier.cluster == note.cluster
            && earlier.version == note.version
            && earlier.objects == note.objects
    });
    if is_known && !has_changed {
        return Ok(());
    }
    data::write_bytes(&dir.join(EXPORT_FILE), note.text().as_bytes())
}

/// Writes the files of a model, and returns their paths.
pub(super) fn fetch_model(
    client: &HttpClient,
    dir: &Path,
    name: &str,
) -> Result<Vec<PathBuf>, Failure> {
    let folder = dir.join("models").join(name);
    let body = client.read_stream(&GET_MODEL.call(&ModelParameters { name: name.to_owned() }))?;
    let mut archive = tar::Archive::new(body);
    let mut written = Vec::new();
    for entry in archive.entries().map_err(anyhow::Error::from)? {
        let mut entry = entry.map_err(anyhow::Error::from)?;
        // `unpack_in` never writes outside the folder, regardless of the paths in the stream.
        std::fs::create_dir_all(&folder).map_err(anyhow::Error::from)?;
        entry.unpack_in(&folder).map_err(anyhow::Error::from)?;
        written.push(folder.join(entry.path().map_err(anyhow::Error::from)?));
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_never_deletes_most_of_a_folder() {
        let allowed = |deleted, files| reject_mass_deletes(deleted, files, Path::new("c")).is_ok();
        assert!(allowed(0, 0) && allowed(2, 2) && allowed(3, 6));
        assert!(!allowed(3, 3) && !allowed(4, 6) && !allowed(86, 86));
    }
}
