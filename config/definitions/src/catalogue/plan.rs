//! Plan of the files to write and delete so that a folder matches the catalogue.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::files::{CatalogueText, file_path, ownership_path, write_files};
use crate::definition::DEFAULT_MODEL_VERSION;
use crate::kinds::{FileFormat, ObjectValue, Ownership};
use crate::{Faults, ObjectId, ObjectKind, ObjectName};

/// Difference between a folder and the catalogue, as file operations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FilePlan {
    /// Files to write, with their new text.
    pub writes: BTreeMap<String, Vec<u8>>,
    /// Files to delete.
    pub deletes: BTreeSet<String>,
    /// Model folders to fill from the blob store: name and content hash.
    pub models: BTreeMap<ObjectName, String>,
    /// Model folders to delete, `models/NAME`.
    pub model_deletes: BTreeSet<String>,
}

impl FilePlan {
    /// Returns whether the plan writes the file of an object.
    #[must_use]
    pub fn rewrites(&self, folder: &CatalogueText, id: &ObjectId) -> bool {
        file_in(folder, id).is_some_and(|file| self.writes.contains_key(&file))
    }

    /// Gives an object's file a text, unless the file has it.
    pub fn use_text(&mut self, folder: &CatalogueText, id: &ObjectId, text: String) {
        if let Some(file) = file_in(folder, id).filter(|_| folder.yaml_text(id) != Some(&text)) {
            self.writes.insert(file, text.into_bytes());
        }
    }
}

fn file_in(folder: &CatalogueText, id: &ObjectId) -> Option<String> {
    folder.objects.get(id).map(|present| present.file.clone()).or_else(|| file_path(id))
}

/// Plans the writes that make `folder` match `objects`. A file whose objects have not changed in
/// meaning stays as it is, with comments and layout.
///
/// # Errors
/// A fault for each value that is invalid for its kind.
pub fn plan_files(
    folder: &CatalogueText,
    objects: &BTreeMap<ObjectId, Json>,
) -> Result<FilePlan, Faults> {
    let mut plan = FilePlan::default();
    let mut desired = write_files(objects)?;
    for (id, body) in objects.iter().filter(|(id, _)| has_own_file(id)) {
        let mut written = |file: Option<String>| {
            file.and_then(|file| desired.remove(&file).map(|text| (file, text)))
        };
        let (value, ownership) = (written(file_path(id)), written(ownership_path(id)));
        let present = folder.objects.get(id);
        if present.is_some_and(|present| are_equivalent(id, &present.body, body)) {
            continue;
        }
        let wanted = FileParts::split(id, body);
        let found = present.map(|present| FileParts::split(id, &present.body));
        if found.as_ref().is_none_or(|found| found.ownership != wanted.ownership) {
            let file = present.and_then(|present| present.ownership_file.clone());
            match ownership {
                Some((path, text)) => drop(plan.writes.insert(file.unwrap_or(path), text)),
                None => plan.deletes.extend(file),
            }
        }
        if found.is_some_and(|found| are_equivalent(id, &found.value, &wanted.value)) {
            continue;
        }
        if id.kind == ObjectKind::Model {
            if let Ok(ObjectValue::Model(model)) = id.parse(body) {
                plan.models.insert(id.name.clone(), model.content_hash.clone());
            }
        } else if let Some((file, text)) = value {
            let file = present.map_or(file, |present| present.file.clone());
            plan.writes.insert(file, text);
        }
    }
    for (id, present) in folder.objects.iter().filter(|(id, _)| has_own_file(id)) {
        if !objects.contains_key(id) {
            match id.kind {
                ObjectKind::Model => plan.model_deletes.insert(present.file.clone()),
                _ => plan.deletes.insert(present.file.clone()),
            };
            plan.deletes.extend(present.ownership_file.clone());
        }
    }
    plan_shared(folder, desired, &mut plan)?;
    Ok(plan)
}

/// The parts of a value that are in different files.
struct FileParts {
    value: Json,
    ownership: Vec<Json>,
}

impl FileParts {
    fn split(id: &ObjectId, body: &Json) -> Self {
        let mut value = body.clone();
        let keys = value.as_object_mut().filter(|_| ownership_path(id).is_some());
        let ownership = keys.map_or_else(Vec::new, |keys| {
            Ownership::FILE_KEYS.map(|key| keys.shift_remove(key).unwrap_or_default()).into()
        });
        Self { value, ownership }
    }
}

/// Returns whether an object has its own file. Flags and the settings of flag files share files.
fn has_own_file(id: &ObjectId) -> bool {
    let file = id.object_type().properties().file;
    file.is_none_or(|file| file.format != FileFormat::Flagd)
}

/// Returns whether two values of an object mean the same, regardless of formatting.
#[must_use]
pub fn are_equivalent(id: &ObjectId, a: &Json, b: &Json) -> bool {
    if a == b {
        return true;
    }
    match (id.parse(a), id.parse(b)) {
        (Ok(ObjectValue::Model(mut a)), Ok(ObjectValue::Model(b))) => {
            // The cluster numbers a model, while its files keep the default version.
            if [&*a.manifest.version, &*b.manifest.version].contains(&DEFAULT_MODEL_VERSION) {
                a.manifest.version.clone_from(&b.manifest.version);
            }
            a == b
        }
        (Ok(a), Ok(b)) => a == b,
        _ => false,
    }
}

/// Plans flag files. All objects of a file are compared together.
fn plan_shared(
    folder: &CatalogueText,
    desired: BTreeMap<String, Vec<u8>>,
    plan: &mut FilePlan,
) -> Result<(), Faults> {
    let by_file = |text: &CatalogueText| {
        let mut files: BTreeMap<String, BTreeMap<ObjectId, Json>> = BTreeMap::new();
        for object in text.objects.values().filter(|object| !has_own_file(&object.id)) {
            let file = files.entry(object.file.clone()).or_default();
            file.insert(object.id.clone(), object.body.clone());
        }
        files
    };
    let present = by_file(folder);
    let wanted = by_file(&super::files::read_files(&desired)?);
    for (file, text) in desired {
        if present.get(&file) != wanted.get(&file) {
            plan.writes.insert(file, text);
        }
    }
    plan.deletes.extend(present.into_keys().filter(|file| !wanted.contains_key(file)));
    Ok(())
}
