//! The routes `/v1/files`: objects as the text that people edit.

use std::sync::Arc;

use axum::extract::State;
use verdict_api as api;
use verdict_config::catalogue::{file_path, fit_text, plain_text};
use verdict_config::definition::SourceValue;
use verdict_config::model::sha256_hex;
use verdict_config::{Code, ObjectId, ObjectKind};
use verdict_consensus::{Catalogue, Object};
use verdict_supervision::spawn;

use super::objects::find_object;
use super::problem::Problem;
use super::{Handled, Incoming, SharedServices, caller, json};

/// Returns the last revision that changed an object or its text; 0 if the object does not exist.
pub(super) fn file_revision(catalogue: &Catalogue, id: &ObjectId) -> u64 {
    let of_text = catalogue.source_of(id).map_or(0, |source| source.revision);
    catalogue.get(id).map_or(0, |object| object.revision.max(of_text))
}

fn describe(catalogue: &Catalogue, object: &Object, at: u64) -> Option<api::ObjectFile> {
    let (id, body) = (&object.id, object.json().ok()?);
    let texts = catalogue.texts_of(id, at);
    Some(api::ObjectFile {
        kind: id.kind,
        name: id.name.to_string(),
        path: file_path(id)?,
        revision: file_revision(catalogue, id).clamp(object.revision, at.max(object.revision)),
        text: fit_text(id, &body, &texts).or_else(|| plain_text(id, &body))?,
        stored: texts.iter().map(|text| sha256_hex(text.as_bytes())).collect(),
    })
}

/// Returns the YAML of every object with a stored text.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::ObjectFiles> {
    request.check_query()?;
    let caller = caller(&request)?;
    let catalogue = services.runtime.log().catalogue();
    let reading = spawn::blocking("files", move || {
        let reader = caller.reader(&catalogue);
        let sources = catalogue.of_kind(ObjectKind::Source).filter(|source| reader.reads(source));
        let ids = sources.filter_map(|source| SourceValue::described(source.id.name.as_str()));
        ids.filter_map(|id| describe(&catalogue, catalogue.get(&id)?, u64::MAX)).collect()
    });
    json(&api::ObjectFiles { files: reading.await.map_err(|_| Problem::of(Code::Internal))? })
}

/// Returns an object as the text of its file.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming<api::ObjectParameters>,
) -> Handled<api::ObjectFile> {
    let catalogue = services.runtime.log().catalogue();
    let (found, revision) = find_object(&catalogue, &caller(&request)?, request.parameters()?)?;
    let (object, at) = (Arc::clone(&found), revision.unwrap_or(u64::MAX));
    let reading = spawn::blocking("files", move || describe(&catalogue, &object, at));
    let file = reading.await.map_err(|_| Problem::of(Code::Internal))?;
    let detail = || format!("{} has no file of its own: read it from /v1/objects.", found.id);
    json(&file.ok_or_else(|| Problem::new(Code::ObjectNotFound, detail()))?)
}
