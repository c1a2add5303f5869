//! The offset in an origin's journal up to which its batches have brought events.
//!
//! A rebuild needs it for frozen buckets. An event's time cannot show whether it was sent, because the
//! client chooses that time.

use std::sync::atomic::Ordering;

use super::{Peer, State, WindowStore};
use crate::{NodeId, Scope};

/// The key of the offset in [`Peer::newest_ms`].
const SENT: Scope = Scope::reserved(1);

impl Peer {
    pub(super) fn offset(&self, key: Scope) -> Option<u64> {
        self.newest_ms.get(&key).map(|offset| offset.cast_unsigned())
    }

    pub(super) fn sent(&self) -> Option<u64> {
        self.offset(SENT)
    }

    pub(super) fn set_sent(&mut self, offset: u64) {
        self.newest_ms.insert(SENT, offset.cast_signed());
    }
}

impl WindowStore {
    /// Makes batches carry offsets. The store must have the events of exactly the frames before `end`.
    pub fn start_offsets(&self, end: u64) {
        self.begin_frame(end);
        self.state.lock().offset = Some(end);
    }

    /// Sets the offset after the frame whose events [`Self::record`] or [`Self::take_out`] gets next.
    pub fn begin_frame(&self, end: u64) {
        self.frame_end.store(end, Ordering::Release);
    }

    /// Moves the offset of batches past the frame that the caller applies under the same lock.
    pub(super) fn advance_offset(&self, state: &mut State) {
        if let Some(offset) = &mut state.offset {
            *offset = self.frame_end.load(Ordering::Acquire);
        }
    }

    /// Returns the offset in an origin's journal before which this store has all events. Outside a
    /// backlog, it has no later ones.
    #[must_use]
    pub fn sent_offset(&self, origin: NodeId) -> Option<u64> {
        self.state.lock().progress.peers.get(&origin)?.sent()
    }
}
