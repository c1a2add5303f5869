//! Exact sums, squares and cross products of pairs of values.
//!
//! A value is a multiple of 2^-56 below 2^50. A product then has 212 bits, which leaves room for
//! 2^41 units. Variances are centred in integers, so a large mean costs no digit.

use serde::{Deserialize, Serialize};

use super::wide::Wide;

/// The largest magnitude of a value. Larger values are cut to it.
pub const VALUE_MAX: f64 = 1e15;

const SCALE: f64 = (1_u64 << 56) as f64;

/// Returns a value as a multiple of 2^-56. That is exact for magnitudes from 1/16.
fn to_fixed(value: f64) -> i128 {
    (value.clamp(-VALUE_MAX, VALUE_MAX) * SCALE).round() as i128
}

/// The sufficient statistics of pairs `(y, x)`, one pair for each unit.
///
/// Means are 0 without units. Variances divide by `count - 1`, and are 0 below two units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Sums {
    count: u64,
    y: Wide,
    x: Wide,
    yy: Wide,
    xx: Wide,
    xy: Wide,
}

impl Sums {
    /// Returns the sums of `count` units with the same pair. A negative count takes units back.
    #[must_use]
    pub fn repeated(y: f64, x: f64, count: i64) -> Self {
        let (y, x) = (Wide::from(to_fixed(y)), Wide::from(to_fixed(x)));
        let weight = Wide::from(i128::from(count));
        let (sum_y, sum_x) = (y * weight, x * weight);
        let count = count.cast_unsigned();
        Self { count, y: sum_y, x: sum_x, yy: sum_y * y, xx: sum_x * x, xy: sum_x * y }
    }

    /// Adds the sums of other units.
    pub fn merge(&mut self, other: &Self) {
        *self = Self {
            count: self.count.wrapping_add(other.count),
            y: self.y + other.y,
            x: self.x + other.x,
            yy: self.yy + other.yy,
            xx: self.xx + other.xx,
            xy: self.xy + other.xy,
        };
    }

    /// Returns the sums of the same units with every `y` replaced.
    pub(super) fn with_y(&self, y: f64) -> Self {
        let y = Wide::from(to_fixed(y));
        let sum = y * self.wide_count();
        Self { y: sum, yy: sum * y, xy: self.x * y, ..*self }
    }

    /// Returns the sums that take these units back.
    pub(super) fn negated(&self) -> Self {
        let count = self.count.wrapping_neg();
        Self { count, y: -self.y, x: -self.x, yy: -self.yy, xx: -self.xx, xy: -self.xy }
    }

    /// Returns the sums of the same units with a lower `y`, and with `x` lowered in proportion.
    pub(super) fn shrunk_to(&self, y: f64) -> Self {
        let factor = y / self.mean_y();
        let scale = |sum: Wide, factor: f64| Wide::from_f64(sum.to_f64() * factor);
        Self { x: scale(self.x, factor), xx: scale(self.xx, factor * factor), ..*self }.with_y(y)
    }

    /// Returns the number of units.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the sum of `y`.
    #[must_use]
    pub fn sum_y(&self) -> f64 {
        self.y.to_f64() / SCALE
    }

    /// Returns the sum of `x`.
    #[must_use]
    pub fn sum_x(&self) -> f64 {
        self.x.to_f64() / SCALE
    }

    /// Returns the sums of `y²`, `x²` and `x y`.
    #[must_use]
    pub fn second_order(&self) -> [f64; 3] {
        [self.yy, self.xx, self.xy].map(|sum| sum.to_f64() / SCALE / SCALE)
    }

    /// Returns the mean of `y`.
    #[must_use]
    pub fn mean_y(&self) -> f64 {
        self.mean(self.y)
    }

    /// Returns the mean of `x`.
    #[must_use]
    pub fn mean_x(&self) -> f64 {
        self.mean(self.x)
    }

    /// Returns the sample variance of `y`.
    #[must_use]
    pub fn variance_y(&self) -> f64 {
        self.centred(self.yy, self.y, self.y).max(0.0)
    }

    /// Returns the sample variance of `x`.
    #[must_use]
    pub fn variance_x(&self) -> f64 {
        self.centred(self.xx, self.x, self.x).max(0.0)
    }

    /// Returns the sample covariance of `x` and `y`.
    #[must_use]
    pub fn covariance(&self) -> f64 {
        self.centred(self.xy, self.x, self.y)
    }

    fn wide_count(&self) -> Wide {
        Wide::from(i128::from(self.count))
    }

    /// Divides a sum by the count, and returns an integer near the quotient and the exact rest.
    fn divide(&self, sum: Wide) -> (Wide, Wide) {
        // The second step removes the rounding error of the first: equal values leave no rest.
        (0..2).fold((Wide::default(), sum), |(quotient, rest), _| {
            let step = Wide::from((rest.to_f64() / self.count.max(1) as f64).round() as i128);
            (quotient + step, rest - step * self.wide_count())
        })
    }

    fn mean(&self, sum: Wide) -> f64 {
        let count = self.count.max(1) as f64;
        // One correction of the quotient gives equal values their own value as the mean.
        let rough = (sum.to_f64() / count).round();
        let rest = sum - Wide::from(rough as i128) * self.wide_count();
        (rough + rest.to_f64() / count) / SCALE
    }

    /// Returns `Σ (a - mean a)(b - mean b) / (n - 1)` from `Σ ab`, `Σ a` and `Σ b`.
    fn centred(&self, products: Wide, left: Wide, right: Wide) -> f64 {
        if self.count < 2 {
            return 0.0;
        }
        let (left_mean, left_rest) = self.divide(left);
        let (right_mean, right_rest) = self.divide(right);
        let shifted = products - left_mean * right - right_mean * left_rest;
        let count = self.count as f64;
        let centred = shifted.to_f64() - left_rest.to_f64() * right_rest.to_f64() / count;
        centred / (count - 1.0) / SCALE / SCALE
    }
}
