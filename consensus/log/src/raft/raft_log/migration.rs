//! The task that appends the migration entry once upgraded nodes are the majority.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::Instant;

use super::super::core::RaftCore;
use super::super::entry::EntryCommand;
use crate::migrations::entries::CLUSTER_VERSION;
use crate::unit_key::UnitKey;

/// Runs until this node has applied the migration entry, whichever leader appends it.
pub(super) async fn migrate(core: Arc<RaftCore>) {
    let mut had_older_state = false;
    while core.shared.is_migration_pending() {
        if core.draining.load(Ordering::SeqCst) {
            return;
        }
        had_older_state |= core.shared.last_applied().is_some();

        append_as_leader(&core).await;
        core.wait_for_leader_change(Instant::now() + core.options.timeout).await;
    }

    if had_older_state {
        // The next start then replays no entry of the older program. An error means that Raft has ended.
        let _ = core.raft.trigger().snapshot().await;
    }
}

/// Appends the migration entry if this node leads and the state needs it. A second entry has no effect.
pub(super) async fn append_as_leader(core: &RaftCore) {
    if !core.shared.is_migration_pending() || core.applied_leading_term().is_none() {
        return;
    }

    match tokio::time::timeout(core.options.timeout, append(core)).await {
        Ok(Ok(())) => tracing::info!(version = CLUSTER_VERSION, "the cluster's state was migrated"),
        Ok(Err(error)) => tracing::debug!(error, "the migration waits"),
        Err(_) => tracing::debug!("the migration waits for a majority"),
    }
}

async fn append(core: &RaftCore) -> Result<(), String> {
    // A former leader leads again at its start, although the other voters may refuse its protocol.
    core.read_index().await.map_err(|failure| failure.to_string())?;

    let unit_key = core.shared.unit_key().map_or_else(UnitKey::generate, Ok);
    let unit_key = Some(unit_key.map_err(|error| error.to_string())?);
    let command = EntryCommand::Migrate { version: CLUSTER_VERSION, unit_key };
    let payload = command.encode().map_err(|error| error.to_string())?;

    core.raft.client_write(payload).await.map(drop).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
