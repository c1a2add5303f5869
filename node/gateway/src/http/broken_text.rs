//! The repair of broken text on routes that take what people have typed.
//!
//! The parser of decisions repairs by itself, and names the fields. Several other routes follow
//! outside protocols, whose bodies have no place for that, so a header counts the repairs. Changes of
//! the catalogue are never repaired: a list with a replaced entry would match nothing.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, Request, Response};
use futures::future::BoxFuture;
use verdict_config::broken_text::repair_json;

use super::open_inference::JSON_LENGTH_HEADER;
use super::problem::HandlerResult;
use super::route_table::Endpoint;
use super::{Services, body};

/// The header with the number of places in the request that became the replacement character.
const REPAIRED_HEADER: &str = "x-verdict-repaired";

/// The operations whose bodies are repaired.
const REPAIRING: [&str; 11] = [
    verdict_api::ADD_NOTE.route.operation,
    verdict_api::COMMENT_DRAFT.route.operation,
    verdict_api::ESCALATE_CASE.route.operation,
    verdict_api::EVALUATE_FLAG.route.operation,
    verdict_api::EVALUATE_FLAGS.route.operation,
    verdict_api::IMPORT_EVENTS.route.operation,
    verdict_api::INFER.route.operation,
    verdict_api::OPENAI_EMBEDDINGS.route.operation,
    verdict_api::REPORT_OUTCOMES.route.operation,
    verdict_api::RESOLVE_CASE.route.operation,
    verdict_api::TENSOR_INFER.route.operation,
];

/// Starts the handler of a request, with the repaired body if its route repairs. A body that is too
/// large or compressed, or that has binary tensors, goes to the handler as it is.
pub(super) fn handle(
    endpoint: &Arc<Endpoint>,
    services: Arc<Services>,
    request: Request<Body>,
) -> BoxFuture<'static, HandlerResult<Response<Body>>> {
    let is_repaired = REPAIRING.contains(&endpoint.route.operation)
        && body::is_readable(request.headers(), services.http.body_bytes_max)
        && !request.headers().contains_key(JSON_LENGTH_HEADER);
    if is_repaired {
        Box::pin(repair_and_handle(Arc::clone(endpoint), services, request))
    } else {
        endpoint.handle(services, request)
    }
}

async fn repair_and_handle(
    endpoint: Arc<Endpoint>,
    services: Arc<Services>,
    request: Request<Body>,
) -> HandlerResult<Response<Body>> {
    let (parts, content) = request.into_parts();
    let bytes = body::read(&parts.headers, content, services.http.body_bytes_max).await?;
    let Some(repaired) = repair_json(&bytes, char::REPLACEMENT_CHARACTER) else {
        return endpoint.handle(services, Request::from_parts(parts, Body::from(bytes))).await;
    };
    let request = Request::from_parts(parts, Body::from(repaired.text));
    let mut response = endpoint.handle(services, request).await?;
    response.headers_mut().insert(REPAIRED_HEADER, HeaderValue::from(repaired.places));
    Ok(response)
}
