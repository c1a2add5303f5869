//! Distances and tests between two samples. The reference is always the first argument.

mod counts;
mod cramer;
mod kolmogorov;

pub use counts::{
    chi_square, g_test, hellinger, kullback_leibler, l_infinity, psi_threshold, total_variation,
};
pub(crate) use counts::{chi_square_tail, homogeneity_p_value, rate_p_value, share};
pub use cramer::cramer_von_mises;
pub use kolmogorov::{KsDistance, kolmogorov_tail};
pub use verdict_stats::sketch::{jensen_shannon, population_stability_index};

use crate::Distribution;

/// Returns `n m / (n + m)`: the size of one sample that is as precise as the difference of two.
#[must_use]
pub fn effective_size(n: u64, m: u64) -> f64 {
    n as f64 * m as f64 / (n as f64 + m as f64).max(1.0)
}

/// Returns the first Wasserstein distance, the integral of `|F - G|`, in multiples of `unit`.
/// Returns `None` if the unit is 0 or the result overflows.
#[must_use]
pub fn wasserstein(reference: &Distribution, current: &Distribution, unit: f64) -> Option<f64> {
    let (integral, scale) = integrate(reference, current, 1);
    Some(integral * (scale / unit)).filter(|distance| distance.is_finite())
}

/// Returns the energy distance: the root of twice the integral of `(F - G)^2` (Szekely 2002).
#[must_use]
pub fn energy(reference: &Distribution, current: &Distribution) -> f64 {
    let (integral, scale) = integrate(reference, current, 2);
    (2.0 * integral).sqrt() * scale.sqrt()
}

/// Returns the integral of `|F - G|^power` as two factors, whose product may overflow.
fn integrate(reference: &Distribution, current: &Distribution, power: i32) -> (f64, f64) {
    let scale = reference.scale().max(current.scale());
    let (n, m) = (reference.count(), current.count());
    let (mut integral, mut last, mut height) = (0.0, 0.0, 0.0);
    for (value, left, right) in reference.joined(current) {
        integral += height * (value / scale - last);
        (last, height) = (value / scale, (share(left, n) - share(right, m)).abs().powi(power));
    }
    (integral, scale)
}
