//! Dunnett's correction for several arms against one control.

use super::distribution::{ln_t_tails, normal_density, normal_tail, t_critical};
use super::numeric::{find_root, quadrature};
use super::result::{Undefined, check_level, finite, require};

/// The largest share of the control in a variance. It bounds the points of the integral, and a lower
/// correlation only raises the p-value.
const CONTROL_SHARE_MAX: f64 = 0.9999;
/// Below this p-value the integral gives way to Bonferroni's bound.
const INTEGRATED_P_MIN: f64 = 1e-15;

/// The distribution of the largest `|t|` among comparisons with one control (Dunnett 1955).
///
/// Let `l_i^2 = V_0 / (V_0 + V_i)`. Given the control's error `x`, the statistics are independent
/// normals with mean `l_i x` and variance `1 - l_i^2`. So the p-value is one integral over `x`, and a
/// second one over the estimated deviation if its degrees of freedom are finite.
#[derive(Debug, Clone, PartialEq)]
pub struct Dunnett {
    /// `l_i` and `sqrt(1 - l_i^2)` for each arm.
    loadings: Vec<(f64, f64)>,
    freedom: f64,
}

impl Dunnett {
    /// Takes the variances of the estimates, and the degrees of freedom of a pooled variance.
    /// For large samples pass infinity, which saves the second integral.
    ///
    /// # Errors
    /// There is no arm, a variance is negative, a comparison has none, or `freedom` is below 1.
    pub fn new(
        control_variance: f64,
        arm_variances: &[f64],
        freedom: f64,
    ) -> Result<Self, Undefined> {
        require(!arm_variances.is_empty(), Undefined::EmptyArm)?;
        require(freedom >= 1.0, Undefined::TooFewUnits)?;
        let loadings = arm_variances.iter().map(|&variance| {
            let total = finite(control_variance + variance)?;
            require(control_variance.min(variance) >= 0.0, Undefined::InvalidParameter)?;
            require(total > 0.0, Undefined::ZeroVariance)?;
            let share = (control_variance / total).min(CONTROL_SHARE_MAX);
            Ok((share.sqrt(), (1.0 - share).sqrt()))
        });
        Ok(Self { loadings: loadings.collect::<Result<_, _>>()?, freedom })
    }

    /// Returns the adjusted p-value `P(max |T_i| > |statistic|)`; 1 for NaN.
    /// Below 1e-15 it is Bonferroni's upper bound.
    #[must_use]
    pub fn p_value(&self, statistic: f64) -> f64 {
        if statistic.is_nan() {
            return 1.0;
        }
        let limit = statistic.abs().min(1e100);
        let single = ln_t_tails(limit, self.freedom).exp();
        let bonferroni = (single * self.loadings.len() as f64).min(1.0);
        if self.loadings.len() == 1 || bonferroni < INTEGRATED_P_MIN {
            return bonferroni;
        }
        let tail = if self.freedom > 1e10 { self.known_tail(limit) } else { self.t_tail(limit) };
        tail.max(single).min(bonferroni)
    }

    /// Returns the `c` for which all intervals `d_i ± c sqrt(V_0 + V_i)` cover with `1 - alpha`.
    ///
    /// # Errors
    /// `alpha` is out of range.
    pub fn critical_value(&self, alpha: f64) -> Result<f64, Undefined> {
        check_level(alpha)?;
        let single = finite(t_critical(alpha, self.freedom))?;
        let bonferroni = finite(t_critical(alpha / self.loadings.len() as f64, self.freedom))?;
        Ok(find_root(single, bonferroni, |limit| (alpha / self.p_value(limit)).ln()))
    }

    /// Integrates over the control's error, for a known variance.
    fn known_tail(&self, limit: f64) -> f64 {
        let width = self.loadings.iter().map(|(_, own)| 1.5 * own).fold(1.5, f64::min);
        let terms = quadrature(0.0, limit.hypot(6.5), width).map(|(x, weight)| {
            let any_outside = self.loadings.iter().fold(0.0, |any, (shared, own)| {
                let outside = normal_tail((limit - shared * x) / own)
                    + normal_tail((limit + shared * x) / own);
                any + (1.0 - any) * outside
            });
            2.0 * weight * normal_density(x) * any_outside
        });
        terms.sum()
    }

    /// Integrates over `u`, the logarithm of the estimated deviation over the true one.
    fn t_tail(&self, limit: f64) -> f64 {
        let (freedom, spread) = (self.freedom, (2.0 * self.freedom).sqrt().recip());
        let masses_around = |centre: f64| {
            let (from, to) = (centre - 7.0 * spread - 18.0 / freedom, centre + 7.0 * spread);
            quadrature(from, to.min(centre + 2.5), (2.0 * spread).min(0.4)).map(
                move |(u, weight)| (u, weight * (freedom * (u - (2.0 * u).exp_m1() / 2.0)).exp()),
            )
        };
        // A large statistic mostly comes from a deviation that was estimated too low.
        let likely = masses_around(-0.5 * (limit * limit / freedom).ln_1p());
        let tail: f64 = likely.map(|(u, mass)| mass * self.known_tail(limit * u.exp())).sum();
        tail / masses_around(0.0).map(|(_, mass)| mass).sum::<f64>()
    }
}
