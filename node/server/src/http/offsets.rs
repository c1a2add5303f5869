//! The route `GET /v1/offsets/{flow}`: how far a flow has read each topic.

use axum::extract::State;
use verdict_api as api;

use super::admin::features;
use super::{Handled, Incoming, SharedServices, json};

/// Lists the topics of a flow.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming<api::OffsetParameters>,
) -> Handled<api::OffsetList> {
    let flow = request.parameters()?.key;
    json(&features(&services)?.people.list_offsets(&flow))
}
