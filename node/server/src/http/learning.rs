//! The routes of learning jobs, lineage and validations.

use std::sync::Arc;

use axum::extract::State;
use verdict_admin::LearningRequest;
use verdict_api::{self as api, JobVerb};
use verdict_automation::learning::{jobs, lineage};
use verdict_config::Code;
use verdict_consensus::Log;

use super::admin::{cluster, features};
use super::changes::{parse_value, plan_and_propose, require_reason};
use super::experiments::describe_for_verb;
use super::keys::Caller;
use super::problem::Problem;
use super::query::absence_message;
use super::{Handled, Incoming, Services, SharedServices, caller, json_with_revision};
use crate::http::rollouts::reports::admit;

/// Lists the jobs.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::JobList> {
    request.check_query()?;
    let _permits = admit(&services).await?;
    let catalogue = cluster(&services)?.log().catalogue();
    let revision = catalogue.revision();
    json_with_revision(&jobs::list(catalogue).await?, revision)
}

/// Returns one job, with the progress from its node.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming<api::JobParameters>,
) -> Handled<api::JobReport> {
    let id = request.parameters()?.key;
    let cluster = &features(&services)?.automation;
    let catalogue = cluster.log().catalogue();
    json_with_revision(&cluster.describe_job(&catalogue, &id).await?, catalogue.revision())
}

/// Returns the versions, the jobs and the next step of a model.
pub(super) async fn get_status(
    State(services): SharedServices,
    request: Incoming<api::ModelStatusParameters>,
) -> Handled<api::ModelStatus> {
    let model = request.parameters()?.key;
    let caller = caller(&request)?;
    let _permits = admit(&services).await?;

    let automation = &features(&services)?.automation;
    let catalogue = automation.log().catalogue();
    let revision = catalogue.revision();
    let status = automation.describe_model(&services.runtime, catalogue, model, caller).await?;
    json_with_revision(&status, revision)
}

/// Starts a job.
pub(super) async fn post_start(
    State(services): SharedServices,
    request: Incoming<(), api::JobStartRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    let body = parse_value(&services, request).await?;
    propose(&services, &caller, LearningRequest::Start { body }).await
}

/// Applies a verb to a job.
pub(super) async fn post_verb(
    State(services): SharedServices,
    request: Incoming<api::JobVerbParameters, api::JobVerbRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    let target = request.lenient_parameters()?.key;
    let (id, name) = target.rsplit_once(':').unwrap_or_default();
    let verb = JobVerb::ALL.into_iter().find(|verb| verb.as_str() == name).ok_or_else(|| {
        let verbs = JobVerb::ALL.map(JobVerb::as_str).join(", :");
        Problem::new(
            Code::RouteNotFound,
            format!("{target:?} has no verb: append one of :{verbs}."),
        )
    })?;
    let body = parse_value(&services, request).await?;
    propose(&services, &caller, LearningRequest::Job { id: id.to_owned(), verb, body }).await
}

/// Records a validation.
pub(super) async fn post_validation(
    State(services): SharedServices,
    request: Incoming<(), api::ValidationRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    let body = parse_value(&services, request).await?;
    propose(&services, &caller, LearningRequest::Validate { body }).await
}

async fn propose(
    services: &Arc<Services>,
    caller: &Caller,
    request: LearningRequest,
) -> Handled<api::ChangeResponse> {
    require_reason(request.why())?;
    let intent = request.intent(&caller.name);
    plan_and_propose(services, caller, intent, request.is_dry_run())
        .await
        .map_err(describe_for_verb)
}

/// Returns a version with its ancestors.
pub(super) async fn get_lineage(
    State(services): SharedServices,
    request: Incoming<api::LineageParameters>,
) -> Handled<api::LineageReport> {
    let version = request.parameters()?.key;
    let _permits = admit(&services).await?;
    let catalogue = cluster(&services)?.log().catalogue();
    let revision = catalogue.revision();
    json_with_revision(&lineage::of_version(catalogue, version).await?, revision)
}

/// Lists the versions that have learnt from a unit.
pub(super) async fn unit_lineage(
    State(services): SharedServices,
    request: Incoming<api::UnitLineageParameters>,
) -> Handled<api::LineageReport> {
    let (api::UnitLineageParameters { unit }, mut faults) = request.parameters_and_faults()?;
    if unit.is_empty() {
        faults.add("unit", absence_message("unit"));
    }
    faults.finish()?;
    let _permits = admit(&services).await?;
    let catalogue = cluster(&services)?.log().catalogue();
    let revision = catalogue.revision();
    json_with_revision(&lineage::of_unit(&services.runtime, catalogue, &unit).await?, revision)
}
