//! The two-sample Cramer-von Mises test (Anderson 1962).

use std::f64::consts::PI;

use crate::{Distribution, Statistic};

/// Returns the test, or `None` if a sample has one value. Ties get their mean rank, as in scipy.
/// The p-value is asymptotic. Many ties inflate the statistic, so no alarm depends on it.
#[must_use]
pub fn cramer_von_mises(reference: &Distribution, current: &Distribution) -> Option<Statistic> {
    let sizes = [reference.count(), current.count()];
    let [n, m] = sizes.map(|size| size as f64);
    if n.min(m) < 2.0 {
        return None;
    }
    // `u` sums the squared differences between a value's rank in both samples and in its own.
    let (mut u, mut before) = (0.0, [0.0; 2]);
    for (_, left, right) in reference.joined(current) {
        let after = [left as f64, right as f64];
        for (own, size) in [(0, n), (1, m)] {
            let (tied, offset) =
                (after[own] - before[own], before[1 - own].midpoint(after[1 - own]));
            u += size * tied * (offset * offset + (tied * tied - 1.0) / 12.0);
        }
        before = after;
    }
    let (all, pairs) = (n + m, n * m);
    let statistic = u / (pairs * all) - (4.0 * pairs - 1.0) / (6.0 * all);
    let spread = (all + 1.0) * (4.0 * pairs * all - 3.0 * (n * n + m * m) - 2.0 * pairs);
    let scale = (spread / (4.0 * pairs * all * all)).sqrt();
    let p_value = limit_tail(1.0 / 6.0 + (statistic - (1.0 + 1.0 / all) / 6.0) / scale);
    Some(Statistic { statistic, p_value })
}

/// Returns the tail of the limit distribution (Anderson and Darling 1952), to 1e-11 absolute.
fn limit_tail(x: f64) -> f64 {
    if !(0.003..5.0).contains(&x) {
        return f64::from(x < 1.0);
    }
    let (mut sum, mut factor) = (0.0, 1.0);
    for k in (0..12).map(f64::from) {
        let q = (4.0 * k + 1.0).powi(2) / (16.0 * x);
        // The Bessel function K of order 1/4, by the trapezoid rule on DLMF 10.32.9.
        let points = (-100..=100).map(|step| f64::from(step) / 10.0);
        let bessel = points.map(|t| (-q * t.cosh()).exp() * (t / 4.0).cosh()).sum::<f64>() / 20.0;
        sum += factor * (4.0 * k + 1.0).sqrt() * (-q).exp() * bessel;
        factor *= (k + 0.5) / (k + 1.0);
    }
    (1.0 - sum / (PI * x.sqrt())).clamp(0.0, 1.0)
}
