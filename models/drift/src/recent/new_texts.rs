//! The test for new kinds of text: they have more unknown words, and a classifier is less sure of them.
//!
//! Each sign alone can be weak. A new trade may use familiar words, and a reference often has the
//! scores of only a hundred rows. So the test also accepts the sum of both. Labels of a class that
//! the model lacks are a third sign, which needs no reference.

use crate::error::total;
use crate::report::percent;
use crate::{Accumulator, Distribution, Finding, Problem, Reference};

/// A score below this quantile of the reference's scores is unsure.
const UNSURE_QUANTILE: f64 = 0.2;
/// A score from here on is never unsure, because the quantile of an easy task is nearly 1.
const UNSURE_SCORE_MAX: f64 = 0.9;
/// The least rise of the mean share of unknown words.
const WORDS_RISE_MIN: f64 = 0.04;
/// The least rise of the share of unsure scores.
const UNSURE_RISE_MIN: f64 = 0.08;
/// The standard errors that prove a rise of unknown words. The test repeats all year, hence so many.
const WORDS_ERRORS_MIN: f64 = 5.5;
/// The same for unsure scores. Most of their error is the reference's, which is drawn only once.
const UNSURE_ERRORS_MIN: f64 = 4.5;
/// The same for the sum of both.
const SUM_ERRORS_MIN: f64 = 7.5;

/// The change of a mean between the reference and the live rows.
#[derive(Debug, Clone, Copy)]
pub struct Shift {
    before: f64,
    now: f64,
    /// The rise in standard errors.
    errors: f64,
}

impl Shift {
    /// Compares counts over the same bins. `value` gives the value of a bin.
    fn new(reference: &[u64], current: &[u64], value: impl Fn(f64) -> f64) -> Option<Self> {
        let (n, m) = (total(reference) as f64, total(current) as f64);
        let sum = |counts: &[u64], power: i32| -> f64 {
            let bins = counts.iter().enumerate();
            bins.map(|(bin, count)| value(bin as f64).powi(power) * *count as f64).sum()
        };
        let pooled = |power| (sum(reference, power) + sum(current, power)) / (n + m);

        let variance = (pooled(2) - pooled(1).powi(2)).max(1e-9);
        let before = sum(reference, 1) / n;
        let now = sum(current, 1) / m;
        let errors = (now - before) / (variance * (1.0 / n + 1.0 / m)).sqrt();
        errors.is_finite().then_some(Self { before, now, errors })
    }

    /// Compares the shares of unsure scores, if the model's score is its confidence.
    pub fn of_unsure_scores(reference: &Reference, rows: &Accumulator) -> Option<Self> {
        if !reference.reader.is_score_confidence() {
            return None;
        }
        // The score is the first series after the inputs.
        let position = reference.inputs.len();
        let before = reference.series.get(position)?.profile.distribution.as_ref()?;
        let now = Distribution::of_sketch(&rows.series.get(position)?.sketch)?;

        let edge = [before.quantile(UNSURE_QUANTILE).min(UNSURE_SCORE_MAX)];
        Self::new(&before.histogram(&edge), &now.histogram(&edge), |bin| 1.0 - bin)
    }

    /// Compares the mean shares of unknown words in the series at a position.
    pub fn of_unknown_words(
        reference: &Reference,
        rows: &Accumulator,
        position: usize,
    ) -> Option<Self> {
        let before = &reference.series.get(position)?.profile.words.as_ref()?.counts;
        let now = &rows.series.get(position)?.words;
        Self::new(&before.unknown, &now.unknown, |tenth| (tenth + 0.5) / 10.0)
    }
}

/// The recent labels that name a class which the model lacks.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct NewClasses {
    /// Their share of all labels.
    pub label_share: f64,
    /// Their share of all rows, with or without a label.
    pub row_share: f64,
    /// The evidence as a multiple of its bound. From 1 on, it is a proof.
    pub strength: f64,
}

/// The signs for one text column.
pub struct Signs {
    pub words: Option<Shift>,
    pub unsure: Option<Shift>,
    pub classes: Option<NewClasses>,
}

impl Signs {
    /// Returns the finding, if the signs reach their bounds times `strictness`.
    pub fn finding(&self, column: &str, strictness: f64) -> Option<Finding> {
        let rise = |sign: Option<Shift>| sign.map_or(0.0, |shift| shift.now - shift.before);
        let errors = |sign: Option<Shift>| sign.map_or(0.0, |shift| shift.errors) / strictness;

        let has_new_words = rise(self.words) >= WORDS_RISE_MIN * strictness;
        let is_unsure = rise(self.unsure) >= UNSURE_RISE_MIN * strictness;
        let is_sum_proof = errors(self.words) + errors(self.unsure) >= SUM_ERRORS_MIN;
        let is_proven = (has_new_words && (is_sum_proof || errors(self.words) >= WORDS_ERRORS_MIN))
            || (is_unsure && (is_sum_proof || errors(self.unsure) >= UNSURE_ERRORS_MIN));

        let classes = self.classes.filter(|classes| classes.strength >= strictness);
        let labelled_share = classes.map_or(0.0, |classes| classes.row_share);

        (is_proven || classes.is_some()).then(|| Finding {
            column: column.to_owned(),
            problem: Problem::NewTexts,
            share: rise(self.words).max(rise(self.unsure)).max(labelled_share),
            serious: true,
            message: self.describe(classes),
            examples: Vec::new(),
        })
    }

    fn describe(&self, classes: Option<NewClasses>) -> String {
        let mut parts = Vec::new();
        if let Some(NewClasses { label_share, .. }) = classes {
            parts.push(format!(
                "{} of labels name a class that the model lacks",
                percent(label_share)
            ));
        }
        for (sign, name) in [(self.words, "unknown words"), (self.unsure, "unsure answers")] {
            if let Some(Shift { before, now, .. }) = sign {
                parts.push(format!("{name} {} (reference {})", percent(now), percent(before)));
            }
        }
        format!("new kinds of text: {}", parts.join(", "))
    }
}
