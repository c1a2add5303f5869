//! Histograms with logarithmic buckets, for quantiles and winsorisation.
//!
//! The leading bits of a float select its bucket, so every machine finds the same one. Unlike a
//! sketch that samples, such a histogram can take a value back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Sums;

/// The bits of a float that do not select its bucket: 128 buckets for each power of two.
const QUANTILE_SHIFT: u32 = 45;
/// The same for winsorisation, whose buckets are larger in memory: 16 for each power of two.
const WINSOR_SHIFT: u32 = 48;

/// Returns a value's bucket, and the number of floats from the value up to the bucket's end.
///
/// A bucket includes its upper end. So a small whole number is an exact cap.
fn locate(value: f64, shift: u32) -> (i32, u64) {
    let magnitude = value.abs().min(f64::MAX).to_bits().cast_signed();
    let descending = if value < 0.0 { magnitude } else { -magnitude };
    (-(descending >> shift) as i32, (descending & ((1 << shift) - 1)).cast_unsigned())
}

/// The inverse of [`locate`].
fn value_at(bucket: i32, offset: u64, shift: u32) -> f64 {
    let ascending = (i64::from(bucket) << shift).wrapping_sub_unsigned(offset.min(1 << shift));
    f64::from_bits(ascending.unsigned_abs()).min(f64::MAX).copysign(ascending as f64)
}

/// The values of one bucket, by their offsets from its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
struct Bucket {
    count: u64,
    sum: u128,
    squares: u128,
}

impl Bucket {
    /// Returns the offset of the value at `rank`, as if the values had equal distances. Their mean
    /// and variance are the true ones.
    fn offset(&self, rank: u64) -> u64 {
        let count = u128::from(self.count.max(1));
        let (mean, rest) = (self.sum / count, self.sum % count);
        let shifted = self.squares.wrapping_sub(mean.wrapping_mul(self.sum.wrapping_add(rest)));
        let (count, rest) = (count as f64, rest as f64);
        let variance = (shifted as f64 - rest * rest / count).max(0.0) / count;
        let distance = (12.0 * variance / (count * count - 1.0).max(1.0)).sqrt();
        (mean as f64 + rest / count + distance * ((count - 1.0) / 2.0 - rank as f64)).round() as u64
    }
}

/// The distribution of values.
///
/// An order statistic is wrong by at most 1/128 of its magnitude. It is exact if its bucket has at
/// most two values, or only equal ones.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Histogram(BTreeMap<i32, Bucket>);

impl Histogram {
    /// Adds a value `count` times. A negative count takes values back.
    pub fn add(&mut self, value: f64, count: i64) {
        let (key, offset) = locate(value, QUANTILE_SHIFT);
        let sum = u128::from(offset).wrapping_mul(i128::from(count).cast_unsigned());
        let squares = sum.wrapping_mul(u128::from(offset));
        self.add_bucket(key, &Bucket { count: count.cast_unsigned(), sum, squares });
    }

    fn add_bucket(&mut self, key: i32, other: &Bucket) {
        let bucket = self.0.entry(key).or_default();
        bucket.count = bucket.count.wrapping_add(other.count);
        bucket.sum = bucket.sum.wrapping_add(other.sum);
        bucket.squares = bucket.squares.wrapping_add(other.squares);
        if bucket.count == 0 {
            self.0.remove(&key);
        }
    }

    /// Adds the values of another histogram.
    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(key, bucket)| self.add_bucket(*key, bucket));
    }

    /// Returns the number of values.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.values().fold(0, |sum, bucket| sum.saturating_add(bucket.count))
    }

    /// Returns the lowest value, the highest value and the count of each bucket, ascending.
    pub fn buckets(&self) -> impl Iterator<Item = (f64, f64, u64)> {
        self.0.iter().map(|(key, bucket)| {
            let value = |rank| value_at(*key, bucket.offset(rank), QUANTILE_SHIFT);
            (value(0), value(bucket.count.saturating_sub(1)), bucket.count)
        })
    }

    /// Returns the value at `rank`, where 0 is the smallest; `None` from the count on.
    #[must_use]
    pub fn order_statistic(&self, mut rank: u64) -> Option<f64> {
        for (key, bucket) in &self.0 {
            if rank < bucket.count {
                return Some(value_at(*key, bucket.offset(rank), QUANTILE_SHIFT));
            }
            rank -= bucket.count;
        }
        None
    }

    /// Returns the quantile at `level`, 0 to 1, or `None` without values. It interpolates between
    /// order statistics as numpy does (Hyndman and Fan 1996, definition 7).
    #[must_use]
    pub fn quantile(&self, level: f64) -> Option<f64> {
        let rank = self.count().checked_sub(1)? as f64 * level.clamp(0.0, 1.0);
        let below = self.order_statistic(rank.floor() as u64)?;
        let above = self.order_statistic(rank.ceil() as u64)?;
        Some(below + (above - below) * rank.fract())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.len() * size_of::<(i32, Bucket)>() * 3 / 2
    }
}

/// The cap of a winsorisation. The capped sums are exact for it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Cap {
    /// The largest value of a unit. It is at least the order statistic at or above the quantile,
    /// and exceeds that by at most 1/16 of its magnitude.
    pub value: f64,
    bucket: i32,
    scales_x: bool,
}

impl Cap {
    /// Returns the cap for a ratio. It shrinks a unit's denominator with its numerator, so that a
    /// busy unit loses weight and keeps its ratio.
    #[must_use]
    pub const fn for_ratio(self) -> Self {
        Self { scales_x: true, ..self }
    }
}

/// Sums for each bucket of `y`, from which the sums under any cap at a bucket's end follow.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SumsByValue(BTreeMap<i32, Sums>);

impl SumsByValue {
    /// Adds the sums of units that all have the value `y`.
    pub fn add(&mut self, y: f64, sums: &Sums) {
        self.add_bucket(locate(y, WINSOR_SHIFT).0, sums);
    }

    fn add_bucket(&mut self, key: i32, other: &Sums) {
        let sums = self.0.entry(key).or_default();
        sums.merge(other);
        if sums.count() == 0 {
            self.0.remove(&key);
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(key, sums)| self.add_bucket(*key, sums));
    }

    pub(super) fn buckets(&self) -> impl Iterator<Item = &Sums> {
        self.0.values()
    }

    /// Returns the cap at a quantile. A cap at 0 or at the lowest value would erase rare values, so
    /// the quantile of the values above takes its place.
    pub(super) fn cap(&self, level: f64) -> Option<Cap> {
        let cap = self.quantile_from(i32::MIN, level)?;
        let erases = cap.value == 0.0 || self.0.keys().next() == Some(&cap.bucket);
        let raised = erases.then(|| self.quantile_from(cap.bucket.checked_add(1)?, level));
        raised.flatten().or(Some(cap))
    }

    fn quantile_from(&self, first_bucket: i32, level: f64) -> Option<Cap> {
        let buckets = self.0.range(first_bucket..);
        let count = buckets.clone().fold(0_u64, |sum, (_, sums)| sum.saturating_add(sums.count()));
        let mut rank = (count.checked_sub(1)? as f64 * level.clamp(0.0, 1.0)).ceil() as u64;
        for (&bucket, sums) in buckets {
            if rank < sums.count() {
                let end = value_at(bucket, 0, WINSOR_SHIFT);
                let value = if sums.variance_y() == 0.0 { sums.mean_y() } else { end };
                return Some(Cap { value, bucket, scales_x: false });
            }
            rank -= sums.count();
        }
        None
    }

    pub(super) fn capped(&self, cap: Cap) -> Sums {
        let mut all = Sums::default();
        for (bucket, sums) in &self.0 {
            all.merge(&if *bucket <= cap.bucket {
                *sums
            } else if cap.scales_x && cap.value > 0.0 {
                sums.shrunk_to(cap.value)
            } else {
                sums.with_y(cap.value)
            });
        }
        all
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.len() * size_of::<(i32, Sums)>() * 3 / 2
    }
}
