//! Tails and quantiles of the normal, chi-square, beta and t distributions.
//!
//! `statrs` supplies the gamma and error functions. Tails are logarithms here, so that they do not
//! underflow. The incomplete beta function is our own: that of `statrs` subtracts large logarithms
//! and stops after 140 steps, which fails with many units (decision 044).

use std::f64::consts::{LN_2, SQRT_2, TAU};

use statrs::function::erf::{erfc, erfc_inv};
use statrs::function::gamma::{checked_gamma_ur, ln_gamma};

/// From these degrees of freedom on, the t distribution counts as normal.
const NORMAL_FREEDOM: f64 = 1e18;
/// The bound on the steps of the continued fraction. Counts of 1e12 need far fewer.
const FRACTION_STEPS_MAX: u32 = 10_000_000;

/// Returns `P(Z > z)` for a standard normal `Z`, to about 1e-10 relative.
#[must_use]
pub fn normal_tail(z: f64) -> f64 {
    0.5 * erfc(z / SQRT_2)
}

/// Returns the `z` with `P(Z > z) = tail`. It is infinite for a tail of 0 or 1.
#[must_use]
pub fn normal_critical(tail: f64) -> f64 {
    SQRT_2 * erfc_inv(2.0 * tail)
}

pub fn normal_density(z: f64) -> f64 {
    (-0.5 * z * z).exp() / TAU.sqrt()
}

/// Returns `ln P(|Z| > |z|)`. It is slower and more accurate than [`normal_tail`].
pub fn ln_normal_tails(z: f64) -> f64 {
    ln_chi_square_tail(z * z, 1.0)
}

/// Returns `ln P(X > statistic)` for a chi-square distribution; NaN if the statistic is not finite.
pub fn ln_chi_square_tail(statistic: f64, freedom: f64) -> f64 {
    let (shape, x) = (freedom / 2.0, statistic / 2.0);
    if x <= 0.0 {
        return 0.0;
    }
    let tail = checked_gamma_ur(shape, x).unwrap_or(f64::NAN);
    if tail > 1e-290 || tail.is_nan() {
        return tail.ln();
    }
    // The asymptotic series of the upper gamma function (DLMF 8.11.2). Here x is above 600.
    let (mut term, mut sum) = (1.0, 1.0);
    for step in 1..200 {
        term *= (shape - f64::from(step)) / x;
        sum += term;
        if term.abs() < 1e-17 {
            break;
        }
    }
    (shape - 1.0) * x.ln() - x - ln_gamma(shape) + sum.ln()
}

/// Returns `ln Gamma(x)` minus Stirling's approximation of it (DLMF 5.11.1).
fn stirling_error(x: f64) -> f64 {
    if x < 20.0 {
        return ln_gamma(x) - (x - 0.5) * x.ln() + x - 0.5 * TAU.ln();
    }
    let series = [1.0 / 1188.0, -1.0 / 1680.0, 1.0 / 1260.0, -1.0 / 360.0, 1.0 / 12.0];
    series.iter().fold(0.0, |sum, coefficient| sum / (x * x) + coefficient) / x
}

/// Returns `count ln(count / expected) - excess`, where `excess = count - expected`.
fn deviance(count: f64, expected: f64, excess: f64) -> f64 {
    let ratio = excess / (count + expected);
    if ratio.abs() > 0.1 {
        return count * (count / expected).ln() - excess;
    }
    let square = ratio * ratio;
    let series = (1..=8).rev().fold(0.0, |sum, k| (sum + 1.0 / f64::from(2 * k + 1)) * square);
    ratio * (excess + 2.0 * count * series)
}

/// Returns `a y - b x` with the rounding errors of both products taken back.
fn cross_difference(a: f64, b: f64, x: f64, y: f64) -> f64 {
    let product = b * x;
    a.mul_add(y, -product) - b.mul_add(x, -product)
}

/// Returns `ln(x^a y^b / B(a, b))` in the saddle-point form of Loader (2000).
///
/// `y` is `1 - x`. Callers give both, because the smaller one has digits that the other lacks.
pub fn ln_beta_kernel(a: f64, b: f64, x: f64, y: f64) -> f64 {
    let (total, excess) = (a + b, cross_difference(a, b, x, y));
    let stirling = stirling_error(total) - stirling_error(a) - stirling_error(b);
    let deviances = deviance(a, total * x, excess) + deviance(b, total * y, -excess);
    0.5 * (a * b / (TAU * total)).ln() + stirling - deviances
}

/// Returns `ln I_x(a, b)`, the lower tail of a beta distribution. `y` is `1 - x`.
pub fn ln_beta_tail(a: f64, b: f64, x: f64, y: f64) -> f64 {
    if x * (b + 1.0) <= y * (a + 1.0) {
        ln_beta_fraction(a, b, x, y)
    } else {
        (-ln_beta_fraction(b, a, y, x).exp()).ln_1p()
    }
}

/// Evaluates the continued fraction of DiDonato and Morris (1992) by Lentz's method. It converges
/// for an `x` below the centre of the distribution.
fn ln_beta_fraction(a: f64, b: f64, x: f64, y: f64) -> f64 {
    let offset = cross_difference(a, b, x, y) + 1.0;
    let mut fraction = a * offset / (a + 1.0);
    let (mut upper, mut lower) = (fraction, 0.0);
    for step in 1..FRACTION_STEPS_MAX {
        let m = f64::from(step);
        let odd = a + 2.0 * m - 1.0;
        let common = m * (b - m) * x / odd;
        let numerator = common * (a + m - 1.0) * (a + b + m - 1.0) * x / odd;
        let denominator = m + common + (a + m) * (offset + m * (1.0 + y)) / (odd + 2.0);
        lower = 1.0 / (denominator + numerator * lower);
        upper = denominator + numerator / upper;
        fraction *= upper * lower;
        if (upper * lower - 1.0).abs() < 1e-15 || fraction.is_nan() {
            return ln_beta_kernel(a, b, x, y) - fraction.ln();
        }
    }
    f64::NAN
}

/// Returns `ln P(|T| > |t|) = ln I_x(freedom / 2, 1 / 2)` with `x = freedom / (freedom + t^2)`.
pub fn ln_t_tails(t: f64, freedom: f64) -> f64 {
    if freedom >= NORMAL_FREEDOM {
        return ln_normal_tails(t);
    }
    let total = freedom + t * t;
    ln_beta_tail(freedom / 2.0, 0.5, freedom / total, t * t / total)
}

/// Returns `ln P(T > t)`.
pub fn ln_t_tail(t: f64, freedom: f64) -> f64 {
    let smaller = ln_t_tails(t, freedom) - LN_2;
    if t >= 0.0 { smaller } else { (-smaller.exp()).ln_1p() }
}

/// Returns the `t` with `P(|T| > t) = alpha`. It is not finite if its square overflows.
pub fn t_critical(alpha: f64, freedom: f64) -> f64 {
    // Fisher's expansion (Abramowitz and Stegun 26.7.5) is enough for many degrees of freedom.
    let z = normal_critical(alpha / 2.0);
    let square = z * z;
    let second = ((5.0 * square + 16.0) * square + 3.0) / 96.0;
    let mut t = z * (1.0 + ((square + 1.0) / 4.0 + second / freedom) / freedom);
    if freedom > 1e4 * (square + 1.0) {
        return t;
    }
    // The logarithm of the tails is concave in ln t, so Newton's method converges from any start.
    for _ in 0..50 {
        let (total, ln_tails) = (freedom + t * t, ln_t_tails(t, freedom));
        let ln_slope = LN_2 + ln_beta_kernel(freedom / 2.0, 0.5, freedom / total, t * t / total);
        let step = (ln_tails - alpha.ln()) * (ln_tails - ln_slope).exp();
        t *= step.exp();
        if step.abs() < 1e-7 {
            break;
        }
    }
    t
}
