//! Group commit: one thread, and one sync for everything written before it.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;
use verdict_consensus::disk_failure;

use super::keys::Keys;
use super::segment::{OVERLAY_NAME, Segment};
use super::synced_length;
use super::{JournalError, JournalOptions};

/// Progress of the syncs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SyncProgress {
    /// Bytes written and synced since the start.
    pub position: u64,
    /// Reason why no more syncs follow.
    pub ended: Option<JournalError>,
}

#[derive(Debug, Default)]
struct CommitState {
    /// Bytes written since the start.
    written: u64,
    /// Bytes synced since the start.
    synced: u64,
    /// When the oldest unsynced byte was written.
    oldest: Option<Instant>,
    /// Segments with unsynced bytes, oldest first.
    dirty: Vec<Arc<Segment>>,
    /// Whether a segment was created since the last sync, so that its name is not durable.
    has_new_file: bool,
    /// Whether a caller waits for a sync.
    urgent: bool,
    closing: bool,
    failed: Option<String>,
    syncs: u64,
    sync_us_last: u64,
}

/// Group commit of the journal.
pub struct GroupCommit {
    /// The folder. It stays open, so that a sync needs no free file descriptor.
    folder: File,
    state: Mutex<CommitState>,
    wake: Condvar,
    synced: watch::Sender<SyncProgress>,
    interval: Duration,
    bytes_max: u64,
    unsynced_max: u64,
}

pub struct SyncStatus {
    pub unsynced_bytes: u64,
    pub lag_ms: u64,
    pub syncs: u64,
    pub sync_us_last: u64,
    pub failed: Option<String>,
}

impl GroupCommit {
    pub fn new(folder: &Path, options: &JournalOptions) -> Result<Self, JournalError> {
        Ok(Self {
            folder: File::open(folder).map_err(|error| JournalError::io(folder, &error))?,
            state: Mutex::default(),
            wake: Condvar::new(),
            synced: watch::Sender::new(SyncProgress::default()),
            interval: Duration::from_millis(options.sync_ms_max),
            bytes_max: options.sync_bytes_max,
            unsynced_max: options.unsynced_bytes_max,
        })
    }

    /// Returns an error if no more data may be written.
    pub fn admit(&self) -> Result<(), JournalError> {
        let state = self.state.lock();
        if let Some(failure) = &state.failed {
            return Err(JournalError::Failed(failure.clone()));
        }
        if state.closing {
            return Err(JournalError::Closed);
        }
        if state.written - state.synced > self.unsynced_max {
            return Err(JournalError::Overloaded);
        }
        Ok(())
    }

    /// Records written bytes, and returns the position after them.
    pub fn record_write(&self, segment: &Arc<Segment>, bytes: u64) -> u64 {
        let mut state = self.state.lock();
        state.written += bytes;
        if state.dirty.last().is_none_or(|last| last.number != segment.number) {
            state.dirty.push(Arc::clone(segment));
        }
        let begins = state.oldest.is_none();
        if begins {
            state.oldest = Some(Instant::now());
        }
        let full = state.written - state.synced >= self.bytes_max;
        let position = state.written;
        drop(state);
        // The thread sleeps until a group begins, and then until it is due. Other writes need no
        // wake-up.
        if begins || full {
            self.wake.notify_one();
        }
        position
    }

    /// Records that a segment was created.
    pub fn record_segment(&self) {
        self.state.lock().has_new_file = true;
    }

    /// Returns the position after everything written.
    pub fn position(&self) -> u64 {
        self.state.lock().written
    }

    /// Stops all writing permanently.
    pub fn fail(&self, failure: &str) {
        let mut state = self.state.lock();
        let failure = disk_failure(failure);
        if state.failed.is_none() {
            tracing::error!(code = "VD0704", failure, "the journal takes no more records");
            state.failed = Some(failure.clone());
        }
        drop(state);
        self.synced.send_modify(|synced| {
            synced.ended = Some(JournalError::Failed(failure));
        });
        self.wake.notify_one();
    }

    /// Lets the thread end once everything is synced.
    pub fn close(&self) {
        self.state.lock().closing = true;
        self.wake.notify_one();
    }

    /// Waits until a position is synced.
    pub async fn wait(&self, position: u64) -> Result<(), JournalError> {
        let mut synced = self.synced.subscribe();
        {
            let mut state = self.state.lock();
            if state.synced >= position {
                return Ok(());
            }
            state.urgent = true;
        }
        self.wake.notify_one();
        let state = synced
            .wait_for(|synced| synced.position >= position || synced.ended.is_some())
            .await
            .map_err(|_| JournalError::Closed)?;
        match &state.ended {
            Some(ended) if state.position < position => Err(ended.clone()),
            _ => Ok(()),
        }
    }

    pub fn failure(&self) -> Option<String> {
        self.state.lock().failed.clone()
    }

    pub fn status(&self) -> SyncStatus {
        let state = self.state.lock();
        let lag = state.oldest.map_or(0, |oldest| oldest.elapsed().as_millis());
        SyncStatus {
            unsynced_bytes: state.written - state.synced,
            lag_ms: u64::try_from(lag).unwrap_or(u64::MAX),
            syncs: state.syncs,
            sync_us_last: state.sync_us_last,
            failed: state.failed.clone(),
        }
    }

    /// Runs the sync thread until the journal is closed and synced, or the disk fails.
    pub fn run(&self, folder: &Path, keys: &Keys) {
        let mut marked_keys = 0;
        while let Some(group) = self.next_group() {
            let started = Instant::now();
            if let Err(error) = sync_group(&group, &self.folder, folder, keys, &mut marked_keys) {
                self.fail(&error.to_string());
                return;
            }
            let mut state = self.state.lock();
            state.synced = group.position;
            state.syncs += 1;
            state.sync_us_last = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
            // Data written during this sync has waited at most since the sync began.
            state.oldest = (state.written > group.position).then_some(started);
            drop(state);
            self.synced.send_modify(|synced| synced.position = group.position);
            verdict_supervision::cpu_time::flush();
        }
        self.synced.send_modify(|synced| {
            synced.ended.get_or_insert(JournalError::Closed);
        });
    }

    fn next_group(&self) -> Option<CommitGroup> {
        let mut state = self.state.lock();
        loop {
            if state.failed.is_some() {
                return None;
            }
            let Some(oldest) = state.oldest else {
                if state.closing {
                    return None;
                }
                self.wake.wait(&mut state);
                continue;
            };
            let due = oldest + self.interval;
            let full = state.written - state.synced >= self.bytes_max;
            if state.urgent || state.closing || full || Instant::now() >= due {
                break;
            }
            self.wake.wait_until(&mut state, due);
        }
        state.urgent = false;
        let segments = std::mem::take(&mut state.dirty);
        // The newest segment may still grow. The next write marks it as unsynced again.
        let ends = segments.last().map(|segment| (segment.number, segment.length()));
        let has_new_file = std::mem::take(&mut state.has_new_file);
        Some(CommitGroup { position: state.written, segments, has_new_file, ends })
    }
}

struct CommitGroup {
    position: u64,
    segments: Vec<Arc<Segment>>,
    has_new_file: bool,
    ends: Option<(u64, u64)>,
}

fn sync_group(
    group: &CommitGroup,
    open_folder: &File,
    folder: &Path,
    keys: &Keys,
    marked_keys: &mut u64,
) -> Result<(), JournalError> {
    // Sync the keys first, so that every durable record can be decrypted.
    let key_bytes = keys.file_bytes();
    keys.sync()?;
    for segment in &group.segments {
        segment.sync().map_err(|error| JournalError::io(&segment.path, &error))?;
    }
    if group.has_new_file {
        open_folder.sync_all().map_err(|error| JournalError::io(folder, &error))?;
    }
    // The mark in a copy would name the segment that is no part of it.
    let is_marked = |_: &_| !group.segments.iter().any(|it| it.path.ends_with(OVERLAY_NAME));
    if let Some((number, bytes)) = group.ends.filter(is_marked) {
        let is_new = std::mem::replace(marked_keys, key_bytes) != key_bytes;
        let mark_keys =
            || if is_new { synced_length::write_keys(folder, key_bytes) } else { Ok(()) };
        // The records are durable. An old mark only detects less.
        if let Err(error) = synced_length::write(folder, number, bytes).and_then(|()| mark_keys()) {
            tracing::debug!(%error, "the synced length cannot be written");
        }
    }
    Ok(())
}
