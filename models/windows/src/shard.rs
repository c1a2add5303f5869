//! One of the maps of series that readers lock separately.
//!
//! A snapshot must hold the state of one instant while changes arrive. So the first change of a series
//! after that instant copies the series, and the thread of the snapshot copies all others.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use serde::Serialize;
use verdict_config::TimestampMs;
use verdict_rules::window::WindowMeasure;

use crate::marks::{Mark, Marks};
use crate::series::{Kind, Series, Stamp, View};
use crate::{Query, Scope};

/// Number of shards of a store.
pub const SHARDS: usize = 64;
/// A full shard evicts one series in this many.
const EVICTED_SHARE: usize = 16;

/// Map whose keys are uniform hashes. Its order is the same in every process.
pub type HashedMap<K, V> = HashMap<K, V, BuildHasherDefault<Folded>>;

/// Hasher for keys that are hashes already.
#[derive(Debug, Default)]
pub struct Folded(u64);

impl Hasher for Folded {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0 ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn write_u128(&mut self, key: u128) {
        self.write_u64(key as u64);
    }
}

/// Returns the shard of a series.
pub const fn shard_of(name: u128) -> usize {
    (name >> 64) as usize % SHARDS
}

/// Returns the number of series that a full shard keeps when it makes room.
pub fn kept_after_eviction(shard_max: usize) -> usize {
    shard_max.saturating_sub((shard_max / EVICTED_SHARE).max(1))
}

/// Appends a value in the encoding of snapshots.
pub fn encode_into(bytes: &mut Vec<u8>, value: &impl Serialize) {
    // A vector accepts every write, and all stored types know their lengths.
    let written = bincode::serde::encode_into_std_write(value, bytes, bincode::config::standard());
    debug_assert!(written.is_ok());
}

/// A series that a shard has dropped to make room.
pub struct Dropped {
    /// Its window, its newest event and the sequence number of its own part.
    pub mark: Mark,
    /// Whether its window had not ended.
    pub is_evicted: bool,
    pub scope: Scope,
}

/// The snapshot of a shard in progress.
#[derive(Debug, Default)]
struct Copier {
    /// The encoded marks, and then the series that were copied so far.
    bytes: Option<Vec<u8>>,
    /// The parity of series that need no copy. It flips when a snapshot begins.
    parity: bool,
}

impl Copier {
    #[inline]
    fn copy(&mut self, name: u128, series: &mut Series) {
        if series.parity != self.parity
            && let Some(bytes) = &mut self.bytes
        {
            encode_into(bytes, &(name, &*series));
            series.parity = self.parity;
        }
    }
}

#[derive(Debug, Default)]
pub struct Shard {
    series: HashedMap<u128, Series>,
    /// Evictions of this shard. A series that is absent, or newer than they, may have had events.
    pub evicted: Marks,
    /// Evictions at other origins of parts that never arrived here. Any series may lack such a part.
    pub lost: Marks,
    copier: Copier,
}

impl Shard {
    pub fn len(&self) -> usize {
        self.series.len()
    }

    pub fn get(&self, name: u128) -> Option<&Series> {
        self.series.get(&name)
    }

    pub fn iter(&self) -> impl Iterator<Item = (u128, &Series)> {
        self.series.iter().map(|(name, series)| (*name, series))
    }

    /// Returns all buckets of a query's series, which may be absent.
    pub fn view(&self, query: Query) -> View<'_> {
        let (measure, slots, missing_until_ms) = match self.series.get(&query.series) {
            Some(series) => (series.measure, series.slots(), series.missing_until_ms),
            None => (WindowMeasure::of(query.function), &[][..], self.evicted.until_ms(query.span)),
        };
        let missing_until_ms = missing_until_ms.max(self.lost.until_ms(query.span));
        View { measure, slots, missing_until_ms }
    }

    pub fn get_mut(&mut self, name: u128) -> Option<&mut Series> {
        let series = self.series.get_mut(&name)?;
        self.copier.copy(name, series);
        Some(series)
    }

    /// Returns a series for a change, and creates it if it is absent.
    pub fn get_or_create(&mut self, name: u128, kind: Kind) -> &mut Series {
        let create = || Series::new(kind, self.evicted.until_ms(kind.span), self.copier.parity);
        let series = self.series.entry(name).or_insert_with(create);
        self.copier.copy(name, series);
        series
    }

    /// Inserts a series of a snapshot.
    pub fn restore(&mut self, name: u128, mut series: Series) {
        series.parity = self.copier.parity;
        self.series.insert(name, series);
    }

    pub fn remove(&mut self, name: u128) -> Option<Series> {
        let mut series = self.series.remove(&name)?;
        self.copier.copy(name, &mut series);
        Some(series)
    }

    /// Drops series whose window has ended. If more than `keep` remain, evicts the longest inactive.
    pub fn make_room(&mut self, keep: usize, now: TimestampMs, mut report: impl FnMut(Dropped)) {
        let mut ages: Vec<(bool, i64, u128)> = self
            .iter()
            .map(|(name, series)| (!series.is_expired(now), series.last_ms, name))
            .collect();
        let expired = ages.iter().filter(|(is_live, ..)| !is_live).count();
        let surplus = ages.len().saturating_sub(keep).max(expired);
        if surplus < ages.len() {
            ages.select_nth_unstable(surplus);
        }
        for &(is_evicted, until_ms, name) in &ages[..surplus] {
            let Some(Series { span, sequence, scope, .. }) = self.remove(name) else { continue };
            let mark = Mark { window_ms: span.window_ms(), until_ms, sequence };
            if is_evicted {
                self.evicted.raise(Mark { sequence: 0, ..mark });
            }
            report(Dropped { mark, is_evicted, scope });
        }
    }

    /// Removes the slots of a part that another transfer than the current one brought.
    pub fn remove_stale(&mut self, current: Stamp) {
        for (name, series) in &mut self.series {
            if series.has_stale(current) {
                self.copier.copy(*name, series);
                series.remove_part(current.part());
            }
        }
    }

    /// Removes all series and marks. A snapshot in progress keeps them.
    pub fn clear(&mut self) {
        self.copy_rest();
        *self = Self { copier: std::mem::take(&mut self.copier), ..Self::default() };
    }

    pub fn begin_snapshot(&mut self) {
        let mut bytes = Vec::new();
        encode_into(&mut bytes, &(&self.evicted, &self.lost));
        self.copier = Copier { bytes: Some(bytes), parity: !self.copier.parity };
    }

    pub fn finish_snapshot(&mut self) -> Vec<u8> {
        self.copy_rest();
        self.copier.bytes.take().unwrap_or_default()
    }

    fn copy_rest(&mut self) {
        self.series.iter_mut().for_each(|(name, series)| self.copier.copy(*name, series));
    }
}
