//! The routes of learning jobs, lineage and validations.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Response;
use verdict_admin::LearningRequest;
use verdict_api::JobVerb;
use verdict_automation::learning::{jobs, lineage};
use verdict_config::Code;
use verdict_consensus::Log;

use super::admin::{cluster, features};
use super::changes::{parse_value, plan_and_propose, require_reason};
use super::experiments::describe_for_verb;
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::query::Query;
use super::{Services, SharedServices, caller, json_with_revision, last_segment};
use crate::http::rollouts::reports::admit;

type Handled = HandlerResult<Response<Body>>;

/// Lists the jobs.
pub(super) async fn list(State(services): SharedServices, request: Request) -> Handled {
    Query::read(&request).finish()?;
    let _permits = admit(&services).await?;
    let catalogue = cluster(&services)?.log().catalogue();
    let revision = catalogue.revision();
    json_with_revision(&jobs::list(catalogue).await?, revision)
}

/// Returns one job, with the progress from its node.
pub(super) async fn get(State(services): SharedServices, request: Request) -> Handled {
    Query::read(&request).finish()?;
    let (id, cluster) = (last_segment(request.uri())?, &features(&services)?.automation);
    let catalogue = cluster.log().catalogue();
    json_with_revision(&cluster.describe_job(&catalogue, &id).await?, catalogue.revision())
}

/// Starts a job.
pub(super) async fn post_start(State(services): SharedServices, request: Request) -> Handled {
    let caller = caller(&request)?;
    let body = parse_value(&services, request).await?;
    propose(&services, &caller, LearningRequest::Start { body }).await
}

/// Applies a verb to a job.
pub(super) async fn post_verb(State(services): SharedServices, request: Request) -> Handled {
    let (caller, target) = (caller(&request)?, last_segment(request.uri())?);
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
pub(super) async fn post_validation(State(services): SharedServices, request: Request) -> Handled {
    let caller = caller(&request)?;
    let body = parse_value(&services, request).await?;
    propose(&services, &caller, LearningRequest::Validate { body }).await
}

async fn propose(services: &Arc<Services>, caller: &Caller, request: LearningRequest) -> Handled {
    require_reason(request.why())?;
    let intent = request.intent(&caller.name);
    plan_and_propose(services, caller, intent, request.is_dry_run())
        .await
        .map_err(describe_for_verb)
}

/// Returns a version with its ancestors.
pub(super) async fn get_lineage(State(services): SharedServices, request: Request) -> Handled {
    Query::read(&request).finish()?;
    let version = last_segment(request.uri())?;
    let _permits = admit(&services).await?;
    let catalogue = cluster(&services)?.log().catalogue();
    let revision = catalogue.revision();
    json_with_revision(&lineage::of_version(catalogue, version).await?, revision)
}

/// Lists the versions that have learnt from a unit.
pub(super) async fn unit_lineage(State(services): SharedServices, request: Request) -> Handled {
    let mut query = Query::read(&request);
    let unit = query.text("unit").unwrap_or_default();
    if unit.is_empty() {
        query.fault("unit", "name the key of a unit".to_owned());
    }
    query.finish()?;
    let _permits = admit(&services).await?;
    let catalogue = cluster(&services)?.log().catalogue();
    let revision = catalogue.revision();
    json_with_revision(&lineage::of_unit(&services.runtime, catalogue, &unit).await?, revision)
}
