//! Routes for metrics, the API's description and the node's status.

use axum::extract::State;
use serde_json::{Map, Value as Json};
use verdict_api as api;
use verdict_cluster::keys::Reader;
use verdict_config::{Code, ObjectKind};
use verdict_supervision::spawn;

use super::problem::Problem;
use super::{Handled, Incoming, Reply, SharedServices, caller, json};
use super::{node_status, openapi};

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
    let mut status = node_status::read(&services, agreed);
    hide_unreadable(&mut status, &caller(&request)?.reader(&services.runtime.log().catalogue()));
    json(&status)
}

fn hide_unreadable(status: &mut api::NodeStatus, reader: &Reader<'_>) {
    status.flows.retain(|flow| !reader.hides(ObjectKind::Flow, flow));
    status.runtime.flows.retain(|flow, _| !reader.hides(ObjectKind::Flow, flow));

    let shows_model = |name: &String| {
        !reader.hides(ObjectKind::Model, name) && !reader.hides(ObjectKind::Alias, name)
    };
    status.models.retain(shows_model);
    let publisher = &mut status.runtime.publisher;
    publisher.models_unavailable.retain(|name, _| shows_model(name));

    let shows = |object: &api::ObjectReference| !reader.hides(object.kind, &object.name);
    publisher.faults.retain(|fault| shows(&fault.object));
    publisher.findings.retain(|finding| shows(&finding.object));
}
