//! The routes `/v1/objects`: the current catalogue and its retained revisions.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Response, Uri};
use serde_json::Value as Json;
use verdict_api as api;
use verdict_cluster::audit::Access;
use verdict_config::kinds::Ownership;
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Catalogue, ChangeRejected, Object};

use super::admin::audit_access;
use super::problem::{HandlerResult, Problem};
use super::query::{Query, decode_segment};
use super::{SharedServices, caller, json};

/// Lists the objects of a kind.
pub(super) async fn list(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let (kind, _) = path_of(request.uri())?;
    let mut query = Query::read(&request);
    let revision = query.number("revision", 0, u64::MAX >> 11);
    let bodies = query.flag("bodies").unwrap_or(true);
    let is_export = query.flag("export").unwrap_or(false);
    query.finish()?;
    if is_export {
        let (caller, subject) = (caller(&request)?, "the catalogue".to_owned());
        audit_access(&services, &caller, Access::Export { subject }).await?;
    }
    let catalogue = services.runtime.log().catalogue();
    let objects: Vec<api::Object> = match revision {
        None => catalogue.of_kind(kind).map(|object| object_response(object, bodies)).collect(),
        Some(revision) => {
            let older = catalogue.at_revision(revision).map_err(|refused| gone(&refused))?;
            older.of_kind(kind).map(|object| object_response(object, bodies)).collect()
        }
    };
    json(&api::ObjectList { objects })
}

/// Returns one object.
pub(super) async fn get(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let (object, _) = find_object(&services.runtime.log().catalogue(), &request)?;
    json(&object_response(&object, true))
}

/// Returns the object that a request names, and the revision for which it asks.
pub(super) fn find_object(
    catalogue: &Catalogue,
    request: &Request,
) -> HandlerResult<(Arc<Object>, Option<u64>)> {
    let (kind, name) = path_of(request.uri())?;
    let mut query = Query::read(request);
    let revision = query.number("revision", 0, u64::MAX >> 11);
    query.finish()?;
    let name = name.unwrap_or_default();
    let absent =
        || Problem::new(Code::ObjectNotFound, format!("There is no {kind} {name:?} here."));
    let name = ObjectName::new(kind, name.as_str()).map_err(|_| absent())?;
    let id = ObjectId { kind, name: name.clone() };
    let object = match revision {
        None => catalogue.get(&id).cloned(),
        Some(revision) => catalogue.object_at(&id, revision).map_err(|refused| gone(&refused))?,
    };
    Ok((object.ok_or_else(absent)?, revision))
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

fn path_of(uri: &Uri) -> HandlerResult<(ObjectKind, Option<String>)> {
    let rest = uri.path().splitn(4, '/').nth(3).unwrap_or_default();
    let (kind, name) = match rest.split_once('/') {
        Some((kind, name)) => (kind, Some(name)),
        None => (rest, None),
    };
    let not_utf8 = || Problem::parameter("path", "it is not percent-encoded UTF-8");
    let kind = decode_segment(kind).ok_or_else(not_utf8)?;
    let name = name.map(|name| decode_segment(name).ok_or_else(not_utf8)).transpose()?;
    let kind = kind.parse().map_err(|fault: verdict_config::Fault| {
        Problem::new(Code::RequestInvalid, fault.message.clone()).with_faults(vec![fault])
    })?;
    Ok((kind, name))
}
