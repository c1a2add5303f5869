//! The steps after a start from an old snapshot of the disk, for the case that no copy shows the loss.

use verdict_actors::journals::OLD_SNAPSHOT_FILE;
use verdict_cluster::ClusterError;
use verdict_config::{Code, TimestampMs};
use verdict_supervision::clock::now;

use super::{blocking, can_repair};
use crate::backups::notes::erase_by_stored_notes;
use crate::handle::Agent;
use crate::losses::Loss;

/// The time in which the holder of the former copy names the loss, and does so more exactly.
const HOLDER_WAIT_MS: i64 = 10_000;

/// Repeats the erasures that the store has noted, and names the loss.
pub(super) async fn follow_old_snapshot(agent: &Agent) -> Result<(), ClusterError> {
    let Agent { cluster, runtime, .. } = agent;
    let path = cluster.backups.data_dir().join(OLD_SNAPSHOT_FILE);
    let read = path.clone();
    let Some(text) = blocking(move || Ok(std::fs::read_to_string(read).ok())).await? else {
        return Ok(());
    };
    let (found_at, journal) =
        (TimestampMs(text.parse().unwrap_or(0)), runtime.journals().current());
    let id = journal.id();
    let erased = erase_by_stored_notes(cluster, journal).await;
    let is_named = cluster.list_losses().losses.iter().any(|loss| {
        loss.journal == Some(id.to_string()) && loss.found_at.0 + HOLDER_WAIT_MS >= found_at.0
    });
    if !is_named {
        if now().0.abs_diff(found_at.0) < HOLDER_WAIT_MS.unsigned_abs() || !can_repair(cluster) {
            return Ok(());
        }
        let part = format!("the records and erasures between a snapshot and {found_at}");
        let loss = Loss::new(id, part, "the node went on from that snapshot: repeat the erasures");
        cluster.report_loss(Loss { is_certain: false, until: Some(found_at), ..loss }).await?;
    }
    erased.map_err(|error| ClusterError::new(Code::StorageFailed, error.to_string(), true))?;
    blocking(move || Ok(std::fs::remove_file(path))).await.map(drop)
}
