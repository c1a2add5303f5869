//! Tests and intervals for counts of units.

use std::f64::consts::LN_2;

use super::distribution::{
    ln_beta_kernel, ln_beta_tail, ln_chi_square_tail, ln_normal_tails, normal_critical,
};
use super::moments::Proportion;
use super::numeric::find_first;
use super::result::{Test, Undefined, check_level, check_positive, require};

/// The p-value of [`sample_ratio`] below which the assignment counts as broken.
pub const SAMPLE_RATIO_ALARM: f64 = 0.001;
/// The largest count of an exact method. The work grows with its square root.
pub const EXACT_UNITS_MAX: u64 = 10_000_000_000_000;

/// Returns the arm's rate minus the control's. Integers keep the digits that close rates share.
fn rate_difference(control: Proportion, arm: Proportion) -> f64 {
    let gain = u128::from(arm.successes) * u128::from(control.units);
    let loss = u128::from(control.successes) * u128::from(arm.units);
    let size = gain.abs_diff(loss) as f64 / (control.units as f64 * arm.units as f64);
    if gain < loss { -size } else { size }
}

/// Tests two rates: `z = (p_B - p_A) / sqrt(p (1 - p) (1 / n_A + 1 / n_B))` with the pooled rate
/// `p` (Fleiss, Levin and Paik 2003, chapter 3). There is no continuity correction.
///
/// # Errors
/// An arm is empty, or all units have the same value.
pub fn two_proportion_z(control: Proportion, arm: Proportion) -> Result<Test, Undefined> {
    let ([a, b, control_units], [c, d, arm_units]) = (control.cells()?, arm.cells()?);
    let variance = (a + c) * (b + d) / ((control_units + arm_units) * control_units * arm_units);
    require(variance > 0.0, Undefined::ZeroVariance)?;
    let z = rate_difference(control, arm) / variance.sqrt();
    Test::new(z, ln_normal_tails(z))
}

/// Returns the distances from a rate down and up to the ends of its Wilson interval.
fn wilson_reach(counts: Proportion, alpha: f64) -> Result<[f64; 2], Undefined> {
    check_level(alpha)?;
    let ([successes, failures, units], z) = (counts.cells()?, normal_critical(alpha / 2.0));
    let shift = z / 2.0 * ((failures - successes) / units);
    let radius = (successes * failures / units + z * z / 4.0).sqrt();
    Ok([radius - shift, radius + shift].map(|reach| z * reach / (units + z * z)))
}

/// Returns the score interval of a rate with `k` successes (Wilson 1927):
/// `(k + z^2 / 2 ± z sqrt(k (n - k) / n + z^2 / 4)) / (n + z^2)`.
///
/// # Errors
/// The arm is empty, or `alpha` is out of range.
pub fn wilson_interval(counts: Proportion, alpha: f64) -> Result<[f64; 2], Undefined> {
    let [down, up] = wilson_reach(counts, alpha)?;
    let rate = counts.successes as f64 / counts.units as f64;
    Ok([(rate - down).max(0.0), (rate + up).min(1.0)])
}

/// Returns the interval of `d = p_B - p_A` from the Wilson intervals `[l, u]` (Newcombe 1998,
/// method 10): `d - hypot(p_B - l_B, u_A - p_A)` to `d + hypot(u_B - p_B, p_A - l_A)`.
///
/// # Errors
/// Those of [`wilson_interval`]. Arms without any success do have an interval.
pub fn newcombe_interval(
    control: Proportion,
    arm: Proportion,
    alpha: f64,
) -> Result<[f64; 2], Undefined> {
    let [control_down, control_up] = wilson_reach(control, alpha)?;
    let [arm_down, arm_up] = wilson_reach(arm, alpha)?;
    let centre = rate_difference(control, arm);
    Ok([centre - arm_down.hypot(control_up), centre + arm_up.hypot(control_down)])
}

/// Tests the units of each arm against its weight: `sum (observed - expected)^2 / expected`
/// (Pearson 1900). Weights have any scale.
///
/// Arms of weight 0 are left out with their units, as in GrowthBook; the caller reports such units.
/// The degrees of freedom are the other arms minus 1. An empty arm with a weight does count.
///
/// # Errors
/// The lengths differ, a weight is negative, fewer than two are positive, or there are no units.
pub fn sample_ratio(counts: &[u64], weights: &[f64]) -> Result<Test, Undefined> {
    let is_valid = counts.len() == weights.len() && weights.iter().all(|weight| *weight >= 0.0);
    let arms = counts.iter().zip(weights).filter(|(_, weight)| **weight > 0.0);
    let arms: Vec<(f64, f64)> = arms.map(|(&count, &weight)| (count as f64, weight)).collect();
    require(is_valid && arms.len() > 1, Undefined::InvalidParameter)?;
    let total_weight: f64 = weights.iter().sum();
    check_positive(total_weight)?;
    let units: f64 = arms.iter().map(|(count, _)| count).sum();
    require(units > 0.0, Undefined::EmptyArm)?;
    let cells = arms.iter().map(|(count, weight)| (*count, units * weight / total_weight));
    pearson(cells, arms.len() - 1)
}

fn pearson(cells: impl Iterator<Item = (f64, f64)>, freedom: usize) -> Result<Test, Undefined> {
    let statistic = cells.map(|(count, expected)| (count - expected).powi(2) / expected).sum();
    Test::new(statistic, ln_chi_square_tail(statistic, freedom as f64))
}

/// Tests whether the counts `table[arm][category]` are independent of the arm (Pearson 1900).
///
/// The statistic is `sum (observed - expected)^2 / expected`, without a continuity correction. The
/// degrees of freedom are `(arms - 1) (categories - 1)`, for the categories that have units.
///
/// # Errors
/// The table has one row or unequal rows, an arm is empty, or only one category has units.
pub fn chi_square(table: &[Vec<u64>]) -> Result<Test, Undefined> {
    let width = table.first().map_or(0, Vec::len);
    let is_valid = table.len() > 1 && table.iter().all(|row| row.len() == width);
    require(is_valid, Undefined::InvalidParameter)?;
    let rows: Vec<f64> = table.iter().map(|row| row.iter().map(|&n| n as f64).sum()).collect();
    require(rows.iter().all(|units| *units > 0.0), Undefined::EmptyArm)?;
    let columns = (0..width).map(|at| (at, table.iter().map(|row| row[at] as f64).sum()));
    let columns: Vec<(usize, f64)> = columns.filter(|(_, units)| *units > 0.0).collect();
    require(columns.len() > 1, Undefined::ZeroVariance)?;
    let total: f64 = rows.iter().sum();
    let cells = table.iter().zip(&rows).flat_map(|(row, row_units)| {
        columns.iter().map(move |&(at, units)| (row[at] as f64, row_units * units / total))
    });
    pearson(cells, (rows.len() - 1) * (columns.len() - 1))
}

/// Tests two models on the same rows, from the rows that only one gets right (McNemar 1947).
///
/// The p-value is exact: `2 P(X <= min(b, c))` for `X ~ Binomial(b + c, 1/2)`. The statistic is
/// `only_arm - only_control`. Models that never disagree have a p-value of 1.
///
/// # Errors
/// A count is above 1e13.
pub fn mcnemar(only_control: u64, only_arm: u64) -> Result<Test, Undefined> {
    let (fewer, more) = (only_control.min(only_arm), only_control.max(only_arm));
    require(more <= EXACT_UNITS_MAX, Undefined::TooLarge)?;
    let ln_p = match more - fewer {
        0 | 1 => 0.0,
        _ => LN_2 + ln_beta_tail(more as f64, fewer as f64 + 1.0, 0.5, 0.5),
    };
    Test::new(only_arm as f64 - only_control as f64, ln_p)
}

/// Tests two rates exactly (Fisher 1935). The statistic is `p_B - p_A`.
///
/// The p-value adds the hypergeometric probabilities of all tables with the same margins that are
/// at most as probable as the observed one.
///
/// # Errors
/// An arm is empty or has more than 1e13 units.
pub fn fisher_exact(control: Proportion, arm: Proportion) -> Result<Test, Undefined> {
    let ([a, b, _], [c, d, _]) = (control.cells()?, arm.cells()?);
    require(control.units.max(arm.units) <= EXACT_UNITS_MAX, Undefined::TooLarge)?;
    let statistic = rate_difference(control, arm);
    if statistic == 0.0 {
        return Test::new(0.0, 0.0);
    }
    let observed = if statistic > 0.0 { Table([a, b, c, d]) } else { Table([c, d, a, b]) };
    // The tolerance keeps a table that has the same probability but for rounding.
    let limit = observed.ln_probability() * (1.0 - 1e-13) + 1e-13;
    let moves_max = observed.0[1].min(observed.0[2]) as u64;
    let is_rare = |moves| observed.moved(moves as f64).ln_probability() <= limit;
    let mut ln_p = observed.ln_lower_tail();
    match find_first(1, moves_max + 1, is_rare) {
        1 => ln_p = 0.0,
        moves if moves <= moves_max => {
            let [a, b, c, d] = observed.moved(moves as f64).0;
            ln_p += (Table([c, d, a, b]).ln_lower_tail() - ln_p).exp().ln_1p();
        }
        _ => {}
    }
    Test::new(statistic, ln_p)
}

/// The successes and failures of one arm, and then those of the other.
#[derive(Clone, Copy)]
struct Table([f64; 4]);

impl Table {
    /// Moves successes to the first arm, and keeps the margins.
    fn moved(self, count: f64) -> Self {
        let [a, b, c, d] = self.0;
        Self([a + count, b - count, c - count, d + count])
    }

    /// Computes the hypergeometric probability from three binomial ones at the pooled rate, whose
    /// logarithms stay small.
    fn ln_probability(self) -> f64 {
        let [a, b, c, d] = self.0;
        let [x, y] = [a + c, b + d].map(|count| count / (a + b + c + d));
        let ln_binomial = |successes: f64, failures: f64| {
            let scale = x * y * (successes + failures + 1.0);
            ln_beta_kernel(successes + 1.0, failures + 1.0, x, y) - scale.ln()
        };
        ln_binomial(a, b) + ln_binomial(c, d) - ln_binomial(a + c, b + d)
    }

    /// Adds the probabilities of this table and of those with fewer successes in the first arm.
    fn ln_lower_tail(self) -> f64 {
        let (mut table, mut term, mut sum) = (self, 1.0, 1.0);
        // The terms fall, and become 0 with the first empty cell.
        while term > 1e-17 * sum {
            let [a, b, c, d] = table.0;
            term *= a * d / ((b + 1.0) * (c + 1.0));
            sum += term;
            table = table.moved(-1.0);
        }
        self.ln_probability() + sum.ln()
    }
}
