//! The routes `/healthz` and `/readyz`.

use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::http::StatusCode;
use verdict_api as api;

use super::{Handled, Incoming, SharedServices, json, json_with_status};

/// Returns whether the process works without a restart.
pub async fn healthz(State(services): SharedServices, _: Incoming) -> Handled<api::Health> {
    match services.runtime.health().storage_failure() {
        Some(failure) => not_ready(&failure),
        None => json(&api::Health { status: "ok".to_owned(), details: Vec::new() }),
    }
}

/// Returns whether the node accepts requests.
pub async fn readyz(State(services): SharedServices, _: Incoming) -> Handled<api::Health> {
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
