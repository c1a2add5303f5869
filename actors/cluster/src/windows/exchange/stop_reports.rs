//! The reports of other members about a member's stop.
//!
//! A node that restarts has missed a part of the stop, and a firewall may hide its end from some members.

use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_window_counts::peers::{OutcomeNames, StopProof};
use verdict_windows::{Cursor, Origin, Scope};

use super::departures::served_flows;
use super::{WindowRequest, WindowResponse};
use crate::duty::Agent;

/// The longest wait for a report. The next request to the stopped member waits as long.
const REPORT_TIMEOUT: Duration = Duration::from_millis(750);

/// A request about a member whose last batch has announced its stop.
#[derive(Serialize, Deserialize)]
pub(crate) struct StopRequest {
    node_id: u64,
    /// The sender's cursor after that batch.
    cursor: Cursor,
}

/// The state of that stop at the member that responds.
#[derive(Serialize, Deserialize)]
pub(crate) enum StopReport {
    /// The stopped member has decided nothing after that batch, and these outcomes wait in its outbox.
    Holds(StopProof, OutcomeNames),
    /// It has run again.
    Returned,
    Unknown,
}

/// Returns the reports of the members that respond; none unless the member has announced its stop.
pub(super) async fn request_reports(agent: &Agent, node_id: u64) -> Vec<StopReport> {
    let cluster = &agent.cluster;
    let windows = agent.runtime.windows();
    if !windows.has_announced_stop(node_id) {
        return Vec::new();
    }

    let cursor = windows.window_journal().windows().cursor(node_id);
    let request = WindowRequest::Stop(StopRequest { node_id, cursor: cursor.clone() });
    let mut requests = Vec::new();
    for peer in windows.window_peers().roster().iter() {
        if peer.node_id != node_id && !cluster.seems_away(peer.node_id) {
            let response = cluster.request(peer.node_id, &request);
            requests.push(tokio::time::timeout(REPORT_TIMEOUT, response));
        }
    }

    let mut reports = Vec::new();
    for response in join_all(requests).await {
        if let Ok(Ok(WindowResponse::Stop(report))) = response {
            reports.push(report);
        }
    }

    // This region may have got a flow since the stop, whose counts no batch has brought.
    if served_flows(&agent.runtime).iter().any(|flow| cursor.lacks(Scope::of_flow(flow))) {
        reports.retain(|report| !matches!(report, StopReport::Holds(..)));
    }
    reports
}

/// Returns this node's report. Blocking.
pub(super) fn report(runtime: &Handle, request: &StopRequest) -> StopReport {
    let peers = runtime.windows().window_peers();
    let roster = peers.roster();
    let Some(stopped) = roster.iter().find(|peer| peer.node_id == request.node_id) else {
        return StopReport::Unknown;
    };

    // The proof is read first, so that it cannot belong to a later stop than the cursor.
    let proof = stopped.quiet.proof(peers.now());
    let cursor = runtime.windows().window_journal().windows().cursor(request.node_id);

    let has_returned = if cursor.epoch() == request.cursor.epoch() {
        stopped.quiet.has_returned()
    } else {
        // A cursor that no recent batch has renewed may be of an earlier run.
        let lag = peers.lag_of(request.node_id);
        proof.is_some() || lag.is_some_and(|lag| lag < peers.last_counts_wait())
    };
    if has_returned {
        return StopReport::Returned;
    }

    let sender_has_all = cursor.sequence() <= request.cursor.sequence();
    let pending = peers.pending_outcomes(Origin::Member(request.node_id));
    proof
        .filter(|_| sender_has_all)
        .map_or(StopReport::Unknown, |proof| StopReport::Holds(proof, pending))
}
