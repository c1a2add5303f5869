//! The events of one key within the last window.

use serde::{Deserialize, Serialize};
use verdict_config::{FieldType, TimestampMs, Value};

use super::{
    Amounts, BUCKETS, Bucket, Distinct, Last, Squares, WindowFunction, WindowMeasure,
    WindowReading, WindowSpan, WindowUnknown,
};

/// The events of one key in the last window, in at most 60 buckets. The serialized form is compact:
/// only buckets with events, and places relative to the newest. Decoding checks it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "EncodedSeries", into = "EncodedSeries")]
pub struct WindowSeries {
    span: WindowSpan,
    measure: WindowMeasure,
    /// Buckets with events by place, ascending, all within 60 of the last.
    buckets: Vec<(i64, Bucket)>,
    /// The newest place of a dropped event.
    dropped_through: Option<i64>,
}

/// Result of adding an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddResult {
    /// The event counts.
    Counted,
    /// The event is older than the window that ends with the newest event.
    TooOld,
    /// The event has no value, or not a number, where the measure needs one.
    NoValue,
}

/// Error of merging two series with different windows or measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the series are of different windows or measures")]
pub struct MergeMismatch;

impl WindowSeries {
    /// Creates a series without events.
    #[must_use]
    pub fn new(span: WindowSpan, measure: WindowMeasure) -> Self {
        Self::after_eviction(span, measure, None)
    }

    /// Creates a series without events for a key whose series may have been evicted. Events up to the
    /// time `evicted_until` may be missing from it.
    #[must_use]
    pub fn after_eviction(
        span: WindowSpan,
        measure: WindowMeasure,
        evicted_until: Option<TimestampMs>,
    ) -> Self {
        let dropped_through = evicted_until.map(|at| span.bucket_of(at));
        Self { span, measure, buckets: Vec::new(), dropped_through }
    }

    /// Returns the window.
    #[must_use]
    pub const fn span(&self) -> WindowSpan {
        self.span
    }

    /// Returns the measure.
    #[must_use]
    pub const fn measure(&self) -> WindowMeasure {
        self.measure
    }

    /// Adds an event of time `at`. The value is its amount, or the value to count as distinct.
    pub fn add(&mut self, at: TimestampMs, value: Option<&Value>) -> AddResult {
        let place = self.span.bucket_of(at);
        if self.is_old(place) {
            self.dropped_through = self.dropped_through.max(Some(place));
            return AddResult::TooOld;
        }
        match self.buckets.binary_search_by_key(&place, |(place, _)| *place) {
            Ok(index) => {
                if !self.buckets[index].1.add(at, value) {
                    return AddResult::NoValue;
                }
            }
            Err(index) => {
                let mut bucket = Bucket::empty(self.measure);
                if !bucket.add(at, value) {
                    return AddResult::NoValue;
                }
                self.buckets.insert(index, (place, bucket));
                self.drop_old();
            }
        }
        AddResult::Counted
    }

    /// Adds the events of a bucket at a place since the epoch. Ignores a bucket that is empty or of
    /// another measure.
    pub fn add_bucket(&mut self, place: i64, bucket: Bucket) {
        if bucket.count() == 0 || bucket.measure() != self.measure {
            return;
        }
        match self.buckets.binary_search_by_key(&place, |(place, _)| *place) {
            Ok(index) => {
                self.buckets[index].1.merge(&bucket);
            }
            Err(index) => self.buckets.insert(index, (place, bucket)),
        }
        self.drop_old();
    }

    /// Returns the newest place from which events may be missing.
    #[must_use]
    pub const fn dropped_through(&self) -> Option<i64> {
        self.dropped_through
    }

    /// Adds the events of another series. The operation is not idempotent: merge each node's events
    /// once.
    ///
    /// # Errors
    /// The series has another window or measure; nothing is added.
    pub fn merge(&mut self, other: &Self) -> Result<(), MergeMismatch> {
        if self.span != other.span || self.measure != other.measure {
            return Err(MergeMismatch);
        }
        for (place, bucket) in &other.buckets {
            match self.buckets.binary_search_by_key(place, |(place, _)| *place) {
                Ok(index) => {
                    self.buckets[index].1.merge(bucket);
                }
                Err(index) => self.buckets.insert(index, (*place, bucket.clone())),
            }
        }
        self.dropped_through = self.dropped_through.max(other.dropped_through);
        self.drop_old();
        Ok(())
    }

    /// Computes a function over the window at `as_of`, in the requested type (`int` for count and
    /// distinct).
    #[must_use]
    pub fn read(
        &self,
        function: WindowFunction,
        result: FieldType,
        as_of: TimestampMs,
    ) -> WindowReading {
        read_merged([self], function, result, as_of)
    }

    /// Returns the buckets with events, by place since the epoch, ascending.
    pub fn buckets(&self) -> impl ExactSizeIterator<Item = (i64, &Bucket)> {
        self.buckets.iter().map(|(place, bucket)| (*place, bucket))
    }

    /// Checks whether no window from `as_of` on can contain any event, so that the series can be
    /// deleted.
    #[must_use]
    pub fn is_expired(&self, as_of: TimestampMs) -> bool {
        let first = self.span.first_bucket(as_of);
        self.buckets.last().is_none_or(|(newest, _)| *newest < first)
    }

    fn is_old(&self, place: i64) -> bool {
        let newest = self.buckets.last().map(|(newest, _)| *newest);
        newest.is_some_and(|newest| place < newest.saturating_sub(self.span.kept() - 1))
    }

    fn drop_old(&mut self) {
        let old = self.buckets.iter().take_while(|(place, _)| self.is_old(*place)).count();
        if let Some((newest_dropped, _)) = self.buckets.drain(..old).next_back() {
            self.dropped_through = self.dropped_through.max(Some(newest_dropped));
        }
    }

    fn is_complete(&self, first: i64) -> bool {
        self.dropped_through.is_none_or(|dropped| dropped < first)
    }

    fn buckets_between(&self, first: i64, last: i64) -> impl Iterator<Item = &Bucket> {
        let start = self.buckets.partition_point(|(place, _)| *place < first);
        let rest = self.buckets[start..].iter();
        rest.take_while(move |(place, _)| *place <= last).map(|(_, bucket)| bucket)
    }
}

/// Computes a function over the window at `as_of` from several series of one key, one for each
/// node. The result is that of one series with all events.
#[must_use]
pub fn read_merged<'s>(
    series: impl IntoIterator<Item = &'s WindowSeries>,
    function: WindowFunction,
    result: FieldType,
    as_of: TimestampMs,
) -> WindowReading {
    let (mut complete, mut totals) = (true, Totals::default());
    let all: Vec<&WindowSeries> = series.into_iter().collect();
    let places = all.iter().flat_map(|series| &series.buckets).map(|(place, _)| *place);
    for series in &all {
        let (first, last) = series.span.counted_buckets(as_of, &places).into_inner();
        complete &= series.is_complete(first);
        totals.add(series.buckets_between(first, last), series.measure, function);
    }
    WindowReading { complete, ..totals.read(function, result, as_of) }
}

/// Computes a function over buckets of one measure, for stores that select a window's buckets
/// themselves. The reading is complete.
#[must_use]
pub fn read_buckets<'b>(
    buckets: impl Iterator<Item = &'b Bucket>,
    measure: WindowMeasure,
    function: WindowFunction,
    result: FieldType,
    as_of: TimestampMs,
) -> WindowReading {
    let mut totals = Totals::default();
    totals.add(buckets, measure, function);
    totals.read(function, result, as_of)
}

/// The merged buckets of a read.
#[derive(Default)]
struct Totals<'b> {
    count: u64,
    amounts: Amounts,
    squares: Squares,
    values: Vec<&'b Distinct>,
    newest: Option<&'b Last>,
    is_unsupported: bool,
}

impl<'b> Totals<'b> {
    fn add(
        &mut self,
        buckets: impl Iterator<Item = &'b Bucket>,
        measure: WindowMeasure,
        function: WindowFunction,
    ) {
        self.is_unsupported |=
            function != WindowFunction::Count && measure != WindowMeasure::of(function);
        for bucket in buckets {
            self.count = self.count.saturating_add(bucket.count());
            match bucket {
                Bucket::Events(_) => {}
                Bucket::Amounts(more) => self.amounts.merge(more),
                Bucket::Squares(more) => self.squares.merge(more),
                Bucket::Values(_, more) => self.values.push(more),
                Bucket::Last(last) => {
                    let newest = self.newest.filter(|newest| newest.is_newer_than(last));
                    self.newest = newest.or(Some(last));
                }
            }
        }
    }

    fn read(
        self,
        function: WindowFunction,
        result: FieldType,
        as_of: TimestampMs,
    ) -> WindowReading {
        let mut exact = true;
        let value = match function {
            _ if self.is_unsupported => Err(WindowUnknown::Unsupported),
            WindowFunction::Count => convert_count(self.count, result),
            WindowFunction::Distinct => {
                let (distinct, is_exact) = Distinct::count_of(self.values.into_iter());
                exact = is_exact;
                convert_count(distinct, result)
            }
            WindowFunction::Stddev => self.squares.deviation(),
            WindowFunction::SinceLast => {
                self.newest.map(|last| last.seconds_until(as_of)).ok_or(WindowUnknown::Empty)
            }
            WindowFunction::FirstSeen => {
                self.amounts.seconds_until(as_of).ok_or(WindowUnknown::Empty)
            }
            WindowFunction::Last => {
                self.newest.map_or(Err(WindowUnknown::Empty), |last| last.read(result))
            }
            WindowFunction::Sum
            | WindowFunction::Min
            | WindowFunction::Max
            | WindowFunction::Mean => self.amounts.read(function, result),
        };
        WindowReading { value, exact, complete: true }
    }
}

fn convert_count(count: u64, result: FieldType) -> Result<Value, WindowUnknown> {
    match (result, i64::try_from(count)) {
        (FieldType::Int, Ok(count)) => Ok(Value::Int(count)),
        _ => super::convert_number(count.into(), result),
    }
}

/// Computes a function over the window at `as_of` from a plain list of events in any order, for
/// oracles and replay. A series is the bounded form of this definition.
#[must_use]
pub fn aggregate<'v>(
    span: WindowSpan,
    events: impl IntoIterator<Item = (TimestampMs, Option<&'v Value>)>,
    function: WindowFunction,
    result: FieldType,
    as_of: TimestampMs,
) -> WindowReading {
    let mut series = WindowSeries::new(span, WindowMeasure::of(function));
    for (at, value) in events {
        if span.is_ever() || span.holds(as_of, at) {
            series.add(at, value);
        }
    }
    series.read(function, result, as_of)
}

#[derive(Clone, Serialize, Deserialize)]
struct EncodedSeries {
    span: WindowSpan,
    measure: WindowMeasure,
    newest: i64,
    dropped_through: Option<i64>,
    /// Buckets by their distance from the newest.
    buckets: Vec<(u8, Bucket)>,
}

impl From<WindowSeries> for EncodedSeries {
    fn from(series: WindowSeries) -> Self {
        let newest = series.buckets.last().map_or(0, |(newest, _)| *newest);
        let aged = |(place, bucket): (i64, Bucket)| {
            // Buckets are within 60 of the newest.
            (u8::try_from(newest.saturating_sub(place)).unwrap_or(u8::MAX), bucket)
        };
        Self {
            span: series.span,
            measure: series.measure,
            newest,
            dropped_through: series.dropped_through,
            buckets: series.buckets.into_iter().map(aged).collect(),
        }
    }
}

impl TryFrom<EncodedSeries> for WindowSeries {
    type Error = &'static str;

    fn try_from(encoded: EncodedSeries) -> Result<Self, Self::Error> {
        let ages = || encoded.buckets.iter().map(|(age, _)| *age);
        let descending = ages().zip(ages().skip(1)).all(|(one, next)| one > next);
        let bounded = ages().all(|age| i64::from(age) < BUCKETS);
        if !descending || !bounded || ages().next_back().is_some_and(|age| age != 0) {
            return Err("the buckets of a window are out of order");
        }
        let sound = |bucket: &Bucket| bucket.measure() == encoded.measure && bucket.is_consistent();
        if !encoded.buckets.iter().all(|(_, bucket)| sound(bucket)) {
            return Err("a bucket of a window is not of its measure");
        }
        let placed = |(age, bucket)| (encoded.newest.saturating_sub(i64::from(age)), bucket);
        Ok(Self {
            span: encoded.span,
            measure: encoded.measure,
            dropped_through: encoded.dropped_through,
            buckets: encoded.buckets.into_iter().map(placed).collect(),
        })
    }
}
