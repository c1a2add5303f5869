//! The offsets in an origin's journal up to which its batches have brought events.
//!
//! The heir of a lost node counts the events after them. An event's time cannot show whether it was
//! sent, because the client chooses that time.

use std::sync::atomic::Ordering;

use super::{Peer, State, WindowStore};
use crate::{Batch, NodeId, Request, Scope};

/// The hash of the entry with the offsets among a batch's requests. Earlier releases read that entry
/// as a request that no client repeats.
pub(super) const OFFSETS_HASH: u128 = u128::MAX;

/// The keys of the offsets in [`Peer::newest_ms`], which keeps the format of snapshots.
const ALL_BEFORE: Scope = Scope::reserved(1);
const NONE_FROM: Scope = Scope::reserved(2);

/// The frames of an origin's journal whose events a store has. The two offsets differ only while the
/// store has a part of a backlog.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SentOffsets {
    /// The store has the events of all frames before this offset.
    pub all_before: u64,
    /// It has no event of a frame from this offset on.
    pub none_from: u64,
}

impl SentOffsets {
    /// The offsets of an origin that sends none.
    pub const UNKNOWN: Self = Self { all_before: 0, none_from: u64::MAX };

    pub(super) fn add_to(self, batch: &mut Batch) {
        if self != Self::UNKNOWN {
            let decision = u128::from(self.none_from) << 64 | u128::from(self.all_before);
            batch.requests.push(Request { hash: OFFSETS_HASH, decision });
        }
    }

    pub(super) fn of(batch: &Batch) -> Self {
        let entry = batch.requests.last().filter(|request| request.hash == OFFSETS_HASH);
        entry.map_or(Self::UNKNOWN, |entry| Self {
            all_before: entry.decision as u64,
            none_from: (entry.decision >> 64) as u64,
        })
    }
}

impl Peer {
    pub(super) fn offset(&self, key: Scope) -> Option<u64> {
        self.newest_ms.get(&key).map(|offset| offset.cast_unsigned())
    }

    pub(super) fn sent(&self) -> SentOffsets {
        match (self.offset(ALL_BEFORE), self.offset(NONE_FROM)) {
            (Some(all_before), Some(none_from)) => SentOffsets { all_before, none_from },
            _ if self.transfers == 0 => SentOffsets::default(),
            _ => SentOffsets::UNKNOWN,
        }
    }

    /// Raises the offsets to those of a page. `is_whole` is whether it completes a copy of all parts.
    pub(super) fn raise_sent(&mut self, page: SentOffsets, is_whole: bool) {
        let mut sent = self.sent();
        sent.none_from = sent.none_from.max(page.none_from);
        if is_whole {
            sent.all_before = sent.all_before.max(page.all_before);
        }
        self.set_sent(sent);
    }

    /// Takes the offsets of the origin's next batch.
    pub(super) fn follow_sent(&mut self, batch: &Batch) {
        if batch.begins_transfer {
            self.set_sent(SentOffsets { all_before: 0, ..self.sent() });
        }

        let page = SentOffsets::of(batch);
        match (batch.is_empty(), batch.is_end) {
            (true, _) => {}
            (false, true) => self.set_sent(page),
            (false, false) => self.raise_sent(page, false),
        }
    }

    fn set_sent(&mut self, sent: SentOffsets) {
        self.newest_ms.insert(ALL_BEFORE, sent.all_before.cast_signed());
        self.newest_ms.insert(NONE_FROM, sent.none_from.cast_signed());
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

    /// Returns the frames of an origin's journal whose events have arrived.
    #[must_use]
    pub fn sent_offsets(&self, origin: NodeId) -> SentOffsets {
        self.state.lock().progress.peers.get(&origin).map_or(SentOffsets::UNKNOWN, Peer::sent)
    }
}
