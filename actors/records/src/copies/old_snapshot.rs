//! The steps after a start from an old snapshot of the disk, for the case that no copy shows the loss.

use std::path::Path;

use verdict_cluster::ClusterError;
use verdict_config::{Code, TimestampMs};
use verdict_disk::state_files::OLD_SNAPSHOT;
use verdict_disk::{Stored, parse_text};
use verdict_journal::JournalError;
use verdict_supervision::clock::now;

use super::blocking;
use crate::backups::notes::erase_by_stored_notes;
use crate::handle::Agent;
use crate::losses::Loss;

/// The time in which the holder of the former copy names the loss, and does so more exactly.
const HOLDER_WAIT_MS: i64 = 10_000;

/// Repeats the erasures that the store has noted, and names the loss.
pub(super) async fn follow_old_snapshot(agent: &Agent) -> Result<(), ClusterError> {
    let Agent { cluster, runtime, .. } = agent;
    let folder = cluster.backups.data_dir().to_owned();
    let path = OLD_SNAPSHOT.path(&folder);
    let Some(found_at) = blocking(move || Ok(read_found_at(&folder)?)).await? else {
        return Ok(());
    };

    let journal = runtime.journals().current();
    let id = journal.id();
    let erased = erase_by_stored_notes(cluster, journal).await;
    let is_named = cluster.list_losses().losses.iter().any(|loss| {
        loss.journal == Some(id.to_string()) && loss.found_at.0 + HOLDER_WAIT_MS >= found_at.0
    });
    if !is_named {
        if now().0.abs_diff(found_at.0) < HOLDER_WAIT_MS.unsigned_abs() {
            return Ok(());
        }
        let part = format!("the records and erasures between a snapshot and {found_at}");
        let loss = Loss::new(id, part, "the node went on from that snapshot: repeat the erasures");
        cluster.report_loss(Loss { is_certain: false, until: Some(found_at), ..loss }).await?;
    }
    erased.map_err(|error| ClusterError::new(Code::StorageFailed, error.to_string(), true))?;
    blocking(move || Ok(std::fs::remove_file(path))).await.map(drop)
}

/// Returns the time at which the state folder proved to be an old snapshot, if it did.
fn read_found_at(folder: &Path) -> Result<Option<TimestampMs>, JournalError> {
    match OLD_SNAPSHOT.read(folder, parse_text) {
        Stored::Absent => Ok(None),
        Stored::Intact(at_ms) => Ok(Some(TimestampMs(at_ms))),
        Stored::Corrupted => {
            let found_at = now();
            OLD_SNAPSHOT.write(folder, found_at.0.to_string().as_bytes())?;
            Ok(Some(found_at))
        }
    }
}
