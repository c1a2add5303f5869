//! The windows of an open journal: reads, batches of other nodes, and changes of the window key.

use rand::Rng;
use verdict_config::{TimestampMs, Value};
use verdict_rules::WindowRead;
use verdict_rules::window::WindowMeasure;
use verdict_windows::{Applied, Batch, BatchError, NodeId, WindowStore};

use super::core::JournalCore;
use super::events::{self, SeriesEvent};
use super::keys::WindowKey;
use super::windows::{Recorded, shared_request_hash};
use super::{Journal, JournalError, Place, RequestGuard, SeriesId, request_hash};

impl JournalCore {
    /// Counts events of a flow in memory, without a frame. The caller holds the writer lock.
    pub fn count_events_of(&self, flow: &str, events: &[SeriesEvent]) {
        self.windows.record(
            &self.keys,
            Recorded { flow, events, request: None, shared: None },
            self.now(),
        );
    }

    pub fn shared_request(&self, flow: &str, request_id: &str) -> Option<u128> {
        self.keys.window_key().filter(|key| key.is_shared)?;
        Some(shared_request_hash(&self.keys, request_hash(flow, request_id)))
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
    /// key that replaces another drops all series.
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

    /// Returns whether [`Self::share_windows`] is on.
    #[must_use]
    pub fn shares_windows(&self) -> bool {
        self.core().keys.window_key().is_some_and(|key| key.is_shared)
    }

    /// Makes this node's batches name their offset in the journal. Blocking.
    pub fn start_window_offsets(&self) {
        let writer = self.core().writer.lock();
        let offset = u32::try_from(writer.offset).unwrap_or(u32::MAX);
        self.windows().start_offsets(Place::new(writer.segment.number, offset).0);
    }

    /// Applies a batch of another node. The caller has checked that both have one window key.
    ///
    /// # Errors
    /// The errors of [`WindowStore::apply`].
    pub fn apply_window_batch(&self, origin: NodeId, batch: &Batch) -> Result<Applied, BatchError> {
        self.windows().apply(origin, batch, self.core().now())
    }

    /// Returns the hash under which batches announce a request id; `None` if they announce none.
    #[must_use]
    pub fn shared_request(&self, flow: &str, request_id: &str) -> Option<u128> {
        self.core().shared_request(flow, request_id)
    }

    /// Returns [`Self::shared_request`] of a reserved request, and keeps it for the record.
    pub fn share_request(&self, guard: &mut RequestGuard) -> Option<u128> {
        let keys = &self.core().keys;
        guard.key_changes = keys.window_key_changes();

        let is_shared = keys.window_key().is_some_and(|key| key.is_shared);
        guard.shared = is_shared.then(|| shared_request_hash(keys, guard.request));
        guard.shared
    }

    /// Returns the hash that a reserved request has in Valkey, also on a node without peers.
    #[must_use]
    pub fn valkey_request(&self, guard: &RequestGuard) -> u128 {
        guard.shared.unwrap_or_else(|| shared_request_hash(&self.core().keys, guard.request))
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
