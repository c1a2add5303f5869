//! The routes `/v1/objects`: the current catalogue and its retained revisions.

use std::sync::Arc;

use axum::extract::State;
use serde_json::Value as Json;
use verdict_api as api;
use verdict_cluster::audit::Access;
use verdict_config::kinds::Ownership;
use verdict_config::{Code, ObjectId, ObjectName, TimestampMs};
use verdict_consensus::{Catalogue, ChangeRejected, Object};
use verdict_supervision::clock;

use super::admin::audit_access;
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::{Handled, Incoming, SharedServices, caller, json};

/// Lists the objects of a kind.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming<api::ObjectListParameters>,
) -> Handled<api::ObjectList> {
    let api::ObjectListParameters { kind, revision, bodies, export } = request.parameters()?;
    let bodies = bodies.unwrap_or(true);
    let caller = caller(&request)?;
    caller.require_kind(kind)?;
    if export == Some(true) {
        let subject = "the catalogue".to_owned();
        audit_access(&services, &caller, Access::Export { subject }).await?;
    }
    let catalogue = services.runtime.log().catalogue();
    let older = revision.map(|revision| catalogue.at_revision(revision));
    let older = older.transpose().map_err(|refused| gone(&refused))?;

    let reader = caller.reader(&catalogue);
    let listed = older.as_ref().unwrap_or(&*catalogue).of_kind(kind);
    let readable = listed.filter(|object| reader.reads(object));
    let objects = readable.map(|object| object_response(object, bodies)).collect();
    json(&api::ObjectList { objects })
}

/// Returns one object. A list has the entries that people have added, and lacks those that they have removed.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming<api::ObjectParameters>,
) -> Handled<api::Object> {
    let catalogue = services.runtime.log().catalogue();
    let parameters = request.parameters()?;
    let is_own = parameters.own.unwrap_or(false);
    let (object, revision) = find_object(&catalogue, &caller(&request)?, parameters)?;
    let Some(rows) = catalogue.list_rows().get(&object.id).filter(|_| !is_own).cloned() else {
        return json(&object_response(&object, true));
    };

    // A list may have a million rows.
    let writing = async move {
        let (rows, now) = match revision {
            Some(revision) => (rows.at_revision(revision), TimestampMs(0)),
            None => (rows, clock::now()),
        };
        let mut response = object_response(&object, true);
        if let Ok(list) = object.list() {
            let entries = rows.merged(&list, now).entries;
            response.body["entries"] = serde_json::to_value(entries).unwrap_or_default();
        }
        response.revision = object.revision.max(rows.revision());
        json(&response)
    };
    verdict_supervision::spawn::aside(Box::pin(writing)).await
}

/// Returns the object that a request names, and the revision for which it asks.
pub(super) fn find_object(
    catalogue: &Catalogue,
    caller: &Caller,
    parameters: api::ObjectParameters,
) -> HandlerResult<(Arc<Object>, Option<u64>)> {
    let api::ObjectParameters { kind, name, revision, .. } = parameters;
    caller.require_kind(kind)?;
    let place =
        if caller.scope().flows.is_some() { "that the flows of this key use" } else { "here" };
    let absent =
        || Problem::new(Code::ObjectNotFound, format!("There is no {kind} {name:?} {place}."));
    let name = ObjectName::new(kind, name.as_str()).map_err(|_| absent())?;
    let id = ObjectId { kind, name: name.clone() };
    let object = match revision {
        None => catalogue.get(&id).cloned(),
        Some(revision) => catalogue.object_at(&id, revision).map_err(|refused| gone(&refused))?,
    };
    let readable = object.filter(|object| caller.reader(catalogue).reads(object));
    Ok((readable.ok_or_else(absent)?, revision))
}

fn gone(refused: &ChangeRejected) -> Problem {
    Problem::new(refused.code(), refused.to_string())
}

/// Returns an object for a client, with or without its value.
fn object_response(object: &Object, with_body: bool) -> api::Object {
    // A value that was applied is valid JSON.
    let body = if with_body { object.json().unwrap_or_default() } else { Json::Null };
    let ownership = (!with_body).then(|| Ownership::of_text(object.id.object_type(), &object.body));
    api::Object {
        kind: object.id.kind,
        name: object.id.name.as_str().to_owned(),
        revision: object.revision,
        hash: object.hash.to_hex(),
        body,
        ownership: ownership.filter(|ownership| !ownership.is_empty()),
    }
}
