//! Operations on this node: its actors, rejected requests, log level and drain.

use std::time::Duration;

use axum::extract::State;
use verdict_actors::Proposal;
use verdict_api as api;
use verdict_cluster::membership::members::next_leader;
use verdict_config::ObjectKind;
use verdict_config::definition::{TIME_RESET_NAME, TimeReset};
use verdict_consensus::{Change, ChangeSet};
use verdict_supervision::clock;

use super::super::problem::Problem;
use super::super::runtime_errors::problem_of;
use super::super::{Handled, Incoming, SharedServices, body, caller, changes, json, node_status};
use super::{BODY_BYTES_MAX, cluster};
use crate::logging;

/// Maximum duration of a temporary log level, in seconds.
const LOG_LEVEL_SECONDS_MAX: u64 = 86_400;
/// Default duration of a temporary log level, in seconds.
const LOG_LEVEL_SECONDS: u64 = 900;

/// Returns the supervision tree: states, restarts, last panics and queues.
pub(in crate::http) async fn actors(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::Actor> {
    request.check_query()?;
    json(&node_status::actor(services.runtime.tree()))
}

/// Lists the admin requests that this node rejected, newest first.
pub(in crate::http) async fn refusals(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::RejectionReport> {
    request.check_query()?;
    json(&services.rejections.report())
}

/// Confirms that this node's clock is right, if the clock is in doubt.
///
/// Until then the node does not lead, writes no timestamps and lets nothing expire.
pub(in crate::http) async fn post_clock(
    State(services): SharedServices,
    request: Incoming<api::DryRunParameters>,
) -> Handled<api::ClockStatus> {
    let caller = caller(&request)?;
    let dry_run = request.parameters()?.dry_run.unwrap_or(false);
    let log = cluster(&services)?.log();
    let doubt = log.clock_doubt();
    let has_jumped = clock::check().jump_ms != 0;
    if !dry_run {
        clock::accept_jump();
        if log.confirm_clock() || has_jumped {
            tracing::warn!(by = caller.name, "the clock of this node was confirmed");
        }
    }
    json(&api::ClockStatus {
        now: clock::shown(),
        doubted: doubt.is_some() || has_jumped,
        doubt: doubt.map(node_status::clock_doubt),
        dry_run,
    })
}

/// Resets the log's time after a wrong clock has written timestamps in the future.
///
/// Nothing is deleted: the history keeps its timestamps, and request ids with future timestamps
/// count as new. The leader compares this node's time with its own clock.
pub(in crate::http) async fn post_time(
    State(services): SharedServices,
    request: Incoming<api::DryRunParameters, api::TimeResetRequest>,
) -> Handled<api::TimeResetResponse> {
    let caller = caller(&request)?;
    let asked_dry_run = request.parameters()?.dry_run.unwrap_or(false);
    let wanted: api::TimeResetRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    let api::TimeResetRequest { request_id, why, dry_run } = wanted;
    let dry_run = dry_run || asked_dry_run;
    changes::require_reason(&why)?;
    let log = services.runtime.log();
    let catalogue = log.linearizable().await.map_err(|error| problem_of(&error.into()))?;
    let (from, to) = (catalogue.at(), clock::shown());
    let mut done = catalogue.changes_of_request(&request_id);
    let is_ahead = from > to || !done.is_empty();
    let mut revision = None;
    if !dry_run && is_ahead {
        clock::accept_jump();
        if done.is_empty() {
            let reset = serde_json::to_string(&TimeReset { from, to }).unwrap_or_default();
            let mut members = catalogue.of_kind(ObjectKind::Member);
            let before = members.find(|object| object.id.name.as_str() == TIME_RESET_NAME);
            let before = before.map_or(0, |object| object.revision);
            // A retry is compared with the original change, which contains the revision it
            // expected.
            done = vec![Change::put(ObjectKind::Member, TIME_RESET_NAME, reset).expecting(before)];
        }
        let set = ChangeSet::new(request_id, why, done);
        let proposal = Proposal { change_set: set, author: caller.author() };
        let proposed = services.runtime.changes().propose(proposal).await;
        let made = proposed.map_err(|error| problem_of(&error))?.applied.revision;
        tracing::warn!(by = caller.name, %from, %to, revision = made, "the time of the log was brought back");
        revision = Some(made);
    }
    json(&api::TimeResetResponse { newest: from, now: to, ahead: is_ahead, dry_run, revision })
}

/// Changes this node's log directives for a limited time.
pub(in crate::http) async fn post_log_level(
    State(services): SharedServices,
    request: Incoming<api::DryRunParameters, api::LogLevelRequest>,
) -> Handled<api::LogLevelResponse> {
    let caller = caller(&request)?;
    let asks_dry_run = request.parameters()?.dry_run.unwrap_or(false);
    let wanted: api::LogLevelRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    let seconds = wanted.for_s.unwrap_or(LOG_LEVEL_SECONDS);
    if !(1..=LOG_LEVEL_SECONDS_MAX).contains(&seconds) {
        let message = format!("expected 1 to {LOG_LEVEL_SECONDS_MAX} seconds");
        return Err(Problem::parameter("for_s", message));
    }
    let directives = wanted.directives.as_deref();
    if wanted.dry_run || asks_dry_run {
        let unfit = |detail| Problem::parameter("directives", detail);
        logging::check(directives).map_err(unfit)?;
        let logged = logging::current().map_err(unfit)?;
        return json(&api::LogLevelResponse::DryRun(api::LogLevelDryRun {
            dry_run: true,
            before: logged.directives,
            after: directives.unwrap_or(&logged.settings).to_owned(),
            for_s: directives.map(|_| seconds),
            then: logged.settings,
        }));
    }
    logging::set(directives, Duration::from_secs(seconds))
        .map_err(|detail| Problem::parameter("directives", detail))?;
    tracing::info!(by = caller.name, directives, seconds, "the log level was set");
    let for_s = directives.map(|_| seconds);
    json(&api::LogLevelResponse::Set(api::LogLevel { directives: wanted.directives, for_s }))
}

/// Drains and stops this node.
///
/// The node transfers its leadership, completes running requests and stops. It stays a member. The
/// body is optional.
pub(in crate::http) async fn post_drain(
    State(services): SharedServices,
    request: Incoming<api::DryRunParameters, api::DrainRequest>,
) -> Handled<api::DrainResponse> {
    let caller = caller(&request)?;
    let asks_dry_run = request.parameters()?.dry_run.unwrap_or(false);
    let wanted: api::DrainRequest =
        body::json_or_default(request, BODY_BYTES_MAX, &services.http).await?;
    if wanted.dry_run || asks_dry_run {
        let log = services.runtime.log();
        let (status, members) = (log.cluster(), log.members());
        let leads = status.as_ref().is_some_and(|status| status.leader == Some(status.node_id));
        let remain = members.members.iter().filter(|member| {
            member.voter && status.as_ref().is_none_or(|status| member.node_id != status.node_id)
        });
        return json(&api::DrainResponse::DryRun(api::DrainDryRun {
            dry_run: true,
            node_id: status.as_ref().map(|status| status.node_id),
            leads,
            lead_goes_to: status.as_ref().and_then(next_leader),
            other_voters: remain.count() as u64,
            finishes_what_runs: true,
            stays_member: true,
        }));
    }
    tracing::warn!(by = caller.name, "the node drains: an operator asked for it");
    services.stop.cancel();
    json(&api::DrainResponse::Draining(api::Draining { draining: true }))
}
