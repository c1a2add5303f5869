//! Exposure records of flags, and the export of an experiment.

use axum::extract::State;
use verdict_api as api;
use verdict_cluster::audit::Access;
use verdict_cluster::order_format::DecisionRead;
use verdict_decisions::decision::Detail;
use verdict_experiment_runs::exports::export_page;
use verdict_journal::SearchQuery;

use crate::http::admin::audit_access;
use crate::http::records::read_decision;
use crate::http::runtime_errors::problem_of;
use crate::http::{Handled, Incoming, Reply, SharedServices, caller, json};

/// Returns an exposure record of any node.
pub(in crate::http) async fn get(
    State(services): SharedServices,
    request: Incoming<api::ExposureParameters>,
) -> Handled<api::ExposureRecord> {
    let caller = caller(&request)?;
    let id = request.parameters()?.key;
    let read = DecisionRead::Exposure { sees_sensitive: caller.sees_sensitive() };
    read_decision(&services, &caller, &id, read, Detail::Brief).await.map(Reply::written)
}

/// Returns the exposure records of this node, newest first.
pub(in crate::http) async fn search(
    State(services): SharedServices,
    request: Incoming<api::ExposureFilter>,
) -> Handled<api::ExposurePage> {
    let caller = caller(&request)?;
    let sees_units = caller.sees_sensitive();
    let api::ExposureFilter { flag, experiment, since, until, cursor, limit } =
        request.parameters()?;
    let search = SearchQuery {
        flow: flag,
        reason: experiment,
        since,
        until,
        cursor,
        limit: limit.unwrap_or(50) as usize,
        ..SearchQuery::default()
    };
    if sees_units {
        let subject = "the units of exposures".to_owned();
        audit_access(&services, &caller, Access::SensitiveRead { subject }).await?;
    }
    let found = services.runtime.experiments().search_exposures(search, sees_units).await;
    let found = found.map_err(|error| problem_of(&error))?;
    let (mut exposures, mut unreadable) = (Vec::new(), Vec::new());
    for (id, record) in found.records {
        match record {
            Ok(record) => exposures.push(record),
            Err(error) => unreadable.push(api::UnreadableRecord {
                decision_id: id.to_string(),
                code: error.code().to_string(),
                detail: error.to_string(),
            }),
        }
    }
    json(&api::ExposurePage { exposures, unreadable, next: found.next })
}

/// Returns a page of an experiment's exposures and outcomes.
pub(in crate::http) async fn export(
    State(services): SharedServices,
    request: Incoming<api::ExportParameters>,
) -> Handled<api::ExportPage> {
    let caller = caller(&request)?;
    let parameters = request.parameters()?;
    let cluster = services.features.as_ref().map(|features| &features.experiments);
    let page = export_page(cluster, &services.runtime, &caller, &parameters).await?;
    let subject = format!("the experiment {}", parameters.key);
    audit_access(&services, &caller, Access::Export { subject }).await?;
    json(&page)
}
