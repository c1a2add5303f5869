//! The bodies of successful responses.

use axum::body::{Body, HttpBody};
use axum::http::{HeaderValue, Response, StatusCode, header};
use verdict_config::Code;

use super::REVISION_HEADER;
use super::problem::{HandlerResult, Problem};

/// Returns JSON for a revision that may differ from the one served when the response is sent.
pub(crate) fn json_with_revision<T: serde::Serialize>(
    value: &T,
    revision: u64,
) -> HandlerResult<Response<Body>> {
    let mut response = json(value)?;
    response.headers_mut().insert(REVISION_HEADER, revision.into());
    Ok(response)
}

/// Returns a JSON response with status 200.
pub(crate) fn json<T: serde::Serialize>(value: &T) -> HandlerResult<Response<Body>> {
    json_with_status(StatusCode::OK, value)
}

/// Returns a JSON response with the given status.
pub(crate) fn json_with_status<T: serde::Serialize>(
    status: StatusCode,
    value: &T,
) -> HandlerResult<Response<Body>> {
    let bytes = serde_json::to_vec(value).map_err(|error| {
        tracing::error!(%error, "a response cannot be written as JSON: report these lines");
        Problem::of(Code::Internal)
    })?;
    let mut response = Response::new(Body::from(bytes));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

/// Removes the body of a response to `HEAD`, but keeps its length.
pub(super) fn remove_body(response: &mut Response<Body>) {
    let length = response.body().size_hint().exact();
    if let Some(length) = length {
        response.headers_mut().entry(header::CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    *response.body_mut() = Body::empty();
}
