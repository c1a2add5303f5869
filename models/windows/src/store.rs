//! The series of one node, with its own events and those of the other origins.
//!
//! A read locks one of 64 shards. Every change first takes one lock for the whole store, so that
//! batches and snapshots see whole changes in one order. The journal writes one record at a time
//! anyway, and a page of a batch is small.

mod adoption;
mod ending;
mod erasure;
mod exchange;
mod offsets;
mod own;
mod replicas;
mod restore;
mod retries;
mod room;
mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use verdict_config::{TimestampMs, Value};
use verdict_rules::window::{WindowReading, WindowSeries};

pub use adoption::Frozen;
pub use erasure::UnitTag;
pub use replicas::ReplicaScan;
pub use restore::{RESTORED_ORIGINS, RestoredParts};
pub use room::Usage;
pub use snapshot::{OwnSeries, Snapshot, SnapshotError};

use crate::changed::Changed;
use crate::marks::Marks;
use crate::recent::RecentEvents;
use crate::requests::Requests;
use crate::series::{OWN, Part, Series, View};
use crate::shard::{SHARDS, Shard, shard_of};
use crate::{Cursor, NodeId, Origin, Query, Scope, Settled, StoreOptions};

/// A lookup of the settled tickets in an origin's part of one series.
pub type SettledOf<'a> = &'a dyn Fn(Origin) -> Option<&'a Settled>;

/// The state that a store has of another origin.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Peer {
    /// The number of its slots in all series.
    part: Part,
    cursor: Cursor,
    /// Number of transfers of all its parts that have begun.
    transfers: u64,
    is_rebuilding: bool,
    /// The end of its newest bucket by scope, in milliseconds since the epoch. Reserved scopes
    /// hold offsets in its journals.
    newest_ms: BTreeMap<Scope, i64>,
    coverage: Option<Arc<[u8]>>,
}

/// The state beside series and requests that a snapshot holds.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Progress {
    epoch: u64,
    /// The sequence number of the last own change.
    sequence: u64,
    /// Earlier epochs, each with the sequence number through which this one continues it.
    ancestors: Vec<(u64, u64)>,
    /// Own parts that were evicted.
    evicted: Marks,
    peers: BTreeMap<NodeId, Peer>,
    /// The own coverage, with the sequence number of its last change.
    coverage: Option<(u64, Arc<[u8]>)>,
    note: Vec<u8>,
    /// The removed origins that have an heir. A snapshot has them after its shards.
    #[serde(skip)]
    adopted: BTreeMap<NodeId, adoption::Adopted>,
}

#[derive(Debug, Default)]
struct State {
    progress: Progress,
    requests: Requests,
    /// The series by the sequence number of their own part; `None` while the store is not shared.
    changed: Option<Changed>,
    /// The newest event in Valkey by scope. It ends the series that a flow has left here.
    newest_in_valkey: BTreeMap<Scope, i64>,
    recent: RecentEvents,
    /// The offset in the journal before which the own parts have all events, and after which none.
    offset: Option<u64>,
    /// Whether a part is moving into the own one, so that batches must wait.
    is_adopting: bool,
    /// The state at the instant of the snapshot in progress.
    saved: Option<(Progress, Requests)>,
}

impl State {
    const fn next_sequence(&mut self) -> u64 {
        self.progress.sequence += 1;
        self.progress.sequence
    }

    /// Gives the own part of a series the next sequence number.
    #[inline]
    fn advance(&mut self, name: u128, series: &mut Series) {
        let sequence = self.next_sequence();
        if let Some(changed) = &mut self.changed
            && series.scope != Scope::LOCAL
        {
            changed.remove(series.sequence);
            changed.push(sequence, name);
        }
        series.sequence = sequence;
    }
}

/// The velocity windows of one node: a bounded set of series, each with one part for each origin.
///
/// A full store evicts the longest inactive series. A reading that may lack evicted events, of this
/// node or of their origin, has `complete: false`.
#[derive(Debug)]
pub struct WindowStore {
    options: StoreOptions,
    shard_max: usize,
    /// Locked before any shard.
    state: Mutex<State>,
    shards: Vec<Mutex<Shard>>,
    /// Held while a snapshot copies the shards.
    snapshot_turn: Mutex<()>,
    evicted: AtomicU64,
    received: AtomicU64,
    coverage_version: AtomicU64,
    /// The offset after the newest frame of the journal.
    frame_end: AtomicU64,
}

impl WindowStore {
    /// Creates an empty store that is not shared. `epoch` must differ from that of every earlier
    /// store of this node: use a random number.
    #[must_use]
    pub fn new(options: StoreOptions, epoch: u64) -> Self {
        let progress = Progress { epoch: epoch.max(1), ..Progress::default() };
        Self {
            options,
            shard_max: (options.series_max / SHARDS).max(1),
            state: Mutex::new(State { progress, ..State::default() }),
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            snapshot_turn: Mutex::new(()),
            evicted: AtomicU64::new(0),
            received: AtomicU64::new(0),
            coverage_version: AtomicU64::new(0),
            frame_end: AtomicU64::new(0),
        }
    }

    fn shard(&self, series: u128) -> MutexGuard<'_, Shard> {
        self.shards[shard_of(series)].lock()
    }

    /// Returns the value of a window over the events of all origins.
    #[must_use]
    pub fn read(&self, query: Query) -> WindowReading {
        let shard = self.shard(query.series);
        shard.view(query, shard.get(query.series).as_deref()).read(query, &[])
    }

    /// Returns the same for a decision, which may arrive after later ones of its key. The window of
    /// a live request then ends with the newest bucket, and that of an old request is incomplete.
    #[must_use]
    pub fn read_live(&self, query: Query, now: impl FnOnce() -> TimestampMs) -> WindowReading {
        let shard = self.shard(query.series);
        let series = shard.get(query.series);
        let series = series.as_deref();
        let view = shard.view(query, series);

        if series.is_some_and(|series| series.last_ms > query.as_of.0) {
            return view.read_live(query, &[], now);
        }
        view.read(query, &[])
    }

    /// Returns the buckets of a series over all origins.
    #[must_use]
    pub fn merged(&self, name: u128) -> Option<WindowSeries> {
        let shard = self.shard(name);
        let series = shard.get(name)?;
        let mut merged = WindowSeries::new(series.span, series.measure);
        for slot in series.slots() {
            merged.add_bucket(slot.place, slot.cell.to_bucket(series.measure));
        }
        Some(merged)
    }

    /// Brings some series into the processor's cache. Reads wait for the memory one by one, and these
    /// loads overlap, because no lock is between them.
    pub fn prefetch(&mut self, names: &[u128]) {
        let shards: SmallVec<[&Shard; SHARDS]> =
            self.shards.iter_mut().map(|it| &*it.get_mut()).collect();
        let found = names.iter().filter_map(|name| shards[shard_of(*name)].get(*name));
        let found: SmallVec<[_; 16]> = found.collect();
        let all: SmallVec<[_; 16]> = found.iter().map(|series| series.slots()).collect();
        let mut sum = 0;
        for slots in &all {
            sum ^= slots.iter().step_by(2).fold(0, |sum, slot| sum ^ slot.stamp.version());
        }
        for slots in &all {
            sum ^= slots.iter().fold(0, |sum, slot| sum ^ slot.cell.count());
        }
        std::hint::black_box(sum);
    }

    /// Reads like [`Self::read_live`] with further events, which the store does not keep. `more` chooses
    /// them by the settled tickets, and no change happens in between. It must not call the store.
    pub fn read_with(
        &self,
        query: Query,
        now: impl FnOnce() -> TimestampMs,
        more: impl FnOnce(SettledOf<'_>) -> Vec<(TimestampMs, Option<Value>)>,
    ) -> WindowReading {
        let state = self.state.lock();
        let shard = self.shard(query.series);
        let series = shard.get(query.series);
        let series = series.as_deref();
        let settled = |origin| match origin {
            Origin::Own => series?.settled(OWN),
            Origin::Member(node) => series?.settled(state.progress.peers.get(&node)?.part),
        };
        shard.view(query, series).read_live(query, &more(&settled), now)
    }

    /// Returns the value of a window for each origin that has a part, the own one first.
    #[must_use]
    pub fn read_by_origin(&self, query: Query) -> Vec<(Origin, WindowReading)> {
        let state = self.state.lock();
        let shard = self.shard(query.series);
        let Some(series) = shard.get(query.series) else { return Vec::new() };
        let whole = shard.view(query, Some(&series));
        let others = state.progress.peers.iter();
        let others = others.map(|(node, peer)| {
            (Origin::Member(replicas::away_member(*node).unwrap_or(*node)), peer.part)
        });
        std::iter::once((Origin::Own, OWN))
            .chain(others)
            .map(|(origin, part)| (origin, View { slots: series.part(part), ..whole }))
            .filter(|(_, view)| !view.slots.is_empty())
            .map(|(origin, view)| (origin, view.read(query, &[])))
            .collect()
    }

    /// Returns the sequence number of the last own change. A receiver whose cursor has it lacks
    /// nothing.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.state.lock().progress.sequence
    }

    /// Returns the number of series.
    #[must_use]
    pub fn series_count(&self) -> u64 {
        self.shards.iter().map(|shard| shard.lock().len() as u64).sum()
    }

    /// Returns how many series this process has evicted before their window ended.
    #[must_use]
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    /// Returns how many batches with content this process has applied.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Sets whether other nodes read this store. Only a shared store orders its series by their last
    /// change, remembers own requests, and keeps recent events apart. The first batch shares it too.
    pub fn set_shared(&self, is_shared: bool) {
        let mut state = self.state.lock();
        if is_shared {
            self.share(&mut state);
        } else {
            (state.changed, state.recent) = (None, RecentEvents::default());
        }
    }

    fn share(&self, state: &mut State) {
        if state.changed.is_some() {
            return;
        }
        let mut changed = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            let own = shard.iter().filter(|(_, one)| one.sequence > 0 && one.scope != Scope::LOCAL);
            changed.extend(own.map(|(name, series)| (series.sequence, name)));
        }
        changed.sort_unstable();
        let ordered = state.changed.insert(Changed::default());
        changed.into_iter().for_each(|(sequence, name)| ordered.push(sequence, name));
    }

    /// Removes everything and begins a new epoch, because the names of all series have changed.
    pub fn clear(&self, epoch: u64) {
        let mut state = self.state.lock();
        *state = State {
            progress: Progress { epoch: epoch.max(1), ..Progress::default() },
            changed: state.changed.is_some().then(Changed::default),
            saved: state.saved.take(),
            offset: state.offset,
            ..State::default()
        };
        self.shards.iter().for_each(|shard| shard.lock().clear());
        self.coverage_version.fetch_add(1, Ordering::Release);
    }
}
