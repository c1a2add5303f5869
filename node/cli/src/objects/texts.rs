//! The texts of YAML files in `apply` and `export`, so that comments and layout reach both sides.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_api::{GET_SESSION, LIST_FILES, ObjectFile};
use verdict_config::catalogue::{CatalogueText, FilePlan, fit_text, plain_text};
use verdict_config::definition::{SOURCE_BYTES_MAX, SourceValue};
use verdict_config::model::sha256_hex;
use verdict_config::{ObjectId, ObjectName};
use verdict_consensus::Change;
use verdict_consensus::sources::put_source;

use super::bases::Bases;
use super::later_changes::Reconciled;
use crate::Failure;
use crate::catalogue_dir::{accompanies, source_change, source_deletes};
use crate::client::{HttpClient, call_route};
use crate::merge::merge_texts;
use crate::output::Output;

type StoredTexts = BTreeMap<ObjectId, ObjectFile>;

/// Returns the texts that a cluster has.
fn fetch(client: &mut HttpClient) -> Result<StoredTexts, Failure> {
    let listed = call_route(client, LIST_FILES.call(&()))?.read()?;
    let with_id = |file: ObjectFile| {
        let name = ObjectName::new(file.kind, &file.name).ok()?;
        Some((ObjectId { kind: file.kind, name }, file))
    };
    Ok(listed.files.into_iter().filter_map(with_id).collect())
}

/// Returns the changes that make the stored texts those of a folder. A merge gives its `bases`, and
/// stores only the texts that the folder has changed.
pub(super) fn changes(
    client: &mut HttpClient,
    folder: &CatalogueText,
    reconciled: &Reconciled,
    bases: Option<&Bases>,
    output: &Output,
) -> Result<Vec<Change>, Failure> {
    let stored = fetch(client)?;
    let of_objects = reconciled.changes.as_slice();
    let mut changes = source_deletes(of_objects, |id| stored.contains_key(id));
    for (id, object) in &folder.objects {
        let Some(text) = folder.yaml_text(id) else { continue };
        if bases.is_some_and(|bases| bases.has_text(id)) {
            continue;
        }
        if let Some(value) = reconciled.merged.get(id) {
            changes.extend(value.as_ref().and_then(|value| merge_source(id, value, text, &stored)));
            continue;
        }

        let hash = sha256_hex(text.as_bytes());
        let is_known = |file: &ObjectFile| file.text == text || file.stored.first() == Some(&hash);
        if text.len() > SOURCE_BYTES_MAX {
            output.note(format!("{} is above 1 MiB, so its comments are not stored.", object.file));
        } else if !stored.get(id).is_some_and(is_known) {
            changes.extend(source_change(folder, id, stored.contains_key(id)));
        }
    }
    if changes.iter().any(|source| !accompanies(source, of_objects)) && !may_store_all(client)? {
        output.note("Comments of unchanged objects are not stored: the key may not change all.");
        changes.retain(|source| accompanies(source, of_objects));
    }
    Ok(changes)
}

/// Returns the change that stores the text of a merged object, unless the cluster has that text.
fn merge_source(id: &ObjectId, value: &Json, ours: &str, stored: &StoredTexts) -> Option<Change> {
    let theirs = stored.get(id).map(|file| file.text.clone()).or_else(|| plain_text(id, value))?;
    let merged = merge_texts(id, value, ours, &theirs).filter(|merged| *merged != theirs)?;
    put_source(id, &merged)
}

/// Returns whether the client's key may change the text of any object.
fn may_store_all(client: &mut HttpClient) -> Result<bool, Failure> {
    let session = call_route(client, GET_SESSION.call(&()))?.read()?;
    Ok(session.role >= verdict_api::Role::Editor && !session.is_limited)
}

/// Returns a line for each text that changes without its object.
pub(crate) fn describe(sources: &[Change], of_objects: &[Change]) -> Vec<String> {
    let alone = sources.iter().filter(|source| !accompanies(source, of_objects));
    let ids = alone.filter_map(|source| SourceValue::described(&source.name));
    ids.map(|id| format!("~ {} {} (comments or layout)", id.kind, id.name)).collect()
}

/// Lets an export write the stored texts. A file with the right meaning and comments of its own stays.
pub(crate) fn plan(
    client: &mut HttpClient,
    folder: &CatalogueText,
    objects: &BTreeMap<ObjectId, Json>,
    plan: &mut FilePlan,
    output: &Output,
) -> Result<(), Failure> {
    for (id, file) in fetch(client)? {
        let Some(body) = objects.get(&id) else { continue };
        let Some(text) = fit_text(&id, body, &[file.text]) else { continue };
        let is_own = |local: &str| {
            local != text
                && !file.stored.contains(&sha256_hex(local.as_bytes()))
                && plain_text(&id, body).as_deref() != Some(local)
        };
        if !plan.rewrites(folder, &id) && folder.yaml_text(&id).is_some_and(is_own) {
            output.note(format!("{} keeps comments that the node lacks: apply it.", file.path));
        } else {
            plan.use_text(folder, &id, text);
        }
    }
    Ok(())
}
