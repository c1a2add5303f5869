//! The routes `/v1/rollouts/{key}:{verb}` and `/v1/rollouts/{key}/answers`.

use axum::extract::State;
use verdict_actors::RuntimeError;
use verdict_admin::{AnswerRequest, RolloutRequest};
use verdict_api::{self as api, GateAnswerRequest, ROLLOUT_VERBS, RolloutVerbRequest};
use verdict_compiler::acceptance::refuse_harms;
use verdict_compiler::{CheckReport, ObjectFinding};
use verdict_config::accepted::add_to_reason;
use verdict_config::definition::RolloutAction;
use verdict_config::settings::Role;
use verdict_config::{Code, ObjectKind};

use crate::http::changes::{parse_value, plan_and_propose, require_reason};
use crate::http::experiments::describe_for_verb;
use crate::http::keys::Caller;
use crate::http::problem::{HandlerResult, Problem};
use crate::http::runtime_errors::problem_of;
use crate::http::{Handled, Incoming, Services, SharedServices, body, caller};

/// The longest answer in bytes. Every key can send one, so the limit of change sets is too high.
const ANSWER_BYTES_MAX: usize = 8 << 10;

/// Applies a verb as one change set. With `dry_run`, it only reports the effect.
pub(in crate::http) async fn post_verb(
    State(services): SharedServices,
    request: Incoming<api::RolloutVerbParameters, RolloutVerbRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    let target = request.lenient_parameters()?.key;
    let (key, name) = target.rsplit_once(':').unwrap_or_default();
    let verb = ROLLOUT_VERBS.into_iter().find(|verb| verb.as_str() == name).ok_or_else(|| {
        let verbs = ROLLOUT_VERBS.map(RolloutAction::as_str).join(", :");
        let detail = format!("{target:?} has no verb: append one of :{verbs}.");
        Problem::new(Code::RouteNotFound, detail)
    })?;
    let body: RolloutVerbRequest = parse_value(&services, request).await?;
    require_reason(&body.why)?;
    body.region.iter().try_for_each(|region| require_region(&services, region))?;
    let dry_run = body.dry_run;
    if verb == RolloutAction::Force {
        refuse_proven_harm(&services, &caller, key, &body).await?;
    }
    let intent = RolloutRequest { key: key.to_owned(), verb, body }.intent(&caller.name);
    plan_and_propose(&services, &caller, intent, dry_run).await.map_err(describe_for_verb)
}

/// Rejects `force` while a guardrail proves that the challenger does harm.
async fn refuse_proven_harm(
    services: &Services,
    caller: &Caller,
    key: &str,
    body: &RolloutVerbRequest,
) -> HandlerResult<()> {
    let catalogue = services.runtime.log().catalogue();
    let Some(features) = &services.features else { return Ok(()) };
    let Some(object) = catalogue.find(ObjectKind::Rollout, key) else { return Ok(()) };
    let id = object.id.clone();
    // A retry gets the response of its first attempt.
    if !catalogue.changes_of_request(&body.request_id).is_empty() {
        return Ok(());
    }

    let automation = &features.automation;
    let describing =
        automation.describe_rollout(&services.runtime, catalogue, key.to_owned(), caller.clone());
    let guardrails = describing.await?.map(|report| report.guardrails).unwrap_or_default();
    let Some(proof) = guardrails.iter().find(|guardrail| guardrail.is_proven()) else {
        return Ok(());
    };

    let message = format!(
        "the challenger does harm ({proof}): withdraw it with `verdict admin rollout abort {key}`"
    );
    let finding = ObjectFinding::new(id, "harm_proven", String::new(), message);
    let faults = refuse_harms(&[finding], &add_to_reason(&body.why, &body.accept));
    if faults.is_empty() {
        return Ok(());
    }
    let report = CheckReport { faults, ..CheckReport::default() };
    Err(problem_of(&RuntimeError::Check(Box::new(report))))
}

/// Rejects a mistyped region, whose rollback would succeed and change no traffic.
fn require_region(services: &Services, region: &str) -> HandlerResult<()> {
    let cluster = services.runtime.log().cluster();
    let catalogue = services.runtime.log().catalogue();
    // An object `member/node-N` can give a node another region than its settings.
    let mut locations = catalogue.of_kind(ObjectKind::Member).flat_map(|object| object.json());
    if locations.any(|location| location["region"] == region)
        || cluster
            .is_none_or(|it| it.peers.iter().any(|peer| peer.member.attributes.region == region))
    {
        return Ok(());
    }
    let detail =
        format!("no member is in the region {region:?}: `verdict status` lists the regions");
    Err(Problem::new(Code::RolloutInvalid, detail))
}

/// Stores the answer to a gate in the rollout's state.
pub(in crate::http) async fn post_answer(
    State(services): SharedServices,
    request: Incoming<api::GateAnswerParameters, GateAnswerRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    let key = request.lenient_parameters()?.key;
    let body = body::json(request, ANSWER_BYTES_MAX, &services.http).await?;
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
