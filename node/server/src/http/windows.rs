//! The route `/v1/admin/windows`.

pub(crate) mod imports;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Response;
use verdict_api::WindowsRequest;

use super::problem::HandlerResult;
use super::query::Query;
use super::{SharedServices, body, json};

const BODY_BYTES_MAX: usize = 16 << 10;

/// Returns the windows of a key by node.
pub(super) async fn post(
    State(services): SharedServices,
    request: Request,
) -> HandlerResult<Response<Body>> {
    Query::read(&request).finish()?;
    let wanted: WindowsRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    json(&super::admin::cluster(&services)?.key_windows(&services.runtime, &wanted)?)
}
