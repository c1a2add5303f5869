//! The routes `/v1/trials`: what a flow or a flag would do, with or without a draft.

use axum::extract::State;
use verdict_api::{self as api, ObjectChange};
use verdict_config::ObjectKind;
use verdict_config::definition::FlowTest;
use verdict_config::flags::ofrep;
use verdict_consensus::{Change, ChangeSet};

use super::changes::{into_change, parse_value, reject_rounded_numbers};
use super::keys::Caller;
use super::ofrep::context_of;
use super::problem::HandlerResult;
use super::runtime_errors::problem_of;
use super::{Handled, Incoming, Reply, Services, SharedServices, caller, json, now};

/// Converts and checks changes that a caller only tries.
pub(super) fn convert(
    services: &Services,
    caller: &Caller,
    changes: Vec<ObjectChange>,
) -> HandlerResult<Vec<Change>> {
    reject_rounded_numbers(&changes)?;
    let changes: Vec<Change> =
        changes.into_iter().map(|change| into_change(change, services.flags_strict)).collect();
    caller.reader(&services.runtime.log().catalogue()).require_trial(&changes)?;
    Ok(changes)
}

/// Explains what a flow or its draft would decide.
pub(super) async fn post_flow(
    State(services): SharedServices,
    request: Incoming<(), api::FlowTrialRequest>,
) -> Handled<api::FlowTrial> {
    let caller = caller(&request)?;
    let body: api::FlowTrialRequest = parse_value(&services, request).await?;
    caller.require_flow(&body.flow)?;
    let test = FlowTest {
        input: body.input.into_iter().collect(),
        unit: body.unit,
        as_of: Some(body.as_of.unwrap_or_else(now)),
        windows: body.windows.into_iter().collect(),
        ..FlowTest::default()
    };
    let changes = convert(&services, &caller, body.changes)?;
    let trial = services.runtime.changes().try_flow(changes, body.flow, test).await;
    let trial = trial.map_err(|error| problem_of(&error))?;
    json(&api::FlowTrial { explanation: trial.explanation, ignored_windows: trial.ignored_windows })
}

/// Returns lists as the cluster would store them.
pub(super) async fn post_lists(
    State(services): SharedServices,
    request: Incoming<(), api::ListsTrialRequest>,
) -> Handled<api::ListsTrial> {
    let caller = caller(&request)?;
    let body: api::ListsTrialRequest = parse_value(&services, request).await?;
    let set = ChangeSet::new("trial", "a trial", convert(&services, &caller, body.changes)?);
    let hashed = services.runtime.changes().hash_secrets(set).await;
    let changes = hashed.map_err(|error| problem_of(&error))?.changes;

    let lists = changes.into_iter().filter(|change| change.kind == ObjectKind::List);
    let lists =
        lists.filter_map(|list| Some((list.name, serde_json::from_slice(&list.body?).ok()?)));
    json(&api::ListsTrial { lists: lists.collect() })
}

/// Evaluates a flag or its draft.
pub(super) async fn post_flag(
    State(services): SharedServices,
    request: Incoming<(), api::FlagTrialRequest>,
) -> Handled<api::EvaluatedFlag> {
    let caller = caller(&request)?;
    let body: api::FlagTrialRequest = parse_value(&services, request).await?;
    let changes = convert(&services, &caller, body.changes)?;
    let state = services.runtime.changes().compile_draft(changes).await;
    let state = state.map_err(|error| problem_of(&error))?;
    let sent = serde_json::json!({ "context": body.context }).to_string();
    let evaluated = match context_of(&services, &state, sent.as_bytes()) {
        Ok(context) => ofrep::evaluate_one(&state.flags, &body.flag, &context, now(), false),
        Err(error) => ofrep::error_response(&body.flag, &error),
    };
    Ok(Reply::written(evaluated.body.into()))
}
