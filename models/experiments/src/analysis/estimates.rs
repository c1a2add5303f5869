//! Estimates of a metric in each arm, weighted by inverse propensity.
//!
//! Slices open at different times. If their weights differ, a plain mean compares one arm's early
//! units with another's late ones. A weight of `1 / share` gives every arm the same mix (Hájek 1971).

use verdict_config::definition::MetricType;
use verdict_labels::accuracy::AccuracyRange;
use verdict_stats::testing::{
    Estimate, Moments, PairedMoments, Proportion, Undefined, difference, guarded_difference,
};

use super::{Analysis, total};
use crate::classes::Answers;
use crate::plan::{MetricTest, UNITS_MIN, sign};
use crate::result::{ArmAccuracy, UnitSums};
use crate::summary::{Cap, Histogram, MetricCell, Selection, Sums};

/// The number of events or non-events below which a rate's own variance is not trusted.
const RARE_EVENTS: u64 = 5;

/// One metric in all arms.
pub(super) struct MetricEstimates<'a> {
    pub test: MetricTest<'a>,
    pub is_segment: bool,
    pub theta: Option<f64>,
    pub cap: Option<f64>,
    /// The sums of each arm, and of its slices.
    pub sums: Vec<(UnitSums, Option<Vec<UnitSums>>)>,
    /// Each arm in all its slices.
    pub arms: Vec<Sample>,
    /// Each arm in the slices that all arms with units share.
    pub common: Vec<Sample>,
    /// Each arm after the control, with the control.
    pub pairs: Vec<Pair>,
}

/// One metric in one arm and some slices.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub units: u64,
    /// Its `units` are Kish's effective number.
    pub estimate: Result<Estimate, Undefined>,
    /// The counts of a binary metric without weights and CUPED.
    pub proportion: Option<Proportion>,
    pub accuracy: Option<ArmAccuracy>,
    is_binary: bool,
}

impl Sample {
    /// Returns the estimate with a variance that rare events cannot make too small.
    pub fn guarded(&self) -> Result<Estimate, Undefined> {
        let mut estimate = self.estimate?;
        let units = estimate.units;
        let successes = ((estimate.value * units as f64).round() as u64).min(units);
        if self.is_binary && successes.min(units - successes) < RARE_EVENTS {
            let floor = Estimate::guarded_proportion(Proportion { successes, units })?;
            estimate.variance = estimate.variance.max(floor.variance);
        }
        Ok(estimate)
    }
}

/// The control and one arm, in the slices where both have a weight.
pub(super) struct Pair {
    pub control: Sample,
    pub arm: Sample,
    /// The time of the confidence sequence. It must grow as the variance of the weighted sum does,
    /// so a unit counts `1 / (share of control × share of arm)`, relative to the first slice.
    clock: u64,
    /// The difference at the margin, if the test has one.
    limit: Option<f64>,
}

impl Pair {
    pub fn difference(&self) -> Result<Estimate, Undefined> {
        let plain = difference(&self.control.estimate?, &self.arm.estimate?);
        Ok(Estimate { units: self.clock, ..plain })
    }

    /// Returns why a metric of classes has no test, if its labels are the cause.
    pub fn missing_labels(&self) -> Option<String> {
        self.arm.accuracy?;
        let (Ok(control), Ok(arm)) = (self.control.estimate, self.arm.estimate) else {
            let reason = "the accuracy is unknown without a random sample in both arms: resolve \
                          the audits and the reviews, each with a code";
            return Some(reason.to_owned());
        };

        (control.units.min(arm.units) < UNITS_MIN).then(|| {
            format!(
                "the labels of the arms are worth {} and {} random labels, and a test needs \
                 {UNITS_MIN} in each",
                control.units, arm.units
            )
        })
    }

    /// Returns the difference for a decision, or the reason why it cannot carry one.
    pub fn guarded(&self) -> Result<Estimate, Undefined> {
        let (control, arm) = (self.control.guarded()?, self.arm.guarded()?);
        if control.units.min(arm.units) < UNITS_MIN {
            return Err(Undefined::TooFewUnits);
        }
        let limit = self.limit.filter(|_| !self.arm.is_binary);
        let arm = limit.map_or(arm, |limit| arm.guarded_at_margin(&control, limit));
        let guarded = Estimate { units: self.clock, ..guarded_difference(&control, &arm)? };
        (guarded.variance > 0.0).then_some(guarded).ok_or(Undefined::ZeroVariance)
    }
}

/// The estimator of one metric, or of its covariate.
pub(super) struct Estimator<'a> {
    analysis: &'a Analysis<'a>,
    test: MetricTest<'a>,
    cap: Option<Cap>,
    ignores_cap: bool,
    is_covariate: bool,
}

/// The units of one arm in one slice.
struct Part<'a> {
    slice: usize,
    share: f64,
    sums: Sums,
    histogram: &'a Histogram,
}

impl<'a> Analysis<'a> {
    pub(super) fn estimator(&'a self, test: &MetricTest<'a>) -> Estimator<'a> {
        let level = test.metric.winsorize;
        let cap = level.and_then(|level| self.summary.winsor_cap(test.position, level));
        let is_ratio = test.metric.r#type == MetricType::Ratio;
        let cap = cap.map(|cap| if is_ratio { cap.for_ratio() } else { cap });
        Estimator { analysis: self, test: *test, cap, ignores_cap: false, is_covariate: false }
    }

    /// Returns the comparisons of a capped or winsorised metric without its cap, and none for other
    /// metrics. The histogram of a quantile has only the capped values.
    pub(super) fn uncapped_pairs(&'a self, test: &MetricTest<'a>) -> Vec<Pair> {
        let metric = test.metric;
        if metric.winsorize.or(metric.cap).is_none() || metric.r#type == MetricType::Quantile {
            return Vec::new();
        }
        Estimator { cap: None, ignores_cap: true, ..self.estimator(test) }.estimate(None).pairs
    }

    pub(super) fn estimates(&'a self, test: &MetricTest<'a>) -> MetricEstimates<'a> {
        self.estimator(test).estimate(None)
    }

    pub(super) fn covariate_pairs(&'a self, test: &MetricTest<'a>) -> Vec<Pair> {
        Estimator { analysis: self, test: *test, cap: None, ignores_cap: true, is_covariate: true }
            .estimate(None)
            .pairs
    }
}

impl<'a> Estimator<'a> {
    pub fn estimate(&self, segment: Option<usize>) -> MetricEstimates<'a> {
        let slices = &self.analysis.slices;
        let arms = 0..self.analysis.design.experiment.arms.len();
        let parts: Vec<_> = arms.clone().map(|arm| self.parts(segment, arm)).collect();
        let pooled = self.has_cuped().then(|| moments(&merge(parts.iter().flatten())));
        let own: Vec<Sample> = (parts.iter())
            .map(|parts| self.sample(&parts.iter().collect::<Vec<_>>(), pooled.as_ref()))
            .collect();
        let within = |arm: usize, included: &[bool]| {
            let chosen: Vec<_> = parts[arm].iter().filter(|part| included[part.slice]).collect();
            let is_all = chosen.len() == parts[arm].len();
            if is_all { own[arm] } else { self.sample(&chosen, pooled.as_ref()) }
        };
        let pair = |arm: usize| {
            let included = slices.common(&[0, arm]);
            let product = |slice| slices.share(slice, 0) * slices.share(slice, arm);
            let first = included.iter().position(|included| *included).map_or(0.0, product);
            let both = parts[0].iter().chain(&parts[arm]).filter(|part| included[part.slice]);
            let ticks = both.map(|part| part.sums.count() as f64 * (first / product(part.slice)));
            let clock = ticks.sum::<f64>().round() as u64;
            let margin = self.test.margin.filter(|_| !self.is_covariate);
            let limit = margin.map(|margin| -sign(self.test.metric.direction) * margin);
            let mut pair =
                Pair { control: within(0, &included), arm: within(arm, &included), clock, limit };
            if self.test.judges_classes {
                let estimates = [pair.control.estimate, pair.arm.estimate];
                pair.clock = total(estimates.iter().flatten().map(|estimate| estimate.units));
            }
            pair
        };
        let populated: Vec<usize> = arms.clone().filter(|arm| own[*arm].units > 0).collect();
        let shared = slices.common(&populated);
        let sums = |parts: &Vec<Part<'_>>| {
            let of_slice = |slice| self.sums(parts.iter().filter(|part| part.slice == slice));
            let by_slice = (slices.is_weighted() && segment.is_none())
                .then(|| (0..slices.count()).map(of_slice).collect());
            (self.sums(parts.iter()), by_slice)
        };
        MetricEstimates {
            test: self.test,
            is_segment: segment.is_some(),
            theta: pooled.map(|pooled| pooled.slope()),
            cap: self.cap.map(|cap| cap.value),
            sums: parts.iter().map(sums).collect(),
            common: arms.clone().map(|arm| within(arm, &shared)).collect(),
            pairs: arms.skip(1).map(pair).collect(),
            arms: own,
        }
    }

    fn kind(&self) -> MetricType {
        if self.is_covariate { MetricType::Mean } else { self.test.metric.r#type }
    }

    fn has_cuped(&self) -> bool {
        let is_mean = !matches!(self.kind(), MetricType::Ratio | MetricType::Quantile);
        is_mean && !self.is_covariate && self.test.metric.covariate.is_some()
    }

    /// Returns the slices of an arm. Units where the arm has no weight are unlike the assignment,
    /// and that check counts them.
    fn parts(&self, segment: Option<usize>, arm: usize) -> Vec<Part<'a>> {
        let cells = self.analysis.summary.select(Selection { segment, ..Selection::arm(arm) });
        let parts = cells.filter_map(|(key, cell)| {
            let cell: &MetricCell = cell.metrics.get(self.test.position)?;
            let sums = match self.test.metric.cap {
                _ if self.is_covariate => cell.covariate,
                Some(cap) if self.ignores_cap => cell.without_cap(cap),
                Some(cap) if self.kind() == MetricType::Ratio => cell.capped_ratio(cap),
                _ => cell.capped(self.cap),
            };
            let slice = key.slice as usize;
            let share = self.analysis.slices.share(slice, arm);
            Some(Part { slice, share, sums, histogram: &cell.histogram })
        });
        let has_units = |part: &Part<'_>| part.sums.count() > 0 || part.histogram.count() > 0;
        parts.filter(|part| part.share > 0.0 && has_units(part)).collect()
    }

    fn sums<'p>(&self, parts: impl Iterator<Item = &'p Part<'p>>) -> UnitSums {
        let sums = merge(parts);
        let has_x = self.has_cuped() || self.kind() == MetricType::Ratio;
        let [sum_squares, x_squares, products] = sums.second_order();
        UnitSums {
            n: sums.count(),
            sum: sums.sum_y(),
            sum_squares,
            x_sum: has_x.then(|| sums.sum_x()),
            x_sum_squares: has_x.then_some(x_squares),
            sum_products: has_x.then_some(products),
        }
    }

    fn sample(&self, parts: &[&Part<'_>], pooled: Option<&PairedMoments>) -> Sample {
        if self.test.judges_classes {
            return class_sample(parts);
        }

        let sums = merge(parts.iter().copied());
        let units = sums.count();
        let is_plain = parts.windows(2).all(|two| two[0].share == two[1].share);
        let is_binary = self.kind() == MetricType::Binary;
        let proportion = (is_binary && is_plain && pooled.is_none())
            .then(|| Proportion { successes: sums.sum_y().round() as u64, units });
        let moments = if is_plain { moments(&sums) } else { weighted_moments(parts) };
        let level = self.test.metric.quantile.unwrap_or(0.5);
        let mut estimate = match (self.kind(), proportion, pooled) {
            (_, Some(proportion), _) => Estimate::proportion(proportion),
            (_, _, Some(pooled)) => Estimate::cuped(&moments, pooled),
            (MetricType::Ratio, ..) => Estimate::ratio(&moments),
            (MetricType::Quantile, ..) if is_plain => {
                let mut histogram = Histogram::default();
                parts.iter().for_each(|part| histogram.merge(part.histogram));
                Estimate::quantile(units, level, |level| histogram.quantile(level))
            }
            (MetricType::Quantile, ..) => weighted_quantile(parts, level),
            _ => Estimate::mean(&moments.y),
        };
        if let (Ok(estimate), false) = (&mut estimate, is_plain) {
            let effective = effective_units(parts);
            estimate.units = effective.round() as u64;
            estimate.freedom = (effective - 1.0).max(1.0);
        }
        Sample { units, estimate, proportion, accuracy: None, is_binary }
    }
}

/// Returns the accuracy of an arm, with each label weighted by its origin and its slice.
fn class_sample(parts: &[&Part<'_>]) -> Sample {
    let mut answers = Answers::default();
    parts.iter().for_each(|part| answers.add_slice(part.histogram, part.share));

    // Unlike weights of slices make the labels worth less.
    let units = total(parts.iter().map(|part| part.sums.count()));
    let worth = if units == 0 { 1.0 } else { effective_units(parts) / units as f64 };
    let widen = |range: AccuracyRange| AccuracyRange {
        low: (range.value - (range.value - range.low) / worth.sqrt()).max(0.0),
        high: (range.value + (range.high - range.value) / worth.sqrt()).min(1.0),
        standard_error: range.standard_error / worth.sqrt(),
        ..range
    };
    let known = answers.accuracy().map(|(range, labels)| (widen(range), labels * worth));

    let estimate = known.map(|(range, labels)| Estimate {
        value: range.value,
        variance: range.standard_error.powi(2),
        units: labels.round() as u64,
        freedom: (labels - 1.0).max(1.0),
    });
    Sample {
        units,
        estimate: estimate.ok_or(Undefined::TooFewUnits),
        proportion: None,
        accuracy: Some(ArmAccuracy { range: known.map(|(range, _)| range) }),
        is_binary: true,
    }
}

fn merge<'p>(parts: impl Iterator<Item = &'p Part<'p>>) -> Sums {
    let mut sums = Sums::default();
    parts.for_each(|part| sums.merge(&part.sums));
    sums
}

fn moments(sums: &Sums) -> PairedMoments {
    let (count, freedom) = (sums.count(), sums.count().saturating_sub(1) as f64);
    PairedMoments {
        y: Moments { count, mean: sums.mean_y(), squares: sums.variance_y() * freedom },
        x: Moments { count, mean: sums.mean_x(), squares: sums.variance_x() * freedom },
        products: sums.covariance() * freedom,
    }
}

/// Returns the sum of a power of the units' weights.
fn weight_sum(parts: &[&Part<'_>], power: i32) -> f64 {
    parts.iter().map(|part| part.sums.count() as f64 / part.share.powi(power)).sum()
}

/// Returns `(Σ w)² / Σ w²` (Kish 1965).
fn effective_units(parts: &[&Part<'_>]) -> f64 {
    weight_sum(parts, 1).powi(2) / weight_sum(parts, 2)
}

/// Returns weighted means, and the squares `Σ w² (y - mean)²` for weights with a mean of 1. The usual
/// formulas for means, ratios and CUPED then give the sandwich variance.
fn weighted_moments(parts: &[&Part<'_>]) -> PairedMoments {
    let count = total(parts.iter().map(|part| part.sums.count()));
    let weights = weight_sum(parts, 1);
    // Distances from one slice's mean keep the variance of equal values at exactly 0.
    let centre = |mean: fn(&Sums) -> f64| {
        let origin = parts.first().map_or(0.0, |part| mean(&part.sums));
        let distances = (parts.iter())
            .map(|part| (mean(&part.sums) - origin) * part.sums.count() as f64 / part.share);
        Moments { count, mean: origin + distances.sum::<f64>() / weights, squares: 0.0 }
    };
    let mut all = PairedMoments { y: centre(Sums::mean_y), x: centre(Sums::mean_x), products: 0.0 };
    for part in parts {
        let (own, units) = (moments(&part.sums), part.sums.count() as f64);
        let factor = (count as f64 / weights / part.share).powi(2);
        let (y, x) = (own.y.mean - all.y.mean, own.x.mean - all.x.mean);
        all.y.squares += factor * (own.y.squares + units * y * y);
        all.x.squares += factor * (own.x.squares + units * x * x);
        all.products += factor * (own.products + units * x * y);
    }
    all
}

/// Returns a quantile of the weighted distribution. Its variance follows from that of the weighted
/// share of units below it (Woodruff 1952).
fn weighted_quantile(parts: &[&Part<'_>], level: f64) -> Result<Estimate, Undefined> {
    // Each point is a value, its number of units, and their share.
    let mut points = Vec::new();
    for part in parts {
        for (low, high, count) in part.histogram.buckets() {
            points.extend([low, high].map(|value| (value, count as f64 / 2.0, part.share)));
        }
    }
    points.sort_by(|one, other| one.0.total_cmp(&other.0));
    let weights = weight_sum(parts, 1);
    let quantile_at = |level: f64| {
        let mut below = 0.0;
        let found = points.iter().find(|(_, units, share)| {
            below += units / share;
            below >= level * weights
        });
        found.or(points.last()).map(|point| point.0)
    };
    let quantile = quantile_at(level).ok_or(Undefined::EmptyArm)?;
    let squares = (points.iter()).map(|(value, units, share)| {
        units * ((f64::from(*value <= quantile) - level) / share).powi(2)
    });
    let units = level * (1.0 - level) * weights * weights / squares.sum::<f64>();
    Estimate::quantile(units.min(effective_units(parts)) as u64, level, quantile_at)
}
