//! Building batches of the own parts, and applying those of other origins.
//!
//! A receiver whose cursor the origin cannot continue gets a *transfer*: all parts from the start. It
//! reads its old copies until the transfer replaces them, and drops the remaining ones at the end.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use verdict_config::TimestampMs;

use super::replicas::{away_member, temporary_origin};
use super::{Peer, Progress, State, WindowStore};
use crate::batch::{Delta, ITEMS_MAX, KIND_BYTES, REQUEST_BYTES, WITHHELD_MAX};
use crate::marks::{Mark, NEVER};
use crate::series::{Kind, OWN, Part, Series, Slot, Stamp};
use crate::{Applied, Batch, BatchError, Cursor, NodeId, Origin, Request, Scope};

/// Maximum scopes for which a store remembers an origin's newest event.
const SCOPES_MAX: usize = 65_536;

/// One own change that a batch may carry.
enum Item {
    Series(u128),
    Request(Request, Scope),
}

/// A batch that is being built.
struct Page<'a> {
    batch: Batch,
    allows: &'a dyn Fn(Scope) -> bool,
    bytes: usize,
}

impl Page<'_> {
    /// Returns whether the receiver gets a scope, and notes one that it does not get.
    fn admits(&mut self, scope: Scope) -> bool {
        let withheld = &mut self.batch.to.withheld;
        let Err(index) = withheld.binary_search(&scope) else { return false };
        let is_allowed = (self.allows)(scope);
        if !is_allowed && withheld.len() < WITHHELD_MAX {
            withheld.insert(index, scope);
        }
        is_allowed
    }

    /// Adds the buckets of the own part whose version is beyond what the receiver has completely.
    fn push_series(&mut self, name: u128, series: &Series) {
        let kinds = &mut self.batch.kinds;
        let kind = kinds.iter().position(|kind| *kind == series.kind()).unwrap_or_else(|| {
            self.bytes += KIND_BYTES;
            kinds.push(series.kind());
            kinds.len() - 1
        });
        let (newest, complete) =
            (series.span.bucket_of(TimestampMs(series.last_ms)), self.batch.to.complete);
        let changed = series.part(OWN).iter().filter(|slot| slot.stamp.version() > complete);
        let delta = Delta {
            name,
            // A batch has at most `ITEMS_MAX` kinds.
            kind: u16::try_from(kind).unwrap_or(u16::MAX),
            last_ms: series.last_ms,
            missing_until_ms: Some(series.missing_until_ms).filter(|until| *until != NEVER),
            cells: changed.map(|slot| (newest.abs_diff(slot.place), slot.cell.clone())).collect(),
            settled: series.settled(OWN).cloned().map(Box::new),
        };
        self.bytes += delta.size();
        self.batch.deltas.push(delta);
    }
}

impl Progress {
    /// Returns whether the changes after a cursor bring its receiver to the present state.
    fn continues(&self, cursor: &Cursor, allows: &dyn Fn(Scope) -> bool) -> bool {
        let mut epochs = self.ancestors.iter().copied().chain([(self.epoch, self.sequence)]);
        cursor.is_valid()
            && epochs.any(|(epoch, through)| epoch == cursor.epoch && cursor.paged <= through)
            && !cursor.withheld.iter().any(|scope| allows(*scope))
    }

    /// Removes the state of an origin for a change, or creates it with the lowest free part.
    pub(super) fn take_peer(&mut self, origin: NodeId) -> Result<Peer, BatchError> {
        let peer = self.peers.remove(&origin).or_else(|| {
            let mut used: Vec<Part> = self.peers.values().map(|peer| peer.part).collect();
            used.sort_unstable();
            let part = (OWN + 1..=Part::MAX).find(|part| used.binary_search(part).is_err())?;
            Some(Peer { part, ..Peer::default() })
        });
        peer.ok_or(BatchError::Invalid("this node has 65,535 other origins"))
    }
}

impl State {
    /// Returns the own changes after a sequence number, ascending.
    fn items_after(&self, sequence: u64) -> impl Iterator<Item = (u64, Item)> {
        let series = self.changed.iter().flat_map(move |changed| changed.after(sequence));
        let mut series = series.peekable();
        let mut requests = self.requests.own_after(sequence).peekable();
        std::iter::from_fn(move || {
            let next_request = requests.peek().map_or(u64::MAX, |(_, one)| one.sequence);
            match series.next_if(|(sequence, _)| *sequence < next_request) {
                Some((sequence, name)) => Some((sequence, Item::Series(name))),
                None => {
                    let (request, one) = requests.next()?;
                    Some((one.sequence, Item::Request(request, one.scope)))
                }
            }
        })
    }
}

impl WindowStore {
    /// Builds the next batch for a receiver at `from`, with the scopes that `allows` accepts. `allows`
    /// must not call the store.
    ///
    /// The batch ends with the series that reaches `bytes_max`, and a series has at most 64 KiB. The
    /// last page may also carry the coverage. A transfer begins if the cursor is of an unknown epoch,
    /// or if a scope that was withheld from it is now allowed.
    #[must_use]
    pub fn batch(&self, from: &Cursor, allows: &dyn Fn(Scope) -> bool, bytes_max: usize) -> Batch {
        let state = &mut *self.state.lock();
        self.share(state);
        let mut batch = self.next_page(state, from, allows, bytes_max);

        // A heartbeat leaves the offset as it is, but the last page of a backlog may be empty too.
        if batch.is_end && (!batch.is_empty() || from.is_in_backlog()) {
            batch.offset = state.offset;
        }
        batch
    }

    fn next_page(
        &self,
        state: &State,
        from: &Cursor,
        allows: &dyn Fn(Scope) -> bool,
        bytes_max: usize,
    ) -> Batch {
        let progress = &state.progress;
        let begins_transfer = !progress.continues(from, allows);
        let mut start = if begins_transfer { Cursor::default() } else { from.clone() };
        if start.epoch != progress.epoch {
            // A crash can move a series back behind the last page, by losing its last change.
            start.paged = start.complete;
        }
        let (complete, paged) = (start.complete, start.paged);
        let batch = Batch {
            from: from.clone(),
            to: Cursor { epoch: progress.epoch, ..start },
            begins_transfer,
            lost: progress.evicted.after(complete),
            adopted: state.adoptions_after(complete),
            ..Batch::empty()
        };
        if state.is_adopting {
            return batch;
        }

        let mut page = Page { batch, allows, bytes: 0 };
        for (covered, (sequence, item)) in state.items_after(paged).enumerate() {
            if covered == ITEMS_MAX || page.bytes >= bytes_max.max(1) {
                return page.batch;
            }
            self.push_item(&mut page, &item);
            page.batch.to.paged = sequence;
        }
        let mut batch = page.batch;
        batch.is_end = true;
        (batch.to.complete, batch.to.paged) = (progress.sequence, progress.sequence);
        let coverage = progress.coverage.as_ref().filter(|(sequence, _)| *sequence > complete);
        batch.coverage = coverage.map(|(_, coverage)| Arc::clone(coverage));
        batch
    }

    fn push_item(&self, page: &mut Page<'_>, item: &Item) {
        match *item {
            Item::Series(name) => {
                if let Some(series) = self.shard(name).get(name)
                    && page.admits(series.scope)
                {
                    page.push_series(name, &series);
                }
            }
            Item::Request(request, scope) => {
                if page.admits(scope) {
                    page.bytes += REQUEST_BYTES;
                    page.batch.requests.push(request);
                }
            }
        }
    }

    /// Returns this store's position in the changes of an origin.
    #[must_use]
    pub fn cursor(&self, origin: NodeId) -> Cursor {
        let state = self.state.lock();
        state.progress.peers.get(&origin).map(|peer| peer.cursor.clone()).unwrap_or_default()
    }

    /// Applies a batch of another node. `now` is the wall time, by which a full store finds ended
    /// windows.
    ///
    /// # Errors
    /// The batch does not begin at [`Self::cursor`], or is invalid.
    pub fn apply(
        &self,
        origin: NodeId,
        batch: &Batch,
        now: TimestampMs,
    ) -> Result<Applied, BatchError> {
        batch.validate()?;
        let state = &mut *self.state.lock();
        let is_next = match state.progress.peers.get(&origin) {
            Some(peer) => batch.from == peer.cursor,
            None => batch.from == Cursor::default() && batch.begins_transfer,
        };
        if !is_next || state.progress.adopted.contains_key(&origin) {
            return Err(BatchError::OutOfOrder);
        }
        let mut peer = state.progress.take_peer(origin)?;
        self.remove_origin(state, temporary_origin(origin));
        if let Some(offset) = batch.offset {
            peer.set_sent(offset);
        }
        if batch.begins_transfer {
            peer.transfers += 1;
            peer.is_rebuilding = true;
            self.replace_coverage(&mut peer, None);
        }
        self.mark_lost(batch);
        self.apply_deltas(state, &mut peer, batch, now);
        for request in &batch.requests {
            state.requests.add_other(*request, origin, &self.options);
        }
        if batch.is_end && std::mem::take(&mut peer.is_rebuilding) && peer.transfers > 1 {
            self.remove_stale(Stamp::new(peer.part, peer.transfers));
        }
        if batch.coverage.is_some() {
            self.replace_coverage(&mut peer, batch.coverage.clone());
        }
        peer.cursor.clone_from(&batch.to);
        let is_rebuilding = peer.is_rebuilding;
        state.progress.peers.insert(origin, peer);
        if batch.is_end {
            self.finish_adoptions(state, batch);
        }
        self.received.fetch_add(u64::from(!batch.is_empty()), Ordering::Relaxed);
        let (series, doubles) = (batch.deltas.len(), state.requests.doubles.len());
        Ok(Applied { is_end: batch.is_end, is_rebuilding, series, doubles })
    }

    fn apply_deltas(&self, state: &mut State, peer: &mut Peer, batch: &Batch, now: TimestampMs) {
        // The old coverage does not show a rebuild, and only the last page has the new one.
        let begins_rebuild = batch.adopted.iter().any(|(origin, is_rebuilt)| {
            *is_rebuilt && !state.progress.adopted.contains_key(origin)
        });
        if begins_rebuild && !batch.is_end {
            self.replace_coverage(peer, None);
        }

        let replaced = state.parts_replaced_by(batch);
        for delta in &batch.deltas {
            let Some(&kind) = batch.kinds.get(usize::from(delta.kind)) else { continue };
            self.change_series(state, delta.name, kind, now, |_, series| {
                replaced.iter().for_each(|part| drop(series.take_slots(*part)));
                Self::put_delta(series, peer, delta, kind);
            });
        }
    }

    fn put_delta(series: &mut Series, peer: &mut Peer, delta: &Delta, kind: Kind) {
        if (series.span, series.measure) != (kind.span, kind.measure) {
            series.missing_until_ms = series.missing_until_ms.max(delta.last_ms);
            return;
        }
        let stamp = Stamp::new(peer.part, peer.transfers);
        if series.has_stale(stamp) {
            series.remove_part(peer.part);
        }
        series.last_ms = series.last_ms.max(delta.last_ms);
        series.missing_until_ms =
            series.missing_until_ms.max(delta.missing_until_ms.unwrap_or(NEVER));
        for (place, cell) in delta.placed(kind) {
            series.put(Slot { place, stamp, cell: cell.clone() });
        }
        if let Some(settled) = &delta.settled {
            series.settled_mut(peer.part).clone_from(settled);
        }
        if let Some((place, _)) = delta.placed(kind).next_back()
            && (peer.newest_ms.len() < SCOPES_MAX || peer.newest_ms.contains_key(&kind.scope))
        {
            let end_ms = place.saturating_add(1).saturating_mul(kind.span.bucket_ms());
            let newest_ms = peer.newest_ms.entry(kind.scope).or_insert(NEVER);
            *newest_ms = end_ms.min(delta.last_ms).max(*newest_ms);
        }
    }

    fn mark_lost(&self, batch: &Batch) {
        if batch.lost.len() == 0 {
            return;
        }
        for shard in &self.shards {
            let mut shard = shard.lock();
            batch.lost.iter().for_each(|mark| shard.lost.raise(Mark { sequence: 0, ..mark }));
        }
    }

    fn remove_stale(&self, current: Stamp) {
        self.shards.iter().for_each(|shard| shard.lock().remove_stale(current));
    }

    pub(super) fn replace_coverage(&self, peer: &mut Peer, coverage: Option<Arc<[u8]>>) {
        if peer.coverage != coverage {
            peer.coverage = coverage;
            self.coverage_version.fetch_add(1, Ordering::Release);
        }
    }

    /// Returns the other origins that have a part of their own in the store, ascending.
    #[must_use]
    pub fn origins(&self) -> Vec<NodeId> {
        let state = self.state.lock();
        let origins = state.progress.peers.keys().copied();
        let members = origins.filter(|origin| away_member(*origin).is_none());
        members.filter(|origin| !state.progress.adopted.contains_key(origin)).collect()
    }

    /// Returns the time of the newest event of a scope that has arrived from an origin. It may be up
    /// to one bucket later than the event, never earlier.
    #[must_use]
    pub fn newest_event(&self, origin: NodeId, scope: Scope) -> Option<TimestampMs> {
        let state = self.state.lock();
        state.progress.peers.get(&origin)?.newest_ms.get(&scope).copied().map(TimestampMs)
    }

    /// Removes the parts and the cursor of an origin. Call it only when the origin's last event has
    /// left every window, because readings stay complete.
    pub fn forget(&self, origin: NodeId) {
        self.remove_origin(&mut self.state.lock(), origin);
    }

    fn remove_origin(&self, state: &mut State, origin: NodeId) {
        if let Some(peer) = state.progress.peers.remove(&origin) {
            // Transfers count from 1, so every slot of the part is stale.
            self.remove_stale(Stamp::new(peer.part, 0));
            self.coverage_version.fetch_add(1, Ordering::Release);
        }
    }

    /// Returns the coverage of an origin; `None` if it has set none, or during a transfer.
    #[must_use]
    pub fn coverage_of(&self, origin: Origin) -> Option<Arc<[u8]>> {
        let progress = &self.state.lock().progress;
        match origin {
            Origin::Own => progress.coverage.as_ref().map(|(_, coverage)| Arc::clone(coverage)),
            Origin::Member(node) => progress.peers.get(&node)?.coverage.clone(),
        }
    }

    /// Returns a number that rises whenever the coverage of any origin changes. It takes no lock.
    #[must_use]
    pub fn coverage_version(&self) -> u64 {
        self.coverage_version.load(Ordering::Acquire)
    }
}
