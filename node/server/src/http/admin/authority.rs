//! The cluster's certificate authority: its status, and the steps of its rotation.

use axum::extract::State;
use verdict_api::{self as api, RotationStep};
use verdict_cluster::membership::rotation::RotationRequest;
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName};

use super::super::problem::Problem;
use super::super::{Handled, Incoming, SharedServices, body, caller, changes, json, last_segment};
use super::{BODY_BYTES_MAX, cluster, problem};
use verdict_cluster::keys::public_key_of;

/// Returns the trusted certificate authorities, each node's progress, and the next step.
pub(in crate::http) async fn authority(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::AuthorityStatus> {
    request.check_query()?;
    json(&cluster(&services)?.show_authority().await.map_err(problem)?)
}

/// Takes a step in the rotation of the certificate authority.
///
/// `install` adds a new trusted authority; `use` makes it sign; `remove` ends the trust in the old
/// one; `abandon` drops the new one before it signs.
pub(in crate::http) async fn post_authority(
    State(services): SharedServices,
    request: Incoming<api::RotationParameters, api::RotationRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    // An unknown step is an unknown route, and no faulty parameter.
    let name = last_segment(request.uri())?;
    let step = RotationStep::ALL.into_iter().find(|step| step.as_str() == name);
    let step = step.ok_or_else(|| {
        let detail = format!("{name:?} is no step; there are install, use, remove, abandon.");
        Problem::new(Code::RouteNotFound, detail)
    })?;
    let body: api::RotationRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    let api::RotationRequest { request_id, why, dry_run } = body;
    changes::require_reason(&why)?;
    let wanted = RotationRequest { step, request_id, why, dry_run };
    let set = cluster(&services)?.plan_step(wanted).await.map_err(problem)?;
    tracing::warn!(
        by = caller.name,
        step = step.as_str(),
        dry_run,
        "a step of the CA's rotation was asked for"
    );
    changes::propose_or_dry_run(&services, &caller, set, dry_run).await
}

/// Renews the certificate of the calling operator.
///
/// The current certificate authority signs the key. Keys for HTTP only have no certificate.
pub(in crate::http) async fn post_own_certificate(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::Enrolment> {
    let caller = caller(&request)?;
    let absent = || {
        let detail = format!("The key {} has no public_key in the catalogue.", caller.name);
        Problem::new(Code::ObjectNotFound, detail)
    };
    let kind = ObjectKind::Key;
    let name = ObjectName::new(kind, caller.name.as_str()).map_err(|_| absent())?;
    let catalogue = services.runtime.log().catalogue();
    let object = catalogue.get(&ObjectId { kind, name }).ok_or_else(absent)?;
    let public_key = public_key_of(object).ok_or_else(absent)?;
    let renewed = cluster(&services)?.certify(&caller.name, &public_key, caller.proof()).await;
    let renewed = renewed.map_err(problem)?;
    tracing::info!(key = caller.name, "an operator's certificate was renewed");
    json(&renewed)
}
