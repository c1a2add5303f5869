//! The two-sample Kolmogorov-Smirnov test. With ties its p-values are conservative.

use std::f64::consts::{PI, TAU};

use statrs::function::factorial::{factorial, ln_binomial};

use super::effective_size;
use crate::{Distribution, Statistic};

/// The number of values in both samples from which the p-value is asymptotic.
const EXACT_BELOW: u64 = 1_000;

/// The largest difference of two distribution functions. Tied values step together.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct KsDistance {
    /// The difference `D`, 0 to 1.
    pub statistic: f64,
    /// The first value at which it occurs.
    pub location: f64,
    /// Whether the current values are larger there.
    pub is_increase: bool,
    sizes: [u64; 2],
    rank_error: f64,
}

impl KsDistance {
    /// Measures the distance.
    #[must_use]
    pub fn new(reference: &Distribution, current: &Distribution) -> Self {
        let sizes = [reference.count(), current.count()];
        let [n, m] = sizes.map(i128::from);
        let (mut gap, mut location) = (0_i128, reference.range()[0]);
        for (value, left, right) in reference.joined(current) {
            let here = i128::from(left) * m - i128::from(right) * n;
            if here.abs() > gap.abs() {
                (gap, location) = (here, value);
            }
        }
        let statistic = gap.abs() as f64 / (n * m) as f64;
        let rank_error = reference.rank_error() + current.rank_error();
        Self { statistic, location, is_increase: gap > 0, sizes, rank_error }
    }

    /// Returns the part of the distance that the error of sketches cannot explain.
    #[must_use]
    pub fn certain(&self) -> f64 {
        (self.statistic - self.rank_error).max(0.0)
    }

    /// Returns the test: exact below 1,000 values in all, and asymptotic from there. For sketches
    /// the p-value is that of [`Self::certain`], so their error never becomes significant.
    #[must_use]
    pub fn test(&self) -> Statistic {
        let [n, m] = self.sizes;
        let p_value = if self.rank_error > 0.0 {
            kolmogorov_tail(self.certain() * effective_size(n, m).sqrt())
        } else if n + m < EXACT_BELOW {
            self.exact_p_value()
        } else {
            self.asymptotic_p_value()
        };
        Statistic { statistic: self.statistic, p_value }
    }

    /// Returns the share of lattice paths that reach the distance (Viehmann 2021). It takes about
    /// `2 D n m` steps and memory for `m` numbers.
    #[must_use]
    pub fn exact_p_value(&self) -> f64 {
        let [n, m] = self.sizes.map(|size| size as usize);
        let gap = (self.statistic * (n * m) as f64).round() as usize;
        // `reached[j]` is the share of the paths to (i, j) that have left the band.
        let mut reached: Vec<f64> = (0..=m).map(|j| f64::from(j * n >= gap)).collect();
        for i in 1..=n {
            let first = ((i - 1) * m).saturating_sub(gap) / n;
            for j in first..=((i * m + gap) / n).min(m) {
                if (i * m).abs_diff(j * n) >= gap {
                    reached[j] = 1.0;
                } else if j > 0 {
                    let sum = i as f64 * reached[j] + j as f64 * reached[j - 1];
                    reached[j] = sum / (i + j) as f64;
                }
            }
        }
        reached[m]
    }

    /// Returns the one-sample p-value at the rounded effective size, like scipy's `asymp`. The
    /// choice of method follows Simard and L'Ecuyer (2011).
    #[must_use]
    pub fn asymptotic_p_value(&self) -> f64 {
        let n = effective_size(self.sizes[0], self.sizes[1]).round_ties_even().max(1.0);
        let d = self.statistic;
        let tail = if n * d <= 0.5 {
            1.0
        } else if d >= 0.5 || n * d * d >= if n <= 140.0 { 4.0 } else { 2.2 } {
            2.0 * one_sided_tail(n, d)
        } else if n <= 140.0 || (n <= 10_000.0 && n * d.powf(1.5) <= 1.4) {
            1.0 - durbin(n, d)
        } else {
            1.0 - pelz_good(n, d * n.sqrt())
        };
        tail.clamp(0.0, 1.0)
    }
}

/// Returns the limit of `P(sqrt(n) D > z)` for large samples (Kolmogorov 1933).
#[must_use]
pub fn kolmogorov_tail(z: f64) -> f64 {
    if z < 0.17 {
        return 1.0;
    }
    let terms = (1..=30).rev().map(|k| (-2.0 * (f64::from(k) * z).powi(2)).exp());
    (2.0 * terms.fold(0.0, |rest, term| term - rest)).min(1.0)
}

/// Returns `P(D+ >= d)` (Birnbaum and Tingey 1951; Maag and Dicaire 1971 for large `n`).
fn one_sided_tail(n: f64, d: f64) -> f64 {
    if n > 1e6 || n * d * d > 400.0 {
        return (-(6.0 * n * d + 1.0).powi(2) / (18.0 * n)).exp();
    }
    let term = |j: u64| {
        let (count, x) = (j as f64, (d + j as f64 / n).min(1.0));
        (ln_binomial(n as u64, j) + (count - 1.0) * x.ln() + (n - count) * (-x).ln_1p()).exp()
    };
    d * (0..=(n * (1.0 - d)) as u64).map(term).sum::<f64>()
}

/// Returns `P(D < d)` from the `n`th power of Durbin's matrix (Marsaglia, Tsang and Wang 2003).
fn durbin(n: f64, d: f64) -> f64 {
    let k = (n * d).ceil() as usize;
    let (size, h) = (2 * k - 1, k as f64 - n * d);
    let entry = |row: usize, column: usize| {
        let order = (row + 1 - column) as i32;
        let borders = u8::from(column == 0) + u8::from(row == size - 1);
        let corner = if borders == 2 { (2.0 * h - 1.0).max(0.0).powi(order) } else { 0.0 };
        (1.0 - f64::from(borders) * h.powi(order) + corner) / factorial(order as u64)
    };
    let row = |row: usize| (0..size.min(row + 2)).map(|column| entry(row, column)).collect();
    let matrix: Vec<Vec<f64>> = (0..size).map(row).collect();
    let mut vector: Vec<f64> = (0..size).map(|at| f64::from(at == k - 1)).collect();
    let mut ln_result = 0.0;
    for step in 1..=n as u64 {
        let product = |row: &Vec<f64>| row.iter().zip(&vector).map(|(a, b)| a * b).sum();
        vector = matrix.iter().map(product).collect();
        let middle = vector[k - 1].max(f64::MIN_POSITIVE);
        vector.iter_mut().for_each(|value| *value /= middle);
        ln_result += (middle * step as f64 / n).ln();
    }
    ln_result.exp()
}

/// Returns `P(sqrt(n) D < z)` by the series in `1 / sqrt(n)` of Pelz and Good (1976).
fn pelz_good(n: f64, z: f64) -> f64 {
    let [z2, z4, z6, z8] = [2, 4, 6, 8].map(|power| z.powi(power));
    let mut orders = [0.0; 4];
    for k in (1..=12).map(f64::from) {
        let (h, w) = ((PI * (k - 0.5)).powi(2), (PI * k).powi(2));
        let [half, whole] = [h, w].map(|square| (-square / (2.0 * z2)).exp());
        let second = ((1.0 - 2.0 * z2) * h + 2.0 * z4 - 5.0 * z2) * h + 6.0 * z6 + 2.0 * z4;
        let third = ((5.0 - 30.0 * z2) * h + 212.0 * z4 - 60.0 * z2) * h + 135.0 * z4 - 96.0 * z6;
        orders[0] += half / z;
        orders[1] += half * (h - z2) / (6.0 * z4);
        orders[2] += half * second / (72.0 * z6 * z) - whole * w / (36.0 * z2 * z);
        orders[3] += half * (third * h - 30.0 * z6 - 90.0 * z8) / (6480.0 * z8 * z2)
            + whole * (3.0 * z2 - w) * w / (216.0 * z6);
    }
    TAU.sqrt() * orders.iter().rev().fold(0.0, |sum, order| sum / n.sqrt() + order)
}
