//! The origin's side of a link: when a batch leaves, and which flows it may contain.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_config::Code;
use verdict_window_counts::peers::WindowPeers;
use verdict_window_counts::readings::BatchReadings;
use verdict_windows::lag::Departure;
use verdict_windows::link::{Pace, Pacing};
use verdict_windows::{Batch, Cursor, Scope};

use super::departures;
use super::key::{self, Fingerprint};
use crate::windows::links::RegionFlows;
use crate::{Cluster, ClusterError};

/// The longest time that a request waits here. It is well below the timeout of requests.
const HOLD_MAX: Duration = Duration::from_secs(2);
/// Heartbeats of an idle origin within the lowest lag at which a member counts as silent.
const IDLE_HEARTBEATS: u32 = 4;

/// A member's request for everything after its cursor.
#[derive(Serialize, Deserialize)]
pub(crate) struct BatchRequest {
    /// The key that names the member's series.
    pub(super) key: Fingerprint,
    pub(super) cursor: Cursor,
    /// Whether the member has applied a complete batch just before.
    pub(super) is_current: bool,
    /// The digest of the origin's removed members that the member has seen.
    pub(super) departures_seen: u64,
}

/// The origin's response.
#[derive(Serialize, Deserialize)]
pub(crate) struct BatchResponse {
    /// `None` if the link's pace allows no batch yet.
    pub(super) batch: Option<Batch>,
    /// Microseconds from the arrival of the request until the origin began to build the batch.
    pub(super) held_us: u64,
    /// The flows that the member's region may not get at the origin's revision.
    pub(super) withheld: Vec<Scope>,
    /// The highest node id among the origin's other members.
    pub(super) newest_member: u64,
    /// The origin's removed members, if the member has not seen this list.
    pub(super) departures: Vec<Departure>,
}

fn pacing(peers: &WindowPeers, is_near: bool, is_idle: bool) -> Pacing {
    let settings = peers.settings();
    let remote = Duration::from_millis(settings.remote_batch_interval_ms);
    let interval = if is_near { Duration::from_millis(settings.batch_interval_ms) } else { remote };

    let mut pacing = Pacing::new(interval, remote, settings.bytes_per_second_max);
    if is_idle {
        pacing.heartbeat = pacing.heartbeat.max(peers.last_counts_wait() / IDLE_HEARTBEATS);
    }
    pacing
}

/// Responds with the next batch and its readings, when the link's pace allows it.
pub(super) async fn respond(
    cluster: Cluster,
    runtime: Handle,
    from: u64,
    request: BatchRequest,
) -> Result<(BatchResponse, BatchReadings), ClusterError> {
    let (exchange, peers) = (&cluster.inner.windows, runtime.windows().window_peers());
    let (arrived, journal) = (peers.now(), runtime.windows().window_journal());
    if !request.is_current && exchange.link(from, |link| link.is_unreachable) {
        exchange.member_returned.notify_waiters();
        if let Some(peer) = peers.roster().iter().find(|peer| peer.node_id == from) {
            peer.quiet.note_return();
        }
    }
    runtime.windows().check_for_old_copy(&request.cursor).await?;
    let not_yet = |detail: &str| ClusterError::new(Code::NotReady, detail, true);
    let has_key = || journal.window_key().is_some_and(|own| key::fingerprint(&own) == request.key);
    if !has_key() || !exchange.is_sharing.load(Ordering::Acquire) {
        return Err(not_yet("the node does not have this window key yet"));
    }

    let link = exchange.link(from, |link| {
        link.is_served |= request.is_current;
        if request.is_current {
            link.confirmed = request.cursor.sequence();
        }
        link.clone()
    });
    // Such a member's decisions may be partial until its next batch.
    if !request.is_current && link.flows.has_windows {
        peers.note_activity();
    }

    let has_news = || {
        let has_changes = journal.windows().sequence() != request.cursor.sequence();
        has_changes || (link.has_idle_pace && !peers.is_idle())
    };
    let is_due = wait_for_turn(peers, link.pace, arrived + HOLD_MAX, has_news).await;

    // The regions are read after the wait, so that a batch obeys the newest revision.
    let (roster, state) = (peers.roster(), runtime.serving());
    let peer = roster.iter().find(|peer| peer.node_id == from);
    let peer = peer.ok_or_else(|| not_yet("the node has not placed this member yet"))?;
    let flows = exchange.link(from, |link| {
        link.flows = RegionFlows::renew(&link.flows, &state, &peer.region);
        Arc::clone(&link.flows)
    });
    let is_near = runtime.regions().region_in(&state).unwrap_or_default() == peer.region;
    let is_idle = peers.is_idle();
    let pacing = pacing(peers, is_near, is_idle);
    let (now, known) = (peers.now(), peers.departures());
    let is_known = departures::digest(&known) == request.departures_seen;
    let mut response = BatchResponse {
        batch: None,
        held_us: u64::try_from(now.saturating_sub(arrived).as_micros()).unwrap_or(0),
        withheld: flows.withheld.clone(),
        newest_member: roster.iter().map(|peer| peer.node_id).max().unwrap_or(0),
        departures: if is_known { Vec::new() } else { Vec::clone(&known) },
    };
    let mut readings = BatchReadings::default();
    if is_due && has_key() {
        let allows = |scope: Scope| flows.served.contains(&scope);
        let batch = journal.windows().batch(&request.cursor, &allows, pacing.page_bytes());
        readings = peers.readings.of_batch(&batch);
        let bytes = batch.size() + readings.size();
        exchange.link(from, |link| {
            link.pace.record(&pacing, now, bytes, batch.is_end);
            link.has_idle_pace = is_idle;
        });

        if flows.has_windows && !batch.is_empty() {
            peers.note_activity();
        }
        response.batch = Some(batch);
    }
    Ok((response, readings))
}

/// Waits for the interval, and then for news or the heartbeat. Returns whether a batch may leave.
async fn wait_for_turn(
    peers: &WindowPeers,
    pace: Pace,
    deadline: Duration,
    has_news: impl Fn() -> bool,
) -> bool {
    let time_until = |at: Duration| at.min(deadline).saturating_sub(peers.now());
    if pace.earliest() > peers.now() {
        tokio::time::sleep(time_until(pace.earliest())).await;
    }
    let next_record = peers.next_record();
    if !has_news() && pace.heartbeat() > peers.now() {
        let _ = tokio::time::timeout(time_until(pace.heartbeat()), next_record).await;
    }
    pace.earliest() <= deadline
}
