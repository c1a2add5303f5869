//! One of the maps of series that readers lock separately.
//!
//! A snapshot must hold the state of one instant while changes arrive. So the first change of a series
//! after that instant copies the series, and the thread of the snapshot copies all others.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};

use serde::Serialize;
use verdict_config::TimestampMs;
use verdict_rules::window::WindowMeasure;

use crate::evicted::Evicted;
use crate::marks::{Mark, Marks, NEVER};
use crate::series::packed::Held;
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
    series: HashedMap<u128, Held>,
    /// The kinds of the packed series.
    kinds: Vec<Kind>,
    /// The estimated memory of the series.
    pub bytes: usize,
    pub evicted: Evicted,
    /// Evictions at other origins of parts that never arrived here. Any series may lack such a part.
    pub lost: Marks,
    copier: Copier,
}

impl Shard {
    pub fn len(&self) -> usize {
        self.series.len()
    }

    pub fn contains(&self, name: u128) -> bool {
        self.series.contains_key(&name)
    }

    pub fn get(&self, name: u128) -> Option<Cow<'_, Series>> {
        self.series.get(&name)?.get(&self.kinds)
    }

    pub fn names(&self) -> impl Iterator<Item = u128> {
        self.series.keys().copied()
    }

    pub fn iter(&self) -> impl Iterator<Item = (u128, Cow<'_, Series>)> {
        self.series.iter().filter_map(|(name, held)| Some((*name, held.get(&self.kinds)?)))
    }

    /// Returns all buckets of a query's series, which may be absent.
    pub fn view<'s>(&self, query: Query, series: Option<&'s Series>) -> View<'s> {
        let (measure, slots, missing_until_ms) = match series {
            Some(series) => (series.measure, series.slots(), series.missing_until_ms),
            None => (
                WindowMeasure::of(query.function),
                &[][..],
                self.evicted.until_ms(query.series, query.span),
            ),
        };
        let missing_until_ms = missing_until_ms.max(self.lost.until_ms(query.span));
        View { measure, slots, missing_until_ms }
    }

    /// Returns the time until which evictions may have taken events of a series, here or at an origin.
    pub fn evicted_until_ms(&self, Query { series, span, .. }: Query) -> i64 {
        let missing_ms = match self.get(series) {
            Some(series) if series.has_hole() => series.missing_until_ms,
            Some(_) => NEVER,
            None => self.evicted.until_ms(series, span),
        };
        let here = if missing_ms > self.evicted.ended.until_ms(span) { missing_ms } else { NEVER };
        let lost = self.lost.iter().filter(|mark| mark.window_ms == span.window_ms());
        lost.map(|mark| mark.until_ms).fold(here, i64::max)
    }

    /// Changes a series. With a kind, it creates one that is absent.
    #[inline]
    pub fn change(&mut self, name: u128, kind: Option<Kind>, change: impl FnOnce(&mut Series)) {
        if let Some(held) = self.series.get_mut(&name) {
            self.bytes -= held.bytes();
            held.change(&mut self.kinds, |series| {
                self.copier.copy(name, series);
                change(series);
            });
            self.bytes += held.bytes();
        } else if let Some(kind) = kind {
            let mut series =
                Series::new(kind, self.evicted.until_ms(name, kind.span), self.copier.parity);
            change(&mut series);
            self.restore(name, series);
        }
    }

    /// Inserts a series that no snapshot in progress needs.
    pub fn restore(&mut self, name: u128, mut series: Series) {
        series.parity = self.copier.parity;
        let held = Held::new(series, &mut self.kinds);
        self.bytes += held.bytes();
        self.series.insert(name, held);
    }

    pub fn remove(&mut self, name: u128) -> Option<Series> {
        let held = self.series.remove(&name)?;
        self.bytes -= held.bytes();
        let mut series = match held {
            Held::Whole(series) => *series,
            packed => packed.get(&self.kinds)?.into_owned(),
        };
        self.copier.copy(name, &mut series);
        Some(series)
    }

    /// Drops series whose window has ended, and then evicts the longest inactive ones while it `is_full`.
    pub fn make_room(
        &mut self,
        is_full: impl Fn(&Self) -> bool,
        now: TimestampMs,
        mut report: impl FnMut(Dropped),
    ) {
        let ages = self
            .iter()
            .map(|(name, series)| Reverse((!series.is_expired(now), series.last_ms, name)));
        let mut ages: BinaryHeap<_> = ages.collect();
        let mut evicted = Vec::new();
        while let Some(Reverse((is_evicted, until_ms, name))) = ages.pop()
            && (!is_evicted || is_full(self))
        {
            let Some(Series { span, sequence, scope, .. }) = self.remove(name) else { continue };
            let mark = Mark { window_ms: span.window_ms(), until_ms, sequence };
            if is_evicted {
                evicted.push((name, Mark { sequence: 0, ..mark }));
            }
            report(Dropped { mark, is_evicted, scope });
        }
        self.evicted.add(&evicted, self.series.len());
    }

    /// Removes the slots of a part that another transfer than the current one brought.
    pub fn remove_stale(&mut self, current: Stamp) {
        let stale = self.iter().filter(|(_, series)| series.has_stale(current));
        for name in stale.map(|(name, _)| name).collect::<Vec<_>>() {
            self.change(name, None, |series| series.remove_part(current.part()));
        }
    }

    /// Removes all series and marks. A snapshot in progress keeps them.
    pub fn clear(&mut self) {
        self.copy_rest();
        *self = Self { copier: std::mem::take(&mut self.copier), ..Self::default() };
    }

    pub fn begin_snapshot(&mut self) {
        let mut bytes = Vec::new();
        encode_into(&mut bytes, &(self.evicted.marks(), &self.lost));
        self.copier = Copier { bytes: Some(bytes), parity: !self.copier.parity };
    }

    pub fn finish_snapshot(&mut self) -> Vec<u8> {
        self.copy_rest();
        self.copier.bytes.take().unwrap_or_default()
    }

    fn copy_rest(&mut self) {
        for (name, held) in &mut self.series {
            held.change(&mut self.kinds, |series| self.copier.copy(*name, series));
        }
    }
}
