//! Passing the parts of a removed origin to a node that joined later.
//!
//! Without it, a cluster whose nodes are replaced one by one would lose all counts. The parts of a
//! removed origin no longer change, so pages follow the order of names and need no sequence numbers.
//! The origin's request ids come last: a count may include a request whose record is lost.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use super::exchange::Page;
use super::offsets::{OFFSETS_HASH, SentOffsets};
use super::{Peer, WindowStore};
use crate::batch::{CHANGES_MAX, Delta, REQUEST_BYTES, WITHHELD_MAX};
use crate::series::{Kind, Part, Stamp};
use crate::shard::{SHARDS, Shard};
use crate::{Batch, BatchError, Cursor, NodeId, Scope};

/// The epoch of a sequence number that compares with no other.
const UNKNOWN_EPOCH: u64 = u64::MAX;
/// The key in [`Peer::newest_ms`] of the epoch of an origin that has sent this store no batch.
const RELAYED_EPOCH: Scope = Scope::reserved(3);
/// The key in [`Peer::newest_ms`] of the value of [`WindowStore::unfinished_relay`].
const UNFINISHED_RELAY: Scope = Scope::reserved(4);

impl Peer {
    /// Returns the epoch of the cursor's sequence numbers, also if relays have brought them.
    fn known_epoch(&self) -> Option<u64> {
        if self.cursor.epoch == 0 { self.offset(RELAYED_EPOCH) } else { Some(self.cursor.epoch) }
    }

    /// Replaces that epoch. The cursor has one only after a batch of the origin itself.
    fn set_known_epoch(&mut self, epoch: u64) {
        if self.cursor.epoch == 0 {
            self.newest_ms.insert(RELAYED_EPOCH, epoch.cast_signed());
        } else {
            self.cursor.epoch = epoch;
        }
    }

    /// Keeps the sequence number of a relay that has added counts, until one that is as new ends.
    fn follow_relay(&mut self, sequence: u64, has_added: bool, is_last: bool) {
        if self.offset(UNFINISHED_RELAY) > Some(sequence) {
            return;
        }

        if is_last {
            self.newest_ms.remove(&UNFINISHED_RELAY);
        } else if has_added {
            self.newest_ms.insert(UNFINISHED_RELAY, sequence.cast_signed());
        }
    }
}

/// A position in the parts of a removed origin. The default is the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayCursor {
    /// The request ids follow the last shard.
    shard: u8,
    /// The lowest name, or position of a request, that the next page may have.
    name: u128,
}

/// One page of the parts that a node holds of a removed origin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay {
    /// The start of the next page; `None` after the last.
    pub next: Option<RelayCursor>,
    batch: Batch,
}

impl Relay {
    /// Returns the scopes that this page leaves out, because the sender never got them or may not
    /// pass them on. The receiver has a scope completely only if no page names it.
    #[must_use]
    pub fn withheld(&self) -> &[Scope] {
        &self.batch.to.withheld
    }

    /// Returns an estimate of the size in bytes in bincode's standard encoding.
    #[must_use]
    pub fn size(&self) -> usize {
        20 + self.batch.size()
    }
}

impl Page<'_> {
    /// Adds a shard's series of one part from a name on. Returns the first name that does not fit.
    fn push_parts(
        &mut self,
        shard: &Shard,
        part: Part,
        from: u128,
        bytes_max: usize,
    ) -> Option<u128> {
        // Any series that this node has evicted may have had a part of the origin.
        for mark in shard.evicted.marks().iter().chain(shard.lost.iter()) {
            self.batch.lost.raise(mark);
        }

        let mut parts: Vec<_> = shard
            .iter()
            .filter(|(name, series)| *name >= from && !series.part(part).is_empty())
            .collect();
        parts.sort_unstable_by_key(|(name, _)| *name);

        for (name, series) in parts {
            if self.batch.deltas.len() == CHANGES_MAX || self.bytes >= bytes_max.max(1) {
                return Some(name);
            }
            if self.admits(series.scope) {
                self.push_series(name, &series, part);
            }
        }
        None
    }
}

impl WindowStore {
    /// Builds a page of this store's copy of another origin's parts, with the scopes that `allows`
    /// accepts. A page covers at most one of 64 shards, and ends as a batch does at `bytes_max`.
    ///
    /// Returns `None` if the store has nothing of the origin, or is in the middle of its transfer. The
    /// caller must know that the origin is removed, and that this copy had all its events.
    #[must_use]
    pub fn relay(
        &self,
        origin: NodeId,
        from: RelayCursor,
        allows: &dyn Fn(Scope) -> bool,
        bytes_max: usize,
    ) -> Option<Relay> {
        let state = self.state.lock();
        let peer = state.progress.peers.get(&origin).filter(|peer| !peer.is_rebuilding)?;

        // The sequence number shows which of two members has the newer coverage.
        let withheld = peer.cursor.withheld.clone();
        let epoch = peer.known_epoch().unwrap_or(UNKNOWN_EPOCH);
        let to = Cursor { epoch, complete: 0, paged: peer.cursor.complete, withheld };
        let mut page = Page { batch: Batch { to, ..Batch::empty() }, allows, bytes: 0 };

        let has_requests = allows(Scope::REQUESTS);
        let next = if let Some(shard) = self.shards.get(usize::from(from.shard)) {
            let next_shard = RelayCursor { shard: from.shard + 1, name: 0 };
            let is_last = usize::from(next_shard.shard) == SHARDS && !has_requests;

            match page.push_parts(&shard.lock(), peer.part, from.name, bytes_max) {
                Some(name) => Some(RelayCursor { name, ..from }),
                None => (!is_last).then_some(next_shard),
            }
        } else if has_requests {
            let requests_max = (bytes_max / REQUEST_BYTES).clamp(1, CHANGES_MAX);
            let (requests, next) = state.requests.page_of(origin, from.name as u64, requests_max);

            page.batch.requests = requests;
            next.map(|position| RelayCursor { name: position.into(), ..from })
        } else {
            None
        };

        peer.sent().add_to(&mut page.batch);
        page.batch.coverage = peer.coverage.clone().filter(|_| next.is_none());
        Some(Relay { next, batch: page.batch })
    }

    /// Applies a page of a removed origin's parts. Of two copies of a bucket the larger one stays, so a
    /// page may repeat, or come from a member that is behind. A store that lacked the origin relays it
    /// only after the last page.
    ///
    /// # Errors
    /// [`BatchError::Invalid`].
    pub fn apply_relay(
        &self,
        origin: NodeId,
        Relay { batch, next }: &Relay,
        now: TimestampMs,
    ) -> Result<(), BatchError> {
        batch.validate()?;
        let state = &mut *self.state.lock();
        let was_whole = state.progress.peers.get(&origin).is_some_and(|peer| !peer.is_rebuilding);
        let mut peer = state.progress.take_peer(origin)?;

        let sent = SentOffsets::of(batch);
        let is_ahead =
            (sent.all_before, batch.to.paged) > (peer.sent().all_before, peer.cursor.complete);
        let has_all_scopes = !was_whole
            || batch.to.withheld.iter().all(|scope| peer.cursor.withheld.contains(scope));
        let is_whole = next.is_none() && has_all_scopes;

        // A crashed origin reuses sequence numbers, so those of two epochs show no order.
        let is_other_epoch = peer
            .known_epoch()
            .is_some_and(|epoch| epoch != batch.to.epoch || epoch == UNKNOWN_EPOCH);
        let has_rival_coverage = sent != SentOffsets::UNKNOWN
            && sent.all_before == peer.sent().all_before
            && peer.coverage.is_some()
            && batch.coverage.is_some()
            && peer.coverage != batch.coverage;
        let may_exceed_coverage =
            is_other_epoch && (peer.cursor.is_in_backlog() || has_rival_coverage);
        peer.raise_sent(sent, is_whole);

        peer.transfers = peer.transfers.max(1);
        peer.is_rebuilding = next.is_some() && !was_whole;
        self.mark_lost(batch);

        let mut has_added = false;
        for delta in &batch.deltas {
            if let Some(kind) = batch.kinds.get(usize::from(delta.kind)) {
                let larger =
                    self.larger_buckets(Stamp::new(peer.part, peer.transfers), delta, *kind);
                has_added |= !larger.cells.is_empty();
                self.apply_delta(state, &mut peer, &larger, *kind, now);
            }
        }

        for request in batch.requests.iter().filter(|request| request.hash != OFFSETS_HASH) {
            state.requests.add_relayed(*request, origin, &self.options);
        }

        // The counts of another epoch may be newer, whatever their sequence number is.
        let lowest = if is_other_epoch { peer.cursor.complete.saturating_add(1) } else { 0 };
        let sequence = batch.to.paged.max(lowest);

        // The coverage of a relay that withholds scopes is not taken, so its counts are a backlog.
        let has_new_counts = has_added || peer.offset(UNFINISHED_RELAY).is_some();
        let has_other_coverage = batch.coverage.is_some() && batch.coverage != peer.coverage;
        if !has_all_scopes && has_new_counts && has_other_coverage {
            peer.cursor.paged = peer.cursor.paged.max(sequence);
        }
        peer.follow_relay(sequence, has_added, next.is_none());

        // With an older coverage, an heir would backfill the buckets that have just arrived.
        if batch.coverage.is_some() && (peer.coverage.is_none() || (is_whole && is_ahead)) {
            // The pages of a backlog may be newer than this coverage too.
            let paged = if peer.cursor.is_in_backlog() { peer.cursor.paged } else { 0 };
            peer.cursor.complete = batch.to.paged;
            peer.cursor.paged = batch.to.paged.max(paged);
            self.replace_coverage(&mut peer, batch.coverage.clone());
            peer.set_known_epoch(if is_other_epoch { UNKNOWN_EPOCH } else { batch.to.epoch });
        }
        if may_exceed_coverage && !peer.cursor.is_in_backlog() {
            peer.set_known_epoch(UNKNOWN_EPOCH);
            peer.cursor.paged = peer.cursor.complete.saturating_add(1);
        }

        // A relay from this node must not claim the scopes that it never got.
        let withheld = &mut peer.cursor.withheld;
        withheld.extend(batch.to.withheld.iter().filter(|_| !was_whole));
        withheld.sort_unstable();
        withheld.dedup();
        withheld.truncate(WITHHELD_MAX);
        state.progress.peers.insert(origin, peer);
        self.received.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the origin's sequence number in the newest relay that has added counts, but whose last
    /// page is missing. Only that page has the coverage.
    #[must_use]
    pub fn unfinished_relay(&self, origin: NodeId) -> Option<u64> {
        let state = self.state.lock();
        state.progress.peers.get(&origin)?.offset(UNFINISHED_RELAY)
    }

    /// Adds a removed origin without parts, so that relays report that nothing is left to fetch.
    pub fn add_empty_origin(&self, origin: NodeId) {
        let progress = &mut self.state.lock().progress;
        if let Ok(peer) = progress.take_peer(origin) {
            progress.peers.insert(origin, peer);
        }
    }

    /// Returns the buckets of a delta that have more events than this store's copies.
    fn larger_buckets(&self, stamp: Stamp, delta: &Delta, kind: Kind) -> Delta {
        let mut larger = delta.clone();
        let shard = self.shard(delta.name);

        if let Some(series) = shard.get(delta.name).filter(|series| !series.has_stale(stamp)) {
            let newest = kind.span.bucket_of(TimestampMs(delta.last_ms));
            larger.cells.retain(|(age, cell)| {
                let known = series.cell(stamp.part(), newest.saturating_sub_unsigned(*age));
                known.is_none_or(|known| known.count() < cell.count())
            });
        }
        larger
    }
}
