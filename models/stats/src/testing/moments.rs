//! Sufficient statistics of an arm, with one value for each unit.
//!
//! Squares and products are centred. Raw sums of squares lose the variance of values with a large
//! offset, such as times or balances.

use serde::{Deserialize, Serialize};

use super::numeric::{compensated_sum, remainder};
use super::result::{Undefined, finite, require};

/// The counts of a binary metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Proportion {
    /// The units with the value 1; at most `units`.
    pub successes: u64,
    /// All units.
    pub units: u64,
}

impl Proportion {
    /// Returns the numbers of successes, failures and units, after a check of the counts.
    pub(super) fn cells(self) -> Result<[f64; 3], Undefined> {
        require(self.successes <= self.units, Undefined::InvalidParameter)?;
        require(self.units > 0, Undefined::EmptyArm)?;
        Ok([self.successes, self.units - self.successes, self.units].map(|count| count as f64))
    }
}

/// The count, mean and spread of values.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct Moments {
    /// The number of values.
    pub count: u64,
    /// Their mean; 0 without values.
    pub mean: f64,
    /// The sum of `(value - mean)^2`.
    pub squares: f64,
}

impl Moments {
    /// Computes the moments of values, with compensated sums.
    #[must_use]
    pub fn of(values: &[f64]) -> Self {
        let Some(&first) = values.first() else { return Self::default() };
        // Equal values must have a variance of exactly 0, which a rounded mean would not give.
        let mean = match values.iter().all(|&value| value == first) {
            true => first,
            false => compensated_sum(values.iter().copied()) / values.len() as f64,
        };
        let squares = compensated_sum(values.iter().map(|value| (value - mean).powi(2)));
        Self { count: values.len() as u64, mean, squares }
    }

    /// Converts raw sums. The variance loses `2 log10(mean / deviation)` digits.
    #[must_use]
    pub fn from_sums(count: u64, sum: f64, sum_squares: f64) -> Self {
        if count == 0 {
            return Self::default();
        }
        let mean = sum / count as f64;
        Self { count, mean, squares: remainder(sum_squares, sum * mean) }
    }

    /// Adds one value (Welford 1962).
    pub fn add(&mut self, value: f64) {
        self.merge(&Self { count: 1, mean: value, squares: 0.0 });
    }

    /// Adds the moments of other units (Chan, Golub and LeVeque 1979).
    pub fn merge(&mut self, other: &Self) {
        let (share, gap) = (self.share_of(other), other.mean - self.mean);
        self.squares += other.squares + self.count as f64 * share * gap * gap;
        self.mean += gap * share;
        self.count = self.count.saturating_add(other.count);
    }

    fn share_of(&self, other: &Self) -> f64 {
        other.count as f64 / (self.count as f64 + other.count as f64).max(1.0)
    }

    /// Returns the sum of the values, up to rounding.
    #[must_use]
    pub fn sum(&self) -> f64 {
        self.mean * self.count as f64
    }

    /// Returns the sample variance `squares / (count - 1)`.
    ///
    /// # Errors
    /// There are fewer than two values, or one is not finite.
    pub fn variance(&self) -> Result<f64, Undefined> {
        require(self.count > 0, Undefined::EmptyArm)?;
        require(self.count > 1, Undefined::TooFewUnits)?;
        Ok(finite(self.squares)?.max(0.0) / (self.count - 1) as f64)
    }
}

/// The moments of two values of the same units.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct PairedMoments {
    /// The metric, or the numerator of a ratio.
    pub y: Moments,
    /// The covariate, or the denominator of a ratio.
    pub x: Moments,
    /// The sum of `(y - mean of y) (x - mean of x)`.
    pub products: f64,
}

impl PairedMoments {
    /// Computes the moments of pairs `(y, x)`, with compensated sums.
    #[must_use]
    pub fn of(pairs: &[(f64, f64)]) -> Self {
        let (y, x): (Vec<f64>, Vec<f64>) = pairs.iter().copied().unzip();
        let (y, x) = (Moments::of(&y), Moments::of(&x));
        let products = pairs.iter().map(|pair| (pair.0 - y.mean) * (pair.1 - x.mean));
        Self { y, x, products: compensated_sum(products) }
    }

    /// Converts the raw sum of `y x`.
    #[must_use]
    pub fn from_sums(y: Moments, x: Moments, sum_products: f64) -> Self {
        let varies = y.squares > 0.0 && x.squares > 0.0;
        Self { y, x, products: if varies { sum_products - y.sum() * x.mean } else { 0.0 } }
    }

    /// Adds one unit.
    pub fn add(&mut self, y: f64, x: f64) {
        let [y, x] = [y, x].map(|mean| Moments { count: 1, mean, squares: 0.0 });
        self.merge(&Self { y, x, products: 0.0 });
    }

    /// Adds the moments of other units.
    pub fn merge(&mut self, other: &Self) {
        let weight = self.y.count as f64 * self.y.share_of(&other.y);
        self.products +=
            other.products + weight * (other.y.mean - self.y.mean) * (other.x.mean - self.x.mean);
        self.y.merge(&other.y);
        self.x.merge(&other.x);
    }

    /// Returns `cov(y, x) / var(x)`, the theta of CUPED; 0 if `x` is constant.
    #[must_use]
    pub fn slope(&self) -> f64 {
        if self.x.squares > 0.0 { self.products / self.x.squares } else { 0.0 }
    }

    /// Returns the centred squares of `y - slope x`.
    pub(super) fn residual_squares(&self, slope: f64) -> f64 {
        remainder(self.y.squares + slope * slope * self.x.squares, 2.0 * slope * self.products)
    }
}
