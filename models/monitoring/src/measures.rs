//! The formulas that turn sums into measures.
//!
//! The estimate without labels is confidence-based performance estimation (CBPE; Kivimäki et al.
//! 2025). A request with the calibrated score `p` counts as `p` positives and `1 - p` negatives.
//! The formulas for labels then apply unchanged.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::definition::Outcome;
use verdict_labels::accuracy::AccuracyRange;
use verdict_stats::ranking::{Mass, Ranking};

use crate::report::{
    CalibrationBin, ClassAccuracy, LabelMeasures, Measures, Performance, PerformanceAtK,
    ScoreDistribution,
};
use crate::statistics::{CLASSES_MAX, Counts, SCORE_UNIT, Scale, Statistics, tenth_of};
use crate::sums::{Merge, ratio, total};

/// The numbers of highest scores that get a precision and a recall.
const TOPS: [u32; 4] = [10, 100, 1_000, 10_000];
/// Labels whose plain accuracy is this near to the weighted one are a fair sample for other measures.
const BIAS_MAX: f64 = 0.005;

impl Statistics {
    /// Returns the measures of a span of time. `classes` has the names of the model's labels.
    #[must_use]
    pub fn measures(&self, span_ms: i64, classes: &[Arc<str>]) -> Measures {
        self.measures_with(span_ms, classes, self.strata().accuracy())
    }

    /// Like [`Self::measures`], with the accuracy that the single windows of a classifier give.
    pub(crate) fn measures_with(
        &self,
        span_ms: i64,
        classes: &[Arc<str>],
        range: Option<AccuracyRange>,
    ) -> Measures {
        let labels = self.strata().0.map(|stratum| [stratum.sample.rows, stratum.chosen.rows]);
        let accuracy = ClassAccuracy { range, labels: total(labels.map(total)) };
        let accuracy = self.classifies().then_some(accuracy);
        let realised = match accuracy {
            Some(_) => range.map(|range| self.realised_by_class(range)),
            None => self.realised(),
        };

        let Counts { requests, errors, nan, cache_hits, degraded, outcomes } = self.counts;
        let outcomes = Outcome::ALL.iter().map(ToString::to_string).zip(outcomes);
        Measures {
            requests,
            throughput: requests as f64 * 1e3 / span_ms.max(1) as f64,
            errors,
            nan,
            cache_hits,
            degraded,
            outcomes: outcomes.filter(|(_, count)| *count > 0).collect(),
            sampled: self.sampled,
            latency_us: self.latency.quantiles(),
            scores: self.score_distribution(),
            predictions: name_classes(self.predictions.iter().copied(), classes),
            realised,
            accuracy,
            estimated: self.estimated(),
            labels: (self.labels.weights.sum > 0).then(|| self.label_measures(classes)),
        }
    }

    fn mean_score(&self) -> Option<f64> {
        let sum = total(self.scores.iter().map(|(_, [_, sum])| *sum));
        ratio(sum as f64 / SCORE_UNIT, self.scored.sum as f64)
    }

    fn score_distribution(&self) -> Option<ScoreDistribution> {
        let mut histogram = vec![0u64; 10];
        self.scores.iter().for_each(|(bin, [count, _])| histogram[tenth_of(*bin)].merge(count));
        Some(ScoreDistribution { mean: self.mean_score()?, histogram })
    }

    const fn is_calibrated(&self) -> bool {
        matches!(self.scale, Scale::Probability | Scale::Confidence)
    }

    /// Returns the negatives and the positives by ascending score.
    fn labelled_bins(&self) -> impl Iterator<Item = [f64; 2]> + Clone {
        self.labels.scores.iter().map(|(_, [no, yes, _])| [*no as f64, *yes as f64])
    }

    fn at_k(&self) -> Vec<PerformanceAtK> {
        if matches!(self.scale, Scale::Confidence | Scale::Mixed) {
            return Vec::new();
        }
        let ranking = rank(self.labelled_bins());
        let measure = |k: u32| {
            let top = ranking.top(k.into());
            PerformanceAtK { k, precision: top.precision(), recall: top.recall() }
        };
        TOPS.into_iter()
            .filter(|k| f64::from(*k) <= ranking.total().weight())
            .map(measure)
            .collect()
    }

    fn realised(&self) -> Option<Performance> {
        let sums = &self.labels;
        let count = sums.weights.sum as f64;
        let accuracy = ratio(sums.right as f64, count)?.min(1.0);
        let details = match self.scale {
            Scale::Confidence => {
                let classes = sums.classes().map(|(_, class)| class.map(|sum| sum as f64));
                Performance { macro_f1: macro_f1(classes), ..Performance::default() }
            }
            Scale::Mixed => Performance::default(),
            Scale::Absent | Scale::Probability | Scale::Rank => {
                binary(sums.confusion.map(|row| row.map(|cell| cell as f64)), self.labelled_bins())
            }
        };
        let brier = self.is_calibrated().then(|| sums.squared_errors as f64 / SCORE_UNIT / count);
        Some(Performance { n: sums.weights.effective(), accuracy, brier, ..details })
    }

    /// Returns a classifier's performance. Only the accuracy has weights, so the other measures need
    /// labels that are a fair sample by themselves.
    fn realised_by_class(&self, range: AccuracyRange) -> Performance {
        let fair = self.realised().filter(|plain| (plain.accuracy - range.value).abs() < BIAS_MAX);
        Performance { n: range.labels, accuracy: range.value, ..fair.unwrap_or_default() }
    }

    fn estimated(&self) -> Option<Performance> {
        let (n, mean) = (self.scored.effective(), self.mean_score()?);
        if self.scale != Scale::Probability {
            let of_classes = Performance { n, accuracy: mean, ..Performance::default() };
            return self.is_calibrated().then_some(of_classes);
        }
        let expected = self.scores.iter().map(|(bin, [count, sum])| {
            let positives = *sum as f64 / SCORE_UNIT;
            (usize::from(tenth_of(*bin) >= 5), [*count as f64 - positives, positives])
        });
        let (mut confusion, mut variance) = ([[0.0; 2]; 2], 0.0);
        for (predicted, [negatives, positives]) in expected.clone() {
            confusion[0][predicted] += negatives;
            confusion[1][predicted] += positives;
            variance += ratio(negatives * positives, negatives + positives).unwrap_or(0.0);
        }
        let count = self.scored.sum as f64;
        Some(Performance {
            n,
            accuracy: (confusion[0][0] + confusion[1][1]) / count,
            brier: Some(variance / count),
            ..binary(confusion, expected.map(|(_, bin)| bin))
        })
    }

    fn label_measures(&self, classes: &[Arc<str>]) -> LabelMeasures {
        let sums = &self.labels;
        let actual = sums.classes().map(|(class, [actual, ..])| (*class, *actual));
        let mut counts = name_classes(actual, classes);
        if sums.confusion != [[0; 2]; 2] {
            let names = ["negative", "positive"].map(str::to_owned);
            counts.extend(names.into_iter().zip(sums.confusion.map(total)));
        }
        let mut tenths = [[0u64; 3]; 10];
        sums.scores.iter().for_each(|(bin, sums)| tenths[tenth_of(*bin)].merge(sums));
        let to_point = |[no, yes, sum]: [u64; 3]| {
            let n = total([no, yes]);
            let score = ratio(sum as f64 / SCORE_UNIT, n as f64)?;
            Some(CalibrationBin { n, score, observed: yes as f64 / n as f64 })
        };
        let calibration: Vec<_> = tenths.into_iter().filter_map(to_point).collect();
        let gaps = calibration.iter().map(|bin| bin.n as f64 * (bin.score - bin.observed).abs());
        let ece = ratio(gaps.sum(), sums.weights.sum as f64).filter(|_| self.is_calibrated());
        let has_money = !sums.mixes_currencies();
        LabelMeasures {
            counts,
            delay_ms: sums.delay.quantiles(),
            calibration,
            ece,
            cost: sums.cost.amount().filter(|_| has_money),
            amounts: sums.amounts().filter(|_| has_money),
            at_k: self.at_k(),
        }
    }
}

fn name_classes(
    counts: impl Iterator<Item = (u16, u64)>,
    names: &[Arc<str>],
) -> BTreeMap<String, u64> {
    let mut named: BTreeMap<String, u64> = BTreeMap::new();
    for (class, count) in counts.filter(|(_, count)| *count > 0 && !names.is_empty()) {
        let name = names.get(usize::from(class)).filter(|_| class < CLASSES_MAX);
        named.entry(name.map_or("(other)", |name| name).to_owned()).or_default().merge(&count);
    }
    named
}

/// Returns the mean F1 of the classes that occur. Each has its true, predicted and right counts.
fn macro_f1(classes: impl Iterator<Item = [f64; 3]>) -> Option<f64> {
    let scores = classes.filter_map(|[actual, chosen, right]| ratio(2.0 * right, actual + chosen));
    let (sum, count) = scores.fold((0.0, 0.0), |(sum, count), f1| (sum + f1, count + 1.0));
    ratio(sum, count)
}

fn rank(bins: impl Iterator<Item = [f64; 2]>) -> Ranking {
    Ranking::new(bins.enumerate().map(|(position, [negatives, positives])| {
        (position as f64, Mass { positives, negatives, ..Mass::default() })
    }))
}

/// Returns the measures of two labels. `bins` has negatives and positives by ascending score.
///
/// The area is the share of pairs in the right order (Mann and Whitney 1947). A pair within one
/// bin counts half, so it is wrong by at most a half.
fn binary(confusion: [[f64; 2]; 2], bins: impl Iterator<Item = [f64; 2]> + Clone) -> Performance {
    let ranking = rank(bins.clone());
    let [[cleared, false_alarms], [missed, caught]] = confusion;
    let positive = [caught + missed, caught + false_alarms, caught];
    let negative = [cleared + false_alarms, cleared + missed, cleared];
    let (mut negatives, mut positives, mut ordered, mut tied) = (0.0, 0.0, 0.0, 0.0);
    for [no, yes] in bins {
        ordered += yes * negatives;
        tied += yes * no;
        negatives += no;
        positives += yes;
    }
    Performance {
        precision: ratio(caught, caught + false_alarms),
        recall: ratio(caught, caught + missed),
        f1: macro_f1([positive].into_iter()),
        macro_f1: macro_f1([negative, positive].into_iter()),
        auc: ratio(ordered + tied / 2.0, negatives * positives),
        auc_error_max: ratio(tied / 2.0, negatives * positives),
        average_precision: ranking.average_precision(),
        average_precision_error_max: ranking.average_precision_error_max(),
        ..Performance::default()
    }
}
