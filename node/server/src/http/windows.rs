//! The route `/v1/admin/windows`.

pub(crate) mod history;
pub(crate) mod imports;

use axum::extract::State;
use verdict_api::{self as api, WindowsRequest};

use super::{Handled, Incoming, SharedServices, body, json};

const BODY_BYTES_MAX: usize = 16 << 10;

/// Returns the windows of a key by node.
pub(super) async fn post(
    State(services): SharedServices,
    request: Incoming<(), WindowsRequest>,
) -> Handled<api::KeyWindows> {
    request.check_query()?;
    let wanted: WindowsRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    json(&super::admin::cluster(&services)?.key_windows(&services.runtime, &wanted).await?)
}
