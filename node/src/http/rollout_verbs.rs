//! The routes `/v1/rollouts/{key}:{verb}` and `/v1/rollouts/{key}/answers`.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Response;
use verdict_admin::{AnswerRequest, RolloutRequest};
use verdict_api::{GateAnswerRequest, ROLLOUT_VERBS, RolloutVerbRequest};
use verdict_config::Code;
use verdict_config::definition::RolloutAction;
use verdict_config::settings::Role;

use super::changes::{parse_value, plan_and_propose, require_reason};
use super::experiments::describe_for_verb;
use super::problem::{HandlerResult, Problem};
use super::{SharedServices, body, caller, last_segment};

/// The longest answer in bytes. Every key can send one, so the limit of change sets is too high.
const ANSWER_BYTES_MAX: usize = 8 << 10;

/// Applies a verb as one change set. With `dry_run`, it only reports the effect.
pub(super) async fn post_verb(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    let target = last_segment(request.uri())?;
    let (key, name) = target.rsplit_once(':').unwrap_or_default();
    let verb = ROLLOUT_VERBS.into_iter().find(|verb| verb.as_str() == name).ok_or_else(|| {
        let verbs = ROLLOUT_VERBS.map(RolloutAction::as_str).join(", :");
        let detail = format!("{target:?} has no verb: append one of :{verbs}.");
        Problem::new(Code::RouteNotFound, detail)
    })?;
    let body: RolloutVerbRequest = parse_value(&services, request).await?;
    require_reason(&body.why)?;
    let dry_run = body.dry_run;
    let intent = RolloutRequest { key: key.to_owned(), verb, body }.intent(&caller.name);
    plan_and_propose(&services, &caller, intent, dry_run).await.map_err(describe_for_verb)
}

/// Stores the answer to a gate in the rollout's state.
pub(super) async fn post_answer(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    let key = request.uri().path().rsplit('/').nth(1).unwrap_or_default().to_owned();
    let (parts, content) = request.into_parts();
    body::require_declared_json(&parts.headers)?;
    let bytes = body::read(&parts.headers, content, ANSWER_BYTES_MAX).await?;
    let body: GateAnswerRequest = body::parse(&bytes, services.http.json_depth_max)?;
    require_reason(&body.why)?;
    let dry_run = body.dry_run;
    if dry_run {
        // A dry run shows the whole state.
        caller.require(Role::Viewer)?;
    }
    let cluster_id = services.cluster.as_ref().map(|it| it.cluster_id()).unwrap_or_default();
    let intent = AnswerRequest { key, body }.intent(&caller.name, &cluster_id);
    plan_and_propose(&services, &caller, intent, dry_run).await.map_err(describe_for_verb)
}
