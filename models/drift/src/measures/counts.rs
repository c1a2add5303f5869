//! Measures between two lists of counts over the same bins.

use verdict_stats::testing::{self, Proportion, Undefined, fisher_exact, ln_chi_square_tail};

use crate::Statistic;
use crate::error::total;

/// The expected count below which the chi-square distribution does not fit (Cochran 1954).
const EXPECTED_MIN: f64 = 5.0;

/// Returns a share, or 0 of nothing.
pub fn share(count: u64, of: u64) -> f64 {
    count as f64 / of.max(1) as f64
}

fn shares(reference: &[u64], current: &[u64]) -> impl Iterator<Item = (f64, f64)> {
    let (n, m) = (total(reference), total(current));
    reference.iter().zip(current).map(move |(p, q)| (share(*p, n), share(*q, m)))
}

/// Returns the largest difference of a bin's shares, 0 to 1.
#[must_use]
pub fn l_infinity(reference: &[u64], current: &[u64]) -> f64 {
    shares(reference, current).map(|(p, q)| (p - q).abs()).fold(0.0, f64::max)
}

/// Returns the share of rows that would have to change their bin, 0 to 1.
#[must_use]
pub fn total_variation(reference: &[u64], current: &[u64]) -> f64 {
    shares(reference, current).map(|(p, q)| (p - q).abs()).sum::<f64>() / 2.0
}

/// Returns the Hellinger distance, 0 to 1.
#[must_use]
pub fn hellinger(reference: &[u64], current: &[u64]) -> f64 {
    let squares = shares(reference, current).map(|(p, q)| (p.sqrt() - q.sqrt()).powi(2));
    (squares.sum::<f64>() / 2.0).sqrt()
}

/// Returns `sum p ln(p / q)` in nats. An empty bin gets a share of 1e-4 before shares are normalised.
#[must_use]
pub fn kullback_leibler(reference: &[u64], current: &[u64]) -> f64 {
    let fill = |share: f64| if share > 0.0 { share } else { 1e-4 };
    let filled = || shares(reference, current).map(|(p, q)| (fill(p), fill(q)));
    let (n, m) = filled().fold((0.0, 0.0), |(n, m), (p, q)| (n + p, m + q));
    filled().map(|(p, q)| p / n * (p * m / (q * n)).ln()).sum()
}

pub fn chi_square_tail(statistic: f64, freedom: usize) -> f64 {
    // `min` also replaces NaN, so an undefined test is never significant.
    ln_chi_square_tail(statistic, freedom.max(1) as f64).exp().min(1.0)
}

/// Returns Pearson's test of homogeneity without continuity correction, or `None` for an empty
/// sample. With one occupied bin the p-value is 1.
#[must_use]
pub fn chi_square(reference: &[u64], current: &[u64]) -> Option<Statistic> {
    match testing::chi_square(&[reference.to_vec(), current.to_vec()]) {
        Ok(test) => Some(Statistic { statistic: test.statistic, p_value: test.p_value }),
        Err(Undefined::ZeroVariance) => Some(Statistic { statistic: 0.0, p_value: 1.0 }),
        Err(_) => None,
    }
}

/// Returns the likelihood-ratio test of homogeneity, `G = 2 sum O ln(O / E)`.
#[must_use]
pub fn g_test(reference: &[u64], current: &[u64]) -> Statistic {
    let (n, m) = (total(reference) as f64, total(current) as f64);
    let (mut statistic, mut bins) = (0.0, 0_usize);
    for (p, q) in shares(reference, current).filter(|(p, q)| p + q > 0.0) {
        let pooled = (p * n + q * m) / (n + m);
        let term = |share: f64| if share > 0.0 { share * (share / pooled).ln() } else { 0.0 };
        statistic += 2.0 * (n * term(p) + m * term(q));
        bins += 1;
    }
    Statistic { statistic, p_value: chi_square_tail(statistic, bins.saturating_sub(1)) }
}

/// Returns the PSI that two samples of one distribution exceed with the probability 0.05.
///
/// PSI times the effective size follows a chi-square distribution with `bins - 1` degrees of freedom
/// (Yurdakul and Naranjo 2020). So does eight times the Jensen-Shannon divergence in nats.
#[must_use]
pub fn psi_threshold(bins: usize, effective_size: f64) -> f64 {
    let (mut low, mut high) = (0.0, 2.0 * bins as f64 + 4.0);
    for _ in 0..40 {
        let middle = f64::midpoint(low, high);
        let is_below = chi_square_tail(middle, bins.saturating_sub(1)) > 0.05;
        (low, high) = if is_below { (middle, high) } else { (low, middle) };
    }
    high / effective_size
}

/// Returns the p-value of Fisher's exact test for two rates, each `[count, of]`.
pub fn rate_p_value(reference: [u64; 2], current: [u64; 2]) -> f64 {
    let proportion = |[successes, units]: [u64; 2]| Proportion { successes, units };
    fisher_exact(proportion(reference), proportion(current)).map_or(1.0, |test| test.p_value)
}

/// Returns a p-value of homogeneity that stays valid with rare bins, and the counts that it used.
///
/// Rare bins become one. If that one is still rare, it gets an exact test of its own.
pub fn homogeneity_p_value(reference: &[u64], current: &[u64]) -> (f64, [Vec<u64>; 2]) {
    let (n, m) = (total(reference), total(current));
    let is_dense = |count: u64| count as f64 * share(n.min(m), n + m) >= EXPECTED_MIN;
    let pairs = reference.iter().copied().zip(current.iter().copied());
    let (mut left, mut right): (Vec<_>, Vec<_>) = pairs.filter(|(p, q)| is_dense(p + q)).unzip();
    let (dense, rest) = (left.len(), [n - total(&left), m - total(&right)]);
    left.push(rest[0]);
    right.push(rest[1]);
    let test = |bins| chi_square(&left[..bins], &right[..bins]).map_or(1.0, |test| test.p_value);
    let p_value = if rest == [0, 0] || is_dense(total(&rest)) {
        test(dense + 1)
    } else {
        2.0 * test(dense).min(rate_p_value([rest[0], n], [rest[1], m]))
    };
    (p_value.min(1.0), [left, right])
}
