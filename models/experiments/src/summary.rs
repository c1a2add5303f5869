//! Summaries: the mergeable statistics of one run of an experiment.
//!
//! All sums are integers. So summaries merge to the same bits in any order, and a table can take a
//! row's contribution back when the row changes. The arithmetic wraps: a subtraction is the addition
//! of a complement, and no summary of another node causes a panic.

mod histogram;
mod sums;
mod wide;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use histogram::{Cap, Histogram, SumsByValue};
pub use sums::{Sums, VALUE_MAX};

/// The statistics of one run over some shards.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Summary {
    /// The hash of everything in the design that gives the sums their meaning. The default, 0,
    /// belongs to an empty summary that merges with any other.
    pub fingerprint: u64,
    /// The cells that have units. A unit is in one cell without a segment, and in one more for each
    /// of its segments.
    pub cells: BTreeMap<CellKey, Cell>,
    /// The arrival of values, in the order of the design's metrics. It may be shorter.
    pub arrivals: Vec<Arrivals>,
    /// Counts for the health checks.
    pub health: Health,
}

/// The place of a cell. It is serialised as one number, so that it can be a key in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub struct CellKey {
    /// Position of the segment; `None` for all units.
    pub segment: Option<u8>,
    /// Position of the arm of the first exposure.
    pub arm: u8,
    /// Position of the slice.
    pub slice: u32,
}

impl From<CellKey> for u64 {
    fn from(key: CellKey) -> Self {
        let segment = key.segment.map_or(0, |segment| segment.wrapping_add(1));
        Self::from(key.slice) << 16 | Self::from(segment) << 8 | Self::from(key.arm)
    }
}

impl From<u64> for CellKey {
    fn from(key: u64) -> Self {
        let segment = ((key >> 8) as u8).checked_sub(1);
        Self { segment, arm: key as u8, slice: (key >> 16) as u32 }
    }
}

/// A choice of cells. The default selects every unit once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Selection {
    /// Position of one segment; `None` for all units.
    pub segment: Option<usize>,
    /// Position of one arm; `None` for all arms.
    pub arm: Option<usize>,
    /// Position of one slice; `None` for all slices.
    pub slice: Option<usize>,
}

impl Selection {
    /// Selects all units of an arm.
    #[must_use]
    pub const fn arm(arm: usize) -> Self {
        Self { segment: None, arm: Some(arm), slice: None }
    }
}

/// The units of one arm, slice and segment.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Cell {
    /// Exposed units, mature or not, without forced ones.
    pub units: u64,
    /// Units with a forced exposure. They are in slice 0, in no segment and in no statistic.
    pub forced: u64,
    /// The statistics, in the order of the design's metrics.
    pub metrics: Vec<MetricCell>,
}

/// The statistics of one metric over some units.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MetricCell {
    /// Mature units, also those that have too few values to count.
    pub mature: u64,
    /// The units that count, after `cap` and before winsorisation. `y` is the value. `x` is the
    /// denominator of a ratio, else the covariate, else 0.
    pub sums: Sums,
    /// The covariate, as `y`, of all exposed units. No arm can influence it, so it shows imbalance.
    pub covariate: Sums,
    /// With `winsorize`: `sums`, split by the size of the value. With `cap`: the units above it,
    /// with their whole values. A unit that is absent here counts as exactly at the cap.
    pub by_value: SumsByValue,
    /// For a quantile: the distribution of the values. For classes: that of the kinds of answers.
    pub histogram: Histogram,
}

impl MetricCell {
    /// Returns the sums after winsorisation at the result of [`Summary::winsor_cap`], if any.
    #[must_use]
    pub fn capped(&self, cap: Option<Cap>) -> Sums {
        cap.map_or(self.sums, |cap| self.by_value.capped(cap))
    }

    /// Returns the sums of a metric with `cap` as they would be without it.
    #[must_use]
    pub fn without_cap(&self, cap: f64) -> Sums {
        self.replace_cut_units(cap, |whole| *whole)
    }

    /// Returns the sums of a ratio with `cap`, in which a busy unit keeps its ratio.
    #[must_use]
    pub fn capped_ratio(&self, cap: f64) -> Sums {
        self.replace_cut_units(cap, |whole| whole.shrunk_to(cap))
    }

    fn replace_cut_units(&self, cap: f64, replace: impl Fn(&Sums) -> Sums) -> Sums {
        let mut sums = self.sums;
        for whole in self.by_value.buckets() {
            sums.merge(&whole.with_y(cap).negated());
            sums.merge(&replace(whole));
        }
        sums
    }

    /// Adds the statistics of other units.
    pub fn merge(&mut self, other: &Self) {
        add(&mut self.mature, other.mature);
        self.sums.merge(&other.sums);
        self.covariate.merge(&other.covariate);
        self.by_value.merge(&other.by_value);
        self.histogram.merge(&other.histogram);
    }
}

/// The first and the last of some times, in milliseconds since the epoch. It never shrinks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Period {
    /// The first time.
    pub first_ms: Option<i64>,
    /// The last time.
    pub last_ms: Option<i64>,
}

impl Period {
    pub(crate) fn include(&mut self, at_ms: i64) {
        self.first_ms = Some(self.first_ms.map_or(at_ms, |first| first.min(at_ms)));
        self.last_ms = self.last_ms.max(Some(at_ms));
    }

    fn merge(&mut self, other: Self) {
        other.first_ms.into_iter().chain(other.last_ms).for_each(|at_ms| self.include(at_ms));
    }
}

/// The outcomes or decisions of exposed units, mature or not, that one metric reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Arrivals {
    /// Events of the metric's `source` since the first exposure of their unit.
    pub count: u64,
    /// The times at which nodes received these events.
    pub period: Period,
    /// Texts where the metric needs a number, and decisions without the field. They give no value.
    pub wrong_type: u64,
    /// Outcomes before the first exposure or after the window.
    pub outside_window: u64,
    /// Units with a value that was cut to ±[`VALUE_MAX`].
    pub clamped: u64,
}

impl Arrivals {
    pub(crate) fn add(&mut self, other: &Self, weight: i64) {
        add_weighted(&mut self.count, other.count, weight);
        add_weighted(&mut self.wrong_type, other.wrong_type, weight);
        add_weighted(&mut self.outside_window, other.outside_window, weight);
        add_weighted(&mut self.clamped, other.clamped, weight);
        self.period.merge(other.period);
    }
}

/// Counts for the health checks of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Health {
    /// All exposures of units that are not forced.
    pub exposures: u64,
    /// The times of exposures that are not forced.
    pub period: Period,
    /// Units with exposures to several arms. They count in the arm of the first one.
    pub units_in_two_arms: u64,
    /// Exposures whose arm is not the one that the assignment gives.
    pub exposures_unlike_assignment: u64,
    /// Units in a slice or an arm that the home's design does not have, or not yet. No cell has them.
    pub units_unplaced: u64,
    /// Erased units whose contribution is still in the cells.
    pub units_erased: u64,
    /// Units that were erased under another definition of the metrics. No cell has them.
    pub units_erased_left_out: u64,
    /// Events beyond `experiments.unit_events_max`. Their units count with their earliest events.
    pub events_over_limit: u64,
    /// Events that a full node dropped. They may bias the result.
    pub events_dropped: u64,
}

impl Health {
    fn merge(&mut self, other: &Self) {
        self.period.merge(other.period);
        add(&mut self.exposures, other.exposures);
        add(&mut self.units_in_two_arms, other.units_in_two_arms);
        add(&mut self.exposures_unlike_assignment, other.exposures_unlike_assignment);
        add(&mut self.units_unplaced, other.units_unplaced);
        add(&mut self.units_erased, other.units_erased);
        add(&mut self.units_erased_left_out, other.units_erased_left_out);
        add(&mut self.events_over_limit, other.events_over_limit);
        add(&mut self.events_dropped, other.events_dropped);
    }
}

/// The error of merging summaries with different fingerprints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the summaries belong to different definitions of the experiment or its metrics")]
pub struct DesignMismatch;

impl Summary {
    /// Creates a summary without units.
    #[must_use]
    pub fn new(fingerprint: u64) -> Self {
        Self { fingerprint, ..Self::default() }
    }

    /// Adds the summary of other units.
    ///
    /// # Errors
    /// [`DesignMismatch`] if the fingerprints differ. The summary is then unchanged.
    pub fn merge(&mut self, other: &Self) -> Result<(), DesignMismatch> {
        if *self == Self::default() {
            self.fingerprint = other.fingerprint;
        }
        if self.fingerprint != other.fingerprint && *other != Self::default() {
            return Err(DesignMismatch);
        }
        self.add(other);
        Ok(())
    }

    /// Adds a summary that is known to have the same fingerprint.
    pub(crate) fn add(&mut self, other: &Self) {
        for (key, cell) in &other.cells {
            let own = self.cells.entry(*key).or_default();
            add(&mut own.units, cell.units);
            add(&mut own.forced, cell.forced);
            let metrics = grow(&mut own.metrics, cell.metrics.len());
            metrics.iter_mut().zip(&cell.metrics).for_each(|(own, other)| own.merge(other));
        }
        let arrivals = grow(&mut self.arrivals, other.arrivals.len());
        arrivals.iter_mut().zip(&other.arrivals).for_each(|(own, other)| own.add(other, 1));
        self.health.merge(&other.health);
    }

    /// Returns the selected cells, by arm and then by slice.
    pub fn select(&self, selection: Selection) -> impl Iterator<Item = (&CellKey, &Cell)> {
        let narrow = |position: usize| u8::try_from(position).unwrap_or(u8::MAX);
        let (segment, arm) = (selection.segment.map(narrow), selection.arm.map(narrow));
        let slice = selection.slice.map(|slice| u32::try_from(slice).unwrap_or(u32::MAX));
        let first = CellKey { segment, arm: arm.unwrap_or(0), slice: slice.unwrap_or(0) };
        let last =
            CellKey { segment, arm: arm.unwrap_or(u8::MAX), slice: slice.unwrap_or(u32::MAX) };
        let cells = self.cells.range(first..=last);
        cells.filter(move |(key, _)| slice.is_none_or(|slice| slice == key.slice))
    }

    /// Returns the number of exposed units, without forced ones.
    #[must_use]
    pub fn units(&self, selection: Selection) -> u64 {
        self.select(selection).fold(0, |sum, (_, cell)| sum.saturating_add(cell.units))
    }

    /// Returns the number of units with a forced exposure.
    #[must_use]
    pub fn forced(&self, selection: Selection) -> u64 {
        self.select(selection).fold(0, |sum, (_, cell)| sum.saturating_add(cell.forced))
    }

    /// Returns the statistics of the design's metric at position `metric`.
    #[must_use]
    pub fn metric(&self, metric: usize, selection: Selection) -> MetricCell {
        let mut total = MetricCell::default();
        let cells = self.select(selection).filter_map(|(_, cell)| cell.metrics.get(metric));
        cells.for_each(|cell| total.merge(cell));
        total
    }

    /// Returns the cap of a winsorised metric at the quantile `level` of all arms together, or
    /// `None` without units. The cap is higher if that quantile would erase all larger values.
    #[must_use]
    pub fn winsor_cap(&self, metric: usize, level: f64) -> Option<Cap> {
        self.metric(metric, Selection::default()).by_value.cap(level)
    }

    /// Estimates the memory in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let bytes = |cell: &MetricCell| {
            size_of::<MetricCell>() + cell.by_value.memory_bytes() + cell.histogram.memory_bytes()
        };
        self.cells.values().flat_map(|cell| &cell.metrics).map(bytes).sum()
    }
}

pub(crate) fn add(total: &mut u64, count: u64) {
    *total = total.wrapping_add(count);
}

/// Adds `count` for a weight of 1, and takes it back for a weight of -1.
pub(crate) fn add_weighted(total: &mut u64, count: u64, weight: i64) {
    add(total, count.wrapping_mul(weight.cast_unsigned()));
}

/// Extends `items` to at least `length` with defaults.
pub(crate) fn grow<T: Default>(items: &mut Vec<T>, length: usize) -> &mut [T] {
    if items.len() < length {
        items.reserve_exact(length - items.len());
        items.resize_with(length, T::default);
    }
    items
}
