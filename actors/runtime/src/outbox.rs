//! Durable outbox of reported outcomes and erasures for nodes that are unreachable.
//!
//! ```text
//!  put ──> one write, one fdatasync ──> acknowledged
//!            └─ rows in memory, by node, in order ──> next ──> sent ──> done ──> removed
//! ```
//!
//! The outbox is one file of frames. A frame that is not synced marks entries as done, so a power
//! loss can cause an entry to be sent again. Repeats have no effect at the receiver. The file is
//! rewritten when most of it is done. The outbox is bounded in entries and in bytes, and does not
//! store an entry that already waits. Units to be erased are stored in plain text, readable only by
//! the file's owner, until every node has erased them.

mod file;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use verdict_config::{Code, TimestampMs};
use verdict_journal::JournalError;
use verdict_window_counts::peers::{OutcomeNames, WindowPeers};
use verdict_windows::Origin;

use crate::outcome_input::NewOutcomeInput;
use file::{OutboxFile, Row};

/// An entry for another node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutboxEntry {
    /// A reported outcome of a decision that the other node made.
    Outcome(NewOutcomeInput),
    /// An order to destroy the key of a unit, from before such orders were signed.
    Erasure(String),
    /// A signed order to destroy the key of a unit.
    Order {
        /// The unit.
        unit: String,
        /// The order as signed by a voter, in hex.
        sealed: String,
        /// When a person issued the order, in milliseconds since the epoch. A new signature keeps
        /// it.
        issued_ms: i64,
    },
}

impl OutboxEntry {
    /// Creates a signed order to destroy the key of a unit.
    #[must_use]
    pub fn order(unit: String, sealed: &[u8], issued_ms: i64) -> Self {
        Self::Order { unit, sealed: hex::encode(sealed), issued_ms }
    }

    fn outcome_hash(&self) -> Option<u64> {
        match self {
            Self::Outcome(outcome) => Some(OutcomeNames::hash_name(&outcome.metric)),
            Self::Erasure(_) | Self::Order { .. } => None,
        }
    }
}

/// Limits of an outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxLimits {
    /// Maximum entries.
    pub entries_max: usize,
    /// Maximum size of all entries in bytes.
    pub bytes_max: u64,
}

impl Default for OutboxLimits {
    fn default() -> Self {
        Self { entries_max: 200_000, bytes_max: 64 << 20 }
    }
}

/// Error of the outbox.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OutboxError {
    /// The outbox is full.
    #[error(
        "{entries} outcomes and erasures with {bytes} bytes wait for nodes that are away, \
             as many as may: start those nodes"
    )]
    Full {
        /// Entries.
        entries: usize,
        /// Their size in bytes.
        bytes: u64,
    },
    /// An error of the file.
    #[error(transparent)]
    Storage(#[from] JournalError),
}

impl OutboxError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Full { .. } => Code::OutboxFull,
            Self::Storage(error) => error.code(),
        }
    }
}

/// Status of the outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct OutboxStatus {
    /// Waiting entries.
    pub entries: usize,
    /// Their size in bytes.
    pub bytes: u64,
    /// Arrival time of the oldest entry.
    pub oldest: Option<TimestampMs>,
    /// Nodes with waiting entries.
    pub nodes: usize,
}

struct OutboxState {
    file: OutboxFile,
    rows: BTreeMap<u64, VecDeque<Row>>,
    /// Waiting entries by the hash of their node and content.
    known: HashMap<u128, u64>,
    /// The number of waiting outcomes by their hashed name.
    outcomes: BTreeMap<u64, u64>,
    /// The windows that get these names.
    windows: Weak<WindowPeers>,
    entries: usize,
    bytes: u64,
    next_sequence: u64,
    failed: Option<String>,
}

/// The outbox of a node. Its methods block, so async callers must use a blocking thread.
pub struct Outbox {
    folder: PathBuf,
    limits: OutboxLimits,
    state: Mutex<OutboxState>,
    changed: Notify,
    /// The time of the opening, if that found corrupted entries.
    pub corrupted_at: Option<TimestampMs>,
}

impl std::fmt::Debug for Outbox {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Outbox({:?}, {:?})", self.folder, self.status())
    }
}

impl Outbox {
    /// Opens the outbox of a folder, or creates it. Also returns the number of corrupted frames,
    /// which are skipped.
    ///
    /// # Errors
    /// A disk error, or a file that is not an outbox.
    pub fn open(folder: &Path, limits: OutboxLimits) -> Result<(Self, u64), JournalError> {
        let (file, found) = OutboxFile::open(folder)?;
        let mut state = OutboxState {
            file,
            rows: BTreeMap::new(),
            known: HashMap::new(),
            outcomes: BTreeMap::new(),
            windows: Weak::new(),
            entries: 0,
            bytes: 0,
            next_sequence: found.next_sequence,
            failed: None,
        };
        for (node_id, row) in found.rows {
            state.push(node_id, row);
        }
        let state = Mutex::new(state);
        let corrupted_at = (found.damaged > 0).then(verdict_supervision::clock::now);
        let (folder, changed) = (folder.to_owned(), Notify::new());
        let outbox = Self { folder, limits, state, changed, corrupted_at };
        Ok((outbox, found.damaged))
    }

    /// Reports the names of the waiting outcomes to the windows, now and after each change.
    pub fn report_to(&self, windows: &Arc<WindowPeers>) {
        let mut state = self.state.lock();
        state.windows = Arc::downgrade(windows);
        state.report_outcomes();
    }

    /// Stores entries for a node, in order. Returns when they survive a machine crash.
    ///
    /// # Errors
    /// A full outbox, which then stores none of them, or a disk error.
    pub fn put(
        &self,
        node_id: u64,
        kept: &[OutboxEntry],
        at: TimestampMs,
    ) -> Result<(), OutboxError> {
        let handle = {
            let mut state = self.state.lock();
            if let Some(failure) = &state.failed {
                return Err(JournalError::Failed(failure.clone()).into());
            }
            let mut frames = Vec::with_capacity(kept.len());
            for entry in kept {
                let frame = file::Frame::put(node_id, at, entry)?;
                if !state.known.contains_key(&frame.content) {
                    frames.push(frame);
                }
            }
            let bytes: u64 = frames.iter().map(file::Frame::bytes).sum();
            let full = state.entries + frames.len() > self.limits.entries_max
                || state.bytes + bytes > self.limits.bytes_max;
            if full && !frames.is_empty() {
                return Err(OutboxError::Full { entries: state.entries, bytes: state.bytes });
            }
            let first = state.next_sequence;
            let rows = state.file.append(&mut frames, first)?;
            state.next_sequence += rows.len() as u64;
            for row in rows {
                state.push(node_id, row);
            }
            state.report_outcomes();
            state.file.handle()
        };
        // The sync is outside the lock, so that it covers concurrent writes too.
        if let Err(error) = handle.sync_data() {
            // The content of the file is now unknown. A failed sync is never retried.
            let failure = error.to_string();
            self.state.lock().failed = Some(failure.clone());
            return Err(JournalError::Failed(failure).into());
        }
        self.changed.notify_one();
        Ok(())
    }

    /// Returns the oldest entries for a node, in order, with their sequence numbers. They are at
    /// most `count` and at most `bytes` bytes together, but at least one.
    ///
    /// # Errors
    /// A disk error.
    pub fn next(
        &self,
        node_id: u64,
        count: usize,
        bytes: u64,
    ) -> Result<Vec<(u64, OutboxEntry)>, JournalError> {
        let (rows, file) = {
            let state = self.state.lock();
            let mut left = bytes;
            let fits = |row: &&Row| {
                let fits = left == bytes || left >= row.bytes;
                left = left.saturating_sub(row.bytes);
                fits
            };
            let rows = state.rows.get(&node_id).into_iter().flatten().take(count);
            (rows.take_while(fits).copied().collect::<Vec<_>>(), state.file.handle())
        };
        rows.into_iter()
            .map(|row| Ok((row.sequence, file::read(&file, &row, &self.folder)?)))
            .collect()
    }

    /// Returns at most `count` erasures that a node must perform, with sequence numbers above
    /// `after`.
    ///
    /// # Errors
    /// A disk error.
    pub fn erasures(
        &self,
        node_id: u64,
        after: u64,
        count: usize,
    ) -> Result<Vec<(u64, OutboxEntry)>, JournalError> {
        let (rows, file) = {
            let state = self.state.lock();
            let rows = state.rows.get(&node_id).into_iter().flatten();
            let wanted =
                rows.filter(|row| row.outcome.is_none() && row.sequence > after).take(count);
            (wanted.copied().collect::<Vec<_>>(), state.file.handle())
        };
        rows.into_iter()
            .map(|row| Ok((row.sequence, file::read(&file, &row, &self.folder)?)))
            .collect()
    }

    /// Returns the newest entry for a node before a sequence number, with its number and its arrival.
    ///
    /// # Errors
    /// A disk error.
    pub fn last_before(
        &self,
        node_id: u64,
        sequence: u64,
    ) -> Result<Option<(u64, TimestampMs, OutboxEntry)>, JournalError> {
        let (row, file) = {
            let state = self.state.lock();
            let last = |rows: &VecDeque<Row>| {
                let older = rows.partition_point(|row| row.sequence < sequence);
                rows.get(older.checked_sub(1)?).copied()
            };
            (state.rows.get(&node_id).and_then(last), state.file.handle())
        };
        row.map(|row| Ok((row.sequence, row.at, file::read(&file, &row, &self.folder)?)))
            .transpose()
    }

    /// Returns whether an entry waits for any node.
    #[must_use]
    pub fn contains(&self, entry: &OutboxEntry) -> bool {
        let state = self.state.lock();
        let hashes = state.rows.keys().map(|node_id| file::content_hash_for_node(*node_id, entry));
        hashes.flatten().any(|hash| state.known.contains_key(&hash))
    }

    /// Returns the arrival time of an entry that waits for a node.
    #[must_use]
    pub fn arrived_at(&self, node_id: u64, sequence: u64) -> Option<TimestampMs> {
        let state = self.state.lock();
        let rows = state.rows.get(&node_id)?;
        let place = rows.binary_search_by_key(&sequence, |row| row.sequence).ok()?;
        rows.get(place).map(|row| row.at)
    }

    /// Removes the entries of a node up to a sequence number.
    ///
    /// # Errors
    /// A disk error. The entries are then sent again.
    pub fn done(&self, node_id: u64, through: u64) -> Result<(), JournalError> {
        let mut state = self.state.lock();
        let OutboxState { rows, known, outcomes, entries, bytes, .. } = &mut *state;
        let Some(waiting) = rows.get_mut(&node_id) else { return Ok(()) };
        while let Some(row) = waiting.front().filter(|row| row.sequence <= through) {
            known.remove(&row.content);
            if let Some(count) = row.outcome.and_then(|hash| outcomes.get_mut(&hash)) {
                *count -= 1;
            }
            *entries -= 1;
            *bytes -= row.bytes;
            waiting.pop_front();
        }
        if waiting.is_empty() {
            rows.remove(&node_id);
        }
        outcomes.retain(|_, count| *count > 0);
        state.report_outcomes();

        state.file.done(node_id, through)?;
        let OutboxState { file, rows, .. } = &mut *state;
        file.compact(rows)
    }

    /// Returns the nodes with waiting entries.
    #[must_use]
    pub fn nodes(&self) -> Vec<u64> {
        self.state.lock().rows.keys().copied().collect()
    }

    /// Returns whether an entry waits for a node.
    #[must_use]
    pub fn waits_for(&self, node_id: u64) -> bool {
        self.state.lock().rows.contains_key(&node_id)
    }

    /// Returns why the outbox accepts no entries until it is opened again, if so.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.state.lock().failed.clone()
    }

    /// Returns the status of the outbox.
    #[must_use]
    pub fn status(&self) -> OutboxStatus {
        let state = self.state.lock();
        let firsts = state.rows.values().filter_map(|rows| rows.front());
        OutboxStatus {
            entries: state.entries,
            bytes: state.bytes,
            oldest: firsts.map(|row| row.at).min(),
            nodes: state.rows.len(),
        }
    }

    /// Waits until an entry is added.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl OutboxState {
    fn push(&mut self, node_id: u64, row: Row) {
        self.entries += 1;
        self.bytes += row.bytes;
        self.known.insert(row.content, row.sequence);
        self.rows.entry(node_id).or_default().push_back(row);
        if let Some(hash) = row.outcome {
            *self.outcomes.entry(hash).or_default() += 1;
        }
    }

    fn report_outcomes(&self) {
        if let Some(windows) = self.windows.upgrade() {
            let names = OutcomeNames::new(self.outcomes.keys().copied());
            windows.set_pending_outcomes(Origin::Own, names);
        }
    }
}
