//! Durable writes: the only module that syncs the log's store.
//!
//! ```text
//!  log store --write(batch)--> LogEngine      readable at once, not durable
//!            --Barrier(done)-> queue ──> sync thread: drain the queue
//!                                          engine.sync()     (one for all of them)
//!                                          done(Ok) ...      in order
//!                                          mark: last durable index, in a file of its own
//! ```
//!
//! A barrier completes only after a sync that began when all earlier writes were in the engine. All
//! barriers in the queue share the next sync (group commit). A failed sync is final, because the
//! state of the file is then unknown. Nothing is retried, and every waiting and later barrier
//! fails. The process must end and open the folder again.
//!
//! The engine may silently lose its tail when it reads a damaged page. The mark is a file outside
//! the engine that holds the last durable index and the last vote. It lags by at most
//! [`MARK_DELAY_MAX`], because a second sync for each group would double the latency of a change.
//! Votes and truncations of the log wait for the mark.

mod mark;
mod sled_engine;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::disk_failure;

pub(crate) use mark::{Mark, MarkState, MarkedVote};
pub use sled_engine::open_sled;

/// The most barriers in the queue. Further callers block until there is space.
const QUEUE_MAX: usize = 1_024;
/// The idle time of the store after which the mark is updated.
const MARK_IDLE: Duration = Duration::from_millis(2);
/// The longest lag of the mark under load.
const MARK_DELAY_MAX: Duration = Duration::from_millis(100);

/// Writes that become readable together. After a power loss, all of them are present or none.
#[derive(Debug, Clone, Default)]
pub struct EngineBatch {
    /// Keys with their new values. `None` removes the key.
    pub writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl EngineBatch {
    /// Puts a value.
    pub fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.writes.push((key, Some(value)));
    }

    /// Removes a key.
    pub fn remove(&mut self, key: Vec<u8>) {
        self.writes.push((key, None));
    }
}

/// An ordered key-value store under the log. Values are shorter than 8 KiB.
///
/// Batches become durable in the order of their writes. After a power loss, the store holds a
/// prefix of the batches, with at least everything written before the last successful `sync` began.
pub trait LogEngine: Send + Sync + 'static {
    /// Writes a batch. It is readable when this function returns, and durable after the next
    /// `sync`.
    ///
    /// # Errors
    /// The error of the operating system. The store then accepts no more writes.
    fn write(&self, batch: EngineBatch) -> io::Result<()>;

    /// Returns the value of a key.
    ///
    /// # Errors
    /// A failed read, or a corrupted store.
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>>;

    /// Visits the entries from `from` (inclusive) to `to` (exclusive) in key order, until `visit`
    /// returns `false`.
    ///
    /// # Errors
    /// A failed read, or a corrupted store.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()>;

    /// Makes all earlier writes survive a power loss.
    ///
    /// # Errors
    /// The error of the disk. Callers never call `sync` again after an error.
    fn sync(&self) -> io::Result<()>;

    /// Returns the bytes on disk, for metrics.
    fn disk_bytes(&self) -> u64 {
        0
    }
}

/// A function that opens the engine in a folder.
pub type EngineOpener = Arc<dyn Fn(&Path) -> io::Result<Arc<dyn LogEngine>> + Send + Sync>;

/// The callback of a barrier, called once: with success when its writes are durable, or with the
/// final error.
pub(crate) type BarrierCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The effect of a barrier on the mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MarkUpdate {
    /// Leaves the mark unchanged.
    Keep,
    /// Entries up to this index are written. The mark follows later.
    Reached(u64),
    /// The log is about to be truncated after this index. The mark must be lowered first.
    Lower(u64),
    /// A vote was cast. The mark must hold it before the vote is sent.
    Vote(MarkedVote),
}

struct Barrier {
    update: MarkUpdate,
    done: BarrierCallback,
}

/// Metrics of the sync thread.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SyncMetrics {
    pub syncs: u64,
    pub sync_us_last: u64,
    pub sync_us_max: u64,
    /// Whether the thread waits for the disk.
    pub is_waiting: bool,
}

/// The engine with its sync thread.
pub(crate) struct Durable {
    /// `None` once the store is closed, so that its files are released.
    engine: Mutex<Option<Arc<dyn LogEngine>>>,
    sender: Mutex<Option<SyncSender<Barrier>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
    failed: watch::Sender<Option<String>>,
    metrics: Arc<Mutex<SyncMetrics>>,
}

impl Durable {
    pub fn start(engine: Arc<dyn LogEngine>, mark: Mark) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(QUEUE_MAX);
        let (failed, _) = watch::channel(None);
        let metrics = Arc::new(Mutex::new(SyncMetrics::default()));
        let syncer = Syncer {
            engine: Arc::clone(&engine),
            reached: mark.state.index,
            mark,
            dirty_since: None,
            failed: failed.clone(),
            metrics: Arc::clone(&metrics),
        };
        let thread = std::thread::Builder::new()
            .name("verdict-sync".to_owned())
            .spawn(move || syncer.run(&receiver))?;
        let (sender, thread) = (Mutex::new(Some(sender)), Mutex::new(Some(thread)));
        Ok(Self { engine: Mutex::new(Some(engine)), sender, thread, failed, metrics })
    }

    /// Returns the engine while the store is open.
    pub fn engine(&self) -> io::Result<Arc<dyn LogEngine>> {
        self.engine.lock().clone().ok_or_else(|| io::Error::other("the store is closed"))
    }

    /// Calls `done` when all earlier writes are durable.
    pub fn barrier(&self, update: MarkUpdate, done: BarrierCallback) {
        let sender = self.sender.lock().clone();
        let Some(sender) = sender else {
            return done(Err(io::Error::other("the store is closed")));
        };
        if let Err(refused) = sender.send(Barrier { update, done }) {
            (refused.0.done)(Err(io::Error::other("the sync thread has ended")));
        }
    }

    /// Waits until all earlier writes are durable.
    pub async fn wait(&self, update: MarkUpdate) -> io::Result<()> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let done = move |result| {
            // The receiver may be gone. The sync happened nevertheless.
            let _ = sender.send(result);
        };
        self.barrier(update, Box::new(done));
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the sync thread has ended")))
    }

    /// Records a failed write. No later write becomes durable.
    pub fn fail(&self, failure: &str) {
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            if first {
                tracing::error!(code = "VD0704", failure, "the log takes no more changes");
                *failed = Some(failure.to_owned());
            }
            first
        });
    }

    /// Returns a watch of the failure after which no write becomes durable.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failed.subscribe()
    }

    pub fn metrics(&self) -> SyncMetrics {
        *self.metrics.lock()
    }

    /// Completes the queued barriers, updates the mark and ends the sync thread.
    pub fn close(&self) {
        self.sender.lock().take();
        let thread = self.thread.lock().take();
        if let Some(thread) = thread {
            let _ = thread.join();
        }
        self.engine.lock().take();
    }
}

impl Drop for Durable {
    fn drop(&mut self) {
        self.close();
    }
}

struct Syncer {
    engine: Arc<dyn LogEngine>,
    mark: Mark,
    /// The last index known to be durable. The mark follows it.
    reached: u64,
    dirty_since: Option<Instant>,
    failed: watch::Sender<Option<String>>,
    metrics: Arc<Mutex<SyncMetrics>>,
}

impl Syncer {
    fn run(mut self, receiver: &Receiver<Barrier>) {
        loop {
            self.metrics.lock().is_waiting = false;
            let first = match self.dirty_since {
                None => receiver.recv().map_err(|_| RecvTimeoutError::Disconnected),
                Some(since) => {
                    let left = MARK_DELAY_MAX.saturating_sub(since.elapsed());
                    receiver.recv_timeout(left.min(MARK_IDLE))
                }
            };
            self.metrics.lock().is_waiting = true;
            match first {
                Ok(first) => self.sync_group(first, receiver),
                Err(RecvTimeoutError::Timeout) => self.write_mark(),
                Err(RecvTimeoutError::Disconnected) => return self.write_mark(),
            }
            if self.dirty_since.is_some_and(|since| since.elapsed() >= MARK_DELAY_MAX) {
                self.write_mark();
            }
        }
    }

    /// Runs one sync for all queued barriers.
    fn sync_group(&mut self, first: Barrier, receiver: &Receiver<Barrier>) {
        let mut group = vec![first];
        while group.len() < QUEUE_MAX {
            let Ok(next) = receiver.try_recv() else { break };
            group.push(next);
        }
        let result = self.sync(&group);
        for barrier in group {
            let result = match &result {
                Ok(()) => Ok(()),
                Err(failure) => Err(io::Error::other(failure.clone())),
            };
            (barrier.done)(result);
        }
    }

    fn sync(&mut self, group: &[Barrier]) -> Result<(), String> {
        if let Some(failure) = self.failed.borrow().clone() {
            return Err(failure);
        }
        let started = Instant::now();
        let result = self.engine.sync().and_then(|()| self.update_mark(group));
        let elapsed_us = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
        let mut metrics = self.metrics.lock();
        metrics.syncs += 1;
        metrics.sync_us_last = elapsed_us;
        metrics.sync_us_max = metrics.sync_us_max.max(elapsed_us);
        drop(metrics);
        result.map_err(|error| self.fail(&error))
    }

    fn fail(&self, error: &io::Error) -> String {
        let failure = disk_failure(&format!("a sync failed: {error}"));
        tracing::error!(code = "VD0704", failure, "the log takes no more changes");
        self.failed.send_replace(Some(failure.clone()));
        failure
    }

    /// Applies the group's changes to the mark, in order.
    fn update_mark(&mut self, group: &[Barrier]) -> io::Result<()> {
        let mut strict = false;
        let mut state = self.mark.state;
        for barrier in group {
            match barrier.update {
                MarkUpdate::Keep => {}
                MarkUpdate::Reached(index) => self.reached = self.reached.max(index),
                MarkUpdate::Lower(index) => {
                    self.reached = self.reached.min(index);
                    strict |= state.index > index;
                }
                MarkUpdate::Vote(vote) => {
                    state.vote = Some(vote);
                    strict = true;
                }
            }
        }
        state.index = self.reached;
        if strict {
            self.mark.advance(state)?;
            self.dirty_since = None;
        } else if state != self.mark.state && self.dirty_since.is_none() {
            self.dirty_since = Some(Instant::now());
        }
        Ok(())
    }

    fn write_mark(&mut self) {
        self.dirty_since = None;
        let state = MarkState { index: self.reached, ..self.mark.state };
        if state == self.mark.state || self.failed.borrow().is_some() {
            return;
        }
        if let Err(error) = self.mark.advance(state) {
            self.fail(&error);
        }
    }
}

#[cfg(test)]
mod tests;
