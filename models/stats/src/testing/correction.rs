//! Corrections of p-values and intervals for a family of tests.

use super::result::{Undefined, require};

/// A correction for `m` tests. In the formulas, `p_i` is the p-value of rank `i` from the smallest.
///
/// `Bh` and `By` bound the false discovery rate. The others bound the chance of any false positive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Correction {
    /// `m p`, for any dependence (Dunn 1961).
    Bonferroni,
    /// `1 - (1 - p)^m`, for independent tests or two-sided normal ones (Sidak 1967).
    Sidak,
    /// The largest `(m - j + 1) p_j` with `j <= i`, for any dependence (Holm 1979).
    Holm,
    /// The smallest `(m - j + 1) p_j` with `j >= i`, for positive dependence (Hochberg 1988).
    Hochberg,
    /// The largest Simes p-value of any subset with the test, for positive dependence (Hommel 1988).
    /// It takes `m^2` steps.
    Hommel,
    /// The smallest `m p_j / j` with `j >= i`, for positive dependence (Benjamini and Hochberg 1995).
    Bh,
    /// `Bh` times `1 + 1/2 + .. + 1/m`, for any dependence (Benjamini and Yekutieli 2001).
    By,
}

impl Correction {
    /// Returns the adjusted p-values in the order of the input, capped at 1.
    ///
    /// # Errors
    /// A p-value is outside `[0, 1]`.
    pub fn adjust(self, p_values: &[f64]) -> Result<Vec<f64>, Undefined> {
        require(p_values.iter().all(|p| (0.0..=1.0).contains(p)), Undefined::InvalidParameter)?;
        let mut order: Vec<usize> = (0..p_values.len()).collect();
        order.sort_unstable_by(|&left, &right| p_values[left].total_cmp(&p_values[right]));
        let sorted: Vec<f64> = order.iter().map(|&index| p_values[index]).collect();
        let mut adjusted = vec![0.0; sorted.len()];
        for (index, p) in order.into_iter().zip(self.adjust_sorted(&sorted)) {
            adjusted[index] = p.min(1.0);
        }
        Ok(adjusted)
    }

    fn adjust_sorted(self, sorted: &[f64]) -> Vec<f64> {
        let tests = sorted.len() as f64;
        let ranked = sorted.iter().enumerate().map(|(index, p)| (index as f64 + 1.0, p));
        match self {
            Self::Bonferroni => sorted.iter().map(|p| tests * p).collect(),
            Self::Sidak => sorted.iter().map(|p| -(tests * (-p).ln_1p()).exp_m1()).collect(),
            Self::Holm => step_down(ranked.map(|(rank, p)| (tests - rank + 1.0) * p).collect()),
            Self::Hochberg => step_up(ranked.map(|(rank, p)| (tests - rank + 1.0) * p).collect()),
            Self::Hommel => hommel(sorted),
            Self::Bh => step_up(ranked.map(|(rank, p)| tests * p / rank).collect()),
            Self::By => {
                let harmonic: f64 = ranked.clone().map(|(rank, _)| 1.0 / rank).sum();
                step_up(ranked.map(|(rank, p)| harmonic * tests * p / rank).collect())
            }
        }
    }

    /// Returns the `alpha` of each interval, so that all cover together with `1 - alpha`.
    ///
    /// It is `1 - (1 - alpha)^(1/m)` for `Sidak`, and `alpha / m` otherwise: stepwise methods have no
    /// informative intervals of their own. Their tests can thus reject while an interval contains 0.
    #[must_use]
    pub fn interval_alpha(self, alpha: f64, tests: usize) -> f64 {
        let tests = tests.max(1) as f64;
        if self == Self::Sidak { -((-alpha).ln_1p() / tests).exp_m1() } else { alpha / tests }
    }
}

fn step_down(mut values: Vec<f64>) -> Vec<f64> {
    for index in 1..values.len() {
        values[index] = values[index].max(values[index - 1]);
    }
    values
}

fn step_up(mut values: Vec<f64>) -> Vec<f64> {
    for index in (1..values.len()).rev() {
        values[index - 1] = values[index - 1].min(values[index]);
    }
    values
}

/// Among subsets of one size, the one with the largest other p-values decides (Wright 1992).
fn hommel(sorted: &[f64]) -> Vec<f64> {
    let mut adjusted = sorted.to_vec();
    for size in 2..=sorted.len() {
        let largest = sorted[sorted.len() - size..].iter().enumerate();
        let slope = largest.map(|(index, p)| p / (index + 1) as f64).fold(1.0, f64::min);
        for (adjusted, p) in adjusted.iter_mut().zip(sorted) {
            *adjusted = adjusted.max(size as f64 * slope.min(*p));
        }
    }
    adjusted
}
