//! The store of the log, the vote and the purge mark on a storage engine.
//!
//! ```text
//!   l <index> <chunk>   [crc32][index][chunk][chunks] bytes     an entry, in chunks of 6 KiB
//!   m vote              [crc32] vote
//!   m purged            [crc32] log id of the last purged entry
//!   file committed      log id of the last committed entry: written for each apply, not
//!                       synced, so that a killed process resumes at the same entry
//! ```
//!
//! An engine may silently lose its tail, and a disk may flip bits. Therefore every value has a
//! checksum, and opening the store reads every entry and rejects a gap. The mark outside the store
//! holds the index that the log must reach.

mod cache;
mod chunks;
pub mod opening;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{AnyError, OptionalSend, RaftLogReader, StorageIOError};
use parking_lot::Mutex;

use self::cache::Cache;
use super::probe::{Probe, Step};
use super::types::{Entry, LogId, StorageError, TypeConfig, Vote};
use super::wire::{LogIdV1, VoteV1, encode_entry};
use crate::durable::{Durable, EngineBatch, Mark, MarkState, MarkUpdate, MarkedVote};
use crate::error::disk_failure;

/// The most bytes returned to a reader at once, except for a single longer entry.
const READ_BYTES_MAX: usize = 2 << 20;
/// The most keys that one batch removes.
const REMOVE_BATCH_MAX: usize = 1_000;

struct StoreState {
    last: Option<LogId>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    cache: Cache,
}

struct Inner {
    durable: Arc<Durable>,
    state: Mutex<StoreState>,
    committed: Mutex<Mark>,
    /// The index up to which commits are known even after a power loss.
    committed_durable: AtomicU64,
    probe: OnceLock<Probe>,
    /// Returns the index up to which entries may be purged. Entries after the older snapshot stay,
    /// in case the newest one is corrupted.
    purge_limit: OnceLock<PurgeLimit>,
}

type PurgeLimit = Box<dyn Fn() -> u64 + Send + Sync>;

/// The log store. Clones share it.
#[derive(Clone)]
pub struct LogStore {
    inner: Arc<Inner>,
}

fn write_error(error: &(impl std::error::Error + 'static)) -> StorageError {
    StorageIOError::write_logs(AnyError::new(error)).into()
}

fn read_error(error: &(impl std::error::Error + 'static)) -> StorageError {
    StorageIOError::read_logs(AnyError::new(error)).into()
}

impl LogStore {
    /// Returns the sync thread of the store.
    pub fn durable(&self) -> &Arc<Durable> {
        &self.inner.durable
    }

    /// Sets the probe that is called at each step.
    pub fn set_probe(&self, probe: Probe) {
        // The probe is set once, before Raft starts.
        let _ = self.inner.probe.set(probe);
    }

    /// Sets the function that returns the index up to which entries may be purged.
    pub fn set_purge_limit(&self, purge_limit: impl Fn() -> u64 + Send + Sync + 'static) {
        // The function is set once, before Raft starts.
        let _ = self.inner.purge_limit.set(Box::new(purge_limit));
    }

    /// Returns the last entry to purge if entries up to `upto` may go. A log that ends before
    /// `upto` is purged completely: a snapshot of another node follows, and the gap would otherwise
    /// look like corruption.
    fn last_purgeable(&self, upto: LogId) -> io::Result<Option<LogId>> {
        let Some(purge_limit) = self.inner.purge_limit.get() else { return Ok(Some(upto)) };
        let (last, purged) = {
            let state = self.inner.state.lock();
            (state.last.max(state.purged), state.purged)
        };
        let behind = purge_limit();
        if last < Some(upto) || upto.index <= behind {
            return Ok(Some(upto));
        }
        if behind <= purged.map_or(0, |id| id.index) {
            return Ok(None);
        }
        let entry = self.read(behind, behind.saturating_add(1), usize::MAX)?.pop();
        Ok(entry.map(|entry| entry.log_id))
    }

    fn call_probe(&self, step: Step) {
        if let Some(probe) = self.inner.probe.get() {
            probe(step);
        }
    }

    /// Syncs the index of the last committed entry, and returns whether that was necessary.
    /// Blocking, and not part of committing a change: see [`Self::committed_durable`].
    pub fn sync_committed(&self) -> bool {
        let (file, index) = {
            let mark = self.inner.committed.lock();
            (mark.handle(), mark.state.index)
        };
        if self.committed_durable() >= index || self.inner.durable.failure().borrow().is_some() {
            return false;
        }
        match file.and_then(|file| file.sync_data()) {
            Ok(()) => drop(self.inner.committed_durable.fetch_max(index, Ordering::SeqCst)),
            Err(error) => {
                self.inner.durable.fail(&disk_failure(&format!("a sync failed: {error}")))
            }
        }
        true
    }

    /// Returns the index up to which entries are applied at the start after a power loss, even if
    /// no other node is reachable. It lags slightly behind the applied index. A sync for each entry
    /// would double the latency of a change, and the log contains the later entries anyway.
    pub fn committed_durable(&self) -> u64 {
        self.inner.committed_durable.load(Ordering::SeqCst)
    }

    /// Returns the log id of the last entry, even if it was purged.
    pub fn last(&self) -> Option<LogId> {
        let state = self.inner.state.lock();
        state.last.max(state.purged)
    }

    /// Returns the log id of the last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.inner.state.lock().purged
    }

    /// Returns the log id of the last entry that this node knows to be committed.
    pub fn committed(&self) -> Option<LogId> {
        let state = self.inner.committed.lock().state;
        let vote = state.vote?;
        let wire = LogIdV1 { term: vote.term, leader_id: vote.node_id, index: state.index };
        // The file is not synced with the log. Entries that the log lacks cannot be applied.
        Some(LogId::from(wire)).min(self.last())
    }

    /// Limits the known commits until the leader reports more. When the log is opened, only part of
    /// the entries that the file names may be applicable.
    pub fn limit_committed(&self, committed: Option<LogId>) {
        let wire = committed.as_ref().map(LogIdV1::from);
        let mark = wire.map(|LogIdV1 { term, leader_id, index }| MarkState {
            index,
            vote: Some(MarkedVote { term, committed: true, node_id: leader_id }),
        });
        self.inner.committed.lock().state = mark.unwrap_or_default();
    }

    fn write(&self, batch: EngineBatch) -> io::Result<()> {
        let written = self.inner.durable.engine().and_then(|engine| engine.write(batch));
        written.inspect_err(|error| {
            self.inner.durable.fail(&disk_failure(&format!("a write failed: {error}")));
        })
    }

    async fn write_vote(&self, vote: &Vote) -> io::Result<()> {
        let wire = VoteV1::from(vote);
        let mut batch = EngineBatch::default();
        batch.put(chunks::VOTE_KEY.to_vec(), chunks::seal_meta(&wire)?);
        self.write(batch)?;
        self.inner.state.lock().vote = Some(*vote);
        let VoteV1 { term, node_id, committed } = wire;
        self.inner.durable.wait(MarkUpdate::Vote(MarkedVote { term, committed, node_id })).await
    }

    /// Truncates the log from an index on.
    async fn truncate_from(&self, since: u64) -> io::Result<()> {
        // Lower the mark first. Otherwise the truncated log would look like a gap.
        self.inner.durable.wait(MarkUpdate::Lower(since.saturating_sub(1))).await?;
        self.remove(since, u64::MAX, true)?;
        let before = match since.checked_sub(1) {
            Some(before) => self.read(before, since, usize::MAX)?.pop(),
            None => None,
        };
        {
            let mut state = self.inner.state.lock();
            state.cache.truncate_from(since);
            state.last = before.map(|entry| entry.log_id);
        }
        self.inner.durable.wait(MarkUpdate::Keep).await
    }

    /// Purges entries up to a log id.
    async fn purge_entries(&self, upto: LogId) -> io::Result<()> {
        let mut batch = EngineBatch::default();
        batch.put(chunks::PURGED_KEY.to_vec(), chunks::seal_meta(&LogIdV1::from(&upto))?);
        self.write(batch)?;
        // The purge mark must be durable before entries are removed. Otherwise the log would begin
        // with a gap.
        self.inner.durable.wait(MarkUpdate::Reached(upto.index)).await?;
        {
            let mut state = self.inner.state.lock();
            state.purged = state.purged.max(Some(upto));
            state.cache.purge(upto.index);
            if state.last <= Some(upto) {
                state.last = None;
            }
        }
        self.remove(0, upto.index.saturating_add(1), false)
    }

    /// Reads entries from `start` (inclusive) to `end` (exclusive), up to `bytes_max`.
    pub fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        if let Some(entries) = self.inner.state.lock().cache.range(start, end, bytes_max) {
            return Ok(entries);
        }
        let engine = self.inner.durable.engine()?;
        chunks::read(&*engine, start, end, bytes_max)
    }

    /// Removes entries from `from` (inclusive) to `to` (exclusive). A truncation removes them
    /// backward, so that no gap can arise.
    fn remove(&self, from: u64, to: u64, backward: bool) -> io::Result<()> {
        let engine = self.inner.durable.engine()?;
        let mut keys = chunks::keys(&*engine, from, to)?;
        if backward {
            keys.reverse();
        }
        for group in keys.chunks(REMOVE_BATCH_MAX) {
            let mut batch = EngineBatch::default();
            group.iter().for_each(|key| batch.remove(key.clone()));
            self.write(batch)?;
        }
        Ok(())
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start, end, usize::MAX).map_err(|error| read_error(&error))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError> {
        self.read(start, end, READ_BYTES_MAX).map_err(|error| read_error(&error))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let state = self.inner.state.lock();
        let last_log_id = state.last.max(state.purged);
        Ok(LogState { last_purged_log_id: state.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        self.call_probe(Step::Vote);
        let saved = self.write_vote(vote).await;
        saved.map_err(|error| StorageIOError::write_vote(AnyError::new(&error)).into())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.inner.state.lock().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let Some(committed) = committed else { return Ok(()) };
        self.call_probe(Step::Committed);
        let LogIdV1 { term, leader_id, index } = (&committed).into();
        let vote = Some(MarkedVote { term, committed: true, node_id: leader_id });
        let mut mark = self.inner.committed.lock();
        mark.write(MarkState { index, vote }).map_err(|error| write_error(&error))
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.committed())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.call_probe(Step::Append);
        let (mut batches, mut appended) = (Vec::new(), Vec::new());
        for entry in entries {
            let bytes = encode_entry(&entry).map_err(|error| write_error(&error))?;
            let mut batch = EngineBatch::default();
            chunks::put(&mut batch, entry.log_id.index, &bytes);
            batches.push(batch);
            appended.push((entry, bytes.len()));
        }
        let reached = appended.last().map(|(entry, _)| entry.log_id);
        // A short entry is atomic as a single write, which costs the engine less than a batch. For
        // entries with several chunks, one batch costs less than many.
        if batches.iter().any(|batch| batch.writes.len() > 1) {
            let writes = batches.into_iter().flat_map(|batch| batch.writes).collect();
            batches = vec![EngineBatch { writes }];
        }
        for batch in batches {
            self.write(batch).map_err(|error| write_error(&error))?;
        }
        {
            let mut state = self.inner.state.lock();
            state.last = reached.or(state.last);
            appended.into_iter().for_each(|(entry, bytes)| state.cache.push(entry, bytes));
        }
        let update = reached.map_or(MarkUpdate::Keep, |id| MarkUpdate::Reached(id.index));
        let done = move |result: io::Result<()>| callback.log_io_completed(result);
        self.inner.durable.barrier(update, Box::new(done));
        Ok(())
    }

    async fn truncate(&mut self, since: LogId) -> Result<(), StorageError> {
        self.truncate_from(since.index).await.map_err(|error| write_error(&error))
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError> {
        match self.last_purgeable(upto).map_err(|error| read_error(&error))? {
            Some(upto) => self.purge_entries(upto).await.map_err(|error| write_error(&error)),
            None => Ok(()),
        }
    }
}
