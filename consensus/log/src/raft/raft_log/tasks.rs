//! The background tasks of an open log.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;
use verdict_config::Code;

use super::super::core::{Leadership, RaftCore};
use super::super::members;
use super::super::messages::RequestBody;
use super::migration;
use super::trust_cleanup::TrustCleanup;
use crate::transport::{Peer, PeerChannel};

/// The interval of the checks of the log's size.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(500);
/// The delay of a sync of the committed index, in which further entries share it.
const COMMITTED_SYNC_INTERVAL: Duration = Duration::from_millis(50);
/// The interval of the leader's maintenance of members, in maintenance periods.
const MEMBERS_MAINTENANCE_ROUNDS: u32 = 4;
/// The interval of the checks whether this node is still a member, while it has no contact with a
/// leader.
const MEMBERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of a voter's response to that check.
const MEMBERSHIP_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest time to wait for a single voter to lead before the log opens anyway.
const LEAD_ALONE_TIMEOUT: Duration = Duration::from_secs(10);
/// Makes a single voter lead at once. It needs no other votes, and can commit its whole log.
pub(super) async fn lead_alone(core: &RaftCore) {
    let members = core.members();
    let voters: Vec<_> = members.members.iter().filter(|member| member.voter).collect();
    if voters.len() != 1 || voters[0].node_id != core.node_id || core.reason_not_to_lead().is_some()
    {
        return;
    }
    let until = Instant::now() + LEAD_ALONE_TIMEOUT;
    // A former leader leads again at once. Triggering an election is harmless.
    if core.leadership() == Leadership::Unknown && core.raft.trigger().elect().await.is_err() {
        return;
    }
    while Instant::now() < until {
        migration::append_as_leader(core).await;
        match core.leadership() {
            Leadership::Local(_) if core.leads() => {
                let applied = *core.shared.applied().borrow();
                if core.store.last().is_none_or(|last| last.index <= applied) {
                    return;
                }
            }
            Leadership::Stopped(_) => return,
            _ => {}
        }
        core.wait_for_leader_change(until).await;
    }
}

/// Detects whether this node was removed, while it has no contact with a leader. The voters in its
/// log reject a node that is no longer a member.
pub(super) async fn detect_removal(core: Arc<RaftCore>) {
    let (mut removed, mut trust_cleanup) = (false, TrustCleanup::new());
    while !core.draining.load(Ordering::SeqCst) {
        let leads = matches!(core.leadership(), Leadership::Local(_));
        if !leads && core.network.leader_contact_age() > core.network.timeouts().lease {
            let voters = core.members().members.into_iter().filter(|member| member.voter);
            let mut requests = JoinSet::new();
            for voter in voters.filter(|voter| voter.node_id != core.node_id) {
                let (network, node_id) = (Arc::clone(&core.network), voter.node_id);
                let peer = Peer { node_id, attributes: Arc::new(voter.attributes) };
                let body = RequestBody::Confirm { node_id: core.node_id, term: None };
                // Only the response or the rejection itself matters; `PeerNetwork::ask` records it.
                requests.spawn(async move {
                    drop(
                        network
                            .send_request(
                                &peer,
                                PeerChannel::Forward,
                                body,
                                MEMBERSHIP_CHECK_TIMEOUT,
                            )
                            .await,
                    );
                });
            }
            while requests.join_next().await.is_some() {}
        }
        if core.is_removed() != removed {
            removed = !removed;
            let code = Code::NodeRemoved;
            match removed {
                true => {
                    tracing::error!(
                        %code,
                        advice = code.advice(),
                        "this node was removed from the cluster"
                    )
                }
                false => tracing::warn!("this node is a member of the cluster again"),
            }
        }
        trust_cleanup.run(&core).await;
        tokio::time::sleep(MEMBERSHIP_CHECK_INTERVAL).await;
    }
}

/// Ends the log if one of its tasks panics, so that the node reports it. Otherwise the node would
/// seem healthy while it commits nothing, starts no election or ignores its clock.
pub(super) async fn fail_log_on_panic(
    name: &'static str,
    task: JoinHandle<()>,
    core: Arc<RaftCore>,
) {
    if task.await.is_err_and(|error| error.is_panic()) {
        core.store.durable().fail(&format!("{name} panicked"));
    }
}

/// Syncs the committed index after entries are applied, outside the path of committing a change.
pub(super) async fn sync_committed_periodically(core: Arc<RaftCore>) {
    let mut applied = core.shared.applied();
    while !core.draining.load(Ordering::SeqCst) {
        // The timeout covers entries that are committed but wait for a blob, and the drain.
        drop(
            tokio::time::timeout(MAINTENANCE_INTERVAL - COMMITTED_SYNC_INTERVAL, applied.changed())
                .await,
        );
        tokio::time::sleep(COMMITTED_SYNC_INTERVAL).await;
        if core.store.committed().is_none_or(|last| last.index <= core.store.committed_durable()) {
            continue;
        }

        let store = core.store.clone();
        let synced = tokio::task::spawn_blocking(move || store.sync_committed()).await;
        if synced.is_err() {
            core.store.durable().fail("a panic while the place of commits was synced");
        }
    }
}

/// Limits the size of the log by bytes and change sets, because openraft only counts entries.
pub(super) async fn maintain_log(core: Arc<RaftCore>) {
    let mut round = 0_u32;
    while !core.draining.load(Ordering::SeqCst) {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        round = round.wrapping_add(1);
        if round.is_multiple_of(MEMBERS_MAINTENANCE_ROUNDS) {
            members::finish_change(&core).await;
        }
        let bytes = core.shared.bytes_since_snapshot.load(Ordering::Relaxed);
        // It is not worth rewriting a snapshot that is longer than the entries after it.
        let due = core.shared.snapshot_bytes.load(Ordering::Relaxed);
        let changes = core.shared.changes_since_snapshot.load(Ordering::Relaxed);
        let long = bytes >= core.options.snapshot_bytes.max(due);
        if long || changes >= core.options.snapshot_changes {
            // An error means that Raft has ended. Other code reports it.
            let _ = core.raft.trigger().snapshot().await;
        }
        let members = core.members();
        core.network.retain_members(|id| members.get(id).is_some());
    }
}
