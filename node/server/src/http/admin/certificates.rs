//! Certificates of operators.

use axum::extract::State;
use verdict_api::{self as api, CertificateRequest};
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName};

use super::super::problem::Problem;
use super::super::{Handled, Incoming, SharedServices, body, caller, json};
use super::{BODY_BYTES_MAX, cluster, problem};
use verdict_cluster::keys::public_key_of;

/// Signs an operator's public key, so that the operator can connect to admin actors.
pub(in crate::http) async fn post_certificate(
    State(services): SharedServices,
    request: Incoming<(), CertificateRequest>,
) -> Handled<api::Enrolment> {
    let caller = caller(&request)?;
    let wanted: CertificateRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    let absent = || {
        let detail = format!("There is no key {:?} with a public_key here.", wanted.name);
        Problem::new(Code::ObjectNotFound, detail)
    };
    let kind = ObjectKind::Key;
    let name = ObjectName::new(kind, wanted.name.as_str()).map_err(|_| absent())?;
    let catalogue = services.runtime.log().catalogue();
    let object = catalogue.get(&ObjectId { kind, name }).ok_or_else(absent)?;
    let public_key = public_key_of(object).ok_or_else(absent)?;
    let enrolled = cluster(&services)?.certify(&wanted.name, &public_key, caller.proof()).await;
    let enrolled = enrolled.map_err(problem)?;
    tracing::info!(by = caller.name, key = wanted.name, "an operator's certificate was signed");
    json(&enrolled)
}
