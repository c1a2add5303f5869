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
use crate::publisher::retired_models;

/// Read rate of a check in bytes per second. It is limited so that decisions are hardly affected.
const CHECK_BYTES_PER_S: f64 = (32 << 20) as f64;
/// The versions that one check reads of those that nothing uses. Each promotion leaves another one.
const RETIRED_PER_CHECK: usize = 4;

impl Models<'_> {
    /// Verifies the blobs of this node at a limited rate, and repairs corrupted ones. Returns the
    /// number of blobs that are still corrupted because no node provided them.
    ///
    /// Unused versions from learning jobs take turns. Without a `turn`, the check reads all of them.
    ///
    /// # Errors
    /// A disk error.
    pub async fn check_blobs(self, turn: Option<usize>) -> Result<usize, RuntimeError> {
        let state = self.handle.serving();
        let hashes = self.handle.blocking("list blobs", move |core| {
            let mut hashes = list_checked(core)?;
            if let Some(turn) = turn {
                keep_turn(&mut hashes, &retired_models(&state), turn);
            }
            Ok(hashes)
        });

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

/// Removes the retired versions whose turn it is not.
fn keep_turn(hashes: &mut BTreeSet<String>, retired: &BTreeSet<Arc<str>>, turn: usize) {
    let turns = retired.len().div_ceil(RETIRED_PER_CHECK);

    for (position, hash) in retired.iter().enumerate() {
        if position / RETIRED_PER_CHECK != turn % turns {
            hashes.remove(&**hash);
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_check_reads_few_retired_versions_and_all_get_their_turn() {
        let retired: BTreeSet<Arc<str>> =
            (0..200).map(|number| number.to_string().into()).collect();
        let mut all: BTreeSet<String> = retired.iter().map(ToString::to_string).collect();
        all.insert("served".to_owned());

        let mut checked = BTreeSet::new();
        for turn in 7..7 + retired.len() / RETIRED_PER_CHECK {
            let mut hashes = all.clone();
            keep_turn(&mut hashes, &retired, turn);

            assert!(hashes.contains("served"));
            assert_eq!(hashes.len(), 1 + RETIRED_PER_CHECK);
            checked.extend(hashes);
        }
        assert_eq!(checked, all);
    }
}
