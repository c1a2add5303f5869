//! Check and repair of corrupted blobs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use verdict_blobs::BlobError;
use verdict_consensus::ContentHash;

use super::staging::model_error;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Models;

/// Read rate of a check in bytes per second. It is limited so that decisions are hardly affected.
const CHECK_BYTES_PER_S: f64 = (32 << 20) as f64;

impl Models<'_> {
    /// Verifies the blobs of this node at a limited rate, and repairs corrupted ones. Returns the
    /// number of blobs that are still corrupted because no node provided them.
    ///
    /// # Errors
    /// A disk error.
    pub async fn check_blobs(self) -> Result<usize, RuntimeError> {
        let hashes = self.handle.blocking("list blobs", list_checked);
        let mut damaged = 0;
        for hash in hashes.await? {
            let checking = self.handle.blocking("check a blob", move |core| Ok(check(core, &hash)));
            let (bytes, whole) = checking.await?;
            damaged += usize::from(!whole);
            tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / CHECK_BYTES_PER_S)).await;
        }
        Ok(damaged)
    }

    /// Starts a background repair of a blob that was found corrupted while it was read for a
    /// caller.
    pub(super) fn repair_in_background(self, hash: &str, error: &BlobError) {
        if !matches!(error, BlobError::Corrupted { .. }) {
            return;
        }
        // One repair serves all callers.
        let Some(repair_guard) = self.core.blobs.begin_repair(hash) else { return };
        let (core, hash) = (Arc::clone(self.core), hash.to_owned());
        let work = move || {
            repair(&core, &hash);
            drop(repair_guard);
        };
        drop(self.core.spawner.spawn_blocking("mend", work));
    }
}

/// Lists the blobs without the values that the history has dropped. No repair could replace these, and
/// in a quiet cluster they wait long for the log's purge. Each read still verifies them.
fn list_checked(core: &RuntimeCore) -> Result<BTreeSet<String>, RuntimeError> {
    let catalogue = core.log.catalogue();
    let mut known: BTreeSet<String> = catalogue.blob_hashes().map(|hash| hash.to_hex()).collect();
    for entry in catalogue.history_entries() {
        known.extend(entry.before.iter().chain(&entry.after).map(|version| version.hash.to_hex()));
    }

    let mut hashes = core.blobs.hashes().map_err(model_error)?;
    hashes.retain(|hash| known.contains(hash) || !core.blobs.contains_object(hash));
    Ok(hashes)
}

/// Verifies a blob, and repairs a corrupted one. Returns the bytes read, and whether it is intact
/// now.
fn check(core: &RuntimeCore, hash: &str) -> (u64, bool) {
    match core.blobs.check(hash) {
        Ok(bytes) => (bytes, true),
        Err(error) => {
            tracing::debug!(hash, %error, "a content is not whole");
            (0, repair(core, hash))
        }
    }
}

/// Replaces a corrupted blob by a copy from other nodes or from memory. Returns whether it
/// succeeded.
fn repair(core: &RuntimeCore, hash: &str) -> bool {
    let folder = match core.blobs.describe(hash) {
        Ok(_) | Err(BlobError::Absent(_)) => Ok(()),
        Err(_) => core.blobs.fetch(hash, None),
    };
    let body = if core.blobs.contains_object(hash) { repair_object(core, hash) } else { Ok(()) };
    let repaired = folder.and(body);
    if let Err(error) = &repaired {
        tracing::warn!(
            hash,
            %error,
            "a corrupted blob cannot be repaired yet: start a node that has it"
        );
    }
    repaired.is_ok()
}

fn repair_object(core: &RuntimeCore, hash: &str) -> Result<(), BlobError> {
    let mut bytes = [0; 32];
    let known = hex::decode_to_slice(hash, &mut bytes).ok();
    let known = known.and_then(|()| core.log.catalogue().blob(ContentHash(bytes)));
    // An unreferenced blob is removed within the hour. A log entry that is not yet applied fetches
    // its values itself.
    let Some((length, in_memory)) = known else { return Ok(()) };
    let fetched = core.blobs.fetch_object(hash, length, None);
    match (fetched, in_memory) {
        (Err(BlobError::Absent(_)), Some(body)) => core.blobs.restore_object(hash, &body),
        (fetched, _) => fetched,
    }
}
