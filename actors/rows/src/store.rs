//! The store: the tables of all shards behind their locks, and the log that makes them durable.
//!
//! Locks are taken in this order: the manifest, one shard, the log. No thread holds a shard while it
//! waits for the disk.

mod flush;
mod recovery;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use verdict_config::settings::ExperimentsSettings;
use verdict_experiments::design::Design;
use verdict_experiments::event::{Event, SHARDS, UnitId};
use verdict_experiments::summary::Summary;
use verdict_experiments::table::{Admission, Applied, Designs, Room, Table};

pub use transfer::Piece;

use crate::error::RowsError;
use crate::folder::{Folder, Manifest};
use crate::log::Log;
use crate::record::Record;

/// Acknowledged outcomes may exceed the limit of memory by one part in this many, and by a request.
const SPARE_PARTS: i64 = 10;
const SPARE_BYTES_MIN: i64 = 4 << 20;
/// Rows without an exposure get one part in this many of the memory.
const UNEXPOSED_PARTS: i64 = 4;

/// The rows of this node. Threads can share it, and its methods block unless they say otherwise.
///
/// A method that changes rows returns when the change is synced. After a failed sync every method
/// with a `Result` returns [`RowsError::Io`], until the store is opened again.
#[derive(Debug)]
pub struct RowStore {
    folder: Folder,
    settings: ExperimentsSettings,
    slots: Vec<Slot>,
    log: Log,
    /// The valid manifest. A flush holds its lock.
    manifest: Mutex<Manifest>,
    file_bytes: AtomicU64,
    /// Whether files have data that the tables have deleted, and when a flush last removed such data.
    needs_purge: AtomicBool,
    purged: Mutex<Option<Instant>>,
    designs: Mutex<Option<Arc<Designs>>>,
    corrupted: Vec<u16>,
}

/// A shard, and copies of its sizes that need no lock.
#[derive(Debug)]
struct Slot {
    shard: Mutex<Shard>,
    rows: AtomicU64,
    memory_bytes: AtomicU64,
    unexposed_rows: AtomicU64,
    unexposed_bytes: AtomicU64,
}

#[derive(Debug)]
struct Shard {
    number: u16,
    table: Table,
    metadata: Vec<u8>,
    /// The records that only the log has, and the number of the shard's last record.
    unflushed: Vec<u8>,
    sequence: u64,
    needs_snapshot: bool,
}

impl Shard {
    /// Queues the record of a change that the shard has made.
    fn record(&mut self, record: &Record, log: &Log) {
        let start = self.unflushed.len();
        record.write(self.number, &mut self.unflushed);
        self.sequence = log.push(&self.unflushed[start..]);
    }

    fn clear(&mut self, settings: &ExperimentsSettings) {
        self.table = Table::new(settings.unit_events_max);
        self.metadata.clear();
        self.needs_snapshot = true;
    }
}

/// The size of a store.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Usage {
    /// The rows of all shards.
    pub rows: u64,
    /// The estimated memory of rows and summaries, which `experiments.rows_bytes_max` limits.
    pub memory_bytes: u64,
    /// The rows without an exposure.
    pub unexposed_rows: u64,
    /// Their part of `memory_bytes`.
    pub unexposed_bytes: u64,
    /// The bytes of records on the disk.
    pub disk_bytes: u64,
    /// The rows of each shard.
    pub shard_rows: Vec<u64>,
}

/// Returns the events of each shard with their positions.
fn group_by_shard(events: &[Event]) -> BTreeMap<u16, (Vec<usize>, Vec<&Event>)> {
    let mut groups: BTreeMap<u16, (Vec<usize>, Vec<&Event>)> = BTreeMap::new();
    for (position, event) in events.iter().enumerate() {
        groups.entry(event.unit.shard()).or_default().extend([(position, event)]);
    }
    groups
}

impl RowStore {
    /// Returns its limits.
    #[must_use]
    pub const fn settings(&self) -> &ExperimentsSettings {
        &self.settings
    }

    /// Sets the experiments, without waiting for rows or the disk. `kept` includes drafts.
    /// [`Self::maintain`] deletes the rows of `deleted_runs`, and those of other runs after a grace.
    pub fn set_designs(&self, kept: &[Arc<Design>], deleted_runs: &[u64]) {
        let mut designs = self.designs.lock();
        if !designs.as_ref().is_some_and(|designs| designs.equals(kept, deleted_runs)) {
            *designs = Some(Arc::new(Designs::new(kept, deleted_runs)));
        }
    }

    /// Returns the effect that each event would have after those before it. It reserves nothing:
    /// [`Self::apply`] has spare room for outcomes that were checked at the same time.
    ///
    /// # Errors
    /// [`RowsError::Io`] if the store has failed.
    pub fn check(&self, events: &[Event]) -> Result<Vec<Admission>, RowsError> {
        let (mut admissions, mut room) = (vec![Admission::New; events.len()], self.room());
        for (shard, (positions, events)) in group_by_shard(events) {
            let checked = self.with_shard(shard, |shard| shard.table.check(&events, &mut room))?;
            for (position, admission) in positions.into_iter().zip(checked) {
                admissions[position] = admission;
            }
        }
        // The caller may acknowledge a repetition whose original another thread has not synced yet.
        if admissions.contains(&Admission::Repeated) {
            self.log.commit()?;
        }
        Ok(admissions)
    }

    /// Stores events of any shards and performs erasures, with one sync.
    ///
    /// # Errors
    /// [`RowsError::Io`] if the disk refuses. Some of the events may be stored then.
    pub fn apply(&self, events: &[Event]) -> Result<Applied, RowsError> {
        self.bound_log()?;
        let (mut applied, mut room) = (Applied::default(), self.room());
        for (shard, (_, events)) in group_by_shard(events) {
            self.with_shard(shard, |shard| {
                for change in shard.table.apply(&events, &mut room, &mut applied) {
                    shard.record(&Record::Table(change), &self.log);
                }
            })?;
        }
        self.log.commit().map(|()| applied)
    }

    /// Returns the summary of a run over some shards. `now_ms` decides on maturity, and must come
    /// from the same clock as the time of [`Self::maintain`].
    ///
    /// # Errors
    /// [`RowsError::UnknownRun`], also if the design changes meanwhile; [`RowsError::UnknownShard`].
    pub fn summary(&self, run: u64, shards: &[u16], now_ms: i64) -> Result<Summary, RowsError> {
        let empty = self.designs.lock().as_ref().and_then(|designs| designs.empty_summary(run));
        let mut total = empty.ok_or(RowsError::UnknownRun(run))?;
        for shard in BTreeSet::from_iter(shards) {
            if !self.with_shard(*shard, |shard| shard.table.add_summary(run, now_ms, &mut total))? {
                return Err(RowsError::UnknownRun(run));
            }
        }
        Ok(total)
    }

    /// Returns for each decision the units whose rows have it. A decision has several units if its
    /// experiments do. This reads all rows, one shard at a time.
    #[must_use]
    pub fn unit_of_decision(&self, ids: &[u128]) -> Vec<Vec<UnitId>> {
        let mut found: BTreeMap<_, _> = ids.iter().map(|id| (*id, Vec::new())).collect();
        for slot in self.slots.iter().filter(|_| !ids.is_empty()) {
            slot.shard.lock().table.find_decisions(&mut found);
        }
        ids.iter().map(|id| found.get(id).cloned().unwrap_or_default()).collect()
    }

    /// Returns the metadata of a shard. It is empty for a new, a dropped and a corrupted shard.
    #[must_use]
    pub fn metadata(&self, shard: u16) -> Vec<u8> {
        self.with_shard(shard, |shard| shard.metadata.clone()).unwrap_or_default()
    }

    /// Stores a few bytes of the caller with each of these shards, with one sync.
    ///
    /// # Errors
    /// [`RowsError::UnknownShard`], or [`RowsError::Io`] if the disk refuses.
    pub fn set_metadata(&self, entries: &[(u16, Vec<u8>)]) -> Result<(), RowsError> {
        self.bound_log()?;
        for (shard, metadata) in entries {
            self.with_shard(*shard, |shard| {
                shard.metadata.clone_from(metadata);
                shard.record(&Record::Metadata(metadata.clone()), &self.log);
            })?;
        }
        self.log.commit()
    }

    /// Lets units mature, deletes what has expired, and flushes the log when that is due. Call it
    /// about once a second. Nothing expires before the first [`Self::set_designs`].
    ///
    /// # Errors
    /// [`RowsError::Io`] if the disk refuses. A later call tries again unless the store has failed.
    pub fn maintain(&self, now_ms: i64) -> Result<(), RowsError> {
        let grace_ms = signed(self.settings.rows_grace_ms);
        let has_designs = self.designs.lock().is_some();
        for shard in (0..SHARDS).filter(|_| has_designs) {
            self.with_shard(shard, |shard| {
                if let Some(change) = shard.table.maintain(now_ms, grace_ms) {
                    shard.record(&Record::Table(change), &self.log);
                }
            })?;
        }
        self.log.commit()?;
        self.flush_if_due()
    }

    /// Returns the size of the store, without blocking.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let read = |number: &AtomicU64| number.load(Ordering::Relaxed);
        let shard_rows: Vec<u64> = self.slots.iter().map(|slot| read(&slot.rows)).collect();
        Usage {
            rows: shard_rows.iter().sum(),
            memory_bytes: self.slots.iter().map(|slot| read(&slot.memory_bytes)).sum(),
            unexposed_rows: self.slots.iter().map(|slot| read(&slot.unexposed_rows)).sum(),
            unexposed_bytes: self.slots.iter().map(|slot| read(&slot.unexposed_bytes)).sum(),
            disk_bytes: read(&self.file_bytes) + read(&self.log.unflushed_bytes),
            shard_rows,
        }
    }

    /// Returns the reason why the store has failed for good, without blocking.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.log.check().err().map(|error| error.to_string())
    }

    fn room(&self) -> Room {
        let usage = self.usage();
        let (rows, bytes) = (signed(self.settings.rows_max), signed(self.settings.rows_bytes_max));
        Room {
            rows: rows - signed(usage.rows),
            exposed_rows: rows - signed(usage.rows.saturating_sub(usage.unexposed_rows)),
            bytes: bytes - signed(usage.memory_bytes),
            unexposed_bytes: bytes / UNEXPOSED_PARTS - signed(usage.unexposed_bytes),
            spare_bytes: bytes / SPARE_PARTS + SPARE_BYTES_MIN,
        }
    }

    /// Runs `work` on a locked shard that has the newest designs.
    fn with_shard<T>(
        &self,
        number: u16,
        work: impl FnOnce(&mut Shard) -> T,
    ) -> Result<T, RowsError> {
        self.log.check()?;
        let slot = self.slots.get(usize::from(number)).ok_or(RowsError::UnknownShard(number))?;
        let mut shard = slot.shard.lock();
        let designs = self.designs.lock().clone();
        if let Some(designs) = designs {
            shard.table.set_designs(&designs);
        }
        let result = work(&mut shard);
        if shard.table.take_has_deleted() {
            shard.needs_snapshot = true;
            self.needs_purge.store(true, Ordering::SeqCst);
        }
        let (rows, bytes) = shard.table.unexposed();
        slot.unexposed_rows.store(rows, Ordering::Relaxed);
        slot.unexposed_bytes.store(bytes, Ordering::Relaxed);
        slot.rows.store(shard.table.rows(), Ordering::Relaxed);
        slot.memory_bytes.store(shard.table.memory_bytes(), Ordering::Relaxed);
        Ok(result)
    }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
