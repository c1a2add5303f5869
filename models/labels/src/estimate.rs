//! The final losses of a young period, with a 90 % range.
//!
//! A week that has just ended has almost none of its chargebacks. So the estimate borrows the loss
//! rate of earlier payments, as the Cape Cod method of insurers does, and moves towards the period's
//! own rate as its chargebacks arrive. Fraud comes in bursts and amounts are skewed, so the range
//! takes its width from the scatter of earlier losses.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::delays::Delays;

/// The fewest cohorts with a loss that show a rate and its scatter.
const COHORTS_WITH_LOSS_MIN: usize = 8;
/// The borrowed rate weighs as much as this many independent losses of the period.
const BORROWED_LOSSES: f64 = 10.0;
/// An attack can span cohorts, so the scatter is also measured in blocks of this many.
const BLOCK_COHORTS: usize = 7;
/// The 95th percentile of the standard normal distribution.
const NORMAL_95: f64 = 1.645;

/// What the sums of cohorts measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    /// Numbers of payments.
    Payments,
    /// Money in one currency.
    Money,
}

/// The payments of a short time, such as a day.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Cohort {
    /// The time since the payments.
    pub age_ms: i64,
    /// Those that were not stopped.
    pub exposed: f64,
    /// The known fraud among them.
    pub lost: f64,
}

/// An estimate with its 90 % range.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct EstimatedRange {
    /// The expected value.
    pub expected: f64,
    /// The 5th percentile.
    pub low: f64,
    /// The 95th percentile.
    pub high: f64,
}

impl EstimatedRange {
    /// Returns the range of a value that is final.
    #[must_use]
    pub const fn exact(value: f64) -> Self {
        Self { expected: value, low: value, high: value }
    }

    /// Adds the known losses, and rounds to `1 / parts`.
    #[must_use]
    pub fn plus(self, known: f64, parts: f64) -> Self {
        let add = |pending: f64| known + (pending * parts).round() / parts;
        Self { expected: add(self.expected), low: add(self.low), high: add(self.high) }
    }
}

/// The sums of some cohorts.
#[derive(Default)]
struct Experience {
    lost: f64,
    /// The part of the exposure whose losses have arrived.
    observed: f64,
    /// The part whose losses are still to come.
    pending: f64,
}

impl Experience {
    fn of(cohorts: &[Cohort], delays: &Delays) -> Option<Self> {
        let mut sums = Self::default();
        for cohort in cohorts {
            let arrived = delays.arrived_share(cohort.age_ms)?;
            sums.lost += cohort.lost.max(0.0);
            sums.observed += cohort.exposed.max(0.0) * arrived;
            sums.pending += cohort.exposed.max(0.0) * (1.0 - arrived);
        }
        Some(sums)
    }
}

/// Estimates the losses that are still to come for the `young` cohorts of a period.
///
/// `history` has the recent cohorts in the order of time, also those of the period. Returns `None`
/// if they cannot tell.
#[must_use]
pub fn pending_losses(
    young: &[Cohort],
    history: &[Cohort],
    delays: &Delays,
    measure: Measure,
) -> Option<EstimatedRange> {
    let own = Experience::of(young, delays)?;
    if own.pending <= 0.0 {
        return Some(EstimatedRange::exact(0.0));
    }

    let all = Experience::of(history, delays)?;
    let with_loss = history.iter().filter(|cohort| cohort.lost > 0.0).count();
    if with_loss < COHORTS_WITH_LOSS_MIN || all.observed <= 0.0 {
        return None;
    }
    let rate = all.lost / all.observed;

    // The variance for each unit of loss. It is about the size of one independent loss.
    let mut dispersion = f64::EPSILON;
    for block_cohorts in [1, BLOCK_COHORTS] {
        let mut squares = 0.0;
        for block in history.chunks(block_cohorts) {
            let block = Experience::of(block, delays)?;
            squares += (block.lost - rate * block.observed).powi(2);
        }
        dispersion = dispersion.max(squares / all.lost);
    }

    let borrowed = BORROWED_LOSSES * dispersion;
    let adjustment = (borrowed + own.lost) / (borrowed + rate * own.observed);
    let expected = adjustment * rate * own.pending;

    // A burst matters less as its chargebacks arrive: fewer are left, and the others have revealed it.
    // Money scatters mostly by single large amounts, which stay as large.
    let pending_share = own.pending / (own.pending + own.observed);
    let chance = match measure {
        Measure::Payments => 1.0 + (dispersion - 1.0).max(0.0) * pending_share.powi(2),
        Measure::Money => dispersion,
    };

    // Chance, the error of the rate, and the error of the adjustment.
    let credibility = rate * own.observed / (borrowed + rate * own.observed);
    let relative_variance =
        chance / expected + dispersion * (1.0 / all.lost + credibility / (borrowed + own.lost));

    Some(EstimatedRange {
        expected,
        low: expected * gamma_quantile(relative_variance, -NORMAL_95),
        high: expected * gamma_quantile(relative_variance, NORMAL_95).max(1.0),
    })
}

/// Returns a quantile of the gamma distribution with the mean 1, by Wilson and Hilferty's formula.
fn gamma_quantile(variance: f64, normal_quantile: f64) -> f64 {
    let spread = variance / 9.0;
    (1.0 - spread + normal_quantile * spread.sqrt()).max(0.0).powi(3)
}
