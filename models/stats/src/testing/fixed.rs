//! Tests of a difference `d` with variance `V` that are valid at one planned look.

use super::distribution::{ln_normal_tails, ln_t_tail, ln_t_tails, t_critical};
use super::estimate::Estimate;
use super::result::{Test, Undefined, check_level, require};

/// Tests `z = d / sqrt(V)` against the normal distribution (Wald 1943).
///
/// # Errors
/// The variance is 0, or a value is not finite.
pub fn z_test(difference: &Estimate) -> Result<Test, Undefined> {
    let z = difference.statistic()?;
    Test::new(z, ln_normal_tails(z))
}

/// Tests `t = d / sqrt(V)` against the t distribution, for unequal variances (Welch 1947).
///
/// # Errors
/// Those of [`z_test`], or there are no degrees of freedom.
pub fn t_test(difference: &Estimate) -> Result<Test, Undefined> {
    let t = difference.statistic()?;
    Test::new(t, ln_t_tails(t, freedom_of(difference)?))
}

/// Returns `d ± t sqrt(V)`: the values that [`t_test`] does not reject at `alpha`.
///
/// # Errors
/// Those of [`t_test`], or `alpha` is out of range.
pub fn t_interval(estimate: &Estimate, alpha: f64) -> Result<[f64; 2], Undefined> {
    check_level(alpha)?;
    estimate.checked_interval(t_critical(alpha, freedom_of(estimate)?))
}

/// Tests whether the arm loses less than `margin`, in the metric's unit (Blackwelder 1982).
///
/// Higher is better. The statistic is `t = (d + margin) / sqrt(V)`. The p-value is one-sided, and a
/// small one shows non-inferiority.
///
/// # Errors
/// Those of [`t_test`], or the margin is negative.
pub fn non_inferiority(difference: &Estimate, margin: f64) -> Result<Test, Undefined> {
    let t = difference.with_margin(margin)?.statistic()?;
    Test::new(t, ln_t_tail(t, freedom_of(difference)?))
}

fn freedom_of(estimate: &Estimate) -> Result<f64, Undefined> {
    require(estimate.checked()?.freedom > 0.0, Undefined::TooFewUnits)?;
    Ok(estimate.freedom)
}
