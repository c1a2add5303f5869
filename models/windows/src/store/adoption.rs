//! The adoption of a removed origin's part: its buckets move into the own part of one member, the heir.
//!
//! The heir's batches then carry those counts, so a node that joins later needs nothing else. A receiver
//! drops its copy of the old part series by series, as the heir's buckets arrive. So no read has both.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_rules::window::WindowSpan;

use super::{Peer, State, WindowStore};
use crate::marks::Mark;
use crate::series::{Part, Series};
use crate::shard::Shard;
use crate::{Batch, NodeId};

/// The buckets that a new generation of counts takes from the old one. It counts the others anew.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Frozen {
    /// None, because the records reach back to the first event.
    Nothing,
    /// Those that begin no later than this time, in milliseconds since the epoch.
    Until(i64),
    /// All, as in a planned inheritance.
    All,
}

impl Frozen {
    /// Returns whether a bucket of a window is frozen.
    #[must_use]
    pub fn has_bucket(self, span: WindowSpan, bucket: i64) -> bool {
        self >= Self::Until(bucket.saturating_mul(span.bucket_ms()))
    }

    /// Returns whether the bucket of an event is frozen.
    #[must_use]
    pub fn has_event(self, span: WindowSpan, at: TimestampMs) -> bool {
        self.has_bucket(span, span.bucket_of(at))
    }
}

/// The record of an origin whose part a member has adopted.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Adopted {
    /// The sequence number of the adoption, if this node is the heir.
    sequence: Option<u64>,
    is_rebuilt: bool,
}

impl State {
    /// Returns the own adoptions after a sequence number, and for each whether its counts are rebuilt.
    pub(super) fn adoptions_after(&self, sequence: u64) -> Vec<(NodeId, bool)> {
        let adoptions = self.progress.adopted.iter();
        let later = adoptions.filter(|(_, adopted)| adopted.sequence > Some(sequence));
        later.map(|(origin, adopted)| (*origin, adopted.is_rebuilt)).collect()
    }

    /// Returns the parts that the buckets of a batch replace.
    pub(super) fn parts_replaced_by(&self, batch: &Batch) -> Vec<Part> {
        let origins = batch.adopted.iter().map(|(origin, _)| origin);
        let pending = origins.filter(|origin| !self.progress.adopted.contains_key(origin));
        pending.filter_map(|origin| Some(self.progress.peers.get(origin)?.part)).collect()
    }
}

impl WindowStore {
    /// Moves the frozen buckets of some origins into the own part, and drops their other buckets.
    ///
    /// `coverage` and `note` describe the result. Batches wait for the end, but decisions wait only for
    /// one shard at a time. A snapshot from the middle needs the same call again.
    pub fn adopt(&self, origins: &[(NodeId, Frozen)], coverage: Vec<u8>, note: Vec<u8>) {
        self.state.lock().is_adopting = true;
        self.set_coverage(coverage);

        for &(origin, frozen) in origins {
            let Some(peer) = self.state.lock().progress.peers.get(&origin).cloned() else {
                continue;
            };
            for shard in &self.shards {
                move_part(&mut self.state.lock(), &mut shard.lock(), &peer, frozen);
            }
        }

        let state = &mut *self.state.lock();
        for &(origin, frozen) in origins {
            let sequence = Some(state.next_sequence());
            self.note_adoption(
                state,
                origin,
                Adopted { sequence, is_rebuilt: frozen != Frozen::All },
            );
        }

        // Receivers drop the coverage during a rebuild, so they need it again even if it is the same.
        let sequence = state.next_sequence();
        state.progress.coverage.iter_mut().for_each(|(changed, _)| *changed = sequence);
        state.progress.note = note;
        state.is_adopting = false;
    }

    /// Returns whether this node has adopted the part of an origin.
    #[must_use]
    pub fn is_heir_of(&self, origin: NodeId) -> bool {
        let state = self.state.lock();
        state.progress.adopted.get(&origin).is_some_and(|adopted| adopted.sequence.is_some())
    }

    /// Returns whether this store has the part of an origin within that of its heir.
    #[must_use]
    pub fn is_adopted(&self, origin: NodeId) -> bool {
        self.state.lock().progress.adopted.contains_key(&origin)
    }

    /// Drops what is left of the parts that the last page of an heir has replaced.
    pub(super) fn finish_adoptions(&self, state: &mut State, batch: &Batch) {
        for part in state.parts_replaced_by(batch) {
            for shard in &self.shards {
                let shard = &mut *shard.lock();
                for name in names_with(shard, part) {
                    shard.change(name, None, |series| drop(series.take_slots(part)));
                }
            }
        }

        for &(origin, is_rebuilt) in &batch.adopted {
            if !state.progress.adopted.contains_key(&origin) {
                self.note_adoption(state, origin, Adopted { sequence: None, is_rebuilt });
            }
        }
    }

    /// The origin keeps its entry, because the tickets of its last decisions name its part.
    fn note_adoption(&self, state: &mut State, origin: NodeId, adopted: Adopted) {
        state.progress.adopted.insert(origin, adopted);
        if let Some(peer) = state.progress.peers.get_mut(&origin) {
            self.replace_coverage(peer, None);
        }

        // A request whose record is lost no longer counts, so its retry must. The heir announces the others.
        if adopted.is_rebuilt {
            state.requests.forget_origin(origin);
        }
    }
}

fn names_with(shard: &Shard, part: Part) -> Vec<u128> {
    let with_part = shard.iter().filter(|(_, series)| !series.part(part).is_empty());
    with_part.map(|(name, _)| name).collect()
}

fn move_part(state: &mut State, shard: &mut Shard, peer: &Peer, frozen: Frozen) {
    for name in names_with(shard, peer.part) {
        shard.change(name, None, |series| move_slots(state, name, series, peer, frozen));
    }

    // Any series that this node has evicted may have had buckets of the part.
    if frozen != Frozen::Nothing {
        for mark in shard.evicted.early_marks().iter().chain(shard.lost.iter()) {
            let sequence = state.next_sequence();
            state.progress.evicted.raise(Mark { sequence, ..mark });
        }
    }
}

fn move_slots(state: &mut State, name: u128, series: &mut Series, peer: &Peer, frozen: Frozen) {
    let mut slots = series.take_slots(peer.part);

    // The copy of a flow that batches have left out is incomplete, so the heir counts that flow anew.
    let is_whole = !peer.cursor.lacks(series.scope);
    slots.retain(|slot| is_whole && frozen.has_bucket(series.span, slot.place));
    if slots.is_empty() {
        return;
    }

    state.advance(name, series);
    for slot in slots {
        series.merge_own(slot.place, &slot.cell.to_bucket(series.measure));
    }
}
