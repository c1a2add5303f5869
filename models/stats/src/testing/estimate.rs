//! Estimates of arms and of their differences: the common input of the tests.

use super::distribution::normal_critical;
use super::moments::{Moments, PairedMoments, Proportion};
use super::result::{Undefined, check_level, check_positive, finite, require};

/// The units that [`guarded_difference`] needs in each arm.
pub const GUARD_UNITS_MIN: u64 = 30;
/// The fewest events whose variance [`Estimate::guarded_proportion`] accepts.
const GUARD_EVENTS_MIN: f64 = 5.0;
/// The floor of a guarded variance, as a share of the pooled one. It is below 1, so that arms of
/// similar size or spread get exactly the textbook result.
const GUARD_POOLED_SHARE: f64 = 0.9;

/// The effective events of an arm from which [`Estimate::guarded_at_margin`] trusts its variance.
const GUARD_EFFECTIVE_EVENTS: f64 = 30.0;

/// An approximately normal estimate: the value of an arm, or the difference of two arms.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Estimate {
    /// The value, in the metric's unit.
    pub value: f64,
    /// The variance of `value`, not that of one unit.
    pub variance: f64,
    /// The number of units; for a difference, those of both arms.
    pub units: u64,
    /// The degrees of freedom of `variance`. Infinity gives the normal distribution.
    pub freedom: f64,
}

impl Estimate {
    fn new(value: f64, variance: f64, units: u64) -> Result<Self, Undefined> {
        let freedom = (units as f64 - 1.0).max(1.0);
        Ok(Self { value: finite(value)?, variance: finite(variance)?, units, freedom })
    }

    /// Estimates a mean, with the variance `s^2 / n`.
    ///
    /// # Errors
    /// There are fewer than two values, or one is not finite.
    pub fn mean(moments: &Moments) -> Result<Self, Undefined> {
        Self::new(moments.mean, moments.variance()? / moments.count as f64, moments.count)
    }

    /// Estimates a rate `p`, with the variance `p (1 - p) / n`.
    ///
    /// # Errors
    /// There are no units, or more successes than units.
    pub fn proportion(counts: Proportion) -> Result<Self, Undefined> {
        let [successes, failures, units] = counts.cells()?;
        Self::new(successes / units, successes * failures / units.powi(3), counts.units)
    }

    /// Estimates a rate with at least the variance of five successes and five failures.
    ///
    /// An arm without any event is thus not certain, and can still prove non-inferiority.
    ///
    /// # Errors
    /// Those of [`Self::proportion`].
    pub fn guarded_proportion(counts: Proportion) -> Result<Self, Undefined> {
        let plain = Self::proportion(counts)?;
        let units = counts.units as f64;
        let events = GUARD_EVENTS_MIN.min(units / 2.0);
        let floor = events * (units - events) / units.powi(3);
        Ok(Self { variance: plain.variance.max(floor), ..plain })
    }

    /// Estimates the ratio of the means `M` of `y` and `D` of `x` by the delta method.
    ///
    /// The variance is `(s_M^2 / D^2 + s_D^2 M^2 / D^4 - 2 cov M / D^3) / n` (Deng, Knoblich and
    /// Lu 2018).
    ///
    /// # Errors
    /// `D` is 0, and those of [`Self::mean`].
    pub fn ratio(moments: &PairedMoments) -> Result<Self, Undefined> {
        require(moments.y.count > 0, Undefined::EmptyArm)?;
        require(moments.x.mean != 0.0, Undefined::ZeroDenominator)?;
        let mean = moments.y.mean / moments.x.mean;
        let squares = moments.residual_squares(mean) / moments.x.mean.powi(2);
        Self::mean(&Moments { count: moments.y.count, mean, squares })
    }

    /// Estimates the mean of `y - theta (x - mean of x)`: CUPED (Deng, Xu, Kohavi and Walker 2013).
    ///
    /// `theta = cov / var` and the mean of `x` come from the merged moments of all arms. The
    /// variance is `(s_y^2 + theta^2 s_x^2 - 2 theta cov) / n`. The arm must not influence `x`.
    ///
    /// # Errors
    /// Those of [`Self::mean`].
    pub fn cuped(arm: &PairedMoments, all_arms: &PairedMoments) -> Result<Self, Undefined> {
        let theta = all_arms.slope();
        let mean = arm.y.mean - theta * (arm.x.mean - all_arms.x.mean);
        Self::mean(&Moments { count: arm.y.count, mean, squares: arm.residual_squares(theta) })
    }

    /// Estimates the quantile at a level `q` between 0 and 1, from the arm's quantile function.
    ///
    /// The quantiles at `q ± z sqrt(q (1 - q) / n)` enclose a 95 % interval. The standard error is
    /// its width over `2 z` (Woodruff 1952).
    ///
    /// # Errors
    /// The units are so few that this interval reaches beyond the values.
    pub fn quantile(
        units: u64,
        level: f64,
        quantile_at: impl Fn(f64) -> Option<f64>,
    ) -> Result<Self, Undefined> {
        check_level(level)?;
        require(units > 0, Undefined::EmptyArm)?;
        let z = normal_critical(0.025);
        let reach = z * (level * (1.0 - level) / units as f64).sqrt();
        require(reach < level.min(1.0 - level), Undefined::TooFewUnits)?;
        let read = |share| quantile_at(share).ok_or(Undefined::EmptyArm);
        let standard_error = (read(level + reach)? - read(level - reach)?) / (2.0 * z);
        Self::new(read(level)?, standard_error.powi(2), units)
    }

    /// Averages `(weight, estimate)` of independent strata (Cochran 1977, chapter 5).
    ///
    /// With weights scaled to a sum of 1, the value is `sum w v` and the variance `sum w^2 V`.
    ///
    /// # Errors
    /// There is no stratum, a weight is negative, or all weights are 0.
    pub fn stratified(strata: &[(f64, Self)]) -> Result<Self, Undefined> {
        require(!strata.is_empty(), Undefined::EmptyArm)?;
        require(strata.iter().all(|(weight, _)| *weight >= 0.0), Undefined::InvalidParameter)?;
        let total: f64 = strata.iter().map(|(weight, _)| weight).sum();
        check_positive(total)?;
        combine(strata.iter().map(|(weight, stratum)| (weight / total, stratum))).checked()
    }

    /// Guards the variance of an arm for a test of non-inferiority on amounts. Rates do not need it.
    ///
    /// `limit` is the difference at the margin, positive where lower is better. An arm that has not
    /// met its rare losses yet looks safe. So while it expects fewer than 30 effective events
    /// `e = n m^2 / s^2`, its variance is at least `(m + limit)^2 / e`: that of the control's amounts,
    /// scaled up to the margin. Evidence of harm stays as it is.
    #[must_use]
    pub fn guarded_at_margin(&self, control: &Self, limit: f64) -> Self {
        let model = if control.variance > 0.0 { control } else { self };
        let model_events = model.value.powi(2) / model.variance;
        let events = model_events * self.units as f64 / model.units as f64;
        let at_margin = control.value + limit;
        // Values of one sign have at least one effective event, up to rounding.
        let are_losses = model_events > 0.99 && model.value * limit > 0.0;
        let looks_safe = (0.0..1.0).contains(&(self.value / at_margin));
        if are_losses && looks_safe && events < GUARD_EFFECTIVE_EVENTS {
            return Self { variance: self.variance.max(at_margin.powi(2) / events), ..*self };
        }
        *self
    }

    /// Returns the square root of the variance.
    #[must_use]
    pub fn standard_error(&self) -> f64 {
        self.variance.sqrt()
    }

    /// Changes the sign, for a metric where lower is better.
    #[must_use]
    pub fn negated(&self) -> Self {
        Self { value: -self.value, ..*self }
    }

    /// Returns the value minus and plus `critical` standard errors.
    #[must_use]
    pub fn interval(&self, critical: f64) -> [f64; 2] {
        let radius = critical * self.standard_error();
        [self.value - radius, self.value + radius]
    }

    pub(super) fn checked(&self) -> Result<Self, Undefined> {
        finite(self.value)?;
        require(finite(self.variance)? >= 0.0, Undefined::InvalidParameter)?;
        Ok(*self)
    }

    /// Returns the value in standard errors.
    pub(super) fn statistic(&self) -> Result<f64, Undefined> {
        require(self.checked()?.variance > 0.0, Undefined::ZeroVariance)?;
        finite(self.value / self.standard_error())
    }

    /// Refuses an interval without width, which would claim certainty.
    pub(super) fn checked_interval(&self, critical: f64) -> Result<[f64; 2], Undefined> {
        self.statistic()?;
        let [lower, upper] = self.interval(critical);
        Ok([finite(lower)?, finite(upper)?])
    }

    /// Returns the distance from the largest acceptable loss.
    pub(super) fn with_margin(&self, margin: f64) -> Result<Self, Undefined> {
        require(margin >= 0.0, Undefined::InvalidParameter)?;
        Ok(Self { value: self.value + margin, ..*self })
    }
}

/// Adds independent estimates, each times its factor.
fn combine<'a>(terms: impl Iterator<Item = (f64, &'a Estimate)> + Clone) -> Estimate {
    let mut sum = Estimate { value: 0.0, variance: 0.0, units: 0, freedom: 0.0 };
    for (factor, term) in terms.clone() {
        sum.value += factor * term.value;
        sum.variance += factor * factor * term.variance;
        sum.units = sum.units.saturating_add(term.units);
        sum.freedom += term.freedom;
    }
    if sum.variance > 0.0 {
        let shares = terms.map(|(factor, term)| {
            (factor * factor * term.variance / sum.variance).powi(2) / term.freedom
        });
        sum.freedom = 1.0 / shares.sum::<f64>();
    }
    sum
}

/// Returns arm minus control, with the variance `V = V_A + V_B`.
///
/// The degrees of freedom are `V^2 / (V_A^2 / f_A + V_B^2 / f_B)` (Satterthwaite 1946).
#[must_use]
pub fn difference(control: &Estimate, arm: &Estimate) -> Estimate {
    combine([(-1.0, control), (1.0, arm)].into_iter())
}

/// Returns the variance of one unit if all arms share it: `sum (n - 1) n V / sum (n - 1)`.
///
/// # Errors
/// No arm has two units.
pub fn pooled_variance(arms: &[Estimate]) -> Result<f64, Undefined> {
    let weight_of = |arm: &Estimate| arm.units.saturating_sub(1) as f64;
    let total: f64 = arms.iter().map(weight_of).sum();
    require(total > 0.0, Undefined::TooFewUnits)?;
    finite(arms.iter().map(|arm| weight_of(arm) / total * arm.units as f64 * arm.variance).sum())
}

/// Returns the [`difference`] on which a decision may rest.
///
/// A small arm that has not met the rare or large values yet has both a low mean and a low variance.
/// It then looks significantly different. So the variance is at least 0.9 of the one that the arms
/// have with their [`pooled_variance`]. `docs/internals/figures.md` shows the effect.
///
/// # Errors
/// An arm has fewer than [`GUARD_UNITS_MIN`] units.
pub fn guarded_difference(control: &Estimate, arm: &Estimate) -> Result<Estimate, Undefined> {
    require(control.units.min(arm.units) >= GUARD_UNITS_MIN, Undefined::TooFewUnits)?;
    let plain = difference(control, arm).checked()?;
    let scale = 1.0 / control.units as f64 + 1.0 / arm.units as f64;
    let floor = GUARD_POOLED_SHARE * pooled_variance(&[*control, *arm])? * scale;
    Ok(Estimate { variance: plain.variance.max(floor), ..plain })
}

/// Returns the lift `(m_B - m_A) / |m_A|`, where 0.1 means 10 %. It has the sign of the difference.
///
/// The variance is `V_B / m_A^2 + V_A m_B^2 / m_A^4` by the delta method (Deng, Knoblich and Lu
/// 2018). The degrees of freedom are those of the [`difference`], as in GrowthBook.
///
/// # Errors
/// The control's value `m_A` is 0.
pub fn relative_lift(control: &Estimate, arm: &Estimate) -> Result<Estimate, Undefined> {
    require(control.value != 0.0, Undefined::ZeroBaseline)?;
    let (absolute, ratio) = (difference(control, arm), arm.value / control.value);
    let variance = (arm.variance + control.variance * ratio * ratio) / control.value.powi(2);
    Estimate { value: absolute.value / control.value.abs(), variance, ..absolute }.checked()
}
