//! The sequential test of all guardrails.
//!
//! The hash assigns units, but the tallies count decisions, and those of one unit are not
//! independent. So the test works on groups of units. With `D` as a group's residual in the canary
//! minus that in the control, the statistic is `z = sum(D) / sqrt(sum(D²))`.
//!
//! If the arms are exchangeable, each `D` is as likely positive as negative. Then `z` has lighter
//! tails than a normal variable, for any distribution and any sample (Efron 1969). One group alone
//! gives `z` of about 1, however much traffic it has. In shadow, `D` is a paired difference.
//!
//! The e-value is the one-sided normal mixture (Robbins 1970; Howard et al. 2021):
//! `E = 2 Φ(z √s) exp(z² s / 2) / √(1 + r)`, with `r = decisions / 50` and `s = r / (1 + r)`.
//! The test rejects at `E ≥ 1 / alpha`. Its level under unlimited looks and with a tolerance is
//! asymptotic; `docs/internals/figures.md` has the measured rates.

use serde::{Deserialize, Serialize};
use verdict_stats::testing::normal_tail;

use crate::evidence::{GROUPS, Groups};

/// The decisions of both arms at which the mixture's prior weighs as much as the data.
pub const PRIOR_DECISIONS: f64 = 50.0;
/// A group weighs at most this many median groups. Otherwise one busy unit could hide all harm.
const GROUP_WEIGHT_MAX: f64 = 4.0;

/// The side of a bound on which a claim puts the difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// Canary minus control is above the bound.
    Above,
    /// Canary minus control is below the bound.
    Below,
}

impl Side {
    pub(crate) const fn sign(self) -> f64 {
        match self {
            Self::Above => 1.0,
            Self::Below => -1.0,
        }
    }

    pub(crate) const fn opposite(self) -> Self {
        match self {
            Self::Above => Self::Below,
            Self::Below => Self::Above,
        }
    }
}

/// A claim about the canary's mean minus the control's.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    /// The side.
    pub side: Side,
    /// The bound, in the measure's unit.
    pub bound: f64,
    /// The integer that represents a value of 1 in the sums.
    pub scale: f64,
    /// Whether all values lie between 0 and 1.
    pub is_rate: bool,
}

/// The result of the test. All numbers are 0 while an arm has no decisions.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Statistic {
    /// The canary's mean, with the weight of busy groups limited.
    pub canary: f64,
    /// The control's mean, likewise.
    pub control: f64,
    /// The self-normalized sum, from -16 to 16. It is positive if the data favour the claim.
    pub z: f64,
    /// The natural logarithm of the e-value.
    pub log_e: f64,
}

impl Claim {
    /// Tests the claim on the groups of canary and control.
    #[must_use]
    pub fn test(&self, arms: &[Groups; 2]) -> Statistic {
        self.test_weighted(arms, &weights(arms))
    }

    /// Tests the claim with these weights of the groups.
    pub(crate) fn test_weighted(&self, arms: &[Groups; 2], weights: &[f64; GROUPS]) -> Statistic {
        let weighted = |arm: usize, group: usize| {
            let (sum, weight) = (arms[arm].get(group), weights[group]);
            (weight * sum.count.max(0) as f64, weight * sum.sum as f64 / self.scale)
        };
        let [(canary_count, canary_sum), (control_count, control_sum)] = [0, 1].map(|arm| {
            let groups = (0..GROUPS).map(|group| weighted(arm, group));
            groups.fold((0.0, 0.0), |total, group| (total.0 + group.0, total.1 + group.1))
        });
        if canary_count <= 0.0 || control_count <= 0.0 {
            return Statistic::default();
        }
        let count = canary_count + control_count;
        let mean = (canary_sum - self.bound * canary_count + control_sum) / count;
        let (mut sum, mut squares) = (0.0, 0.0);
        for group in 0..GROUPS {
            let (canary, control) = (weighted(0, group), weighted(1, group));
            let difference =
                (canary.1 - (mean + self.bound) * canary.0) - (control.1 - mean * control.0);
            sum += difference;
            squares += difference * difference;
        }
        // Two rates that differ by the bound have at least this variance, also before any event.
        let gap = if self.is_rate { self.bound.abs().min(1.0) } else { 0.0 };
        let rare_events = count / 2.0 * gap * (1.0 - gap);
        // Rounding errors of constant values all have one sign, and must not count as evidence.
        let rounding = (1.0 / self.scale + 1e-12 * count * mean.abs()).powi(2);
        let z = self.side.sign() * sum / squares.max(rare_events).max(rounding).sqrt();
        let z = if z.is_finite() { z } else { 0.0 };
        let (canary, control) = (canary_sum / canary_count, control_sum / control_count);
        Statistic { canary, control, z, log_e: log_e_value(z, count) }
    }
}

/// Returns the logarithm of the e-value for a statistic and the decisions of both arms.
#[must_use]
pub fn log_e_value(z: f64, decisions: f64) -> f64 {
    let information = decisions / PRIOR_DECISIONS;
    let shrunk = z * (information / (1.0 + information)).sqrt();
    (2.0 * normal_tail(-shrunk)).ln() + (shrunk * shrunk - information.ln_1p()) / 2.0
}

/// Returns the weight of each group, from 0 to 1. Swapping the arms of a group does not change it.
pub(crate) fn weights(arms: &[Groups; 2]) -> [f64; GROUPS] {
    let sizes: [i64; GROUPS] =
        std::array::from_fn(|group| arms[0].get(group).plus(arms[1].get(group)).count);
    let mut occupied: Vec<i64> = sizes.into_iter().filter(|size| *size > 0).collect();
    if occupied.is_empty() {
        return [0.0; GROUPS];
    }
    let middle = occupied.len() / 2;
    let limit = GROUP_WEIGHT_MAX * *occupied.select_nth_unstable(middle).1 as f64;
    sizes.map(|size| if size > 0 { (limit / size as f64).min(1.0) } else { 0.0 })
}
