//! The mixture sequential probability ratio test (mSPRT) and its confidence sequence.

use super::estimate::Estimate;
use super::result::{Test, Undefined, check_level, check_positive, require};

/// The default of `N*`, as in GrowthBook.
pub const DEFAULT_TUNING_UNITS: f64 = 5_000.0;

/// A test whose false positives stay below `alpha` with any number of looks.
///
/// It is the normal mixture of Robbins (1970), in the form of Waudby-Smith, Arbour, Sinha, Kennedy
/// and Ramdas (2024). With `N` units in both arms, `r = N rho^2`. The guarantee is asymptotic,
/// because the variance is estimated: decide on a [`guarded_difference`](super::guarded_difference).
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AlwaysValid {
    alpha: f64,
    rho_squared: f64,
}

impl AlwaysValid {
    /// Creates the test that is tightest near `N* = tuning_units` units in both arms together.
    ///
    /// `rho^2 = (-2 ln alpha + ln(1 - 2 ln alpha)) / N*`. Choose `N*` before the first look.
    ///
    /// # Errors
    /// `alpha` is out of range, or `N*` is not positive.
    pub fn new(alpha: f64, tuning_units: f64) -> Result<Self, Undefined> {
        check_level(alpha)?;
        let threshold = -2.0 * alpha.ln();
        let rho_squared = (threshold + threshold.ln_1p()) / tuning_units;
        check_positive(rho_squared)?;
        Ok(Self { alpha, rho_squared })
    }

    /// Returns the same mixture at a corrected level. Intervals change, and p-values do not.
    ///
    /// # Errors
    /// `alpha` is out of range.
    pub fn at_level(&self, alpha: f64) -> Result<Self, Undefined> {
        check_level(alpha)?;
        Ok(Self { alpha, ..*self })
    }

    /// Returns `z = d / sqrt(V)` and `p = min(1, 1 / E)` at this look.
    ///
    /// `ln E = z^2 r / (2 (1 + r)) - ln(1 + r) / 2`. The smallest p of all looks is valid, too.
    ///
    /// # Errors
    /// The variance is 0, or a value is not finite.
    pub fn test(&self, difference: &Estimate) -> Result<Test, Undefined> {
        let (z, r) = (difference.statistic()?, difference.units as f64 * self.rho_squared);
        Test::new(z, (r.ln_1p() - z * z * (r / (1.0 + r))) / 2.0)
    }

    /// Returns the `|z|` that is significant: `sqrt((1 + r) / r (ln(1 + r) - 2 ln alpha))`.
    /// It is infinite without units.
    #[must_use]
    pub fn critical_value(&self, units: f64) -> f64 {
        let r = units.max(0.0) * self.rho_squared;
        ((1.0 + 1.0 / r) * (r.ln_1p() - 2.0 * self.alpha.ln())).sqrt()
    }

    /// Returns `d ± critical_value sqrt(V)`. With probability `1 - alpha`, the intervals of all looks
    /// contain the true difference.
    ///
    /// # Errors
    /// Those of [`Self::test`], or there are no units.
    pub fn interval(&self, difference: &Estimate) -> Result<[f64; 2], Undefined> {
        require(difference.units > 0, Undefined::EmptyArm)?;
        difference.checked_interval(self.critical_value(difference.units as f64))
    }

    /// Tests whether the arm loses less than `margin`, in the metric's unit. Higher is better.
    ///
    /// The p-value is that of `d + margin`, or 1 if this sum is negative. So it is below `alpha`
    /// exactly when the [`Self::interval`] lies above `-margin`.
    ///
    /// # Errors
    /// Those of [`Self::test`], or the margin is negative.
    pub fn non_inferiority(&self, difference: &Estimate, margin: f64) -> Result<Test, Undefined> {
        let test = self.test(&difference.with_margin(margin)?)?;
        if test.statistic > 0.0 { Ok(test) } else { Test::new(test.statistic, 0.0) }
    }
}
