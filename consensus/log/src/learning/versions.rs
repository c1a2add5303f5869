//! The version numbers of the models that people put.
//!
//! `verdict train` runs without a cluster, so every model begins as version 1. The plan of a put gives
//! another model under a used name the next number. Only the catalogue's object gets that number: the
//! files and the content hash stay, so a folder still matches the cluster.

use serde::Deserialize;
use serde_json::Value as Json;
use verdict_config::definition::{DEFAULT_MODEL_VERSION, EXPLICIT_VERSION_FILE};
use verdict_config::{ObjectId, ObjectKind, ObjectName};

use crate::catalogue::Catalogue;
use crate::command::Change;

/// The lowest version that is no count, but for example a date.
const NUMBER_LIMIT: u64 = 1_000_000;

/// The fields that identify a model. Reading skips the rest, such as a large reference profile.
#[derive(Deserialize)]
struct Identity {
    content_hash: String,
    manifest: Manifest,
}

#[derive(Deserialize)]
struct Manifest {
    version: String,
}

/// Returns whether a change puts a model whose version the cluster chooses.
pub(crate) fn needs_number(change: &Change) -> bool {
    read_value(change).is_some_and(|mut value| !unnumbered_models(change, &mut value).is_empty())
}

/// Numbers the models of a change that follows `base`. The base of a retry has no history, so the
/// history comes from `latest`.
pub(crate) fn assign_numbers(base: &Catalogue, latest: &Catalogue, change: &mut Change) {
    let Some(mut value) = read_value(change) else { return };

    let mut is_changed = false;
    for (name, model) in unnumbered_models(change, &mut value) {
        let known = known_models(base, latest, &name);
        let version = match known.iter().find(|other| model["content_hash"] == other.content_hash) {
            Some(same) => same.manifest.version.clone(),
            None if known.is_empty() => continue,
            None => (highest_number(&known).max(last_job(base, &name)) + 1).to_string(),
        };
        is_changed |= version != DEFAULT_MODEL_VERSION;
        model["manifest"]["version"] = version.into();
    }

    if is_changed {
        change.body = Some(value.to_string().into_bytes());
    }
}

/// Returns the highest number that a model of this name has had.
pub(super) fn last_number(catalogue: &Catalogue, name: &str) -> u64 {
    highest_number(&known_models(catalogue, catalogue, name))
}

fn read_value(change: &Change) -> Option<Json> {
    if !matches!(change.kind, ObjectKind::Model | ObjectKind::Rollout) {
        return None;
    }
    serde_json::from_slice(change.body.as_deref()?).ok()
}

/// Returns the models without an explicit version in the value of a change, with their names.
fn unnumbered_models<'a>(change: &Change, value: &'a mut Json) -> Vec<(String, &'a mut Json)> {
    let mut models = match change.kind {
        ObjectKind::Model => vec![(change.name.clone(), value)],
        _ => models_in(value, "changes"),
    };
    models.retain(|(_, model)| {
        let mut files = model["files"].as_array().into_iter().flatten();
        model["manifest"]["version"] == DEFAULT_MODEL_VERSION
            && files.all(|file| file["path"] != EXPLICIT_VERSION_FILE)
    });
    models
}

/// Returns the models in a field of a rollout or of its undo, with their names.
fn models_in<'a>(value: &'a mut Json, field: &str) -> Vec<(String, &'a mut Json)> {
    let mut models = Vec::new();
    for object in value.get_mut(field).and_then(Json::as_array_mut).into_iter().flatten() {
        if object["kind"] == "model" {
            let name = object["name"].as_str().unwrap_or_default().to_owned();
            models.extend(object.get_mut("body").map(|body| (name, body)));
        }
    }
    models
}

/// Returns the models that have had a name: the present one, those of rollouts, and earlier ones.
fn known_models(base: &Catalogue, latest: &Catalogue, name: &str) -> Vec<Identity> {
    let Ok(object_name) = ObjectName::new(ObjectKind::Model, name) else { return Vec::new() };
    let id = ObjectId { kind: ObjectKind::Model, name: object_name };
    let read = |text: &[u8]| serde_json::from_slice::<Identity>(text).ok();
    let mut known = Vec::from_iter(base.get(&id).and_then(|object| read(&object.body)));

    for (kind, field) in [(ObjectKind::Rollout, "changes"), (ObjectKind::RolloutUndo, "objects")] {
        for mut value in base.of_kind(kind).filter_map(|object| object.json().ok()) {
            for (_, model) in models_in(&mut value, field).iter().filter(|(own, _)| own == name) {
                known.extend(read(model.to_string().as_bytes()));
            }
        }
    }

    let entries = latest.history.of_object_after(&id, 0);
    let earlier = entries.take_while(|entry| entry.head.revision <= base.revision());
    known.extend(earlier.filter_map(|entry| read(entry.before.as_ref()?.body.as_deref()?)));
    known
}

fn highest_number(models: &[Identity]) -> u64 {
    models.iter().filter_map(|model| parse_number(&model.manifest.version)).fold(1, u64::max)
}

/// Returns the number of a model's newest job. A job takes its number before it has a challenger.
fn last_job(catalogue: &Catalogue, name: &str) -> u64 {
    let prefix = format!("{name}-v");
    let ids = catalogue.of_kind(ObjectKind::LearningJob).map(|job| job.id.name.as_str());
    ids.filter_map(|id| parse_number(id.strip_prefix(&prefix)?)).fold(0, u64::max)
}

fn parse_number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|number| *number < NUMBER_LIMIT)
}
