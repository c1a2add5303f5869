//! The request that an operator signs: a call of an HTTP route. Pure.
//!
//! The admin port has no commands of its own. It shares routes, permissions and audit with the HTTP
//! interface. The body keeps its exact text, so the node and the leader read the same bytes.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use verdict_api::{self as api, MemberAction, Method, RouteCall};
use verdict_config::Code;
use verdict_config::error_messages::plain_json_error;

use crate::envelope::EnvelopeFault;

/// The JSON form of a call.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    method: String,
    /// Path and query.
    path: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    body: Option<Box<RawValue>>,
}

/// Returns the bytes of a call that an operator signs.
///
/// # Errors
/// The body of the call is not JSON.
pub fn encode_request(call: &RouteCall) -> Result<Vec<u8>, EnvelopeFault> {
    let body = call.body.as_deref().map(serde_json::from_slice).transpose().map_err(unreadable)?;
    let request = Request { method: call.method.to_owned(), path: call.path.clone(), body };
    serde_json::to_vec(&request).map_err(unreadable)
}

/// Reads the call that an operator has signed.
///
/// # Errors
/// The bytes are not a call.
pub fn decode_request(bytes: &[u8]) -> Result<RouteCall, EnvelopeFault> {
    let Request { method, path, body } = serde_json::from_slice(bytes).map_err(unreadable)?;

    let methods = [Method::Get, Method::Post, Method::Delete].map(Method::as_str);
    let method = methods.into_iter().find(|known| *known == method).ok_or_else(|| {
        EnvelopeFault::new(Code::EnvelopeInvalid, "the method must be GET, POST or DELETE")
    })?;

    let body = body.map(|body| body.get().as_bytes().to_vec());
    Ok(RouteCall { method, path, body })
}

fn unreadable(error: serde_json::Error) -> EnvelopeFault {
    let detail = format!("the request cannot be read: {}", plain_json_error(&error));
    EnvelopeFault::new(Code::EnvelopeInvalid, detail)
}

/// Checks whether a call may change something, so that a lost response leaves its effect unknown.
#[must_use]
pub fn writes(call: &RouteCall) -> bool {
    let only_signs = api::CERTIFY.matches(call) || api::RENEW_CERTIFICATE.matches(call);
    call.method != Method::Get.as_str() && !only_signs
}

/// Checks whether a node may receive a call again while the result of the first is unknown.
#[must_use]
pub fn may_be_repeated(call: &RouteCall) -> bool {
    if !writes(call) || is_transfer(call) || api::SET_LOG_LEVEL.matches(call) {
        return true;
    }

    // A replacement returns a new secret each time, whatever its request id.
    let member = api::CHANGE_MEMBER.key_and_verb(call);
    let is_replacement = member.is_some_and(|(_, verb)| verb == MemberAction::Replace.as_str());
    !is_replacement && has_request_id(call)
}

fn has_request_id(call: &RouteCall) -> bool {
    #[derive(Deserialize)]
    struct Head {
        request_id: Option<String>,
    }

    call.read_body::<Head>().is_some_and(|head| head.request_id.is_some())
}

/// Checks whether a call is a step of a transfer in pieces, which changes no object.
#[must_use]
pub fn is_transfer(call: &RouteCall) -> bool {
    api::BEGIN_TRANSFER.matches(call) || continues_transfer(call)
}

/// Checks whether only the node of the previous response can serve a call, because it holds the
/// transfer.
pub(crate) fn continues_transfer(call: &RouteCall) -> bool {
    api::SEND_PIECE.matches(call)
        || api::READ_PIECE.matches(call)
        || api::END_TRANSFER.matches(call)
}
