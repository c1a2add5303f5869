//! The route `/v1/experiments/{key}:{verb}`: steps in the life cycle of an experiment.

pub(crate) mod exposures;
pub(crate) mod results;

use axum::extract::State;
use verdict_admin::ExperimentRequest;
use verdict_api::{self as api, ExperimentVerb, ExperimentVerbRequest};
use verdict_config::{Code, Fault};

use super::changes::{parse_value, plan_and_propose, require_reason};
use super::problem::{HandlerResult, Problem};
use super::{Handled, Incoming, SharedServices, caller};

/// Applies a verb as one change set. With `dry_run`, it only reports the effect.
pub(super) async fn post_verb(
    State(services): SharedServices,
    request: Incoming<api::ExperimentVerbParameters, ExperimentVerbRequest>,
) -> Handled<api::ChangeResponse> {
    let caller = caller(&request)?;
    let (key, verb) = split_verb(&request.lenient_parameters()?.key)?;
    let body: ExperimentVerbRequest = parse_value(&services, request).await?;
    require_reason(&body.why)?;
    let request = ExperimentRequest { key, verb, body };
    let proposed =
        plan_and_propose(&services, &caller, request.intent(), request.body.dry_run).await;
    proposed.map_err(describe_for_verb)
}

fn split_verb(target: &str) -> HandlerResult<(String, ExperimentVerb)> {
    let (key, name) = target.rsplit_once(':').unwrap_or_default();
    let verb = ExperimentVerb::ALL.into_iter().find(|verb| verb.as_str() == name);
    verb.map(|verb| (key.to_owned(), verb)).ok_or_else(|| {
        let verbs = ExperimentVerb::ALL.map(ExperimentVerb::as_str).join(", :");
        Problem::new(
            Code::RouteNotFound,
            format!("{target:?} has no verb: append one of :{verbs}."),
        )
    })
}

/// Describes the faults as those of the object, because the caller sent no change set.
pub(super) fn describe_for_verb(problem: Problem) -> Problem {
    let relative = |fault: &Fault| {
        let path = fault.path.trim_start_matches("changes[0].body").trim_start_matches('.');
        Fault { path: path.to_owned(), ..fault.clone() }
    };
    let faults: Vec<Fault> = problem.faults().iter().map(relative).collect();
    let code = match faults.first().map(|fault| fault.code) {
        Some(
            code @ (Code::ObjectNotFound
            | Code::JobState
            | Code::JobLimit
            | Code::RebuildRefused
            | Code::LearningInvalid
            | Code::ValidationOverdue
            | Code::RolloutInvalid
            | Code::RolloutState
            | Code::ExperimentInvalid
            | Code::ExperimentState
            | Code::ExperimentCollision
            | Code::ExperimentUnderpowered
            | Code::ExperimentLimit),
        ) => code,
        _ => return problem,
    };
    Problem::new(code, verdict_config::fault::summary(&faults)).with_faults(faults)
}
