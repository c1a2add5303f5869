//! Access to routes: the role and the scope that a declaration requires.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Request;
use verdict_api::{
    ANSWER_GATE, Access, BACKUPS, DECIDE, REPORT_OUTCOMES, Role, Route, SAVE_OFFSETS, START_BACKUP,
};
use verdict_config::Code;

use super::keys::Caller;

use super::problem::{HandlerResult, Problem};
use super::query::{ParameterReader, last_segment};

/// The route and the sender of a request, for its handler.
#[derive(Clone)]
pub(super) struct RequestContext {
    /// The sender; `None` if the route needs no key.
    pub caller: Option<Caller>,
    /// The route, with the reader of its parameters.
    pub reader: Arc<ParameterReader>,
}

/// Returns the sender of a request. The gateway has checked its access.
pub fn caller(request: &Request<Body>) -> HandlerResult<Caller> {
    let context = request.extensions().get::<RequestContext>();
    let caller = context.and_then(|context| context.caller.clone());
    caller.ok_or_else(|| Problem::of(Code::Unauthenticated))
}

/// Checks the role and the scope that a route declares.
pub fn check_access(
    route: &Route,
    caller: Option<&Caller>,
    request: &Request<Body>,
) -> HandlerResult<()> {
    let (role, needs_whole_scope) = match route.access {
        Access::Open => return Ok(()),
        Access::Role(role) => (role, false),
        Access::WholeScope(role) => (role, true),
    };
    let caller = caller.ok_or_else(|| Problem::of(Code::Unauthenticated))?;
    // A download is not in the scope `backups`: it holds the cluster's secrets.
    let of_store = [BACKUPS.operation, START_BACKUP.operation];
    if caller.makes_backups() && of_store.contains(&route.operation) {
        return Ok(());
    }
    caller.require(role)?;
    let changes_data = [
        DECIDE.operation,
        REPORT_OUTCOMES.operation,
        ANSWER_GATE.operation,
        SAVE_OFFSETS.operation,
    ];
    if caller.role == Role::Reviewer
        && changes_data.contains(&route.operation)
        && !is_replay(request)
    {
        let detail = "A reviewer works on cases, and changes nothing else: use another key.";
        return Err(Problem::new(Code::Forbidden, detail));
    }
    if needs_whole_scope {
        caller.require_whole_scope()?;
    }
    if route.names_flow && caller.is_limited() {
        return require_flow_scope(caller, request);
    }
    Ok(())
}

fn is_replay(request: &Request<Body>) -> bool {
    last_segment(request.uri())
        .is_ok_and(|target| matches!(target.split_once(':'), Some((_, "replay"))))
}

/// Rejects decisions of flows outside the scope of the caller's key.
fn require_flow_scope(caller: &Caller, request: &Request<Body>) -> HandlerResult<()> {
    let target = last_segment(request.uri())?;
    match target.split_once(':') {
        // A replay refers to an existing decision and checks its own role.
        Some((_, "replay")) => Ok(()),
        Some((flow, _)) => Ok(caller.require_flow(flow)?),
        None => Ok(caller.require_flow(&target)?),
    }
}
