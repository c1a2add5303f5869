//! The pause of writes during a leadership transfer.
//!
//! A voter cannot win while it lacks an entry, and under load it always lacks the newest one. So the
//! leader first stops appending (Ongaro, "Consensus: Bridging Theory and Practice", 2014, section
//! 3.10). Proposals wait in their queue, and then go to the next leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OwnedRwLockWriteGuard;

use super::super::core::RaftCore;
use super::super::types::NodeId;
use super::RaftLog;

/// The longest wait for the successor's log, and then for its election.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// A pause of the leader's writes. Dropping it ends the pause.
pub struct WritePause {
    core: Arc<RaftCore>,
    term: u64,
    timeout: Duration,
    _gate: OwnedRwLockWriteGuard<()>,
}

impl RaftLog {
    /// Pauses change sets and checkpoints, and waits until a voter has every entry. Returns `None`
    /// if this node does not lead, or if the voter does not catch up within a lease or 3 s.
    pub async fn pause_writes_for(&self, successor: NodeId) -> Option<WritePause> {
        let (core, term) = (Arc::clone(&self.core), self.core.leading_term()?);
        let timeout = core.network.timeouts().lease.min(WAIT_MAX);
        let pausing = async {
            let gate = Arc::clone(&core.write_gate).write_owned().await;
            let mut metrics = core.raft.metrics();
            let caught_up = metrics.wait_for(|metrics| {
                let matched = metrics.replication.as_ref().and_then(|all| *all.get(&successor)?);
                matched.map(|id| id.index) == metrics.last_log_index
            });
            caught_up.await.is_ok().then_some(gate)
        };
        let gate = tokio::time::timeout(timeout, pausing).await.ok()??;
        Some(WritePause { core, term, timeout, _gate: gate })
    }
}

impl WritePause {
    /// Ends the pause when this node has lost the leadership, or after a lease or 3 s.
    pub async fn end_with_term(self) {
        // After the timeout this node still leads, and must write again.
        let _ = tokio::time::timeout(self.timeout, self.core.wait_until_term_ends(self.term)).await;
    }
}
