//! One series with the buckets of all origins.
//!
//! Most series have a few buckets from a few origins. So all parts share one vector of 32-byte
//! slots, and a count needs no further allocation.

pub mod packed;

use std::hint::black_box;
use std::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};
use verdict_config::{TimestampMs, Value};
use verdict_rules::window::{
    Bucket, Distinct, WindowFunction, WindowMeasure, WindowReading, WindowSpan, read_buckets,
};

use crate::marks::NEVER;
use crate::{Query, Scope, Settled};

/// The number of an origin within one store.
pub type Part = u16;
/// The part of this node.
pub const OWN: Part = 0;

const VERSION_BITS: u32 = 48;
/// Number of slots below which a series grows by one slot at a time.
const GROWN_EXACTLY_BELOW: usize = 4;

/// The part of a slot, and its version. In the own part the version is the sequence number of the
/// last change. In another part it is the number of the transfer that brought the slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp(u64);

impl Stamp {
    pub const fn new(part: Part, version: u64) -> Self {
        Self((part as u64) << VERSION_BITS | version & ((1 << VERSION_BITS) - 1))
    }

    pub const fn part(self) -> Part {
        (self.0 >> VERSION_BITS) as Part
    }

    pub const fn version(self) -> u64 {
        self.0 & ((1 << VERSION_BITS) - 1)
    }
}

/// The content of a bucket. A count of zero remains where the last event was taken out, so that the
/// removal reaches the other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cell {
    Count(u64),
    Other(Box<Bucket>),
}

impl Cell {
    pub const EMPTY: Self = Self::Count(0);

    pub fn of(bucket: Bucket) -> Self {
        match bucket {
            Bucket::Events(count) => Self::Count(count),
            other if other.count() == 0 => Self::EMPTY,
            other => Self::Other(Box::new(other)),
        }
    }

    pub fn count(&self) -> u64 {
        match self {
            Self::Count(count) => *count,
            Self::Other(bucket) => bucket.count(),
        }
    }

    pub fn to_bucket(&self, measure: WindowMeasure) -> Bucket {
        match self {
            Self::Count(0) => Bucket::empty(measure),
            Self::Count(count) => Bucket::Events(*count),
            Self::Other(bucket) => Bucket::clone(bucket),
        }
    }

    /// Adds an event. Returns `false` if it has no value that the measure can store.
    fn add(&mut self, measure: WindowMeasure, at: TimestampMs, value: Option<&Value>) -> bool {
        match self {
            Self::Other(bucket) => return bucket.add(at, value),
            Self::Count(count) if measure == WindowMeasure::Events => {
                *count = count.saturating_add(1);
            }
            Self::Count(_) => {
                let mut bucket = Bucket::empty(measure);
                if !bucket.add(at, value) {
                    return false;
                }
                *self = Self::of(bucket);
            }
        }
        true
    }

    /// Returns whether a decoded cell can belong to a series of a measure.
    pub fn fits(&self, measure: WindowMeasure) -> bool {
        match self {
            Self::Count(count) => *count == 0 || measure == WindowMeasure::Events,
            Self::Other(bucket) => bucket.measure() == measure && bucket.is_consistent(),
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Slot {
    pub place: i64,
    pub stamp: Stamp,
    pub cell: Cell,
}

/// The properties of a series that never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kind {
    pub scope: Scope,
    pub span: WindowSpan,
    pub measure: WindowMeasure,
}

/// The settled tickets of a series by part. Only exact windows have any.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct SettledParts(Vec<(Part, Settled)>);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Series {
    pub scope: Scope,
    pub span: WindowSpan,
    pub measure: WindowMeasure,
    /// Time of the newest event of any part.
    pub last_ms: i64,
    /// Time until which events may be missing, or [`NEVER`].
    pub missing_until_ms: i64,
    /// Sequence number of the last change of the own part; 0 without one.
    pub sequence: u64,
    /// Ascending by part and place. The slots of a part are within the places that its span keeps.
    slots: Vec<Slot>,
    /// The shard's parity when a snapshot last copied this series.
    #[serde(skip)]
    pub parity: bool,
    #[serde(skip)]
    settled: Option<Box<SettledParts>>,
}

impl Series {
    pub const fn new(kind: Kind, missing_until_ms: i64, parity: bool) -> Self {
        let Kind { scope, span, measure } = kind;
        let slots = Vec::new();
        let (last_ms, sequence) = (NEVER, 0);
        let settled = None;
        Self { scope, span, measure, last_ms, missing_until_ms, sequence, slots, parity, settled }
    }

    pub const fn kind(&self) -> Kind {
        Kind { scope: self.scope, span: self.span, measure: self.measure }
    }

    fn range(&self, part: Part) -> Range<usize> {
        let is_before = |slot: &Slot| slot.stamp.part() < part;
        let start = if part == OWN { 0 } else { self.slots.partition_point(is_before) };
        match self.slots.last() {
            Some(last) if last.stamp.part() == part => start..self.slots.len(),
            _ => start..self.slots.partition_point(|slot| slot.stamp.part() <= part),
        }
    }

    pub fn part(&self, part: Part) -> &[Slot] {
        &self.slots[self.range(part)]
    }

    /// Returns the index of a place in a part, or the index at which to insert it.
    fn find(&self, part: Part, place: i64) -> Result<usize, usize> {
        self.slots.binary_search_by_key(&(part, place), |slot| (slot.stamp.part(), slot.place))
    }

    pub fn cell(&self, part: Part, place: i64) -> Option<&Cell> {
        self.find(part, place).ok().map(|index| &self.slots[index].cell)
    }

    /// Adds an event to the own part, whose sequence number the caller has advanced.
    pub fn add(&mut self, at: TimestampMs, value: Option<&Value>) {
        let (place, stamp) = (self.span.bucket_of(at), Stamp::new(OWN, self.sequence));
        self.last_ms = self.last_ms.max(at.0);
        if let Ok(index) = self.find(OWN, place) {
            let slot = &mut self.slots[index];
            if slot.cell.add(self.measure, at, value) {
                slot.stamp = stamp;
            }
            return;
        }
        let mut cell = Cell::EMPTY;
        if cell.add(self.measure, at, value) {
            self.put(Slot { place, stamp, cell });
        }
    }

    /// Replaces or inserts a slot, and drops the slots of its part that are then too old.
    pub fn put(&mut self, slot: Slot) {
        let part = slot.stamp.part();
        match self.find(part, slot.place) {
            Ok(index) => self.slots[index] = slot,
            Err(index) => {
                if self.slots.len() < GROWN_EXACTLY_BELOW {
                    self.slots.reserve_exact(1);
                }
                self.slots.insert(index, slot);
                self.drop_old(part);
            }
        }
    }

    fn drop_old(&mut self, part: Part) {
        let range = self.range(part);
        let slots = &self.slots[range.clone()];
        let first =
            slots.last().map_or(NEVER, |last| last.place.saturating_sub(self.span.kept() - 1));
        let old = slots.partition_point(|slot| slot.place < first);
        if let Some(dropped) = self.slots.drain(range.start..range.start + old).next_back() {
            let start_ms = dropped.place.saturating_mul(self.span.bucket_ms());
            self.missing_until_ms = self.missing_until_ms.max(start_ms);
        }
    }

    /// Returns whether another transfer than the given one brought the slots of its part.
    pub fn has_stale(&self, current: Stamp) -> bool {
        self.part(current.part()).first().is_some_and(|slot| slot.stamp != current)
    }

    /// Drops the parts of others and empties the own one, whose sequence number the caller has advanced.
    pub fn erase(&mut self) {
        self.slots.truncate(self.range(OWN).end);
        for slot in &mut self.slots {
            slot.stamp = Stamp::new(OWN, self.sequence);
            slot.cell = Cell::EMPTY;
        }
    }

    /// Removes and returns the slots of a part, but keeps its settled tickets.
    pub fn take_slots(&mut self, part: Part) -> Vec<Slot> {
        self.slots.drain(self.range(part)).collect()
    }

    /// Adds a bucket to the own part, whose sequence number the caller has advanced.
    pub fn merge_own(&mut self, place: i64, bucket: &Bucket) {
        let mut merged = self.cell(OWN, place).unwrap_or(&Cell::EMPTY).to_bucket(self.measure);
        merged.merge(bucket);
        self.put(Slot { place, stamp: Stamp::new(OWN, self.sequence), cell: Cell::of(merged) });
    }

    pub fn remove_part(&mut self, part: Part) {
        self.slots.drain(self.range(part));
        if let Some(settled) = &mut self.settled {
            settled.0.retain(|(known, _)| *known != part);
        }
    }

    pub fn settled(&self, part: Part) -> Option<&Settled> {
        let mut parts = self.settled.as_ref()?.0.iter();
        parts.find(|(known, _)| *known == part).map(|(_, settled)| settled)
    }

    pub fn settled_mut(&mut self, part: Part) -> &mut Settled {
        let parts = &mut self.settled.get_or_insert_default().0;
        let index = parts.iter().position(|(known, _)| *known == part).unwrap_or_else(|| {
            parts.reserve_exact(1);
            parts.push((part, Settled::default()));
            parts.len() - 1
        });
        &mut parts[index].1
    }

    /// Returns whether no window from `now` on can contain an event.
    pub fn is_expired(&self, now: TimestampMs) -> bool {
        self.span.bucket_of(TimestampMs(self.last_ms)) < self.span.first_bucket(now)
    }

    /// Returns whether events are missing for another reason than that newer ones pushed them out.
    pub fn has_hole(&self) -> bool {
        let first_kept =
            self.span.bucket_of(TimestampMs(self.last_ms)).saturating_sub(self.span.kept() - 1);
        self.span.bucket_of(TimestampMs(self.missing_until_ms)) >= first_kept
    }

    pub fn slots(&self) -> &[Slot] {
        &self.slots
    }
}

/// The buckets that a read merges.
pub struct View<'a> {
    pub measure: WindowMeasure,
    pub slots: &'a [Slot],
    pub missing_until_ms: i64,
}

impl View<'_> {
    /// Computes a query over the slots and further buckets, which must be within its window.
    pub fn read(&self, query: Query, more: &[Bucket]) -> WindowReading {
        let Query { span, function, result, as_of, .. } = query;
        let places = self.slots.iter().filter(|slot| slot.cell.count() > 0).map(|slot| slot.place);
        let (first, last) = span.counted_buckets(as_of, &places).into_inner();
        let needed = self.needed_places(function, first..=last);
        let cells = self.slots.iter().filter(|slot| needed.contains(&slot.place));
        let cells = cells.map(|slot| &slot.cell);
        let mut reading = if self.measure == WindowMeasure::Events {
            let count = Bucket::Events(cells.map(Cell::count).fold(0, u64::saturating_add));
            read_buckets(std::iter::once(&count).chain(more), self.measure, function, result, as_of)
        } else {
            let buckets = cells.filter_map(|cell| match cell {
                Cell::Other(bucket) => Some(&**bucket),
                Cell::Count(_) => None,
            });
            preload(buckets.clone());
            read_buckets(buckets.chain(more), self.measure, function, result, as_of)
        };
        reading.complete = self.is_complete_from(span, first);
        reading
    }

    /// Returns whether no event is missing from the place `first` on.
    pub fn is_complete_from(&self, span: WindowSpan, first: i64) -> bool {
        self.missing_until_ms == NEVER || span.bucket_of(TimestampMs(self.missing_until_ms)) < first
    }

    /// Returns the places that a function needs. The newest event is in the newest place with events.
    fn needed_places(
        &self,
        function: WindowFunction,
        counted: RangeInclusive<i64>,
    ) -> RangeInclusive<i64> {
        if !matches!(function, WindowFunction::Last | WindowFunction::SinceLast) {
            return counted;
        }

        let filled = self.slots.iter().filter(|slot| matches!(slot.cell, Cell::Other(_)));
        let newest = filled.map(|slot| slot.place).filter(|place| counted.contains(place)).max();
        newest.map_or(counted, |place| place..=place)
    }
}

/// Brings buckets into the processor's cache. Those of an old series lie far apart. The loads of this
/// short loop overlap, whereas a merge would wait for them nearly one by one.
fn preload<'a>(buckets: impl Iterator<Item = &'a Bucket>) {
    for bucket in buckets {
        match bucket {
            Bucket::Amounts(amounts) => _ = black_box(*amounts),
            Bucket::Squares(squares) => _ = black_box(**squares),
            Bucket::Values(_, Distinct::Exact(hashes)) => _ = black_box(hashes.first().copied()),
            _ => {}
        }
    }
}
