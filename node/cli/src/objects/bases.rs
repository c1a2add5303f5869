//! The base of a folder: what it last applied, or the export that it comes from.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Map, Value as Json, json};
use verdict_api::{
    AppliedFolder, FolderBase, FolderParameters, LIST_FOLDERS, SAVE_FOLDER, UNNAMED_FOLDER,
};
use verdict_config::ObjectId;
use verdict_config::catalogue::{CatalogueText, EXPORT_FILE};
use verdict_config::model::sha256_hex;

use crate::Failure;
use crate::client::{Client, HttpClient, call_with_retries};
use crate::merge::{base_of, digest, rebase, whole_base_of};

/// The most bytes of a base, which must fit into a checkpoint.
const BASE_BYTES_MAX: usize = 3 << 20;
/// The beginning of the names that `export` gives to new folders.
pub(super) const EXPORTED: &str = "export-";
/// The beginning of the keys under which a base has the hashes of YAML texts.
const TEXT_PREFIX: &str = "source/";

/// The bases of objects, by `KIND/NAME`.
pub(super) type Outlines = Map<String, Json>;

/// A cluster at one moment.
pub(super) struct ClusterState {
    pub id: String,
    pub revision: u64,
    /// The cluster version.
    pub version: u64,
}

impl ClusterState {
    pub fn fetch(client: &mut HttpClient) -> Result<Self, Failure> {
        let status = client.status()?.json;
        Ok(Self {
            id: status["cluster"]["cluster_id"].as_str().unwrap_or_default().to_owned(),
            revision: status["runtime"]["log"]["revision"].as_u64().unwrap_or_default(),
            version: status["cluster"]["version"].as_u64().unwrap_or_default(),
        })
    }
}

/// The content of [`EXPORT_FILE`]. It has its own hashes, so it outlasts the cluster's history.
pub(super) struct ExportNote {
    pub cluster: String,
    pub revision: u64,
    /// The cluster version, or 0 for an export from before version 14.
    pub version: u64,
    pub objects: Outlines,
    /// The folder's applied base at that time, where it differed. Null stands for an absent object.
    pub earlier: Outlines,
}

impl ExportNote {
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let json: Json = serde_json::from_slice(bytes).ok()?;
        Some(Self {
            cluster: json["cluster"].as_str()?.to_owned(),
            revision: json["revision"].as_u64()?,
            version: json["version"].as_u64().unwrap_or_default(),
            objects: json["objects"].as_object()?.clone(),
            earlier: json["earlier"].as_object().cloned().unwrap_or_default(),
        })
    }

    /// Adds what the folder has applied while this export waited on a branch, as git does to the files.
    fn catch_up(&mut self, applied: &Outlines) {
        let exported = std::mem::take(&mut self.objects);
        for id in exported.keys().chain(applied.keys().filter(|id| !exported.contains_key(*id))) {
            let earlier = self.earlier.get(id).or(exported.get(id)).filter(|base| !base.is_null());
            if let Some(outline) = rebase(earlier, exported.get(id), applied.get(id)) {
                self.objects.insert(id.clone(), outline);
            }
        }
    }

    /// Returns the JSON with one line for each object, so that a diff is short.
    pub fn text(&self) -> String {
        let line = |(id, outline): (&String, &Json)| format!("\n    {}: {outline}", json!(id));
        let [objects, earlier] = [&self.objects, &self.earlier]
            .map(|outlines| outlines.iter().map(line).collect::<Vec<_>>().join(","));
        format!(
            "{{\n  \"cluster\": {},\n  \"revision\": {},\n  \"version\": {},\n  \
             \"objects\": {{{objects}\n  }},\n  \"earlier\": {{{earlier}\n  }}\n}}\n",
            json!(self.cluster),
            self.revision,
            self.version,
        )
    }
}

/// Returns the base that a folder leaves. If it is too large, the largest objects get one hash each.
pub(super) fn outline_folder(folder: &CatalogueText) -> Outlines {
    let mut outlines = Outlines::new();
    let mut by_size = BTreeMap::new();
    for (id, object) in &folder.objects {
        let outline = base_of(id, &object.body);
        by_size.insert((outline.to_string().len(), id), &object.body);
        outlines.insert(id.to_string(), outline);
        if let Some(text) = folder.yaml_text(id) {
            outlines.insert(format!("{TEXT_PREFIX}{id}"), digest(&text.into()).into());
        }
    }

    let mut bytes = serde_json::to_vec(&outlines).map_or(0, |text| text.len());
    while bytes > BASE_BYTES_MAX
        && let Some(((size, id), body)) = by_size.pop_last()
    {
        let whole = whole_base_of(id, body);
        bytes = bytes + whole.to_string().len() - size;
        outlines.insert(id.to_string(), whole);
    }
    outlines
}

fn short_hash(text: &str) -> String {
    format!("{:.10}", sha256_hex(text.as_bytes()))
}

pub(super) fn hash_path(dir: &Path) -> String {
    short_hash(&dir.canonicalize().unwrap_or_default().to_string_lossy())
}

/// The facts by which a cluster recognises a folder.
#[derive(Default)]
pub(super) struct Identity<'a> {
    pub name: Option<String>,
    pub path_hash: String,
    pub export_note: Option<&'a [u8]>,
}

fn has_path(folder: &AppliedFolder, path_hash: &str) -> bool {
    folder.name.strip_prefix(UNNAMED_FOLDER).is_some_and(|rest| rest.starts_with(path_hash))
}

/// Finds the base of a folder without a name: that of its path, or else the newest similar one. A
/// fresh clone has another path, but most of the objects.
fn recognise<'a>(
    folders: &'a [AppliedFolder],
    path_hash: &str,
    objects: &Outlines,
) -> Option<&'a AppliedFolder> {
    let count_shared = |left: &Outlines, right: &Outlines| {
        left.keys().filter(|id| !id.starts_with(TEXT_PREFIX) && right.contains_key(*id)).count()
    };
    let shared = |folder: &&AppliedFolder| count_shared(&folder.base.objects, objects);
    let is_similar = |folder: &&AppliedFolder| {
        let before = &folder.base.objects;
        2 * shared(folder) > count_shared(before, before)
            && 2 * shared(folder) >= count_shared(objects, objects)
    };

    let of_path = folders.iter().rev().filter(|folder| has_path(folder, path_hash));
    let own = of_path.max_by_key(shared).filter(|folder| shared(folder) > 0);
    let mut unnamed = folders.iter().filter(|folder| folder.name.starts_with(UNNAMED_FOLDER));
    own.or_else(|| unnamed.find(is_similar))
}

/// What is known about the past of one folder in one cluster.
#[derive(Default)]
pub(super) struct Bases {
    /// The name under which the next base is stored, unless the present one could not be read.
    name: Option<String>,
    applied: Option<AppliedFolder>,
    /// An export from this cluster that the folder has not applied yet.
    export: Option<ExportNote>,
    /// The folder as it is now.
    next: Outlines,
    /// Whether the base is that of a similar folder without a name, which may be another folder.
    pub is_borrowed: bool,
    /// Whether the folder has applied a newer export than its files have, as an old checkout has.
    pub lacks_export: bool,
}

impl Bases {
    pub fn fetch(
        client: &HttpClient,
        cluster: &ClusterState,
        folder: &CatalogueText,
        identity: &Identity<'_>,
    ) -> Result<Self, Failure> {
        let unreadable = || {
            Failure::new(format!(
                "{EXPORT_FILE} cannot be read: restore its newest version from git, or delete it"
            ))
        };
        let export =
            identity.export_note.map(|note| ExportNote::parse(note).ok_or_else(unreadable));
        let export = export.transpose()?;

        let folders = call_with_retries(client, &LIST_FOLDERS.call(&()))?.read()?.folders;

        // A folder that gets a name keeps its base. A new export is a new folder.
        let next = outline_folder(folder);
        let mut applied = folders.iter().find(|found| Some(&found.name) == identity.name.as_ref());
        let mut is_borrowed = false;
        if applied.is_none() && !identity.path_hash.is_empty() {
            let is_new_export =
                identity.name.as_ref().is_some_and(|name| name.starts_with(EXPORTED));
            applied = recognise(&folders, &identity.path_hash, &next).filter(|_| !is_new_export);
            is_borrowed = applied.is_some_and(|folder| !has_path(folder, &identity.path_hash));
        }

        let own = applied.filter(|_| !is_borrowed);
        let known_name = identity.name.clone().or_else(|| Some(own?.name.clone()));
        let name = known_name.unwrap_or_else(|| {
            let ids: String = next.keys().map(String::as_str).collect();
            format!("{UNNAMED_FOLDER}{}-{}", identity.path_hash, short_hash(&ids))
        });

        let applied_export = applied.map_or(0, |folder| folder.base.export_revision);
        let lacks_export = export.as_ref().map_or(0, |note| note.revision) < applied_export;
        let mut export =
            export.filter(|note| note.cluster == cluster.id && note.revision > applied_export);
        if let Some((note, applied)) = export.as_mut().zip(applied)
            && applied.revision > note.revision
        {
            note.catch_up(&applied.base.objects);
        }

        // A guess must not let --prune delete the objects of another folder.
        let mut applied = applied.cloned();
        if let Some(folder) = applied.as_mut().filter(|_| is_borrowed) {
            folder.base.objects.retain(|id, _| next.contains_key(id));
        }

        let is_borrowed = is_borrowed && export.is_none();
        Ok(Self { name: Some(name), applied, export, next, is_borrowed, lacks_export })
    }

    /// Returns the base from which the folder's files descend.
    pub fn current(&self) -> Option<&Outlines> {
        let exported = self.export.as_ref().map(|note| &note.objects);
        exported.or(self.applied.as_ref().map(|folder| &folder.base.objects))
    }

    /// Returns the note of an export that has left these objects in the folder.
    pub fn note_export(&self, cluster: ClusterState, objects: Outlines) -> ExportNote {
        let applied = self.applied.as_ref().map(|folder| &folder.base.objects);
        let mut earlier = Outlines::new();
        for id in objects.keys().chain(applied.into_iter().flat_map(Outlines::keys)) {
            let before = applied.and_then(|applied| applied.get(id));
            if before != objects.get(id) {
                earlier.insert(id.clone(), before.cloned().unwrap_or_default());
            }
        }
        let ClusterState { id, revision, version } = cluster;
        ExportNote { cluster: id, revision, version, objects, earlier }
    }

    /// Returns whether an object's YAML is that of the base.
    pub fn has_text(&self, id: &ObjectId) -> bool {
        let key = format!("{TEXT_PREFIX}{id}");
        let before = self.current().and_then(|base| base.get(&key));
        before.is_some() && before == self.next.get(&key)
    }

    /// Stores the folder as its new base.
    pub fn store(
        &self,
        client: &HttpClient,
        unpruned: &[ObjectId],
        draft: Option<&str>,
    ) -> Result<(), Failure> {
        let Some(name) = &self.name else { return Ok(()) };

        // A deleted file stays in the base, so that a later --prune deletes its object.
        let mut objects = self.next.clone();
        for id in unpruned.iter().map(ObjectId::to_string) {
            if let Some(outline) = self.current().and_then(|base| base.get(&id)) {
                objects.entry(id).or_insert_with(|| outline.clone());
            }
        }

        let applied = self.applied.as_ref();
        let applied_export = applied.map_or(0, |folder| folder.base.export_revision);
        let export_revision = self.export.as_ref().map_or(applied_export, |note| note.revision);
        let base = FolderBase { objects, export_revision, draft: draft.map(str::to_owned) };
        if applied.is_some_and(|folder| folder.name == *name && folder.base == base) {
            return Ok(());
        }

        let call = SAVE_FOLDER.call(&FolderParameters { key: name.clone() }).body(&base);
        call_with_retries(client, &call).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_without_a_name_is_recognised_by_its_objects() {
        let objects = |ids: &str| ids.split(' ').map(|id| (id.to_owned(), Json::Null)).collect();
        let stored = [
            ("unnamed-ci-1", "a b c"),
            ("unnamed-ci-2", "x y"),
            ("shop", "m n"),
            ("unnamed-other-1", "a b"),
        ];
        let folders = stored.map(|(name, ids)| {
            let base = FolderBase { objects: objects(ids), export_revision: 0, draft: None };
            AppliedFolder { name: name.to_owned(), revision: 1, base }
        });
        let find = |path, ids| Some(recognise(&folders, path, &objects(ids))?.name.as_str());

        assert_eq!(find("clone", "a b d"), Some("unnamed-ci-1"));
        assert_eq!(find("ci", "x"), Some("unnamed-ci-2"));
        assert_eq!(find("other", "a b c"), Some("unnamed-other-1"));
        assert_eq!(find("hotfix", "a"), None);
        assert_eq!(find("ci", "m n"), None);
    }
}
