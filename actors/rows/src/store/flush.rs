//! The flush, which moves records from the log to the files of their shards.
//!
//! It overwrites no byte that the valid manifest names. So a crash or a full disk before the switch
//! of the manifest costs nothing.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::{RowStore, Shard};
use crate::error::RowsError;
use crate::folder::{Manifest, ShardFile};
use crate::frame;
use crate::record::Record;

/// The size of the log from which maintenance flushes it.
const FLUSH_BYTES: u64 = 32 << 20;
/// The size of the log from which writers wait for a flush.
const LOG_BYTES_MAX: u64 = 128 << 20;
/// The time between two flushes that remove deleted data: one second for this many bytes of files,
/// and at most a minute. A stream of erasures must not keep the disk busy.
const PURGE_BYTES_PER_S: u64 = 8 << 20;
const PURGE_INTERVAL_S_MAX: u64 = 60;

/// The part of one shard in a flush.
struct Work {
    /// The records that the flush covers.
    records: Vec<u8>,
    sequence: u64,
    /// The whole shard, if it replaces the file.
    snapshot: Option<Vec<Record>>,
}

impl Shard {
    fn take_work(&mut self, file: &ShardFile) -> Work {
        let bytes = file.bytes.saturating_add(self.unflushed.len() as u64);
        let is_due = std::mem::take(&mut self.needs_snapshot) || bytes / 2 > file.snapshot_bytes;
        let snapshot = is_due.then(|| {
            let metadata = Some(self.metadata.clone()).filter(|metadata| !metadata.is_empty());
            let changes = self.table.snapshot().into_iter().map(Record::Table);
            changes.chain(metadata.map(Record::Metadata)).collect()
        });
        Work { records: self.unflushed.clone(), sequence: self.sequence, snapshot }
    }
}

impl RowStore {
    pub(super) fn flush_if_due(&self) -> Result<(), RowsError> {
        let interval_s = self.file_bytes.load(Ordering::Relaxed) / PURGE_BYTES_PER_S;
        let interval = Duration::from_secs(interval_s.min(PURGE_INTERVAL_S_MAX));
        let may_purge = self.purged.lock().is_none_or(|purged| purged.elapsed() >= interval);
        if may_purge && self.needs_purge.load(Ordering::SeqCst) {
            *self.purged.lock() = Some(Instant::now());
            return self.flush_from(0);
        }
        self.flush_from(FLUSH_BYTES)
    }

    pub(super) fn bound_log(&self) -> Result<(), RowsError> {
        self.flush_from(LOG_BYTES_MAX)
    }

    /// Flushes the log if it has at least `bytes_min` bytes.
    pub(super) fn flush_from(&self, bytes_min: u64) -> Result<(), RowsError> {
        let is_due = || self.log.unflushed_bytes.load(Ordering::Relaxed) >= bytes_min;
        // Another thread may flush while this one waits for the lock.
        let Some(mut manifest) = is_due().then(|| self.manifest.lock()).filter(|_| is_due()) else {
            return Ok(());
        };
        self.log.check()?;
        let needed_purge = self.needs_purge.swap(false, Ordering::SeqCst);
        self.flush(&mut manifest).inspect_err(|_| {
            self.needs_purge.fetch_or(needed_purge, Ordering::SeqCst);
        })
    }

    fn flush(&self, manifest: &mut Manifest) -> Result<(), RowsError> {
        let mut next = manifest.clone();
        let flushed = self.write_files(&mut next).inspect_err(|_| self.undo(manifest, &next))?;
        // After an error here, either manifest may be the one on the disk.
        self.folder.switch_manifest().map_err(|error| self.log.fail(error))?;
        *manifest = next;
        for (slot, bytes) in self.slots.iter().zip(flushed) {
            let mut shard = slot.shard.lock();
            shard.unflushed = shard.unflushed.split_off(bytes);
            self.log.unflushed_bytes.fetch_sub(bytes as u64, Ordering::Relaxed);
        }
        let file_bytes = manifest.shards.iter().map(|file| file.bytes).sum();
        self.file_bytes.store(file_bytes, Ordering::Relaxed);
        self.folder.delete_unused(manifest)
    }

    /// Writes all that `next` will name. Returns the bytes of each shard's records that it covers.
    fn write_files(&self, next: &mut Manifest) -> Result<Vec<usize>, RowsError> {
        (next.log, next.sequence) = self.log.rotate(&self.folder)?;
        let mut flushed = Vec::new();
        for (number, file) in (0..).zip(&mut next.shards) {
            let work = self.with_shard(number, |shard| shard.take_work(file))?;
            let mut bytes = Vec::new();
            if let Some(snapshot) = work.snapshot {
                for record in snapshot {
                    let mut payload = Vec::new();
                    record.write(number, &mut payload);
                    frame::write(&payload, &mut bytes);
                }
                file.generation = file.generation.wrapping_add(1);
                (file.bytes, file.snapshot_bytes) = (0, bytes.len() as u64);
            } else if !work.records.is_empty() {
                frame::write(&work.records, &mut bytes);
            }
            if !bytes.is_empty() {
                self.folder.write(&file.name(number), file.bytes, &bytes)?;
            }
            file.bytes += bytes.len() as u64;
            file.sequence = work.sequence;
            flushed.push(work.records.len());
        }
        // The files may have records that are still queued. The log must not end before them.
        self.log.commit()?;
        self.folder.prepare_manifest(next).map(|()| flushed)
    }

    /// Deletes the snapshots of a flush that failed, and leaves them to the next one.
    fn undo(&self, valid: &Manifest, failed: &Manifest) {
        for ((slot, valid), failed) in self.slots.iter().zip(&valid.shards).zip(&failed.shards) {
            slot.shard.lock().needs_snapshot |= valid.generation != failed.generation;
        }
        if let Err(error) = self.folder.delete_unused(valid) {
            tracing::warn!(%error, "unfinished snapshot of rows not deleted");
        }
    }
}
