//! The orderly stop of a member, after which its silence marks no decision, and its next start.

use std::time::{Duration, Instant};

use verdict_actors::Handle;
use verdict_window_counts::peers::{START_HOLD, WindowPeer};

use crate::Cluster;
use crate::journals::has_windows;

/// The longest wait of a stopping node for Valkey, and for the members.
const STOP_WAIT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Ends this node's decisions, and waits briefly until the members have its last counts and its stop.
pub async fn announce_stop(cluster: &Cluster, runtime: &Handle) {
    let exchange = &cluster.inner.windows;
    let peers = runtime.windows().window_peers();
    if peers.roster().is_empty() {
        return;
    }

    let handle = runtime.clone();
    let announcing = exchange.run_blocking(move || stop_deciding(&handle));
    // A stalled disk must not hold up the stop.
    if !matches!(tokio::time::timeout(2 * STOP_WAIT, announcing).await, Ok(Ok(true))) {
        tracing::info!(
            "this node cannot announce its stop: members say windows_partial until it is back"
        );
        return;
    }

    let journal = runtime.windows().window_journal();
    let sequence = journal.windows().sequence();
    let announced = Instant::now();
    peers.note_activity();

    let has_confirmed = |peer: &WindowPeer| {
        exchange.link(peer.node_id, |link| link.confirmed >= sequence)
            && peers.complete_at(peer.node_id) > Some(announced)
    };
    let is_awaited = |peer: &WindowPeer| {
        let is_live = peers.lag_of(peer.node_id).is_some_and(|lag| lag < STOP_WAIT);
        is_live && !cluster.seems_away(peer.node_id) && !has_confirmed(peer)
    };
    let roster = peers.roster();
    wait_while(&|| announced.elapsed() < STOP_WAIT && roster.iter().any(is_awaited)).await;

    // The last node of a cluster to stop finds no such member. So old copies of all nodes still mark.
    if roster
        .iter()
        .any(|peer| has_confirmed(peer) && !runtime.windows().has_announced_stop(peer.node_id))
    {
        journal.allow_move();
    }
}

/// Returns whether the stop is announced. Blocking.
fn stop_deciding(runtime: &Handle) -> bool {
    let windows = runtime.windows();
    windows.stop_deciding();

    let started = Instant::now();
    while !windows.has_sent_to_valkey() {
        if started.elapsed() >= STOP_WAIT {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    windows.announce_stop()
}

/// Waits while a running member may still assume that this starting node decides nothing.
pub(super) async fn hold_start(cluster: &Cluster, runtime: &Handle) {
    if !runtime.windows().starts_quiet() || !has_windows(runtime) {
        return;
    }

    let peers = runtime.windows().window_peers();
    let is_unaware = |peer: &WindowPeer| {
        cluster.inner.windows.link(peer.node_id, |link| !link.is_served && !link.is_absent)
    };
    wait_while(&|| peers.now() < START_HOLD && peers.roster().iter().any(is_unaware)).await;
}

async fn wait_while(condition: &(dyn Fn() -> bool + Sync)) {
    while condition() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
