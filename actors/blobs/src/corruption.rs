//! Detection of corrupted blobs. Every read verifies the hash. Corruption is logged once, and again
//! when the blob has been repaired.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use verdict_config::model::sha256_hex;

use super::inventory::hashes_in;
use super::store::{BlobStore, OBJECTS};
use super::writer::copy_hashed;
use super::{BlobError, check_hash};

/// Maximum corrupted blobs that are remembered.
const CORRUPTED_MAX: usize = 4_096;

/// A step in placing a complete blob under its final name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlaceStep {
    /// The rename to its hash.
    Rename,
    /// The sync of its parent folder.
    Sync,
}

/// Callback before each step. Tests use it to interrupt a step.
pub type PlaceProbe = Arc<dyn Fn(PlaceStep) + Send + Sync>;

#[derive(Default)]
pub(super) struct Corruption {
    known: Mutex<BTreeSet<String>>,
    repairing: Mutex<BTreeSet<String>>,
    found_total: AtomicU64,
    repaired_total: AtomicU64,
}

impl Corruption {
    pub(super) fn found_total(&self) -> u64 {
        self.found_total.load(Ordering::Relaxed)
    }

    pub(super) fn repaired_total(&self) -> u64 {
        self.repaired_total.load(Ordering::Relaxed)
    }
}

/// Exclusive repair of a blob. Another repair of it can begin once this is dropped.
pub struct RepairGuard {
    store: BlobStore,
    hash: String,
}

impl Drop for RepairGuard {
    fn drop(&mut self) {
        self.store.shared.corruption.repairing.lock().remove(&self.hash);
    }
}

impl BlobStore {
    /// Begins the repair of a blob. Returns `None` while another repair of it runs.
    pub fn begin_repair(&self, hash: &str) -> Option<RepairGuard> {
        let new = self.shared.corruption.repairing.lock().insert(hash.to_owned());
        new.then(|| RepairGuard { store: self.clone(), hash: hash.to_owned() })
    }

    /// Compares the found hash with the expected one, and records corruption.
    pub(super) fn verify_hash(&self, hash: &str, found: &str) -> Result<(), BlobError> {
        let corruption = &self.shared.corruption;
        if found == hash {
            corruption.known.lock().remove(hash);
            return Ok(());
        }
        let detail = format!("its content has the hash {found}");
        let new = {
            let mut known = corruption.known.lock();
            known.len() < CORRUPTED_MAX && known.insert(hash.to_owned())
        };
        if new {
            corruption.found_total.fetch_add(1, Ordering::Relaxed);
            metrics::counter!("verdict_blob_damaged_total").increment(1);
            tracing::error!(hash, detail, "blob corrupted: it is fetched from another node");
        }
        Err(BlobError::Corrupted { hash: hash.to_owned(), detail })
    }

    /// Records that an intact blob was placed, which may be a repair.
    pub(super) fn record_placement(&self, hash: &str) {
        let corruption = &self.shared.corruption;
        if corruption.known.lock().remove(hash) {
            corruption.repaired_total.fetch_add(1, Ordering::Relaxed);
            metrics::counter!("verdict_blob_repaired_total").increment(1);
            tracing::info!(hash, "blob repaired");
        }
    }

    /// Sets a callback before each step. Only the first call has an effect.
    pub fn set_probe(&self, probe: PlaceProbe) {
        drop(self.shared.probe.set(probe));
    }

    pub(super) fn report_step(&self, step: PlaceStep) {
        if let Some(probe) = self.shared.probe.get() {
            probe(step);
        }
    }

    /// Returns the hashes of all stored model folders and objects, without verifying them.
    ///
    /// # Errors
    /// A disk error.
    pub fn hashes(&self) -> Result<BTreeSet<String>, BlobError> {
        let mut hashes: BTreeSet<String> = hashes_in(&self.shared.root)?.into_iter().collect();
        hashes.extend(hashes_in(&self.shared.root.join(OBJECTS))?);
        Ok(hashes)
    }

    /// Reads and verifies a model folder or object, and returns its size in bytes. An absent one
    /// has size 0.
    ///
    /// # Errors
    /// `Corrupted`, or a disk error.
    pub fn check(&self, hash: &str) -> Result<u64, BlobError> {
        check_hash(hash)?;
        let mut bytes = 0;
        match self.describe(hash) {
            Ok(files) => bytes += files.iter().map(|file| file.size).sum::<u64>(),
            Err(BlobError::Absent(_)) => {}
            Err(error) => return Err(error),
        }
        if self.contains_object(hash) {
            bytes += self.check_object(hash)?;
        }
        Ok(bytes)
    }

    /// Reads and verifies an object's value. Returns its size.
    ///
    /// # Errors
    /// `Absent`, `Corrupted`, or a disk error.
    pub(super) fn check_object(&self, hash: &str) -> Result<u64, BlobError> {
        let place = self.object_path(hash)?;
        if !place.is_file() {
            return Err(BlobError::Absent(hash.to_owned()));
        }
        let (found, bytes) = copy_hashed(&mut File::open(place)?, &mut io::sink())?;
        self.verify_hash(hash, &found)?;
        Ok(bytes)
    }

    /// Replaces a corrupted value by a copy from memory.
    ///
    /// # Errors
    /// `Absent` if the hash differs, or the errors of [`BlobStore::put_object`].
    pub fn restore_object(&self, hash: &str, body: &[u8]) -> Result<(), BlobError> {
        if sha256_hex(body) != hash {
            return Err(BlobError::Absent(hash.to_owned()));
        }
        self.put_object(body).map(drop)
    }
}
