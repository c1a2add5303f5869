//! Velocity windows of the journal: the store in memory, and its connection to frames and keys.
//!
//! The thread that holds the writer lock adds own events, in file order. So a checkpoint holds the
//! events of exactly the frames before its position, and recovery adds those of the later frames.
//! Until the node has the cluster's window key, its series have names that only it can compute.

mod checkpoint;

use std::time::Instant;

use parking_lot::Mutex;
use rand::Rng;
use verdict_config::{TimestampMs, Value};
use verdict_rules::WindowRead;
use verdict_rules::window::WindowMeasure;
use verdict_windows::{
    Applied, Batch, BatchError, Change, FirstDecision, NodeId, Request, Scope, WindowStore,
};

pub use checkpoint::Loaded;

use super::core::JournalCore;
use super::events::{self, SeriesEvent, SeriesId};
use super::head::{RecordHead, WindowEventsHead};
use super::keys::{Keys, WindowKey};
use super::lost_events::Epochs;
use super::{Journal, JournalError, request_hash};

/// A position in the journal: segment and offset.
pub type Position = (u64, u64);

/// The position of a frame that is being written, which follows every change of the window key.
const LIVE: Position = (u64::MAX, 0);

/// The window events of one frame.
#[derive(Debug, Clone, Copy)]
pub struct Recorded<'a> {
    /// The flow that the windows count.
    pub flow: &'a str,
    pub events: &'a [SeriesEvent],
    /// The plain hash of flow and request id, and the decision.
    pub request: Option<(u128, u128)>,
}

#[derive(Debug)]
pub struct Windows {
    pub store: WindowStore,
    pub epochs: Epochs,
    /// The segment of the last checkpoint's position. No start reads the events of earlier ones.
    pub checkpointed: std::sync::atomic::AtomicU64,
    /// The time until which new segments cause no checkpoint, if the last one was large.
    pub rests_until: Mutex<Option<Instant>>,
    /// Frames before this segment count as not counted, because their checkpoint was lost.
    pub counted_from: u64,
    /// The checkpoint that has begun.
    pending: Mutex<Option<checkpoint::Header>>,
    /// Time and received batches of the last checkpoint. Locked while one is written.
    written: Mutex<(Instant, u64)>,
    /// Lock for frames of events without a decision, so that each id is stored once.
    pub frame_turn: Mutex<()>,
}

fn shared_request_hash(keys: &Keys, request: u128) -> u128 {
    keys.window_hash(b"window request", &[&request.to_le_bytes()])
}

impl Windows {
    /// Counts the events of a frame that is being written. The caller holds the writer lock.
    pub fn record(&self, keys: &Keys, recorded: Recorded<'_>, now: TimestampMs) {
        self.record_at(keys, recorded, LIVE, now);
    }

    fn record_at(&self, keys: &Keys, recorded: Recorded<'_>, at: Position, now: TimestampMs) {
        let Recorded { flow, events, request } = recorded;
        if events.is_empty() && request.is_none() {
            return;
        }
        let change = match keys.window_key() {
            Some(key) if at >= key.since => {
                let request = request.filter(|_| key.is_shared).map(|(request, decision)| {
                    Request { hash: shared_request_hash(keys, request), decision }
                });
                // An imported event counts for the flow that it was imported into.
                let flow = flow.strip_prefix(super::IMPORT_PREFIX).unwrap_or(flow);
                Change { scope: Scope::of_flow(flow), events, request }
            }
            Some(key) if key.replaces_key => return,
            _ => Change { scope: Scope::LOCAL, events, request: None },
        };
        self.store.record(&change, now);
    }

    /// Counts the events of a stored record. Returns `None` if they cannot be decoded.
    pub fn replay_record(
        &self,
        keys: &Keys,
        head: &RecordHead<'_>,
        at: Position,
        now: TimestampMs,
    ) -> Option<()> {
        let events = &events::decode(keys, head.id, &head.windows)?;
        let request = head.request.map(|(request, _)| (request, head.id));
        self.record_at(keys, Recorded { flow: &head.flow, events, request }, at, now);
        Some(())
    }

    /// Adds or takes out stored events without a decision. Returns `None` if they cannot be decoded.
    pub fn replay_events(
        &self,
        keys: &Keys,
        head: &WindowEventsHead,
        at: Position,
        now: TimestampMs,
    ) -> Option<()> {
        let events = &events::decode(keys, head.id, &head.windows)?;
        if head.takes_out {
            self.store.take_out(head.id, events);
        } else {
            self.record_at(keys, Recorded { flow: &head.flow, events, request: None }, at, now);
        }
        Some(())
    }
}

impl JournalCore {
    /// Counts events of a flow in memory, without a frame. The caller holds the writer lock.
    pub fn count_events_of(&self, flow: &str, events: &[SeriesEvent]) {
        self.windows.record(&self.keys, Recorded { flow, events, request: None }, self.now());
    }
}

impl Journal {
    /// Returns the store of windows, for reads and batches. Own events enter it through the journal.
    #[must_use]
    pub fn windows(&self) -> &WindowStore {
        &self.core().windows.store
    }

    /// Returns the cluster's window key, if the node has it.
    #[must_use]
    pub fn window_key(&self) -> Option<[u8; 32]> {
        self.core().keys.window_key().map(|key| key.secret)
    }

    /// Stores the cluster's window key durably, and names all further series with it. Blocking.
    ///
    /// Series from before the first key stay under their old names until they are carried over. A
    /// key that replaces another drops all series. From now on checkpoints have version 2, which a
    /// program before cluster version 10 refuses.
    ///
    /// # Errors
    /// The journal is closed, or the disk fails. The journal then keeps its key.
    pub fn install_window_key(&self, secret: [u8; 32]) -> Result<(), JournalError> {
        let core = self.core();
        let writer = core.writer.lock();
        let old = core.keys.window_key();
        if old.is_some_and(|old| old.secret == secret) {
            return Ok(());
        }
        core.sync.admit()?;
        // After a power loss, no frame with the new names may get a position before `since`.
        let segment = &writer.segment;
        segment.sync().map_err(|error| JournalError::io(&segment.path, &error))?;
        super::files::sync_folder(&core.folder)?;
        let key = WindowKey {
            secret,
            since: (segment.number, writer.offset),
            replaces_key: old.is_some(),
            is_shared: old.is_some_and(|old| old.is_shared),
        };
        core.keys.store_window_key(&core.folder, key)?;
        if key.replaces_key {
            core.windows.store.clear(rand::rng().next_u64());
        }
        Ok(())
    }

    /// Sets durably whether other members read this node's windows. Only then does the journal
    /// announce request ids. Without a window key it does nothing. Blocking if the setting changes.
    ///
    /// # Errors
    /// The journal is closed, or the disk fails.
    pub fn share_windows(&self, is_shared: bool) -> Result<(), JournalError> {
        let core = self.core();
        let changed_key = || core.keys.window_key().filter(|key| key.is_shared != is_shared);
        if changed_key().is_none() {
            return Ok(());
        }
        let _writer = core.writer.lock();
        let Some(key) = changed_key() else { return Ok(()) };
        core.sync.admit()?;
        core.keys.store_window_key(&core.folder, WindowKey { is_shared, ..key })?;
        core.windows.store.set_shared(is_shared);
        Ok(())
    }

    /// Applies a batch of another node. The caller has checked that both have one window key.
    ///
    /// # Errors
    /// The errors of [`WindowStore::apply`].
    pub fn apply_window_batch(&self, origin: NodeId, batch: &Batch) -> Result<Applied, BatchError> {
        self.windows().apply(origin, batch, self.core().now())
    }

    /// Returns the first decision that another node has announced for a request id.
    #[must_use]
    pub fn decided_elsewhere(&self, flow: &str, request_id: &str) -> Option<FirstDecision> {
        let core = self.core();
        core.keys.window_key().filter(|key| key.is_shared)?;
        let request = shared_request_hash(&core.keys, request_hash(flow, request_id));
        self.windows().first_decision(request, core.now())
    }

    /// Returns the value that an event adds to a window: an amount, a token or a last value.
    #[must_use]
    pub fn window_value(&self, read: &WindowRead, value: &Value) -> Option<Value> {
        events::event_value(&self.core().keys, WindowMeasure::of(read.function), value)?.value()
    }

    /// Returns the latest time of an event that windows accept now.
    #[must_use]
    pub fn latest_event_time(&self) -> TimestampMs {
        self.core().latest_event_time()
    }

    /// Returns the name that a series had before the node received the cluster's window key.
    #[must_use]
    pub fn legacy_series(&self, flow: &str, read: &WindowRead, key: &Value) -> SeriesId {
        events::legacy_series_of(&self.core().keys, flow, read, key)
    }

    /// Writes a checkpoint of the windows as they are now. Blocking.
    ///
    /// # Errors
    /// The journal is closed, or the disk fails.
    pub fn checkpoint_windows(&self) -> Result<(), JournalError> {
        if self.core().closed.load(std::sync::atomic::Ordering::Acquire) {
            return Err(JournalError::Closed);
        }
        self.core().checkpoint_windows()
    }
}
