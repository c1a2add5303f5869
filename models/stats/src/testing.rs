//! Hypothesis tests, intervals, corrections and power for experiments, guardrails and gates.
//!
//! Values of units become mergeable [`Moments`], these become the [`Estimate`] of an arm, and two
//! estimates give a [`difference`]. Fixed, sequential and Bayesian methods all read a difference, so
//! each of them works with each type of metric. Only ranks need the values themselves.
//!
//! ```
//! use verdict_stats::testing::*;
//!
//! let control = Estimate::proportion(Proportion { successes: 1_000, units: 10_000 })?;
//! let arm = Estimate::proportion(Proportion { successes: 1_100, units: 10_050 })?;
//! let effect = guarded_difference(&control, &arm)?;
//! // The effect is significant at one planned look, but not under continuous monitoring.
//! assert!(t_test(&effect)?.p_value < 0.05);
//! assert!(AlwaysValid::new(0.05, DEFAULT_TUNING_UNITS)?.test(&effect)?.p_value > 0.5);
//! # Ok::<(), Undefined>(())
//! ```
//!
//! A difference is arm minus control, in the metric's unit. Intervals are `[lower, upper]`. `alpha`
//! lies strictly between 0 and 1. It is two-sided, like a p-value, unless a function says otherwise.
//! Where the data do not define a result, the error is an [`Undefined`] with the reason.

mod always_valid;
mod bayes;
mod correction;
mod counts;
pub(crate) mod distribution;
mod dunnett;
mod estimate;
mod fixed;
mod moments;
mod numeric;
mod power;
mod ranks;
mod result;
mod sequential;

pub use always_valid::{AlwaysValid, DEFAULT_TUNING_UNITS};
pub use bayes::{Beta, Chance, best_of, beta_chance, normal_chance, normal_posterior};
pub use correction::Correction;
pub use counts::{
    SAMPLE_RATIO_ALARM, chi_square, fisher_exact, mcnemar, newcombe_interval, sample_ratio,
    two_proportion_z, wilson_interval,
};
pub use distribution::{ln_chi_square_tail, normal_critical, normal_tail};
pub use dunnett::Dunnett;
pub use estimate::{
    Estimate, GUARD_UNITS_MIN, difference, guarded_difference, pooled_variance, relative_lift,
};
pub use fixed::{non_inferiority, t_interval, t_test, z_test};
pub use moments::{Moments, PairedMoments, Proportion};
pub use power::{PlannedTest, cohens_d, cohens_h};
pub use ranks::{RankTest, Sample, mann_whitney};
pub use result::{Test, Undefined};
pub use sequential::{LOOKS_MAX, Sides, Spending, equal_fractions, sequential_bounds};
