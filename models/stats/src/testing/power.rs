//! Power, sample sizes, minimum detectable effects and effect sizes, by the normal approximation.

use super::always_valid::AlwaysValid;
use super::distribution::{normal_critical, normal_tail};
use super::moments::Moments;
use super::numeric::find_root;
use super::result::{Undefined, check_level, check_positive, finite, require};
use super::sequential::{Look, Sides, Spending, equal_fractions, plan_looks};

/// The largest sample size that the search considers.
const UNITS_MAX: f64 = 1e18;
/// The largest effect that the search considers, in standard errors.
const DRIFT_MAX: f64 = 1e12;

/// The test for which an experiment is planned (Cohen 1988; Jennison and Turnbull 2000).
///
/// In the formulas, `s = effect / sqrt(V)`. For non-inferiority the effect is the expected difference
/// plus the margin, and must be positive.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum PlannedTest {
    /// One look. The power is `P(|Z + s| > z_(alpha/2))`, as in statsmodels' `NormalIndPower`.
    TwoSided {
        /// The rate of false positives on both sides together.
        alpha: f64,
    },
    /// One look for a positive effect. The power is `P(Z + s > z_alpha)`.
    OneSided {
        /// The rate of false positives.
        alpha: f64,
    },
    /// Any number of looks. The power is `P(Z + |s| > critical value)` at the last one. That is a
    /// lower bound, because each earlier look is a further chance.
    AlwaysValid(AlwaysValid),
    /// Equally spaced looks. The power is the chance to cross a bound at any of them.
    GroupSequential {
        /// The rate of false positives on both sides together.
        alpha: f64,
        /// The number of looks.
        looks: usize,
        /// The spending function.
        spending: Spending,
    },
}

/// The bounds of a planned test, computed once for a search.
enum Bounds {
    Both(f64),
    Upper(f64),
    Mixture(AlwaysValid),
    Looks(Vec<Look>),
}

impl Bounds {
    fn power(&self, drift: f64, units: f64) -> f64 {
        let drift = drift.clamp(-DRIFT_MAX, DRIFT_MAX);
        match self {
            Self::Both(bound) => normal_tail(bound - drift) + normal_tail(bound + drift),
            Self::Upper(bound) => normal_tail(bound - drift),
            Self::Mixture(test) => normal_tail(test.critical_value(units) - drift.abs()),
            Self::Looks(looks) => looks
                .iter()
                .map(|look| look.stopping_chance(drift) + look.stopping_chance(-drift))
                .sum(),
        }
    }
}

impl PlannedTest {
    fn bounds(&self) -> Result<Bounds, Undefined> {
        let critical = |alpha, sides| check_level(alpha).map(|()| normal_critical(alpha / sides));
        Ok(match *self {
            Self::TwoSided { alpha } => Bounds::Both(critical(alpha, 2.0)?),
            Self::OneSided { alpha } => Bounds::Upper(critical(alpha, 1.0)?),
            Self::AlwaysValid(test) => Bounds::Mixture(test),
            Self::GroupSequential { alpha, looks, spending } => {
                Bounds::Looks(plan_looks(&equal_fractions(looks)?, alpha, spending, Sides::Two)?)
            }
        })
    }

    /// Returns the chance to detect a true `effect`. `variance` is that of the difference, when both
    /// arms together have `units`.
    ///
    /// # Errors
    /// The variance is 0, or a parameter is out of range.
    pub fn power(&self, effect: f64, variance: f64, units: f64) -> Result<f64, Undefined> {
        check_positive(units)?;
        let drift = finite(effect)? / deviation_of(variance)?;
        Ok(finite(self.bounds()?.power(drift, units))?.min(1.0))
    }

    /// Returns the units of both arms together that reach `power`, not rounded.
    ///
    /// `unit_variance` is the variance of the difference times the units: `4 s^2` for equal arms with
    /// the deviation `s`, and thus 4 for an effect from [`cohens_d`] or [`cohens_h`].
    ///
    /// # Errors
    /// Those of [`Self::power`], or 1e18 units are not enough.
    pub fn units_needed(
        &self,
        effect: f64,
        unit_variance: f64,
        power: f64,
    ) -> Result<f64, Undefined> {
        let (bounds, drift) = (self.bounds()?, finite(effect / deviation_of(unit_variance)?)?);
        let power_at = |root: f64| bounds.power(drift * root, root * root);
        Ok(solve_power(power, UNITS_MAX.sqrt(), power_at)?.powi(2))
    }

    /// Returns the smallest positive effect that reaches `power`, in the metric's unit.
    ///
    /// # Errors
    /// Those of [`Self::power`].
    pub fn detectable_effect(
        &self,
        variance: f64,
        units: f64,
        power: f64,
    ) -> Result<f64, Undefined> {
        check_positive(units)?;
        let (bounds, deviation) = (self.bounds()?, deviation_of(variance)?);
        Ok(deviation * solve_power(power, DRIFT_MAX, |drift| bounds.power(drift, units))?)
    }
}

fn deviation_of(variance: f64) -> Result<f64, Undefined> {
    require(finite(variance)? > 0.0, Undefined::ZeroVariance).map(|()| variance.sqrt())
}

/// Finds the argument from 0 to about `limit` at which a rising function reaches `power`.
fn solve_power(power: f64, limit: f64, power_at: impl Fn(f64) -> f64) -> Result<f64, Undefined> {
    check_level(power)?;
    let (mut low, mut high) = (0.0, 1.0);
    while finite(power_at(high))? < power {
        require(high < limit, Undefined::TooLarge)?;
        (low, high) = (high, 2.0 * high);
    }
    Ok(find_root(low, high, |argument| power_at(argument) - power))
}

/// Returns the effect size of two rates: `h = 2 asin(sqrt(p_B)) - 2 asin(sqrt(p_A))` (Cohen 1988).
///
/// # Errors
/// A rate is outside `[0, 1]`.
pub fn cohens_h(control_rate: f64, arm_rate: f64) -> Result<f64, Undefined> {
    let are_rates = [control_rate, arm_rate].iter().all(|rate| (0.0..=1.0).contains(rate));
    require(are_rates, Undefined::InvalidParameter)?;
    Ok(2.0 * (arm_rate.sqrt().asin() - control_rate.sqrt().asin()))
}

/// Returns the difference of two means in pooled standard deviations (Cohen 1988):
/// `d = (m_B - m_A) / sqrt((squares_A + squares_B) / (n_A + n_B - 2))`.
///
/// # Errors
/// An arm is empty, both have one unit, or the variance is 0.
pub fn cohens_d(control: &Moments, arm: &Moments) -> Result<f64, Undefined> {
    require(control.count.min(arm.count) > 0, Undefined::EmptyArm)?;
    let freedom = control.count as f64 + arm.count as f64 - 2.0;
    require(freedom > 0.0, Undefined::TooFewUnits)?;
    finite((arm.mean - control.mean) / deviation_of((control.squares + arm.squares) / freedom)?)
}
