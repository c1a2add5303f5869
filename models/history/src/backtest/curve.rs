//! Histograms of the scores of one side, for their average precision and the curve over thresholds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_decisions::score::SCORE_MAX;
use verdict_decisions::{BriefDecision, CompiledFlow};
use verdict_labels::fate::Truth;
use verdict_stats::ranking::{Cut, Mass, Ranking};

use super::report::Observation;
use super::{BacktestCosts, ThresholdPoint};

/// Bins of a stage for each unit of its logit. A stage has fewer than 70,000 in all.
const BINS_PER_LOGIT: f64 = 2_048.0;
/// The bin of the decisions without a score, which no threshold flags.
const NO_SCORE: i32 = i32::MIN;

/// The decisions that count as negatives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Negatives {
    /// Those with a negative label.
    Labelled,
    /// Also those that nobody has disputed so far.
    SoFar,
}

/// The decisions with one score.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Bin {
    count: u64,
    unlabelled: u64,
    /// The weight of the undisputed decisions.
    undisputed: f64,
    /// The four sums of the [`Mass`] of the decisions with a label.
    mass: [f64; 4],
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Histogram(BTreeMap<i32, Bin>);

impl Histogram {
    fn add(&mut self, score: Option<i32>, seen: Observation) {
        let bin = self.0.entry(score.unwrap_or(NO_SCORE)).or_default();
        bin.count += 1;
        bin.unlabelled += u64::from(seen.fate.label().is_none());

        let [positives, negatives, positive_amount, negative_amount] = &mut bin.mass;
        match seen.fate.truth {
            Truth::Fraud => {
                *positives += seen.weight;
                *positive_amount += seen.weight * seen.amount;
            }
            Truth::Good => {
                *negatives += seen.weight;
                *negative_amount += seen.weight * seen.amount;
            }
            Truth::Undisputed => bin.undisputed += seen.weight,
            Truth::Unknowable => {}
        }
    }

    /// Returns the bins that have a score, ascending.
    fn bins(&self) -> impl DoubleEndedIterator<Item = i32> {
        self.0.keys().copied().filter(|bin| *bin != NO_SCORE)
    }

    fn ranking(&self, counted: Negatives) -> Ranking {
        Ranking::new(self.0.iter().map(|(score, bin)| {
            let [positives, mut negatives, positive_amount, negative_amount] = bin.mass;
            if counted == Negatives::SoFar {
                negatives += bin.undisputed;
            }
            (f64::from(*score), Mass { positives, negatives, positive_amount, negative_amount })
        }))
    }

    fn merge(&mut self, other: Self) {
        for (score, added) in other.0 {
            let bin = self.0.entry(score).or_default();
            bin.count += added.count;
            bin.unlabelled += added.unlabelled;
            bin.undisputed += added.undisputed;
            bin.mass.iter_mut().zip(added.mass).for_each(|(own, sum)| *own += sum);
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Scores {
    risk: Histogram,
    stages: Vec<(String, Histogram)>,
}

impl Scores {
    pub fn new(flow: &CompiledFlow) -> Self {
        let keys = flow.definition().models.keys();
        let stages = keys.map(|key| (format!("scores.{key}"), Histogram::default()));
        Self { risk: Histogram::default(), stages: stages.collect() }
    }

    pub fn add(&mut self, decided: Option<&BriefDecision>, seen: Observation) {
        self.risk.add(decided.and_then(|it| it.risk_score), seen);
        for (at, (_, histogram)) in self.stages.iter_mut().enumerate() {
            let score = decided.and_then(|it| *it.scores.get(at)?);
            let score = score.map(|score| score.clamp(1e-7, 1.0 - 1e-7));
            histogram.add(
                score.map(|it| ((it / (1.0 - it)).ln() * BINS_PER_LOGIT).round() as i32),
                seen,
            );
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.risk.merge(other.risk);
        for ((_, own), (_, added)) in self.stages.iter_mut().zip(other.stages) {
            own.merge(added);
        }
    }

    pub fn average_precision(&self, counted: Negatives) -> BTreeMap<String, f64> {
        let stages = self.stages.iter().map(|(name, histogram)| (name.as_str(), histogram));
        let all = stages.chain([("risk_score", &self.risk)]);
        let scored = all.filter(|(_, histogram)| histogram.bins().next().is_some());
        scored
            .filter_map(|(name, it)| {
                Some((name.to_owned(), it.ranking(counted).average_precision()?))
            })
            .collect()
    }

    /// Returns the curve, and the best threshold. A score with one value has neither.
    pub fn curve(
        &self,
        flow: &CompiledFlow,
        costs: Option<BacktestCosts>,
    ) -> (Vec<ThresholdPoint>, Option<ThresholdPoint>) {
        if self.risk.bins().nth(1).is_none() {
            return (Vec::new(), None);
        }
        let ranking = self.risk.ranking(Negatives::Labelled);
        let so_far = self.risk.ranking(Negatives::SoFar);
        let point = |threshold: i32| {
            let cut @ Cut { flagged, passed } = ranking.above(f64::from(threshold) - 0.5);
            let (missed, amount_missed) = (passed.positives, passed.positive_amount);
            let unlabelled: u64 =
                self.risk.0.range(threshold..).map(|(_, bin)| bin.unlabelled).sum();
            let is_known = |share: &f64| unlabelled == 0 || (*share > 0.0 && *share < 1.0);
            let precision_so_far =
                so_far.above(f64::from(threshold) - 0.5).precision().filter(is_known);
            ThresholdPoint {
                threshold,
                probability: flow.probability_at(threshold),
                flagged: self.risk.0.range(threshold..).map(|(_, bin)| bin.count).sum(),
                caught: flagged.positives,
                missed,
                false_alarms: flagged.negatives,
                amount_caught: flagged.positive_amount,
                amount_missed,
                precision: cut.precision(),
                precision_so_far,
                unlabelled,
                recall: cut.recall(),
                cost: costs
                    .map(|it| it.total(missed, amount_missed, flagged.negatives, flagged.weight())),
            }
        };
        let mut curve: Vec<ThresholdPoint> = self.risk.bins().map(point).collect();
        // If flagging is free, the best threshold is always 0. Flagging an undisputed decision is free.
        let labelled = ranking.total();
        let undisputed = so_far.total().negatives - labelled.negatives;
        let has_best = labelled.positives > 0.0
            && undisputed <= labelled.negatives
            && costs.is_some_and(BacktestCosts::prices_alarms);
        let nothing = point(SCORE_MAX + 1);
        // Of equal costs the first wins, which flags the fewest decisions.
        let candidates = std::iter::once(&nothing).chain(curve.iter().rev()).filter(|_| has_best);
        let cost = |point: &ThresholdPoint| point.cost.unwrap_or(0.0);
        let best = candidates.min_by(|left, right| cost(left).total_cmp(&cost(right))).cloned();
        curve.dedup_by_key(|point| point.threshold / 10);
        (curve, best)
    }
}
