//! Routes that the leader handles. This node checks the form of a request, and passes it on.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Response;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use verdict_api::Route;
use verdict_config::Code;
use verdict_people::leader_calls::LeaderCall;

use super::access::RequestContext;
use super::admin::{BODY_BYTES_MAX, features};
use super::backtests::respond;
use super::keys::Caller;
use super::problem::{HandlerResult, Problem};
use super::query::{Query, decode_segment};
use super::{Services, SharedServices, body, caller, majority};

pub(super) type Handled = HandlerResult<Response<Body>>;

/// The parts of a request that every such route has.
pub(super) struct Target {
    pub caller: Caller,
    pub route: &'static Route,
    /// The name or number in `/v1/THINGS/{key}`.
    pub key: String,
}

impl Target {
    pub fn read(request: &Request) -> HandlerResult<Self> {
        let context = request.extensions().get::<RequestContext>();
        let route = context.ok_or_else(|| Problem::of(Code::Internal))?.endpoint.route;
        let segment = request.uri().path().split('/').nth(3).unwrap_or_default();
        let action = route.path.split_once("}:").map(|(_, action)| format!(":{action}"));
        let key =
            decode_segment(action.and_then(|it| segment.strip_suffix(&it)).unwrap_or(segment));
        let key =
            key.ok_or_else(|| Problem::parameter("path", "it is not percent-encoded UTF-8"))?;
        Ok(Self { caller: caller(request)?, route, key })
    }

    /// Reads a request that has no query.
    pub fn without_query(request: &Request) -> HandlerResult<Self> {
        Query::read(request).finish()?;
        Self::read(request)
    }

    pub async fn ask(
        &self,
        services: &Services,
        body: &(impl serde::Serialize + Sync),
    ) -> HandlerResult<String> {
        ask(services, Some(&self.caller), LeaderCall::new(self.route, &self.key, body)).await
    }
}

pub(super) async fn ask(
    services: &Services,
    caller: Option<&Caller>,
    call: LeaderCall,
) -> HandlerResult<String> {
    let asking = Box::pin(features(services)?.people.ask_leader(&services.runtime, caller, call));
    Ok(majority::require(services, Code::OutcomeUnknown, asking).await??)
}

/// Waits until this node has a change of the leader. The change stands also if that takes too long.
pub(super) async fn catch_up(services: &Services, revision: u64) {
    drop(services.runtime.wait_for_revision(revision, 5 * services.revision_wait).await);
}

/// Reads a body that must be a `T`. It also returns it as it was sent, because an operator may have
/// signed it. An absent body is `{}`.
pub(super) async fn read_body<T: DeserializeOwned>(
    services: &Services,
    request: Request,
    bytes_max: usize,
) -> HandlerResult<(T, Json)> {
    let (parts, content) = request.into_parts();
    let sent = body::read(&parts.headers, content, bytes_max).await?;
    let bytes = if sent.is_empty() { b"{}" } else { &sent[..] };
    if !sent.is_empty() {
        body::require_declared_json(&parts.headers)?;
    }
    let depth_max = services.http.json_depth_max;
    Ok((body::parse(bytes, depth_max)?, body::parse(bytes, depth_max)?))
}

/// Passes on a request without a body.
pub(super) async fn call(State(services): SharedServices, request: Request) -> Handled {
    let target = Target::without_query(&request)?;
    Ok(respond(target.ask(&services, &json!({})).await?.into()))
}

/// Passes on a request whose body is a `T`.
pub(super) async fn post<T: DeserializeOwned>(
    State(services): SharedServices,
    request: Request,
) -> Handled {
    let target = Target::without_query(&request)?;
    let body = read_body::<T>(&services, request, BODY_BYTES_MAX).await?.1;
    Ok(respond(target.ask(&services, &body).await?.into()))
}
