//! The routes of backtests.

use axum::body::Body;
use axum::extract::State;
use verdict_actors::backtests::{BacktestOrder, Period, Question};
use verdict_api::{self as api, BacktestRequest, ObjectChange};
use verdict_cluster::audit::Access;
use verdict_config::Code;
use verdict_history::{BacktestJob, BacktestRows};
use verdict_people::drafts;
use verdict_records::backtests::{self, JobCall};

use super::admin::{audit_access, records};
use super::changes::parse_value;
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::{Handled, Incoming, Reply, Services, SharedServices, caller};

/// Starts a backtest.
pub(super) async fn post_start(
    State(services): SharedServices,
    request: Incoming<(), BacktestRequest>,
) -> Handled<BacktestJob> {
    let caller = caller(&request)?;
    let body: BacktestRequest = parse_value(&services, request).await?;
    let BacktestRequest { flow, since, until, changes, base, options, rows, blame, recall, draft } =
        body;
    let catalogue = services.runtime.log().catalogue();
    let saved =
        draft.map(|name| drafts::get(&catalogue, &caller, &name)).transpose()?.map(|it| it.draft);
    if saved.is_some() && !changes.is_empty() {
        return Err(Problem::new(Code::RequestInvalid, "Send `draft` or `changes`, not both."));
    }
    let convert = |changes: Vec<ObjectChange>| super::trials::convert(&services, &caller, changes);
    // Only a comparison with the current catalogue is the backtest of a draft.
    let draft = saved.as_ref().filter(|_| base.is_empty()).map(|it| it.content.clone());
    let has_draft = saved.is_some() || !changes.is_empty() || !base.is_empty();
    let question = match (flow, blame, recall) {
        (Some(flow), None, None) => Question::Compare {
            flow,
            draft: saved.as_ref().map_or_else(
                || convert(changes),
                |saved| {
                    let tested = drafts::tested_changes(&catalogue, saved)?;
                    caller.reader(&catalogue).require_trial(&tested)?;
                    Ok(tested)
                },
            )?,
            base: convert(base)?,
            keeps_rows: rows,
        },
        (_, Some(id), None) if !has_draft && since.or(until).is_none() => Question::Blame(id),
        (Some(flow), None, Some(revision)) if !has_draft => Question::Recall { flow, revision },
        _ => {
            let detail =
                "Send `flow` with or without a draft, or `flow` and `recall`, or `blame` alone.";
            return Err(Problem::new(Code::RequestInvalid, detail));
        }
    };
    let (period, options) = (Period { since, until }, options.unwrap_or_default());
    let order = BacktestOrder { question, period, options, grant: caller.grant(), draft };
    let job = backtests::start(records(&services), &services.runtime, &caller, order).await?;
    let started: serde_json::Value = serde_json::from_slice(&job).unwrap_or_default();
    audit_read(&services, &caller, started["id"].as_str().unwrap_or_default()).await?;
    Ok(Reply::written(job.into()))
}

/// Returns a backtest.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming<api::BacktestParameters>,
) -> Handled<BacktestJob> {
    let id = request.parameters()?.key;
    let caller = caller(&request)?;
    call(&services, &caller, &id, JobCall::Status).await.map(Reply::written)
}

/// Cancels a backtest.
pub(super) async fn post_cancel(
    State(services): SharedServices,
    request: Incoming<api::BacktestParameters>,
) -> Handled<BacktestJob> {
    let caller = caller(&request)?;
    let target = request.lenient_parameters()?.key;
    let Some(id) = target.strip_suffix(":cancel") else {
        return Err(Problem::new(
            Code::RouteNotFound,
            format!("{target:?} has no verb: append :cancel."),
        ));
    };
    call(&services, &caller, id, JobCall::Cancel).await.map(Reply::written)
}

/// Returns a page of a backtest's rows.
pub(super) async fn rows(
    State(services): SharedServices,
    request: Incoming<api::BacktestRowParameters>,
) -> Handled<BacktestRows> {
    let api::BacktestRowParameters { key, offset } = request.parameters()?;
    let caller = caller(&request)?;
    call(&services, &caller, &key, JobCall::Rows(offset.unwrap_or(0))).await.map(Reply::written)
}

async fn call(
    services: &Services,
    caller: &Caller,
    id: &str,
    call: JobCall,
) -> HandlerResult<Body> {
    let is_export = matches!(call, JobCall::Rows(_));
    let body = backtests::call(records(services), &services.runtime, caller, id, call).await?;
    audit_read(services, caller, id).await?;
    if is_export {
        let subject = format!("the rows of the backtest {id}");
        audit_access(services, caller, Access::Export { subject }).await?;
    }
    Ok(body.into())
}

/// Records the use of a backtest by a key for which it may read sensitive fields.
async fn audit_read(services: &Services, caller: &Caller, id: &str) -> HandlerResult<()> {
    if !caller.grant().sees_sensitive {
        return Ok(());
    }
    let subject = format!("the backtest {id}");
    audit_access(services, caller, Access::SensitiveRead { subject }).await
}
