//! Exposure records of flags, and the export of an experiment.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Response;
use verdict_api as api;
use verdict_cluster::audit::Access;
use verdict_cluster::order_format::DecisionRead;
use verdict_decisions::decision::Detail;
use verdict_experiment_runs::exports::export_page;
use verdict_journal::SearchQuery;

use crate::http::admin::audit_access;
use crate::http::decisions::problem_of;
use crate::http::problem::{HandlerResult, Problem};
use crate::http::query::{Query, decode_segment};
use crate::http::records::{SENSITIVE_FIELDS_ROLE, read_decision};
use crate::http::{SharedServices, caller, json, last_segment};

/// Returns an exposure record of any node.
pub async fn get(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    Query::read(&request).finish()?;
    let id = last_segment(request.uri())?;
    let read = DecisionRead::Exposure { sees_sensitive: caller.role >= SENSITIVE_FIELDS_ROLE };
    read_decision(&services, &caller, &id, read, Detail::Brief).await
}

/// Returns the exposure records of this node, newest first.
pub async fn search(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    let sees_units = caller.role >= SENSITIVE_FIELDS_ROLE;
    let mut query = Query::read(&request);
    let search = SearchQuery {
        flow: query.text("flag"),
        reason: query.text("experiment"),
        since: query.time("since"),
        until: query.time("until"),
        cursor: query.text("cursor"),
        limit: query.number("limit", 1, 1_000).unwrap_or(50) as usize,
        ..SearchQuery::default()
    };
    query.finish()?;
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
pub async fn export(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    let caller = caller(&request)?;
    let key = request.uri().path().rsplit('/').nth(1).and_then(decode_segment);
    let mut query = Query::read(&request);
    let parameters = api::ExportParameters {
        key: key.ok_or_else(|| Problem::parameter("key", "it is not percent-encoded UTF-8"))?,
        since: query.time("since"),
        until: query.time("until"),
        cursor: query.text("cursor"),
        limit: query.number("limit", 1, api::EXPORT_LINES_MAX),
    };
    query.finish()?;
    let cluster = services.features.as_ref().map(|features| &features.experiments);
    let page = export_page(cluster, &services.runtime, &caller, &parameters).await?;
    let subject = format!("the experiment {}", parameters.key);
    audit_access(&services, &caller, Access::Export { subject }).await?;
    json(&page)
}
