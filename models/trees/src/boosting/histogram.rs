//! Binned columns, and sums of derivatives by bin.

use std::ops::{Add, Sub};

use crate::forest::Test;
use crate::table::{Column, Trend};

/// Maximum number of bins of a number, without that of missing values.
const BINS_MAX: usize = 255;

/// First and second derivatives of the loss, summed over some rows.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sums {
    pub gradient: f64,
    pub hessian: f64,
    pub rows: f64,
}

impl Add for Sums {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            gradient: self.gradient + other.gradient,
            hessian: self.hessian + other.hessian,
            rows: self.rows + other.rows,
        }
    }
}

impl Sub for Sums {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            gradient: self.gradient - other.gradient,
            hessian: self.hessian - other.hessian,
            rows: self.rows - other.rows,
        }
    }
}

/// A column with the bin of each row.
pub struct BinnedColumn {
    pub feature: u32,
    pub trend: Option<Trend>,
    pub bins: Vec<u16>,
    /// The bin of missing values, which is the last one.
    pub missing: usize,
    /// Upper end of each bin of numbers; `None` for categories, whose codes are their bins.
    pub thresholds: Option<Vec<f64>>,
}

impl BinnedColumn {
    /// Bins a checked column by the values of the training rows.
    pub fn new(column: &Column, feature: u32, train: &[usize]) -> Self {
        Self::with_bins(column, feature, train, BINS_MAX)
    }

    pub fn with_bins(column: &Column, feature: u32, train: &[usize], bins_max: usize) -> Self {
        let (missing, thresholds) = match &column.categories {
            Some(categories) => (categories.len(), None),
            None => {
                let gaps = column.gaps(train, bins_max).into_iter();
                let middles = gaps.map(|(low, high)| low.midpoint(high).min(high.next_down()));
                let thresholds: Vec<f64> = middles.chain([f64::INFINITY]).collect();
                (thresholds.len(), Some(thresholds))
            }
        };
        let find_bin = |value: &f64| match &thresholds {
            _ if value.is_nan() => missing as u16,
            Some(thresholds) => thresholds.partition_point(|threshold| threshold < value) as u16,
            None => *value as u16,
        };
        let bins = column.values.iter().map(find_bin).collect();
        Self { feature, trend: column.trend, bins, missing, thresholds }
    }

    /// Returns whether the rows are in more than one bin.
    pub fn divides(&self, rows: &[usize]) -> bool {
        rows.windows(2).any(|pair| self.bins[pair[0]] != self.bins[pair[1]])
    }

    pub fn histogram(&self, rows: &[(usize, Sums)]) -> Vec<Sums> {
        let mut histogram = vec![Sums::default(); self.missing + 1];
        for (row, sums) in rows {
            let bin = &mut histogram[usize::from(self.bins[*row])];
            *bin = *bin + *sums;
        }
        histogram
    }

    /// Returns the test that sends these bins left. Bins of numbers are the first ones.
    pub fn test(&self, left: &[usize]) -> Test {
        match &self.thresholds {
            Some(thresholds) => Test::AtMost(thresholds[left.len() - 1]),
            None => {
                let mut codes: Vec<u32> = left.iter().map(|bin| *bin as u32).collect();
                // The booster searches the codes before a forest has sorted them.
                codes.sort_unstable();
                Test::OneOf(codes)
            }
        }
    }
}
