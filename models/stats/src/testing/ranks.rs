//! Methods that need the order of all values: quantiles, and the Mann-Whitney test with its effects.

use super::distribution::{ln_normal_tails, normal_critical};
use super::numeric::find_first;
use super::result::{Test, Undefined, check_level, finite, require};

/// The size of the smaller arm up to which the p-value is exact, as in scipy.
const EXACT_UNITS_MAX: usize = 8;

/// The finite values of an arm in rising order. There is at least one.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample(Vec<f64>);

impl Sample {
    /// Sorts the values.
    ///
    /// # Errors
    /// There is no value, one is not finite, or there are 2^32 or more.
    pub fn new(mut values: Vec<f64>) -> Result<Self, Undefined> {
        require(!values.is_empty(), Undefined::EmptyArm)?;
        require(u32::try_from(values.len()).is_ok(), Undefined::TooLarge)?;
        require(values.iter().all(|value| value.is_finite()), Undefined::NotFinite)?;
        values.sort_unstable_by(f64::total_cmp);
        Ok(Self(values))
    }

    /// Interpolates at the position `share (n - 1)`, as numpy does (Hyndman and Fan 1996, type 7).
    /// Returns `None` for a share outside `[0, 1]`.
    #[must_use]
    pub fn quantile(&self, share: f64) -> Option<f64> {
        (0.0..=1.0).contains(&share).then(|| {
            let position = share * (self.0.len() - 1) as f64;
            let (lower, upper) = (self.0[position as usize], self.0[position.ceil() as usize]);
            lower + position.fract() * (upper - lower)
        })
    }
}

/// The comparison of two arms by ranks.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RankTest {
    /// The test. Its statistic `U` counts the pairs in which the arm is higher, and half of the tied
    /// pairs. It is undefined if all values are equal.
    pub test: Result<Test, Undefined>,
    /// The median of all differences of a value of the arm and one of the control (Hodges and
    /// Lehmann 1963), in the metric's unit.
    pub shift: f64,
    /// The differences at the rank `floor(m n / 2 - z sigma + 1/2)` from both ends: the approximate
    /// interval of the shift (Moses 1965). It is undefined if that rank is below 1.
    pub interval: Result<[f64; 2], Undefined>,
    /// The effect size `2 U / (m n) - 1`, from -1 to 1 (Cliff 1993).
    pub cliffs_delta: f64,
}

/// Compares arms of `m` and `n` values by ranks (Mann and Whitney 1947), in linear time.
///
/// Without ties, and with at most 8 values in an arm, the p-value is exact. Otherwise
/// `z = (|U - m n / 2| - 1/2) / sigma`, where `sigma^2 = m n (N + 1 - sum (t^3 - t) / (N (N - 1))) / 12`
/// for `N = m + n` and groups of `t` equal values. This is the default of scipy's `mannwhitneyu`.
///
/// # Errors
/// `alpha` is out of range, or the differences overflow.
pub fn mann_whitney(control: &Sample, arm: &Sample, alpha: f64) -> Result<RankTest, Undefined> {
    check_level(alpha)?;
    let (control, arm) = (control.0.as_slice(), arm.0.as_slice());
    let pairs = control.len() as u64 * arm.len() as u64;
    let centre = pairs as f64 / 2.0;
    let excess =
        (pairs_up_to(arm, control, 0.0) as f64 - pairs_up_to(control, arm, 0.0) as f64) / 2.0;

    let mut all = [control, arm].concat();
    all.sort_by(f64::total_cmp);
    let tie_term = |group: &[f64]| (group.len() as u128).pow(3) - group.len() as u128;
    let ties: u128 = all.chunk_by(|left, right| left == right).map(tie_term).sum();
    let (units, spread) = (all.len() as f64, (tie_term(&all) - ties) as f64);
    let sigma = (pairs as f64 * spread / (12.0 * units * (units - 1.0))).sqrt();
    let varies = require(sigma > 0.0, Undefined::ZeroVariance);

    let smaller = control.len().min(arm.len());
    let test = varies.and_then(|()| {
        let ln_p = if ties == 0 && smaller <= EXACT_UNITS_MAX {
            let lower = (centre - excess.abs()) as usize;
            (2.0 * exact_lower_tail(smaller, all.len() - smaller, lower)).ln()
        } else {
            ln_normal_tails((excess.abs() - 0.5).max(0.0) / sigma)
        };
        Test::new(centre + excess, ln_p)
    });
    let from_both_ends = |rank: u64| {
        let [lower, upper] = [rank, pairs + 1 - rank].map(|at| nth_difference(control, arm, at));
        Ok([finite(lower)?, finite(upper)?])
    };
    let rank = (centre - normal_critical(alpha / 2.0) * sigma + 0.5) as u64;
    let interval =
        varies.and(require(rank > 0, Undefined::TooFewUnits)).and_then(|()| from_both_ends(rank));
    let [lower, upper] = from_both_ends(pairs.div_ceil(2))?;
    Ok(RankTest { test, shift: lower.midpoint(upper), interval, cliffs_delta: excess / centre })
}

/// Counts the pairs with `arm - control <= limit` in sorted values.
fn pairs_up_to(control: &[f64], arm: &[f64], limit: f64) -> u64 {
    let (mut rest, mut pairs) = (control, 0);
    for value in arm {
        while rest.first().is_some_and(|lowest| value - lowest > limit) {
            rest = &rest[1..];
        }
        pairs += rest.len() as u64;
    }
    pairs
}

/// Selects the difference at a rank from 1, by a binary search over all floats in their order.
fn nth_difference(control: &[f64], arm: &[f64], rank: u64) -> f64 {
    const ZERO: u64 = f64::INFINITY.to_bits();
    let float_at = |index: u64| {
        let size = f64::from_bits(index.abs_diff(ZERO));
        if index < ZERO { -size } else { size }
    };
    float_at(find_first(0, 2 * ZERO, |index| pairs_up_to(control, arm, float_at(index)) >= rank))
}

/// Returns `P(U <= limit)` without ties. The frequencies of `U` are the coefficients of the product
/// of `(1 - q^(larger + i)) / (1 - q^i)` over `i = 1..=smaller` (Harding 1984).
fn exact_lower_tail(smaller: usize, larger: usize, limit: usize) -> f64 {
    let mut frequencies = vec![0.0; limit + 1];
    frequencies[0] = 1.0;
    let mut total = 1.0;
    for i in 1..=smaller {
        for u in i..=limit {
            frequencies[u] += frequencies[u - i];
        }
        for u in (larger + i..=limit).rev() {
            frequencies[u] -= frequencies[u - larger - i];
        }
        total *= (larger + i) as f64 / i as f64;
    }
    frequencies.iter().sum::<f64>() / total
}
