//! The routes of drafts and their approvals.

use axum::extract::State;
use serde::de::DeserializeOwned;
use serde_json::json;
use verdict_api::{self as api, DraftView};
use verdict_config::Code;
use verdict_config::definition::DraftBacktest;
use verdict_history::BacktestJob;
use verdict_people::drafts;
use verdict_records::backtests::{self, JobCall};
use verdict_supervision::spawn;

use super::admin::{BODY_BYTES_MAX, records};
use super::changes::reject_rounded_numbers;
use super::leader::{Target, catch_up, read_body};
use super::problem::Problem;
use super::{Handled, Incoming, Services, SharedServices, json, json_with_revision};

/// Has the leader take a step. The response waits until this node has it too.
async fn step(
    services: &Services,
    target: &Target,
    body: &(impl serde::Serialize + Sync),
) -> Handled<DraftView> {
    let response = target.ask(services, body).await?;
    let view: DraftView =
        serde_json::from_str(&response).map_err(|_| Problem::of(Code::Internal))?;
    catch_up(services, view.revision).await;
    json_with_revision(&view, view.revision)
}

/// Lists the drafts.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::DraftList> {
    let (target, catalogue) =
        (Target::without_query(&request)?, services.runtime.log().catalogue());
    let listed = spawn::blocking("drafts", move || drafts::list(&catalogue, &target.caller)).await;
    json(&listed.map_err(|_| Problem::of(Code::Internal))?)
}

/// Returns a draft.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming<api::DraftParameters>,
) -> Handled<DraftView> {
    let Target { caller, key, .. } = Target::without_query(&request)?;
    json(&drafts::get(&services.runtime.log().catalogue(), &caller, &key)?)
}

/// Checks a draft and saves it.
pub(super) async fn save(
    State(services): SharedServices,
    request: Incoming<api::DraftParameters, api::SaveDraft>,
) -> Handled<DraftView> {
    let target = Target::without_query(&request)?;
    target.caller.require_drafts()?;
    let reading = read_body(&services, request, services.http.change_body_bytes_max);
    let (draft, body) = reading.await?;
    reject_rounded_numbers(&draft.changes)?;
    step(&services, &target, &body).await
}

/// Takes a step whose body is a `B`.
pub(super) async fn post<B: DeserializeOwned>(
    State(services): SharedServices,
    request: Incoming<api::DraftParameters, B>,
) -> Handled<DraftView> {
    let target = Target::without_query(&request)?;
    let body = read_body(&services, request, BODY_BYTES_MAX).await?.1;
    step(&services, &target, &body).await
}

/// Deletes a draft, or its time.
pub(super) async fn delete(
    State(services): SharedServices,
    request: Incoming<api::DraftParameters>,
) -> Handled<DraftView> {
    let target = Target::without_query(&request)?;
    step(&services, &target, &json!({})).await
}

/// Stores the totals of a finished backtest in its draft.
pub(super) async fn attach_backtest(
    State(services): SharedServices,
    request: Incoming<api::DraftParameters, api::AttachBacktest>,
) -> Handled<DraftView> {
    let target = Target::without_query(&request)?;
    target.caller.require_drafts()?;
    let (api::AttachBacktest { id }, _) = read_body(&services, request, BODY_BYTES_MAX).await?;
    let (cluster, runtime) = (records(&services), &services.runtime);
    let job = backtests::call(cluster, runtime, &target.caller, &id, JobCall::Status).await?;
    let Ok(BacktestJob { draft: Some(content), report: Some(report), .. }) =
        serde_json::from_slice(&job)
    else {
        let detail = "The backtest is not done, or was started without `draft` or with a `base`.";
        return Err(Problem::new(Code::DraftState, detail));
    };
    let totals = DraftBacktest {
        id,
        flow: report.flow,
        period: report.period,
        decisions: report.decisions,
        changed: report.changed,
        caught: [report.base.caught, report.draft.caught],
        false_alarms: [report.base.false_alarms, report.draft.false_alarms],
        impact: report.impact,
    };
    step(&services, &target, &(content, totals)).await
}
