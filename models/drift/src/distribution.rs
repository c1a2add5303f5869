//! The distribution of a number as a step function. Samples, sketches and profiles share this form,
//! so each measure has one implementation.

use serde::{Deserialize, Serialize};
use verdict_stats::sketch::{KllSketch, ReferenceBins};

use crate::error::{COUNT_MAX, total};

/// The capacity `k` of sketches.
pub const SKETCH_CAPACITY: u32 = 200;
/// The allowance for the rank error of such a sketch, over all ranks at once.
const SKETCH_RANK_ERROR: f64 = 0.02;

/// Distinct finite values in ascending order, with their counts. There is at least one value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Steps", into = "Steps")]
pub struct Distribution(Steps);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Steps {
    values: Vec<f64>,
    counts: Vec<u64>,
    range: [f64; 2],
    rank_error: f64,
}

impl From<Distribution> for Steps {
    fn from(distribution: Distribution) -> Self {
        distribution.0
    }
}

impl TryFrom<Steps> for Distribution {
    type Error = &'static str;

    fn try_from(steps: Steps) -> Result<Self, Self::Error> {
        let is_valid = steps.values.len() == steps.counts.len()
            && (1..=COUNT_MAX).contains(&total(&steps.counts))
            && steps.values.is_sorted_by(|a, b| a < b)
            && steps.values.iter().chain(&steps.range).all(|value| value.is_finite())
            && (0.0..=1.0).contains(&steps.rank_error);
        if is_valid { Ok(Self(steps)) } else { Err("values must ascend, each with a count") }
    }
}

impl Distribution {
    /// Returns the exact distribution of the finite values, or `None` if there are none.
    #[must_use]
    pub fn of_values(mut values: Vec<f64>) -> Option<Self> {
        values.retain(|value| value.is_finite());
        values.sort_unstable_by(f64::total_cmp);
        let range = [*values.first()?, *values.last()?];
        let runs = values.chunk_by(|a, b| a == b).map(|run| (run[0], run.len() as u64));
        Self::of_runs(runs, range, 0.0)
    }

    pub(crate) fn of_sketch(sketch: &KllSketch) -> Option<Self> {
        let is_exact = sketch.stored_values() as u64 == sketch.count();
        let pairs = sketch.weighted();
        let runs = pairs.chunk_by(|a, b| a.0 == b.0);
        let runs = runs.map(|run| (run[0].0, total(run.iter().map(|pair| &pair.1))));
        let range = [sketch.quantile(0.0)?, sketch.quantile(1.0)?];
        Self::of_runs(runs, range, if is_exact { 0.0 } else { SKETCH_RANK_ERROR })
    }

    fn of_runs(
        runs: impl Iterator<Item = (f64, u64)>,
        range: [f64; 2],
        rank_error: f64,
    ) -> Option<Self> {
        let (values, counts) = runs.unzip();
        Steps { values, counts, range, rank_error }.try_into().ok()
    }

    /// Returns the number of values.
    #[must_use]
    pub fn count(&self) -> u64 {
        total(&self.0.counts)
    }

    /// Returns the smallest and the largest value.
    #[must_use]
    pub const fn range(&self) -> [f64; 2] {
        self.0.range
    }

    /// Returns by which share a rank may differ from that in the original values.
    #[must_use]
    pub const fn rank_error(&self) -> f64 {
        self.0.rank_error
    }

    /// Returns each value with its count.
    pub fn steps(&self) -> impl Iterator<Item = (f64, u64)> {
        self.0.values.iter().copied().zip(self.0.counts.iter().copied())
    }

    /// Returns the value of a rank from 0, or the last value.
    pub(crate) fn at_rank(&self, rank: u64) -> f64 {
        let mut seen = 0;
        let found = self.steps().find(|(_, count)| {
            seen += count;
            seen > rank
        });
        found.map_or(self.0.range[1], |step| step.0)
    }

    /// Returns the quantile of a share from 0 to 1 by linear interpolation, like numpy's default.
    #[must_use]
    pub fn quantile(&self, share: f64) -> f64 {
        let position = share.clamp(0.0, 1.0) * (self.count() - 1) as f64;
        let (low, high) = (self.at_rank(position as u64), self.at_rank(position as u64 + 1));
        match (high - low, position.fract()) {
            (gap, part) if gap.is_infinite() => low * (1.0 - part) + high * part,
            (gap, part) if part < 0.5 => low + gap * part,
            (gap, part) => high - gap * (1.0 - part),
        }
    }

    /// Returns the bins between the distinct deciles. If the minimum is a decile, the first bin is
    /// empty and shows later values below it. If all deciles are one value, the larger values get a
    /// bin too: a rare flag would otherwise share one bin with its zeros.
    #[must_use]
    pub fn deciles(&self) -> ReferenceBins {
        let mut edges: Vec<f64> = (1..10).map(|at| self.quantile(f64::from(at) / 10.0)).collect();
        edges.dedup_by(|next, last| next <= last);
        if let [only] = edges[..] {
            let above = self.steps().map(|step| step.0).chain([only + only.abs().max(1.0) / 1e3]);
            edges.extend(above.filter(|value| *value > only && value.is_finite()).take(1));
        }
        ReferenceBins { counts: self.histogram(&edges), edges, missing: 0 }
    }

    /// Counts the values with `edges[i - 1] <= x < edges[i]`. The outer bins are open.
    #[must_use]
    pub fn histogram(&self, edges: &[f64]) -> Vec<u64> {
        let mut counts = vec![0; edges.len() + 1];
        for (value, count) in self.steps() {
            counts[edges.partition_point(|edge| *edge <= value)] += count;
        }
        counts
    }

    /// Returns a divisor that keeps squares and differences of the values finite. It is a power of
    /// two, so the division is exact.
    pub(crate) fn scale(&self) -> f64 {
        let largest = self.steps().fold(f64::MIN_POSITIVE, |most, step| most.max(step.0.abs()));
        f64::from_bits(largest.to_bits() & f64::INFINITY.to_bits())
    }

    /// Returns the population standard deviation.
    #[must_use]
    pub fn deviation(&self) -> f64 {
        let (scale, count) = (self.scale(), self.count() as f64);
        let origin = self.quantile(0.5) / scale;
        let terms = || self.steps().map(|(x, n)| (x / scale - origin, n as f64 / count));
        let mean: f64 = terms().map(|(x, share)| x * share).sum();
        terms().map(|(x, share)| (x - mean).powi(2) * share).sum::<f64>().sqrt() * scale
    }

    /// Joins neighbours into about `groups` groups, at most twice as many, each at its median. A
    /// frequent value keeps a step of its own.
    pub(crate) fn compressed(&self, groups: u64) -> Self {
        let Steps { values, counts, range, rank_error } = &self.0;
        if values.len() as u64 <= groups {
            return self.clone();
        }
        let size = self.count().div_ceil(groups);
        let (mut runs, mut before, mut filled) = (Vec::new(), 0, 0);
        for (at, count) in counts.iter().enumerate() {
            filled += count;
            if counts.get(at + 1).is_none_or(|next| filled + next > size) {
                runs.push((self.at_rank(before + filled / 2), filled));
                (before, filled) = (before + filled, 0);
            }
        }
        let rank_error = rank_error + (size / 2) as f64 / before as f64;
        Self::of_runs(runs.into_iter(), *range, rank_error).unwrap_or_else(|| self.clone())
    }

    /// Returns each value of either distribution, with how many values of each are at most as large.
    pub(crate) fn joined(&self, other: &Self) -> impl Iterator<Item = (f64, u64, u64)> {
        let (mut left, mut right) = (self.steps().peekable(), other.steps().peekable());
        let mut seen = (0, 0);
        std::iter::from_fn(move || {
            let heads = left.peek().into_iter().chain(right.peek());
            let value = heads.map(|step| step.0).reduce(f64::min)?;
            seen.0 += left.next_if(|step| step.0 == value).map_or(0, |step| step.1);
            seen.1 += right.next_if(|step| step.0 == value).map_or(0, |step| step.1);
            Some((value, seen.0, seen.1))
        })
    }
}
