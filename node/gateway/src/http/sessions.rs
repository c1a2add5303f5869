//! The caller of a request with the cookie of a browser's session.

mod cookie;

use axum::extract::Request;
use axum::http::{HeaderMap, Method, header};
use verdict_config::Code;

use super::keys::{Caller, digest, unknown_key};
use super::problem::{HandlerResult, Problem};
use super::{Services, now};
pub use cookie::{Contents, Seal};

/// Returns the cipher of cookies, or `None` if the cluster has no secret yet.
pub fn seal_of(services: &Services) -> Option<Seal> {
    Seal::new(&services.runtime.log().unit_key()?)
}

/// Returns the session of a request. A key in a header goes before it.
pub fn session_of(services: &Services, headers: &HeaderMap) -> Option<Contents> {
    let has_key =
        || headers.contains_key(header::AUTHORIZATION) || headers.contains_key("x-api-key");
    if !headers.contains_key(header::COOKIE) || has_key() {
        return None;
    }
    seal_of(services)?.open(headers, now())
}

/// Returns the caller of a request with a session, or `None` for any other request.
pub(super) fn authenticate(
    services: &Services,
    request: &Request,
) -> Option<HandlerResult<Caller>> {
    let session = session_of(services, request.headers())?;
    let token = request.headers().get("x-csrf-token").and_then(|token| token.to_str().ok());
    // Equal digests show equal tokens, and the time of their comparison reveals neither.
    let has_token = token.is_some_and(|token| digest(token) == digest(&session.csrf_token));
    if !has_token && !matches!(*request.method(), Method::GET | Method::HEAD) {
        let detail = "With a cookie, send the `csrf_token` of GET /v1/session as X-CSRF-Token.";
        return Some(Err(Problem::new(Code::Forbidden, detail)));
    }
    Some(services.keys.caller(&session.key).ok_or_else(unknown_key))
}
