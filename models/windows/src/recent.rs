//! The newest own events of buckets from which an event may have to be taken out.
//!
//! A minimum, a maximum, a set and a last value cannot forget one event. So the store keeps recent
//! events apart from the bucket's older content, and builds the bucket again without the event.

use std::collections::VecDeque;

use verdict_config::{TimestampMs, Value};
use verdict_rules::window::{Bucket, WindowMeasure};

use crate::series::Cell;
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

#[derive(Debug, Default)]
pub struct RecentEvents {
    buckets: HashedMap<BucketKey, Split>,
    /// The bucket of each event, oldest first.
    order: VecDeque<BucketKey>,
}

impl RecentEvents {
    /// Returns whether the store must pass every further event of a bucket to [`Self::push`].
    pub fn has(&self, key: BucketKey) -> bool {
        !self.buckets.is_empty() && self.buckets.contains_key(&key)
    }

    /// Keeps an event apart. `before` is the bucket without it.
    pub fn push(
        &mut self,
        key: BucketKey,
        measure: WindowMeasure,
        before: &Cell,
        event: (TimestampMs, Value),
    ) {
        match self.buckets.get_mut(&key).filter(|split| split.describes(before)) {
            Some(split) => split.events.push_back(event),
            None => {
                let split = Split { older: before.to_bucket(measure), events: [event].into() };
                self.buckets.insert(key, split);
            }
        }
        self.order.push_back(key);
        if self.order.len() > EVENTS_MAX {
            self.merge_oldest();
        }
    }

    /// Forgets the events of some series.
    pub fn forget(&mut self, is_erased: impl Fn(u128) -> bool) {
        self.buckets.retain(|(series, _), _| !is_erased(*series));
    }

    fn merge_oldest(&mut self) {
        let Some(key) = self.order.pop_front() else { return };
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
