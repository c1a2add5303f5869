//! The view of a unit, and the routes `/v1/holds`.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Response;
use verdict_api as api;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::holds;
use verdict_records::units;

use super::admin::records;
use super::changes::{propose_or_dry_run, require_reason};
use super::problem::{HandlerResult, Problem};
use super::query::Query;
use super::{SharedServices, body, caller, json, last_segment};

const RECORDS_DEFAULT: u64 = 100;
const BODY_BYTES_MAX: usize = 16 << 10;

/// Checks the length of a unit in a parameter.
pub(super) fn check_unit(parameter: &str, unit: &str) -> HandlerResult<()> {
    if unit.is_empty() || unit.chars().count() > 256 {
        return Err(Problem::parameter(parameter, "1 to 256 characters"));
    }
    Ok(())
}

/// Returns a page of all that is kept of a unit.
pub(super) async fn get(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let (caller, unit) = (caller(&request)?, last_segment(request.uri())?);
    check_unit("key", &unit)?;
    let mut query = Query::read(&request);
    let limit = query.number("limit", 1, api::UNIT_RECORDS_MAX).unwrap_or(RECORDS_DEFAULT);
    let page = (query.text("cursor"), limit as usize);
    query.finish()?;
    let (cluster, runtime) = (records(&services), &services.runtime);
    let view = units::view(cluster, runtime, &caller, &unit, page).await?;
    if caller.grant().sees_sensitive && !view.decisions.is_empty() {
        let subject = format!("unit/{}", view.unit_hash);
        record_access(
            services.cluster.as_ref(),
            runtime,
            &caller,
            Access::SensitiveRead { subject },
        )
        .await?;
    }
    json(&view)
}

/// Lists the holds that this node knows.
pub(super) async fn list_holds(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let (caller, query) = (caller(&request)?, Query::read(&request));
    let (runtime, unit) = (&services.runtime, query.text("unit"));
    query.finish()?;
    unit.iter().try_for_each(|unit| check_unit("unit", unit))?;
    let unit_hash = unit.map(|unit| holds::unit_hash(runtime, &unit)).transpose()?;
    let holds = holds::list(runtime, &runtime.log().catalogue(), unit_hash.as_deref());
    json(&api::HoldList { holds, unit_hash, caller: caller.name })
}

/// Places a hold in the caller's name.
pub(super) async fn post_hold(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    Query::read(&request).finish()?;
    let hold: api::HoldRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    check_unit("unit", &hold.unit)?;
    api::check_hold_reason(&hold.unit, &hold.reason)
        .map_err(|message| Problem::parameter("reason", message))?;
    let set = holds::place(&services.runtime, hold, &caller.name)?;
    propose_or_dry_run(&services, &caller, set, false).await
}

/// Releases a hold.
pub(super) async fn delete_hold(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let (caller, hash) = (caller(&request)?, last_segment(request.uri())?);
    let query = Query::read(&request);
    let why = query.text("why").unwrap_or_else(|| "release a hold".to_owned());
    query.finish()?;
    require_reason(&why)?;
    let set = holds::release(&services.runtime, &hash, &why).await?;
    propose_or_dry_run(&services, &caller, set, false).await
}
