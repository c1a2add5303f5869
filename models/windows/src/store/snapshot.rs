//! Snapshots of a store, from which a node continues after a restart.
//!
//! A restored store has a new epoch, which continues the old one up to the snapshot. After an orderly
//! stop all receivers therefore resume. After a crash, a receiver that is beyond the snapshot gets a
//! transfer: it may hold events that a power loss took from their origin.

use serde::de::DeserializeOwned;
use verdict_config::TimestampMs;
use verdict_rules::window::{SHORT_MS_MAX, WindowMeasure, WindowSeries, WindowSpan};

use super::own::own_part;
use super::{Progress, WindowStore};
use crate::marks::{ALL_WINDOWS, Mark, Marks, NEVER};
use crate::requests::Requests;
use crate::series::Series;
use crate::shard::{SHARDS, encode_into, kept_after_eviction};
use crate::{Scope, StoreOptions};

/// Maximum earlier epochs that a store continues.
const ANCESTORS_MAX: usize = 16;
/// The default bound on series of the programs that stored no marks of evictions.
const EARLIER_SERIES_MAX: usize = 100_000;

/// The name of a series, the time of its newest event in milliseconds, and its own part.
pub type OwnSeries = (u128, i64, WindowSeries);

/// The reason why bytes are no snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SnapshotError(String);

/// The state of a store at one instant.
#[derive(Debug)]
pub struct Snapshot {
    saved: (Progress, Requests),
    shards: Vec<Vec<u8>>,
}

fn decode<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, SnapshotError> {
    let config = bincode::config::standard().with_limit::<{ 1 << 31 }>();
    let (value, consumed) = bincode::serde::decode_from_slice(bytes, config).map_err(|error| {
        SnapshotError(verdict_config::error_messages::plain_library_error(&error))
    })?;
    *bytes = &bytes[consumed..];
    Ok(value)
}

/// The bound on the names under which the form of a single node stores marks of evictions. Such a
/// name is the window's length. No hash has so many leading zeros.
const MARK_NAME_MAX: u128 = SHORT_MS_MAX as u128;

impl Snapshot {
    /// Appends the bytes for [`WindowStore::restore`]. They have no checksum and no version.
    pub fn encode_into(self, bytes: &mut Vec<u8>) {
        encode_into(bytes, &self.saved);
        bytes.reserve(self.shards.iter().map(|shard| shard.len() + 16).sum());
        for shard in self.shards {
            encode_into(bytes, &(shard.len() as u64));
            bytes.extend_from_slice(&shard);
        }

        let adopted = &self.saved.0.adopted;
        if !adopted.is_empty() {
            encode_into(bytes, adopted);
        }
    }

    /// Returns the own parts in the form of a single node without a window key. Marks of evictions
    /// become series without events.
    ///
    /// # Errors
    /// The snapshot cannot be decoded, which is a bug.
    pub fn into_own_series(self) -> Result<Vec<OwnSeries>, SnapshotError> {
        let mut all = Vec::new();
        // A file without any mark would make the next start presume evictions.
        let mut marks = self.saved.0.evicted;
        marks.raise(Mark { window_ms: ALL_WINDOWS, until_ms: NEVER, sequence: 0 });
        for Mark { window_ms, until_ms, .. } in marks.iter() {
            let Some(span) = WindowSpan::new(window_ms.max(1)) else { continue };
            all.push((window_ms.into(), until_ms, WindowSeries::new(span, WindowMeasure::Events)));
        }
        for bytes in self.shards {
            let bytes = &mut bytes.as_slice();
            decode::<(Marks, Marks)>(bytes)?;
            while !bytes.is_empty() {
                let (name, series): (u128, Series) = decode(bytes)?;
                all.push((name, series.last_ms, own_part(&series)));
            }
        }
        Ok(all)
    }
}

impl WindowStore {
    /// Begins a snapshot of the present state, without copying any series. Returns `false` if an
    /// earlier one is not finished, which then continues.
    pub fn begin_snapshot(&self) -> bool {
        let mut state = self.state.lock();
        if state.saved.is_some() {
            return false;
        }
        state.saved = Some((state.progress.clone(), state.requests.to_saved()));
        self.shards.iter().for_each(|shard| shard.lock().begin_snapshot());
        true
    }

    /// Copies the series that have not changed since the snapshot began, one shard at a time. Returns
    /// `None` if none has begun.
    pub fn finish_snapshot(&self) -> Option<Snapshot> {
        let _turn = self.snapshot_turn.lock();
        self.state.lock().saved.as_ref()?;
        let shards = self.shards.iter().map(|shard| shard.lock().finish_snapshot()).collect();
        let saved = self.state.lock().saved.take()?;
        Some(Snapshot { saved, shards })
    }

    /// Returns the names of evicted series. Without them, a restored store must take every new key for
    /// an evicted one.
    #[must_use]
    pub fn evicted_names(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.shards.iter().for_each(|shard| encode_into(&mut bytes, &shard.lock().evicted));
        bytes
    }

    /// Gives a restored store the names that were taken after its snapshot.
    pub fn restore_evicted_names(&self, mut bytes: &[u8]) {
        for shard in &self.shards {
            let Ok(evicted) = decode(&mut bytes) else { return };
            shard.lock().evicted = evicted;
        }
    }

    /// Creates a store from the bytes of a snapshot. It is not shared. `epoch` is new, as for
    /// [`Self::new`].
    ///
    /// # Errors
    /// The bytes are no snapshot.
    pub fn restore(
        options: StoreOptions,
        epoch: u64,
        mut bytes: &[u8],
    ) -> Result<Self, SnapshotError> {
        let store = Self::new(options, epoch);
        let (mut progress, mut requests): (Progress, Requests) = decode(&mut bytes)?;
        for shard in &store.shards {
            let length = usize::try_from(decode::<u64>(&mut bytes)?).unwrap_or(usize::MAX);
            let part = bytes.split_off(..length);
            let part = &mut part.ok_or_else(|| SnapshotError("cut off".to_owned()))?;
            let shard = &mut *shard.lock();
            (shard.evicted.unnamed, shard.lost) = decode(part)?;
            while !part.is_empty() {
                let (name, series) = decode(part)?;
                shard.restore(name, series);
            }
        }
        // A snapshot without adopted parts ends here, as do those of earlier releases.
        if !bytes.is_empty() {
            progress.adopted = decode(&mut bytes)?;
        }
        if !bytes.is_empty() {
            return Err(SnapshotError("bytes too many".to_owned()));
        }
        progress.ancestors.push((progress.epoch, progress.sequence));
        progress.ancestors.drain(..progress.ancestors.len().saturating_sub(ANCESTORS_MAX));
        progress.epoch = epoch.max(1);
        requests.restore();
        {
            let mut state = store.state.lock();
            (state.progress, state.requests) = (progress, requests);
        }
        Ok(store)
    }

    /// Creates a store from the form of a single node. All its series have [`Scope::LOCAL`].
    #[must_use]
    pub fn from_own_series(options: StoreOptions, epoch: u64, all: Vec<OwnSeries>) -> Self {
        // The bound may have been higher. A later series then makes room, with the right time.
        let mut store = Self::new(
            StoreOptions { series_max: usize::MAX, bytes_max: usize::MAX, ..options },
            epoch,
        );
        let mut marks = Vec::new();
        for (name, last_ms, series) in all {
            if name <= MARK_NAME_MAX && series.buckets().len() == 0 {
                marks.push((name as u64, last_ms));
                continue;
            }
            store.merge_own(name, Scope::LOCAL, &series, TimestampMs(last_ms));
            store
                .shard(name)
                .change(name, None, |series| series.last_ms = series.last_ms.max(last_ms));
        }
        (store.options, store.shard_max) = (options, (options.series_max / SHARDS).max(1));
        if marks.is_empty() {
            marks.extend(store.presume_eviction().map(|until_ms| (ALL_WINDOWS, until_ms)));
        }
        for (window_ms, until_ms) in marks.into_iter().filter(|(_, until_ms)| *until_ms != NEVER) {
            let mark = Mark { window_ms, until_ms, sequence: 0 };
            let mut state = store.state.lock();
            let sequence = state.next_sequence();
            state.progress.evicted.raise(Mark { sequence, ..mark });
            store.shards.iter().for_each(|shard| shard.lock().evicted.unnamed.raise(mark));
        }
        store
    }

    /// Returns the time of evictions for a file without marks. A shard that is as full as after one may
    /// have lost every series that is older than those it has.
    fn presume_eviction(&self) -> Option<i64> {
        let sizes: Vec<usize> = self.shards.iter().map(|shard| shard.lock().len()).collect();
        let earlier_max = EARLIER_SERIES_MAX / SHARDS;
        let has_earlier_bound = sizes.iter().all(|size| *size <= earlier_max);
        let bound =
            if has_earlier_bound { earlier_max.min(self.shard_max) } else { self.shard_max };
        let full = (0..SHARDS).filter(|shard| sizes[*shard] >= kept_after_eviction(bound));
        full.filter_map(|shard| self.shards[shard].lock().iter().map(|(_, one)| one.last_ms).min())
            .max()
    }
}
