//! Routes for health, metrics, the API's description and the node's status.

use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::http::StatusCode;
use serde_json::{Map, Value as Json};
use verdict_api as api;
use verdict_config::Code;
use verdict_supervision::spawn;

use super::problem::Problem;
use super::{Handled, Incoming, Reply, SharedServices, json, json_with_status};
use super::{node_status, openapi};

/// Returns whether the process works without a restart.
pub(super) async fn healthz(State(services): SharedServices, _: Incoming) -> Handled<api::Health> {
    match services.runtime.health().storage_failure() {
        Some(failure) => not_ready(&failure),
        None => json(&api::Health { status: "ok".to_owned(), details: Vec::new() }),
    }
}

/// Returns whether the node accepts requests.
pub(super) async fn readyz(State(services): SharedServices, _: Incoming) -> Handled<api::Health> {
    if services.draining.is_cancelled() {
        return not_ready("draining");
    }
    if services.is_stopping.load(Ordering::Acquire) {
        return not_ready("stopping");
    }
    if !services.ready.load(Ordering::Acquire) {
        return not_ready("starting");
    }
    let readiness = services.runtime.health().readiness();
    let status = match readiness.ready {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    let reasons = if readiness.ready { "ok".to_owned() } else { readiness.reasons.join("; ") };
    json_with_status(status, &api::Health { status: reasons, details: readiness.details })
}

fn not_ready(reason: &str) -> Handled<api::Health> {
    let health = api::Health { status: reason.to_owned(), details: Vec::new() };
    json_with_status(StatusCode::SERVICE_UNAVAILABLE, &health)
}

/// Returns all metrics in Prometheus' text format.
pub(super) async fn metrics(State(services): SharedServices, _: Incoming) -> Handled {
    #[expect(clippy::cast_precision_loss, reason = "revisions stay far below 2^53")]
    services.metrics.revision.set(services.runtime.serving().revision as f64);
    Ok(Reply::media(
        "text/plain; version=0.0.4; charset=utf-8",
        services.prometheus.render().into(),
    ))
}

/// Returns the API's OpenAPI description.
pub(super) async fn openapi(
    State(services): SharedServices,
    _: Incoming,
) -> Handled<Map<String, Json>> {
    Ok(Reply::written(openapi::describe(&services.routes).into()))
}

/// Returns the node's served objects and its state.
pub(super) async fn status(
    State(services): SharedServices,
    request: Incoming<api::StatusParameters>,
) -> Handled<api::NodeStatus> {
    let hashed = request.parameters()?.state_hash.unwrap_or(false);
    let agreed = if hashed {
        let catalogue = services.runtime.log().catalogue();
        // Hashing reads every object and request id, so it runs outside the threads that serve
        // requests.
        let hashing = spawn::blocking("operations", move || api::StateHash {
            revision: catalogue.revision(),
            hash: catalogue.state_hash().to_hex(),
        });
        Some(hashing.await.map_err(|_| Problem::of(Code::Internal))?)
    } else {
        None
    };
    json(&node_status::read(&services, agreed))
}
