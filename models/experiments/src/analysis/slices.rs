//! The propensities of the slices, and the test of the sample ratio against them.

use verdict_config::definition::ExperimentDefinition;
use verdict_stats::testing::{ln_chi_square_tail, sample_ratio};

use super::total;
use crate::result::{ArmUnits, SampleRatio};
use crate::summary::{Selection, Summary};

/// The powers of two by which the alternatives of the sample ratio shift an arm's log-odds.
const SHIFT_EXPONENTS: std::ops::RangeInclusive<i32> = -9..=3;

/// The slices of an experiment.
pub(super) struct Slices {
    /// The probability of each arm in each slice.
    shares: Vec<Vec<f64>>,
    strata: Vec<Stratum>,
}

/// The slices with units and one set of weights.
struct Stratum {
    shares: Vec<f64>,
    counts: Vec<u64>,
    units: f64,
}

impl Slices {
    pub fn new(experiment: &ExperimentDefinition, summary: &Summary) -> Self {
        let arms = 0..experiment.arms.len();
        let normalise = |weights: &[u32]| -> Vec<f64> {
            let sum = weights.iter().copied().map(f64::from).sum::<f64>().max(1.0);
            let share = |arm| weights.get(arm).copied().map_or(0.0, f64::from) / sum;
            arms.clone().map(share).collect()
        };
        let shares: Vec<_> =
            experiment.slices.iter().map(|slice| normalise(&slice.weights)).collect();
        let mut strata: Vec<Stratum> = Vec::new();
        for (slice, shares) in shares.iter().enumerate() {
            let count =
                |arm| summary.units(Selection { slice: Some(slice), ..Selection::arm(arm) });
            let counts: Vec<u64> = arms.clone().map(count).collect();
            let units = total(counts.iter().copied()) as f64;
            if let Some(stratum) = strata.iter_mut().find(|stratum| stratum.shares == *shares) {
                stratum.units += units;
                for (sum, count) in stratum.counts.iter_mut().zip(counts) {
                    *sum = sum.saturating_add(count);
                }
            } else if units > 0.0 {
                strata.push(Stratum { shares: shares.clone(), counts, units });
            }
        }
        Self { shares, strata }
    }

    pub fn count(&self) -> usize {
        self.shares.len()
    }

    pub fn is_weighted(&self) -> bool {
        self.strata.len() > 1
    }

    /// Returns the probability that a unit of a slice gets an arm.
    pub fn share(&self, slice: usize, arm: usize) -> f64 {
        self.shares.get(slice).and_then(|shares| shares.get(arm)).copied().unwrap_or(0.0)
    }

    /// Returns for each slice whether all these arms have a weight in it.
    pub fn common(&self, arms: &[usize]) -> Vec<bool> {
        let has_all = |slice| arms.iter().all(|arm| self.share(slice, *arm) > 0.0);
        (0..self.count()).map(has_all).collect()
    }

    pub fn arm_units(&self, experiment: &ExperimentDefinition) -> Vec<ArmUnits> {
        let arms = experiment.arms.iter().enumerate();
        arms.map(|(arm, definition)| ArmUnits {
            arm: definition.name.clone(),
            units: total(self.strata.iter().map(|stratum| stratum.counts[arm])),
            expected: self.strata.iter().fold(0.0, |sum, each| sum + each.units * each.shares[arm]),
        })
        .collect()
    }

    /// Tests the counts. Half of the always-valid test's prior is on a fault in all strata, and half
    /// on a fault in one, so that opposite faults do not cancel.
    pub fn sample_ratio(&self) -> SampleRatio {
        if self.strata.is_empty() {
            return SampleRatio::default();
        }
        let (mut statistic, mut freedom) = (0.0, 0);
        for stratum in &self.strata {
            if let Ok(test) = sample_ratio(&stratum.counts, &stratum.shares) {
                statistic += test.statistic;
                let arms = stratum.shares.iter().filter(|share| **share > 0.0).count();
                freedom += arms.saturating_sub(1);
            }
        }
        let statistic = (freedom > 0 && statistic.is_finite()).then_some(statistic);
        let single = self.strata.chunks(1).map(likelihood_ratio).sum::<f64>();
        let e_value =
            f64::midpoint(likelihood_ratio(&self.strata), single / self.strata.len() as f64);
        SampleRatio {
            statistic,
            p_value: statistic.map(|statistic| ln_chi_square_tail(statistic, freedom as f64).exp()),
            anytime_p_value: Some(e_value.recip().min(1.0)),
        }
    }
}

/// Returns the mean likelihood ratio of the alternatives "one arm's log-odds are shifted by `s`":
/// `exp(s n) / (1 - p + p exp(s))^N` for `n` of `N` units at the share `p`.
///
/// It is a martingale with mean 1, so it ever exceeds `1 / a` with a probability of at most `a`
/// (Ville 1939; Robbins 1970). It is exact, which matters for shares of 0.001 percent.
fn likelihood_ratio(strata: &[Stratum]) -> f64 {
    let arms = strata.first().map_or(0, |stratum| stratum.counts.len());
    let (mut sum, mut alternatives) = (0.0, 0.0);
    for shift in SHIFT_EXPONENTS.map(|power| 2_f64.powi(power)).flat_map(|size| [size, -size]) {
        for arm in 0..arms {
            let log_ratio = |stratum: &Stratum| {
                shift * stratum.counts[arm] as f64
                    - stratum.units * (stratum.shares[arm] * shift.exp_m1()).ln_1p()
            };
            sum += strata.iter().map(log_ratio).sum::<f64>().exp();
            alternatives += 1.0;
        }
    }
    sum / alternatives
}
