//! The answers of a classifier in an experiment, and an arm's accuracy from them.
//!
//! Arms send different answers to review, so a plain mean of their labels compares unlike samples.
//! Each unit counts as one kind of `Answer`, and the analysis weighs the kinds.

use verdict_config::definition::{CODE_OUTCOME, SAMPLE_OUTCOME};
use verdict_labels::accuracy::{AccuracyRange, Strata};
use verdict_labels::origin::{LabelOrigin, Stratum};

use crate::event::TextHash;
use crate::summary::Histogram;

/// The outcomes by which reviewers give classes. Only a metric of classes reads them.
pub const REVIEW_OUTCOMES: [&str; 2] = [CODE_OUTCOME, SAMPLE_OUTCOME];
/// The name under which the fields of a decision's event have its class.
pub(crate) const CLASS_FIELD: TextHash = TextHash(0);
/// The value of that field if neither a rule nor a model gave a class.
pub(crate) const NO_CLASS: f64 = 0.0;
/// The weight of a unit in a slice that its arm has alone. Weights are whole numbers.
const UNIT_WEIGHT: f64 = 1_000.0;

/// Returns the field that an event has for the class of a classifying flow.
#[must_use]
pub fn class_field(class: Option<&str>) -> (TextHash, f64) {
    (CLASS_FIELD, class.map_or(NO_CLASS, |class| class_number(TextHash::new(class))))
}

/// Returns 31 bits of a class's hash as a positive number, which a row stores in five bytes.
pub(crate) fn class_number(class: TextHash) -> f64 {
    ((class.0 >> 33) + 1) as f64
}

/// Returns whether this is the name of one of the [`REVIEW_OUTCOMES`].
pub(crate) fn is_review_outcome(name: TextHash) -> bool {
    REVIEW_OUTCOMES.map(TextHash::new).contains(&name)
}

/// The class that a unit got, as far as an accuracy depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Answer {
    pub stratum: Stratum,
    /// Why it has a label; `None` without one.
    pub origin: Option<LabelOrigin>,
    /// Whether the label confirms the class; `None` if no label names one.
    pub is_right: Option<bool>,
}

impl Answer {
    /// Iterates over all kinds. Summaries store their positions, so the order never changes.
    fn kinds() -> impl Iterator<Item = Self> {
        use LabelOrigin::{Correction, Random, Review, Silence};
        let origins = [None, Some(Random), Some(Review), Some(Correction), Some(Silence)];

        origins.into_iter().flat_map(|origin| {
            [None, Some(false), Some(true)].into_iter().flat_map(move |is_right| {
                Stratum::ALL.map(|stratum| Self { stratum, origin, is_right })
            })
        })
    }

    /// Returns the value under which a histogram counts this kind. Small numbers are exact there.
    pub(crate) fn number(self) -> f64 {
        Self::kinds().position(|kind| kind == self).unwrap_or(0) as f64
    }
}

/// The answers of one arm.
#[derive(Default)]
pub(crate) struct Answers(Vec<AnswerCount>);

struct AnswerCount {
    answer: Answer,
    units: u64,
    weight: u64,
}

impl Answers {
    /// Adds the units of a slice in which the arm has this share.
    pub(crate) fn add_slice(&mut self, kinds: &Histogram, share: f64) {
        let unit_weight = (UNIT_WEIGHT / share).round() as u64;

        for (number, _, units) in kinds.buckets() {
            let Some(answer) = Answer::kinds().nth(number as usize) else { continue };
            self.0.push(AnswerCount { answer, units, weight: units.saturating_mul(unit_weight) });
        }
    }

    /// Returns the accuracy, and the size of a simple random sample that is as good (Kish 1965).
    /// Returns `None` if no random sample measures it.
    pub(crate) fn accuracy(&self) -> Option<(AccuracyRange, f64)> {
        let strata = self.strata().settled();
        let range = strata.accuracy()?;

        let decisions: f64 = strata.0.iter().map(|counts| counts.decisions as f64).sum();
        let labelled = strata.0.iter().filter(|counts| counts.sample.rows > 0);
        let squares = labelled.map(|counts| {
            (counts.decisions as f64 / decisions).powi(2) / counts.sample.rows as f64
        });
        Some((range, squares.sum::<f64>().recip().min(range.labels as f64)))
    }

    fn strata(&self) -> Strata {
        // If every unit has its true class, strata add nothing, and a small one would go unmeasured.
        let is_complete = self.0.iter().all(|AnswerCount { answer, .. }| {
            answer.is_right.is_some() && answer.origin != Some(LabelOrigin::Silence)
        });

        let mut strata = Strata::default();
        for &AnswerCount { answer, units, weight } in &self.0 {
            let stratum = if is_complete { Stratum::Confident } else { answer.stratum };
            strata.add_decisions(stratum, weight);
            if let Some(origin) = answer.origin {
                strata.add_labels(stratum, origin, answer.is_right, units, weight);
            }
        }
        strata
    }
}
