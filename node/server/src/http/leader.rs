//! Routes that the leader handles. This node checks the form of a request, and passes it on.

use axum::extract::{Request, State};
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use verdict_api::Route;
use verdict_config::Code;
use verdict_people::leader_calls::LeaderCall;

use super::admin::{BODY_BYTES_MAX, features};
use super::incoming::reader_of;

use super::keys::Caller;
use super::problem::HandlerResult;
use super::{Handled, Incoming, Reply, Services, SharedServices, body, caller, majority};

/// The parts of a request that every such route has.
pub(super) struct Target {
    pub caller: Caller,
    pub route: &'static Route,
    /// The name or number in `/v1/THINGS/{key}`. The leader checks it.
    pub key: String,
}

impl Target {
    pub fn read(request: &Request) -> HandlerResult<Self> {
        let reader = reader_of(request)?;
        let key = reader.key(request.uri())?;
        Ok(Self { caller: caller(request)?, route: reader.route, key })
    }

    /// Reads a request that has no query.
    pub fn without_query(request: &Request) -> HandlerResult<Self> {
        reader_of(request)?.check_query(request.uri())?;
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
pub(super) async fn read_body<P, T: DeserializeOwned>(
    services: &Services,
    request: Incoming<P, T>,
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
pub(super) async fn call<P, R>(
    State(services): SharedServices,
    request: Incoming<P>,
) -> Handled<R> {
    let target = Target::without_query(&request)?;
    Ok(Reply::written(target.ask(&services, &json!({})).await?.into()))
}

/// Passes on a request whose body is a `B`.
pub(super) async fn post<P, B: DeserializeOwned, R>(
    State(services): SharedServices,
    request: Incoming<P, B>,
) -> Handled<R> {
    let target = Target::without_query(&request)?;
    let body = read_body(&services, request, BODY_BYTES_MAX).await?.1;
    Ok(Reply::written(target.ask(&services, &body).await?.into()))
}
