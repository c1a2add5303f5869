//! The view of a unit, and the routes `/v1/holds`.

use axum::extract::State;
use verdict_actors::Proposal;
use verdict_api as api;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::holds;
use verdict_consensus::ChangeSet;
use verdict_records::units;

use super::admin::records;
use super::changes::{propose, require_reason};
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::{Handled, Incoming, Services, SharedServices, body, caller, json, json_with_revision};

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
    request: Incoming<api::UnitViewParameters>,
) -> Handled<api::UnitView> {
    let caller = caller(&request)?;
    let (api::UnitViewParameters { key: unit, cursor, limit }, faults) =
        request.parameters_and_faults()?;
    check_unit("key", &unit)?;
    faults.finish()?;
    let page = (cursor, limit.unwrap_or(RECORDS_DEFAULT) as usize);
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
    request: Incoming<api::HoldFilter>,
) -> Handled<api::HoldList> {
    let caller = caller(&request)?;
    let runtime = &services.runtime;
    let unit = request.parameters()?.unit;
    unit.iter().try_for_each(|unit| check_unit("unit", unit))?;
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
    let hold: api::HoldRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    check_unit("unit", &hold.unit)?;
    api::check_hold_reason(&hold.unit, &hold.reason)
        .map_err(|message| Problem::parameter("reason", message))?;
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
