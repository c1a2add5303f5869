//! The view and the erasure of a unit, and the routes `/v1/holds`.

mod kept_windows;

use axum::extract::State;
use axum::http::StatusCode;
use verdict_actors::Proposal;
use verdict_actors::aliases::UNIT;
use verdict_api as api;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::holds;
use verdict_config::Code;
use verdict_consensus::ChangeSet;
use verdict_records::{ErasureResult, units};

use super::admin::records;
use super::changes::{propose, require_reason};
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::{
    Handled, Incoming, Services, SharedServices, body, caller, json, json_with_revision,
    json_with_status, problem_of,
};

const RECORDS_DEFAULT: u64 = 100;
const BODY_BYTES_MAX: usize = 16 << 10;

/// Returns the unit that a parameter names by itself or by its alias.
fn read_unit(services: &Services, parameter: &str, text: &str) -> HandlerResult<String> {
    let unit = services.runtime.records().aliases().resolve(UNIT, text);
    let unit = unit.map_err(|cause| Problem::parameter(parameter, cause))?;
    if unit.is_empty() || unit.chars().count() > 256 {
        return Err(Problem::parameter(parameter, "1 to 256 characters"));
    }
    Ok(unit)
}

/// Returns a page of all that is kept of a unit.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming<api::UnitViewParameters>,
) -> Handled<api::UnitView> {
    let caller = caller(&request)?;
    let (api::UnitViewParameters { key, cursor, limit, linked }, faults) =
        request.parameters_and_faults()?;
    let unit = read_unit(&services, "key", &key)?;
    faults.finish()?;
    let page = (cursor, limit.unwrap_or(RECORDS_DEFAULT) as usize);
    let (cluster, runtime) = (records(&services), &services.runtime);
    let mut view =
        units::read_view(cluster, runtime, &caller, &unit, page, linked == Some(true)).await?;
    // An alias must not give its value away.
    for named in view.outcomes.iter_mut().filter_map(|it| it.unit.as_mut()).chain([&mut view.unit])
    {
        named.clone_from(&key);
    }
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
    request: Incoming<api::HoldFilter>,
) -> Handled<api::HoldList> {
    let caller = caller(&request)?;
    let runtime = &services.runtime;
    let unit = request.parameters()?.unit;
    let unit = unit.map(|unit| read_unit(&services, "unit", &unit)).transpose()?;
    let unit_hash = unit.map(|unit| holds::unit_hash(runtime, &unit)).transpose()?;
    let holds = holds::list(runtime, &runtime.log().catalogue(), unit_hash.as_deref());
    json(&api::HoldList { holds, unit_hash, caller: caller.name })
}

/// Places a hold in the caller's name.
pub(super) async fn post_hold(
    State(services): SharedServices,
    request: Incoming<(), api::HoldRequest>,
) -> Handled<api::Applied> {
    let caller = caller(&request)?;
    request.check_query()?;
    let mut hold: api::HoldRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    hold.unit = read_unit(&services, "unit", &hold.unit)?;
    api::check_hold_reason(&hold.unit, &hold.reason)
        .map_err(|message| Problem::parameter("reason", message))?;

    if !hold.accept.iter().any(|finding| finding == api::UNIT_UNKNOWN) {
        let cluster = records(&services);
        let reading =
            units::read_view(cluster, &services.runtime, &caller, &hold.unit, (None, 1), false);
        api::check_held_unit(&reading.await?)
            .map_err(|fault| Problem::of(Code::ChangeInvalid).with_faults(vec![fault]))?;
    }

    let set = holds::place(&services.runtime, hold, &caller.name)?;
    apply(&services, &caller, set).await
}

/// Releases a hold.
pub(super) async fn delete_hold(
    State(services): SharedServices,
    request: Incoming<api::ReleaseParameters>,
) -> Handled<api::Applied> {
    let caller = caller(&request)?;
    let api::ReleaseParameters { key: hash, why } = request.parameters()?;
    let why = why.unwrap_or_else(|| "release a hold".to_owned());
    require_reason(&why)?;
    let set = holds::release(&services.runtime, &hash, &why).await?;
    apply(&services, &caller, set).await
}

async fn apply(
    services: &Services,
    caller: &Caller,
    change_set: ChangeSet,
) -> Handled<api::Applied> {
    let applied = propose(services, Proposal { change_set, author: caller.author() }).await?;
    json_with_revision(&applied, applied.revision)
}

/// Erases a unit by destroying its key, which makes its encrypted data unreadable.
pub(super) async fn delete_unit(
    State(services): SharedServices,
    request: Incoming<api::UnitParameters>,
) -> Handled<api::ErasedUnit> {
    let caller = caller(&request)?;
    let key = request.parameters()?.key;
    let unit = read_unit(&services, "key", &key)?;
    let runtime = &services.runtime;

    holds::check_erasure(runtime, &unit).await?;
    let erased = match &services.features {
        Some(cluster) => {
            cluster.people.check_erasure(runtime, &unit).await?;
            cluster.records.erase_unit(runtime, &caller, &unit).await?
        }
        None => {
            let erasing = runtime.outcomes().erase_unit(&unit).await;
            let found = erasing.map_err(|error| problem_of(&error))?;
            ErasureResult { found, pending: Vec::new() }
        }
    };
    let everywhere = erased.pending.is_empty();
    let status = if everywhere { StatusCode::OK } else { StatusCode::ACCEPTED };
    let body = api::ErasedUnit {
        unit: key,
        erased: everywhere,
        found: erased.found,
        pending: erased.pending,
        warnings: kept_windows::warnings(runtime),
    };

    json_with_status(status, &body)
}
