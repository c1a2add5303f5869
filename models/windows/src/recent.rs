//! The newest own events of buckets from which an event may have to be taken out.
//!
//! A minimum, a maximum, a set and a last value cannot forget one event. So the store keeps recent
//! events apart from the bucket's older content, and builds the bucket again without the event.

use std::collections::VecDeque;

use verdict_config::{TimestampMs, Value};
use verdict_rules::window::{Bucket, WindowMeasure};

use crate::series::{Cell, OWN, Series};
use crate::shard::HashedMap;

/// Maximum events that stay apart.
const EVENTS_MAX: usize = 65_536;

/// The series and the place of an own bucket.
pub type BucketKey = (u128, i64);

/// A bucket as its older content and its newest events.
#[derive(Debug)]
struct Split {
    older: Bucket,
    events: VecDeque<(TimestampMs, Value)>,
}

impl Split {
    /// Returns whether this still describes a bucket. An eviction or a merge ends that.
    fn describes(&self, cell: &Cell) -> bool {
        self.older.count().saturating_add(self.events.len() as u64) == cell.count()
    }
}

/// The bucket of an event, and the sequence number of its change.
#[derive(Debug)]
struct Arrival {
    series: u128,
    place: i64,
    sequence: u64,
}

#[derive(Debug, Default)]
pub struct RecentEvents {
    buckets: HashedMap<BucketKey, Split>,
    /// Oldest first.
    order: VecDeque<Arrival>,
}

impl RecentEvents {
    /// Returns whether the store must pass every further event of a bucket to [`Self::push`].
    pub fn has(&self, key: BucketKey) -> bool {
        !self.buckets.is_empty() && self.buckets.contains_key(&key)
    }

    /// Keeps an event apart. `before` is its series without it.
    pub fn push(&mut self, key: BucketKey, before: &Series, event: (TimestampMs, Value)) {
        let (series, place) = key;
        let cell = before.cell(OWN, place).unwrap_or(&Cell::EMPTY);

        match self.buckets.get_mut(&key).filter(|split| split.describes(cell)) {
            Some(split) => split.events.push_back(event),
            None => {
                let split = Split { older: cell.to_bucket(before.measure), events: [event].into() };
                self.buckets.insert(key, split);
            }
        }
        self.order.push_back(Arrival { series, place, sequence: before.sequence });
        if self.order.len() > EVENTS_MAX {
            self.merge_oldest();
        }
    }

    /// Forgets the events of some series.
    pub fn forget(&mut self, is_erased: impl Fn(u128) -> bool) {
        self.buckets.retain(|(series, _), _| !is_erased(*series));
    }

    /// Stops keeping apart the events before a sequence number.
    pub fn merge_before(&mut self, sequence: u64) {
        while self.order.front().is_some_and(|oldest| oldest.sequence < sequence) {
            self.merge_oldest();
        }
    }

    fn merge_oldest(&mut self) {
        let Some(oldest) = self.order.pop_front() else { return };
        let key = (oldest.series, oldest.place);
        let Some(split) = self.buckets.get_mut(&key) else { return };
        if let Some((at, value)) = split.events.pop_front() {
            split.older.add(at, Some(&value));
        }
        if split.events.is_empty() {
            self.buckets.remove(&key);
        }
    }

    /// Returns a bucket without one of its events. For an event that is no longer apart, only the
    /// count and the sum change.
    pub fn without(
        &mut self,
        key: BucketKey,
        measure: WindowMeasure,
        cell: &Cell,
        (at, value): (TimestampMs, Option<&Value>),
    ) -> Cell {
        let Some(split) = self.buckets.get_mut(&key).filter(|split| split.describes(cell)) else {
            self.buckets.remove(&key);
            let mut bucket = cell.to_bucket(measure);
            bucket.remove(value);
            return Cell::of(bucket);
        };
        match split.events.iter().position(|event| (event.0, Some(&event.1)) == (at, value)) {
            Some(index) => drop(split.events.remove(index)),
            None => split.older.remove(value),
        }
        let mut bucket = split.older.clone();
        for (at, value) in &split.events {
            bucket.add(*at, Some(value));
        }
        Cell::of(bucket)
    }
}
