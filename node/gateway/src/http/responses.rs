//! The bodies of successful responses.

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};

use axum::body::{Body, HttpBody};
use axum::http::{HeaderName, HeaderValue, Response, StatusCode, header};
use serde::Serialize;
use serde_json::{Map, Value as Json};
use verdict_config::Code;

use super::problem::{HandlerResult, Problem};

/// Header with the revision that a response comes from.
pub const REVISION_HEADER: HeaderName = HeaderName::from_static("x-verdict-revision");

/// The result of the handler of a route whose response is an `R`.
pub type Handled<R = ()> = HandlerResult<Reply<R>>;

/// A response whose JSON is an `R`.
pub struct Reply<R> {
    response: Response<Body>,
    body_type: PhantomData<fn() -> R>,
}

impl<R> Reply<R> {
    /// Takes a response that was not written from an `R`. The compiler cannot check its body.
    pub const fn unchecked(response: Response<Body>) -> Self {
        Self { response, body_type: PhantomData }
    }

    /// Returns a body in a media type, unchecked.
    pub fn media(media_type: &'static str, body: Body) -> Self {
        Self::unchecked(media_response(media_type, body))
    }

    /// Returns JSON that another node or the runtime wrote, unchecked. Parsing it would cost time,
    /// and would drop the fields of a newer node.
    pub fn written(json: Body) -> Self {
        Self::media("application/json", json)
    }

    /// Returns the response without the type of its body.
    pub fn into_response(self) -> Response<Body> {
        self.response
    }
}

impl<R> Deref for Reply<R> {
    type Target = Response<Body>;

    fn deref(&self) -> &Response<Body> {
        &self.response
    }
}

impl<R> DerefMut for Reply<R> {
    fn deref_mut(&mut self) -> &mut Response<Body> {
        &mut self.response
    }
}

/// Returns JSON for a revision that may differ from the one served when the response is sent.
pub fn json_with_revision<R: Serialize>(value: &R, revision: u64) -> Handled<R> {
    let mut response = json(value)?;
    response.headers_mut().insert(REVISION_HEADER, revision.into());
    Ok(response)
}

/// Returns a JSON response with status 200.
pub fn json<R: Serialize>(value: &R) -> Handled<R> {
    json_with_status(StatusCode::OK, value)
}

/// Returns an object of another protocol, which has no type here.
pub(super) fn json_object(object: &Json) -> Handled<Map<String, Json>> {
    Ok(Reply::written(object.to_string().into()))
}

/// Returns a JSON response with the given status.
pub fn json_with_status<R: Serialize>(status: StatusCode, value: &R) -> Handled<R> {
    json_response(status, serde_json::to_vec(value)).map(Reply::unchecked)
}

fn json_response(
    status: StatusCode,
    written: serde_json::Result<Vec<u8>>,
) -> HandlerResult<Response<Body>> {
    let bytes = written.map_err(|error| {
        tracing::error!(%error, "a response cannot be written as JSON: report these lines");
        Problem::of(Code::Internal)
    })?;
    let mut response = media_response("application/json", bytes.into());
    *response.status_mut() = status;
    Ok(response)
}

fn media_response(media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

/// Removes the body of a response to `HEAD`, but keeps its length.
pub(super) fn remove_body(response: &mut Response<Body>) {
    let length = response.body().size_hint().exact();
    if let Some(length) = length {
        response.headers_mut().entry(header::CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    *response.body_mut() = Body::empty();
}
