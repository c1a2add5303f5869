//! The declines of the history that a draft lets in, and what a control group shows about them.
//!
//! The estimate is the weighted sum over the control group (Horvitz and Thompson, 1952). A normal
//! interval would be too narrow at few positives, and empty at none. The interval is therefore the
//! gamma interval for weighted counts (Fay and Feuer, 1997), whose upper end supposes one more event
//! of the largest weight. An event is a whole unit here, because the group is drawn by unit.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;
use verdict_config::definition::{LabelValue, Outcome};
use verdict_stats::testing::ln_chi_square_tail;

use super::report::Observation;
use super::{BacktestTally, Case, ControlEstimate, Disposition, LetIn};

/// The chance on each side of the interval.
const TAIL: f64 = 0.025;

/// A weighted sum over the decisions of one unit.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct UnitSum {
    positive: f64,
    all: f64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Group {
    tally: BacktestTally,
    /// The decisions of the control group that have a label.
    sample: BacktestTally,
    /// Their count and their money by a hash of the unit. Units with one hash only widen the interval.
    units: BTreeMap<u16, [UnitSum; 2]>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Declines {
    pub count: u64,
    /// The decisions that a control group approved.
    pub controls: u64,
    by_outcome: BTreeMap<Disposition, Group>,
}

impl Declines {
    pub fn add(&mut self, case: &Case<'_>, seen: Observation, unit: &str) {
        // A flow in shadow mode has declined nothing, so its labels need no estimate.
        if case.facts.outcome < Outcome::Decline && case.control_weight.is_none() {
            return;
        }
        self.count += 1;
        self.controls += u64::from(case.control_weight.is_some());
        // A base that is as mild, such as one with a shorter list, already lets the request in.
        if seen.to >= seen.from.min(Disposition::Decline) {
            return;
        }
        let group = self.by_outcome.entry(seen.to).or_default();
        group.tally.add(seen);
        let Some((weight, label)) = case.control_weight.zip(seen.fate.label()) else { return };
        group.sample.add(seen);
        let sums = group.units.entry(SipHasher13::new().hash(unit.as_bytes()) as u16).or_default();
        for (sum, value) in sums.iter_mut().zip([weight, weight * seen.amount.max(0.0)]) {
            sum.all += value;
            sum.positive += if label == LabelValue::Positive { value } else { 0.0 };
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.count += other.count;
        self.controls += other.controls;
        for (outcome, added) in other.by_outcome {
            let group = self.by_outcome.entry(outcome).or_default();
            group.tally = group.tally.merged(added.tally);
            group.sample = group.sample.merged(added.sample);
            for (unit, sums) in added.units {
                for (own, sum) in group.units.entry(unit).or_default().iter_mut().zip(sums) {
                    own.all += sum.all;
                    own.positive += sum.positive;
                }
            }
        }
    }

    pub fn report(&self) -> Vec<LetIn> {
        let report = |(outcome, group): (&Disposition, &Group)| LetIn {
            outcome: *outcome,
            tally: group.tally,
            estimate: (group.sample.count > 0).then(|| group.estimate()),
        };
        self.by_outcome.iter().map(report).collect()
    }
}

impl Group {
    fn estimate(&self) -> ControlEstimate {
        let Self { tally, sample, units } = self;
        let sums = |at: usize| units.values().map(move |sums| sums[at]);
        // The truth is at least what was seen, and at most all that is not known to be negative.
        let most = (tally.count - tally.negatives) as f64;
        let [positives, low, high] = estimate(sums(0), [sample.positives as f64, most]);
        let most = tally.amount - tally.negative_amount;
        let [amount, amount_low, amount_high] = estimate(sums(1), [sample.positive_amount, most]);
        ControlEstimate {
            sample: sample.count,
            stands_for: sums(0).map(|sum| sum.all).sum(),
            positives,
            positives_interval: [low, high],
            amount,
            amount_interval: [amount_low, amount_high],
        }
    }
}

/// Returns the estimate and the ends of its interval, within known limits.
fn estimate(units: impl Iterator<Item = UnitSum>, [least, most]: [f64; 2]) -> [f64; 3] {
    let (mut sum, mut variance, mut largest) = (0.0, 0.0, 0.0_f64);
    for unit in units {
        sum += unit.positive;
        variance += unit.positive.powi(2);
        largest = largest.max(unit.all);
    }
    let low = gamma_quantile(sum, variance, 1.0 - TAIL);
    let high = gamma_quantile(sum + largest, variance + largest.powi(2), TAIL);
    [sum, low, high].map(|value| value.min(most).max(least))
}

/// Returns the value that a gamma distribution exceeds with the chance `tail`.
fn gamma_quantile(mean: f64, variance: f64, tail: f64) -> f64 {
    if variance <= 0.0 {
        return mean;
    }
    let freedom = 2.0 * mean * mean / variance;
    let (mut low, mut high) = (0.0, 2.0 * freedom + 50.0);
    for _ in 0..60 {
        let middle = f64::midpoint(low, high);
        *(if ln_chi_square_tail(middle, freedom) > tail.ln() { &mut low } else { &mut high }) =
            middle;
    }
    high * mean / freedom
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(units: &[(f64, f64)], expected: [f64; 3]) {
        let units = units.iter().map(|&(positive, all)| UnitSum { positive, all });
        let found = estimate(units, [0.0, 1e9]);
        let is_close = |at: usize| (found[at] - expected[at]).abs() < 1e-3;
        assert!((0..3).all(is_close), "{found:?}");
    }

    #[test]
    fn intervals_equal_the_gamma_quantiles_of_scipy() {
        check(&[(0.0, 10.0); 9], [0.0, 0.0, 36.8888]);
        check(&[(10.0, 10.0); 3], [30.0, 6.1867, 87.6727]);
        // Three positives of one unit are less evidence than those of three units.
        check(&[(30.0, 30.0), (0.0, 10.0)], [30.0, 0.7595, 167.1493]);
        check(&[(30.0, 30.0), (7.0, 50.0)], [37.0, 2.4501, 234.1122]);
    }
}
