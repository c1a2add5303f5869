//! The sums from which all measures of a model or a flow follow.

mod strata;

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;

pub use self::strata::ClassCount;
use crate::report::LabelAmounts;
use crate::sums::{Bins, Durations, Merge, Money, shift};

/// Classes with counts of their own. All further ones share the counts of this number.
pub const CLASSES_MAX: u16 = 1_200;
/// The first of the bins of [`LabelSums::classes`] that hold money: one for each cell of the confusion
/// matrix, then the number of labels. Their count of true labels stays 0, so programs that have no
/// amounts merge these bins and show none of them.
const AMOUNT_BINS: u16 = CLASSES_MAX + 1;
/// The bin with the sum of the currencies' numbers, and the sum of their squares. The third sum of
/// the bin before it counts these currencies.
const CURRENCY_BIN: u16 = AMOUNT_BINS + 5;
/// The integer that represents an amount of 1.
const AMOUNT_UNIT: f64 = 1e4;
/// The integer that represents a score of 1. Responses have the same six decimals.
pub(crate) const SCORE_UNIT: f64 = 1e6;
/// The factor of a score's tenth in the number of its bin.
const TENTH_STRIDE: u16 = 512;

/// Counts of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counts {
    /// Calls of a model, or requests to a flow.
    pub requests: u64,
    /// Those without a result.
    pub errors: u64,
    /// Outputs that were not a number.
    pub nan: u64,
    /// Outputs from the cache.
    pub cache_hits: u64,
    /// Decisions that deviated from the flow's definition.
    pub degraded: u64,
    /// Decisions in the order of [`Outcome::ALL`].
    pub outcomes: [u64; Outcome::ALL.len()],
}

merge_fields!(Counts { requests, errors, nan, cache_hits, degraded, outcomes });

impl Counts {
    pub(crate) fn times(mut self, weight: u32) -> Self {
        let Self { requests, errors, nan, cache_hits, degraded, outcomes } = &mut self;
        for count in [requests, errors, nan, cache_hits, degraded].into_iter().chain(outcomes) {
            *count = count.saturating_mul(weight.into());
        }
        self
    }
}

/// The meaning of a score, which decides what follows from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Scale {
    /// There was no score.
    #[default]
    Absent,
    /// The probability of the positive label.
    Probability,
    /// The probability that the best of several classes is right.
    Confidence,
    /// A number that only orders the requests, such as an anomaly score.
    Rank,
    /// Scores of different meanings were merged.
    Mixed,
}

impl Merge for Scale {
    fn merge(&mut self, other: &Self) {
        if *other != Self::Absent && other != self {
            *self = if *self == Self::Absent { *other } else { Self::Mixed };
        }
    }
}

/// One request of the sample.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Sample {
    /// The requests that it represents.
    pub weight: u32,
    /// Its duration.
    pub latency_us: Option<u64>,
    /// Its score, 0 to 1.
    pub score: Option<(Scale, f64)>,
    /// Position of the model's best label.
    pub class: Option<usize>,
}

/// A prediction with the truth.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Target {
    /// Positive or negative.
    Binary {
        /// Whether the prediction was positive.
        predicted: bool,
        /// Whether the label is.
        actual: bool,
    },
    /// One of several classes.
    Class {
        /// Position of the best label.
        predicted: usize,
        /// Position of the true label; beyond the labels if the model does not have it.
        actual: usize,
        /// Brier's sum over all labels, 0 to 2.
        squared_error: f64,
    },
}

impl Target {
    /// Returns whether the prediction was right.
    #[must_use]
    pub const fn is_right(self) -> bool {
        match self {
            Self::Binary { predicted, actual } => predicted == actual,
            Self::Class { predicted, actual, .. } => predicted == actual,
        }
    }
}

/// One labelled request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Label {
    /// The requests that it represents. A negative weight takes an earlier label back.
    pub weight: i64,
    /// Its score, 0 to 1.
    pub score: Option<(Scale, f64)>,
    /// Prediction and truth.
    pub target: Target,
    /// The time since the decision, for its first label.
    pub delay_ms: Option<u64>,
    /// The cost of the decision under this label.
    pub cost: Option<f64>,
    /// The money at stake, if the flow's monitor names a field for it.
    pub amount: Option<Amount>,
}

/// Money in one currency.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Amount {
    /// The money.
    pub value: f64,
    /// A number for the currency. Codes of three letters or digits have different ones.
    currency: u16,
}

impl Amount {
    /// Creates an amount. An unknown currency has the empty code.
    #[must_use]
    pub fn new(value: f64, code: &str) -> Self {
        let digits = code.chars().filter_map(|letter| letter.to_digit(36));
        let currency =
            digits.fold(0_u16, |number, digit| number.wrapping_mul(36).wrapping_add(digit as u16));
        Self { value, currency }
    }
}

/// The size of a weighted sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Weights {
    pub sum: u64,
    pub squares: u64,
}

merge_fields!(Weights { sum, squares });

impl Weights {
    fn add(&mut self, weight: i64) {
        shift(&mut self.sum, weight, 1);
        shift(&mut self.squares, weight, weight.unsigned_abs());
    }

    /// Returns the size of an unweighted sample with the same variance (Kish 1965).
    pub(crate) fn effective(self) -> u64 {
        ((self.sum as f64).powi(2) / self.squares.max(1) as f64).round() as u64
    }
}

/// The sums of a model or a flow in a span of time.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Statistics {
    /// Counts of requests.
    pub counts: Counts,
    pub(crate) sampled: u64,
    pub(crate) latency: Durations,
    pub(crate) scale: Scale,
    pub(crate) scored: Weights,
    /// Requests, and the sum of their scores.
    pub(crate) scores: Bins<[u64; 2]>,
    pub(crate) predictions: Bins<u64>,
    pub(crate) labels: LabelSums,
}

merge_fields!(Statistics { counts, sampled, latency, scale, scored, scores, predictions, labels });

/// The sums of labelled requests.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct LabelSums {
    pub weights: Weights,
    pub right: u64,
    /// By truth, then by prediction.
    pub confusion: [[u64; 2]; 2],
    /// For each class: how often it was true, predicted, and both. See also [`AMOUNT_BINS`].
    pub classes: Bins<[u64; 3]>,
    /// Requests whose scored label was false, those where it was true, and the sum of all scores.
    pub scores: Bins<[u64; 3]>,
    pub squared_errors: u64,
    pub delay: Durations,
    pub cost: Money,
}

merge_fields!(LabelSums {
    weights,
    right,
    confusion,
    classes,
    scores,
    squared_errors,
    delay,
    cost
});

impl LabelSums {
    /// Returns the sums of classes, without the bins of money and of strata.
    pub fn classes(&self) -> impl Iterator<Item = &(u16, [u64; 3])> {
        self.classes.iter().filter(|(class, _)| *class < AMOUNT_BINS)
    }

    pub fn bin(&self, wanted: u16) -> [u64; 3] {
        let found = self.classes.iter().rfind(|(number, _)| *number == wanted);
        found.map_or([0; 3], |(_, sums)| *sums)
    }

    fn add_amount(&mut self, cell: u16, weight: i64, amount: Amount) {
        let currency = u64::from(amount.currency);
        let [_, currencies, squares] = self.classes.at(CURRENCY_BIN);
        shift(currencies, weight, currency);
        shift(squares, weight, currency * currency);
        shift(&mut self.classes.at(AMOUNT_BINS + 4)[2], weight, 1);

        // The sums have no sign, so refunds have their own.
        let sum = &mut self.classes.at(AMOUNT_BINS + cell)[1 + usize::from(amount.value < 0.0)];
        shift(sum, weight, (amount.value.abs() * AMOUNT_UNIT).round() as u64);
        shift(&mut self.classes.at(AMOUNT_BINS + 4)[1], weight, 1);
    }

    /// Returns whether the amounts have several currencies, so that no sum of money means anything.
    ///
    /// The currencies' numbers then have a variance. Unlike a set, its sums can take a label back.
    pub fn mixes_currencies(&self) -> bool {
        let count = u128::from(self.bin(AMOUNT_BINS + 4)[2]);
        let [_, sum, squares] = self.bin(CURRENCY_BIN).map(u128::from);
        count * squares != sum * sum
    }

    pub fn amounts(&self) -> Option<LabelAmounts> {
        let bin = |cell: u16| self.bin(AMOUNT_BINS + cell);
        let [false_alarms, missed, caught] = [1, 2, 3]
            .map(bin)
            .map(|[_, paid, refunded]| (paid as f64 - refunded as f64) / AMOUNT_UNIT);
        let labelled = bin(4)[1];
        (labelled > 0).then_some(LabelAmounts { labelled, caught, missed, false_alarms })
    }
}

impl Statistics {
    /// Adds a request of the sample. The caller counts it in [`Self::counts`].
    pub fn add_sample(&mut self, sample: &Sample) {
        let weight = u64::from(sample.weight);
        self.sampled.merge(&1);
        if let Some(latency_us) = sample.latency_us {
            self.latency.add(latency_us, weight);
        }
        if let Some((scale, score)) = sample.score {
            self.scale.merge(&scale);
            self.scored.add(sample.weight.into());
            self.scores.at(score_bin(score)).merge(&[weight, weight * fixed(score)]);
        }
        if let Some(class) = sample.class {
            self.predictions.at(class_bin(class)).merge(&weight);
        }
    }

    /// Adds a label, or takes it back.
    pub fn add_label(&mut self, label: &Label) {
        self.add_label_without_class(label);
        if let Target::Class { predicted, actual, .. } = label.target {
            let classes = &mut self.labels.classes;
            shift(&mut classes.at(class_bin(actual))[0], label.weight, 1);
            let [_, chosen, right] = classes.at(class_bin(predicted));
            shift(chosen, label.weight, 1);
            shift(right, label.weight, (predicted == actual).into());
        }
    }

    pub(crate) fn add_label_without_class(&mut self, label: &Label) {
        let (sums, weight) = (&mut self.labels, label.weight);
        sums.weights.add(weight);
        sums.cost.add(weight, label.cost);
        shift(&mut sums.right, weight, label.target.is_right().into());
        if let Some(delay_ms) = label.delay_ms {
            sums.delay.add(delay_ms, weight.unsigned_abs());
        }
        if let Target::Binary { predicted, actual } = label.target {
            shift(&mut sums.confusion[usize::from(actual)][usize::from(predicted)], weight, 1);
            if let Some(amount) = label.amount {
                sums.add_amount(2 * u16::from(actual) + u16::from(predicted), weight, amount);
            }
        }
        let Some((scale, score)) = label.score else { return };
        let (is_true, squared_error) = match label.target {
            Target::Binary { actual, .. } => (actual, (score - f64::from(actual)).powi(2)),
            Target::Class { squared_error, .. } => (label.target.is_right(), squared_error),
        };
        self.scale.merge(&scale);
        let bin = sums.scores.at(score_bin(score));
        shift(&mut bin[usize::from(is_true)], weight, 1);
        shift(&mut bin[2], weight, fixed(score));
        shift(&mut sums.squared_errors, weight, fixed(squared_error));
    }

    /// Returns the memory of the bins in bytes.
    pub(crate) fn bins_bytes(&self) -> usize {
        let LabelSums { classes, scores, delay, .. } = &self.labels;
        let of_labels = classes.bytes() + scores.bytes() + delay.bins.bytes();
        of_labels + self.latency.bins.bytes() + self.scores.bytes() + self.predictions.bytes()
    }
}

fn fixed(value: f64) -> u64 {
    (value.clamp(0.0, 2.0) * SCORE_UNIT).round() as u64
}

fn class_bin(class: usize) -> u16 {
    u16::try_from(class).unwrap_or(CLASSES_MAX).min(CLASSES_MAX)
}

/// Returns the bin of a score: a twelfth of a logit, because risk scores crowd near 0. Bins are also
/// cut at each tenth, so the calibration curve and the threshold of 0.5 are exact.
fn score_bin(score: f64) -> u16 {
    let score = score.clamp(0.0, 1.0);
    let tenth = (fixed(score).saturating_sub(1) / 100_000) as u16;
    let logit = (score / (1.0 - score)).ln().clamp(-14.0, 14.0);
    tenth * TENTH_STRIDE + ((logit + 14.0) * 12.0) as u16
}

/// Returns the tenth of the scores in a bin, 0 to 9.
pub(crate) fn tenth_of(bin: u16) -> usize {
    usize::from(bin / TENTH_STRIDE).min(9)
}
