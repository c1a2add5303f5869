//! The result of a test, and the reasons for which a result can be absent.

use std::f64::consts::LN_10;

use serde::{Deserialize, Serialize};

/// The reason that the inputs do not define a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Undefined {
    /// An arm has no units.
    #[error("an arm has no units")]
    EmptyArm,
    /// An arm has fewer units than the method needs.
    #[error("an arm has too few units")]
    TooFewUnits,
    /// The standard error is 0.
    #[error("the variance is zero")]
    ZeroVariance,
    /// A relative lift would divide by 0.
    #[error("the value of the control is zero")]
    ZeroBaseline,
    /// A ratio would divide by 0.
    #[error("the sum of the denominator is zero")]
    ZeroDenominator,
    /// An input is NaN or infinite, or a result overflows.
    #[error("a value is not finite, or too large to compute with")]
    NotFinite,
    /// The method bounds its work, and the input exceeds this bound.
    #[error("the number of units is too large for this method")]
    TooLarge,
    /// A parameter is outside its documented range.
    #[error("a parameter is outside its range")]
    InvalidParameter,
}

/// A test statistic with its p-value. All members are finite.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Test {
    /// The statistic that the test's function describes.
    pub statistic: f64,
    /// The p-value, from 0 to 1.
    pub p_value: f64,
    /// The decimal logarithm of the p-value. It stays accurate when the p-value underflows.
    pub log10_p: f64,
}

impl Test {
    /// Creates a result from the natural logarithm of its p-value, and caps the p-value at 1.
    pub(super) fn new(statistic: f64, ln_p: f64) -> Result<Self, Undefined> {
        let ln_p = finite(ln_p)?.min(0.0);
        Ok(Self { statistic: finite(statistic)?, p_value: ln_p.exp(), log10_p: ln_p / LN_10 })
    }

    /// Returns whether the p-value is below 1e-300. It may then be 0; `log10_p` has its size.
    #[must_use]
    pub fn underflows(&self) -> bool {
        self.log10_p < -300.0
    }
}

pub(super) fn require(condition: bool, reason: Undefined) -> Result<(), Undefined> {
    if condition { Ok(()) } else { Err(reason) }
}

pub(super) fn finite(value: f64) -> Result<f64, Undefined> {
    require(value.is_finite(), Undefined::NotFinite).map(|()| value)
}

pub(super) fn check_positive(value: f64) -> Result<(), Undefined> {
    require(value > 0.0 && value.is_finite(), Undefined::InvalidParameter)
}

/// Checks that a level lies below 1, and is large enough to be divided without an underflow.
pub(super) fn check_level(level: f64) -> Result<(), Undefined> {
    require((1e-300..1.0).contains(&level), Undefined::InvalidParameter)
}
