//! Piecewise-linear encoding of numbers.
//!
//! Quantiles of the training data divide the numbers into bins. The encoding of a value has a 1 for
//! every bin below it, and in its own bin the fraction of the bin below the value (Gorishniy,
//! Rubachev and Babenko 2022, equation 1). A network can then bend at every edge, as a boosted tree
//! can, and values beyond the last edge have the same encoding as the edge.
//!
//! The sum of the first layer's rows over such an encoding is a piecewise-linear curve. For
//! serving, [`NumberBins::accumulate`] sums the rows once, so that a value needs two rows and not
//! one per bin.

/// Edges of the bins of one number column, and its typical value.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NumberBins {
    /// Edges in ascending order; empty for a column with fewer than two distinct values.
    pub edges: Vec<f32>,
    /// The median of the training data.
    pub typical: f32,
}

/// Maximum number of bins per column.
pub const BINS_MAX: usize = 256;

impl NumberBins {
    /// Creates bins at the distinct values, or at quantiles if there are more than `bins_max`
    /// distinct values.
    #[must_use]
    pub fn fit(values: &[f64], bins_max: usize) -> Self {
        let mut sorted: Vec<f32> = values.iter().map(|&value| narrow(value)).collect();
        sorted.sort_by(f32::total_cmp);
        let typical = sorted.get(sorted.len() / 2).copied().unwrap_or(0.0);
        let mut edges = sorted.clone();
        edges.dedup();
        let bins_max = bins_max.clamp(1, BINS_MAX);
        if edges.len() > bins_max + 1 {
            // A value that most rows have, such as a gain of 0, must not take most of the bins.
            let start = sorted.partition_point(|value| *value < typical);
            let end = sorted.partition_point(|value| *value <= typical);
            if (end - start) * 2 > sorted.len() {
                sorted.drain(start + 1..end);
            }
            let last = sorted.len() - 1;
            edges = (0..=bins_max).map(|index| sorted[index * last / bins_max]).collect();
            edges.dedup();
        }
        if edges.len() < 2 {
            edges.clear();
        }
        Self { edges, typical }
    }

    /// Returns whether the edges are in ascending order and all numbers are finite.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.edges.len() <= BINS_MAX + 1
            && self.edges.len() != 1
            && self.typical.is_finite()
            && self.edges.iter().all(|edge| edge.is_finite())
            && self.edges.windows(2).all(|pair| pair[0] < pair[1])
    }

    /// Returns the number of features: one for "present", one per bin, one for "missing".
    #[must_use]
    pub fn len(&self) -> usize {
        self.bins() + 2
    }

    fn bins(&self) -> usize {
        self.edges.len().saturating_sub(1)
    }

    /// Returns the bin of a value and the fraction of the bin below the value, or `None` without
    /// bins.
    fn locate(&self, value: f32) -> Option<(usize, f32)> {
        let bins = self.bins();
        if bins == 0 {
            return None;
        }
        let bin = self.edges.partition_point(|edge| *edge <= value).clamp(1, bins) - 1;
        let (low, high) = (f64::from(self.edges[bin]), f64::from(self.edges[bin + 1]));
        let share = ((f64::from(value) - low) / (high - low)).clamp(0.0, 1.0);
        Some((bin, share as f32))
    }

    /// Returns whether a value is outside the range of the training data.
    #[must_use]
    pub fn is_outside(&self, value: f64) -> bool {
        match (self.edges.first(), self.edges.last()) {
            (Some(low), Some(high)) => {
                let slack = (f64::from(*high) - f64::from(*low)) * 0.01;
                value < f64::from(*low) - slack || value > f64::from(*high) + slack
            }
            _ => narrow(value) != self.typical,
        }
    }

    /// Encodes a value for the rows as trained.
    pub fn encode(&self, value: Option<f64>, mut feature: impl FnMut(usize, f32)) {
        let Some(value) = value else {
            return feature(self.len() - 1, 1.0);
        };
        feature(0, 1.0);
        if let Some((bin, share)) = self.locate(narrow(value)) {
            (0..bin).for_each(|below| feature(1 + below, 1.0));
            if share > 0.0 {
                feature(1 + bin, share);
            }
        }
    }

    /// Encodes a value for accumulated rows. At most two of them give the same sum.
    pub fn encode_accumulated(&self, value: Option<f64>, mut feature: impl FnMut(usize, f32)) {
        let Some(value) = value else {
            return feature(self.len() - 1, 1.0);
        };
        match self.locate(narrow(value)) {
            None => feature(0, 1.0),
            Some((bin, share)) => {
                if share < 1.0 {
                    feature(bin, 1.0 - share);
                }
                if share > 0.0 {
                    feature(bin + 1, share);
                }
            }
        }
    }

    /// Converts the rows of this column (`len() * width`, row-major) to running sums over bins.
    pub fn accumulate(&self, rows: &mut [f32], width: usize) {
        for bin in 1..=self.bins() {
            let (before, own) = rows.split_at_mut(bin * width);
            let before = &before[(bin - 1) * width..];
            for (own, before) in own[..width].iter_mut().zip(before) {
                *own += *before;
            }
        }
    }
}

/// Returns the nearest finite 32-bit number.
fn narrow(value: f64) -> f32 {
    (value as f32).clamp(f32::MIN, f32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(bins: &NumberBins, value: Option<f64>) -> Vec<(usize, f32)> {
        let mut features = Vec::new();
        bins.encode(value, |feature, weight| features.push((feature, weight)));
        features
    }

    #[test]
    fn few_values_are_their_own_edges() {
        let bins = NumberBins::fit(&[1.0, 2.0, 2.0, 4.0], 32);
        assert_eq!(bins.edges, [1.0, 2.0, 4.0]);
        assert_eq!(encoded(&bins, Some(1.0)), [(0, 1.0)]);
        assert_eq!(encoded(&bins, Some(3.0)), [(0, 1.0), (1, 1.0), (2, 0.5)]);
        assert_eq!(encoded(&bins, Some(99.0)), [(0, 1.0), (1, 1.0), (2, 1.0)]);
        assert_eq!(encoded(&bins, Some(-99.0)), [(0, 1.0)]);
        assert_eq!(encoded(&bins, None), [(3, 1.0)]);
        assert!(bins.is_outside(4.1) && !bins.is_outside(4.0));
    }

    #[test]
    fn many_values_are_cut_at_quantiles() {
        let values: Vec<f64> = (0..1_000).map(f64::from).collect();
        let bins = NumberBins::fit(&values, 4);
        assert_eq!(bins.edges, [0.0, 249.0, 499.0, 749.0, 999.0]);
        assert!(bins.is_sound());
        // Most values are equal, so there are fewer edges than requested.
        let mut skewed = vec![0.0; 990];
        skewed.extend((1..=10).map(f64::from));
        assert!(NumberBins::fit(&skewed, 4).edges.len() <= 5);
    }

    #[test]
    fn constant_and_extreme_columns_are_sound() {
        for values in [vec![], vec![5.0; 9], vec![f64::MAX, f64::MIN, 0.0]] {
            let bins = NumberBins::fit(&values, 8);
            assert!(bins.is_sound(), "{bins:?}");
            bins.encode(Some(1e300), |_, weight| assert!(weight.is_finite()));
        }
    }

    #[test]
    fn accumulated_rows_give_the_same_sums() {
        let bins = NumberBins::fit(&[0.0, 1.0, 3.0, 7.0, 8.0], 8);
        let rows: Vec<f32> = (0..bins.len() * 2).map(|index| (index * index) as f32).collect();
        let mut sums = rows.clone();
        bins.accumulate(&mut sums, 2);
        for value in [None, Some(-1.0), Some(0.0), Some(0.5), Some(3.0), Some(7.9), Some(9.0)] {
            let mut trained = [0.0f32; 2];
            bins.encode(value, |feature, weight| {
                trained[0] += weight * rows[feature * 2];
                trained[1] += weight * rows[feature * 2 + 1];
            });
            let mut served = [0.0f32; 2];
            bins.encode_accumulated(value, |feature, weight| {
                served[0] += weight * sums[feature * 2];
                served[1] += weight * sums[feature * 2 + 1];
            });
            assert!((trained[0] - served[0]).abs() < 1e-3, "{value:?}");
            assert!((trained[1] - served[1]).abs() < 1e-3, "{value:?}");
        }
    }

    #[test]
    fn a_frequent_value_leaves_the_bins_to_the_others() {
        let values: Vec<f64> = (0..1000).map(|row| f64::from((row - 900).max(0))).collect();
        assert!(NumberBins::fit(&values, 32).edges.len() > 20);
    }
}
