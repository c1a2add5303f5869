//! The accuracy of a classifier, from labels that are no simple random sample.
//!
//! The estimate is stratified: reviews measure the unsure answers, audits measure the confident ones,
//! and each stratum weighs as much as its share of the decisions. So no label stores a weight.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_stats::testing::{Proportion, wilson_interval};

use crate::origin::{LabelOrigin, Stratum};

/// The share of wrong labels that a range allows for. They make a model look worse than it is.
pub const LABEL_ERROR_SHARE: f64 = 0.05;
/// The share of the decisions from which chosen labels count as a random sample.
const COVERAGE_MIN: f64 = 0.9;
/// The fewest chosen labels that can cover a period. A few corrections in a quiet hour must not.
pub const COVERING_LABELS_MIN: u64 = 30;
/// The labels from which a random sample outranks silence, which hides the errors that nobody saw.
const OUTRANKING_LABELS_MIN: u64 = 30;
/// The fewest labels that measure a stratum.
const LABELS_MIN: u64 = 5;
/// The largest share of the decisions that may be in a stratum without a measure.
const UNMEASURED_SHARE_MAX: f64 = 0.2;
/// The chance that an interval misses, and the standard errors on each side that give it.
const ALPHA: f64 = 0.05;
const ERRORS_PER_SIDE: f64 = 1.96;

/// An accuracy with its range. Each share is between 0 and 1.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AccuracyRange {
    /// The estimated share of all decisions whose class agrees with its label.
    pub value: f64,
    /// The lower end of the 95 % range.
    pub low: f64,
    /// The upper end. It allows for 5 % of wrong labels.
    pub high: f64,
    /// The standard error of `value`, without that allowance.
    pub standard_error: f64,
    /// The labels that the estimate uses.
    pub labels: u64,
}

/// Labels, each weighted by the decisions that it stands for in a reader's own sampling.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LabelCounts {
    /// The number of labels.
    pub rows: u64,
    /// The sum of their weights.
    pub weight: u64,
    /// The weight of those that name another class than the decision.
    pub wrong: u64,
    /// The weight of those that name no class. The decision's class then stands.
    pub unnamed: u64,
}

impl LabelCounts {
    /// Adds a label. A negative weight takes it back.
    pub fn add(&mut self, is_right: Option<bool>, weight: i64) {
        let shift = |sum: &mut u64, by: i64| *sum = sum.saturating_add_signed(by);
        shift(&mut self.rows, weight.signum());
        shift(&mut self.weight, weight);
        match is_right {
            Some(true) => {}
            Some(false) => shift(&mut self.wrong, weight),
            None => shift(&mut self.unnamed, weight),
        }
    }

    const fn plus(self, other: Self) -> Self {
        Self {
            rows: self.rows.saturating_add(other.rows),
            weight: self.weight.saturating_add(other.weight),
            wrong: self.wrong.saturating_add(other.wrong),
            unnamed: self.unnamed.saturating_add(other.unnamed),
        }
    }

    /// Returns the share of right answers with its Wilson interval. The lower end counts the labels
    /// without a class as errors.
    fn measure(self) -> Option<Share> {
        if self.rows < LABELS_MIN || self.unnamed >= self.weight {
            return None;
        }
        let share_without = |errors: u64| (1.0 - errors as f64 / self.weight as f64).max(0.0);
        let interval = |share: f64| {
            let successes = (share * self.rows as f64).round() as u64;
            wilson_interval(Proportion { successes, units: self.rows }, ALPHA).ok()
        };

        let value = share_without(self.wrong);
        let [low, _] = interval(share_without(self.wrong.saturating_add(self.unnamed)))?;
        let [_, high] = interval(value)?;
        Some(Share { value, low, high })
    }
}

/// The share of right answers in one stratum.
struct Share {
    value: f64,
    low: f64,
    high: f64,
}

/// The decisions and labels of one stratum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StratumCounts {
    /// All decisions, with and without a label.
    pub decisions: u64,
    /// Those that are too young for a reported label.
    pub immature: u64,
    /// The labels of random samples and of reviews.
    pub sample: LabelCounts,
    /// The labels that somebody chose to send.
    pub chosen: LabelCounts,
    /// The decisions that matured by silence.
    pub silent: LabelCounts,
}

impl StratumCounts {
    /// Returns the labels that count as a random sample of the stratum.
    fn usable(&self) -> LabelCounts {
        let mature = self.decisions.saturating_sub(self.immature);
        let covers = |labels: LabelCounts| {
            let others = mature.saturating_sub(self.sample.weight);
            labels.rows >= COVERING_LABELS_MIN
                && labels.weight as f64 >= COVERAGE_MIN * others as f64
        };
        if covers(self.chosen) {
            return self.sample.plus(self.chosen);
        }

        // Without any correction, nothing shows that somebody looks at the classes.
        let with_silence = self.chosen.plus(self.silent);
        let counts_silence = self.chosen.rows > 0 && self.sample.rows < OUTRANKING_LABELS_MIN;
        if counts_silence && covers(with_silence) {
            return self.sample.plus(with_silence);
        }
        self.sample
    }
}

/// The decisions and labels of a classifier in one period, by stratum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Strata(pub [StratumCounts; 2]);

impl Strata {
    /// Counts decisions, whether they have a label or not.
    pub const fn add_decisions(&mut self, stratum: Stratum, count: u64) {
        let decisions = &mut self.0[stratum as usize].decisions;
        *decisions = decisions.saturating_add(count);
    }

    /// Adds the label of a decision. `is_right` is `None` if the label names no class. The usual
    /// weight is 1, and a negative one takes the label back.
    pub fn add_label(
        &mut self,
        stratum: Stratum,
        origin: LabelOrigin,
        is_right: Option<bool>,
        weight: i64,
    ) {
        let counts = &mut self.0[stratum as usize];
        match origin {
            LabelOrigin::Random | LabelOrigin::Review => counts.sample.add(is_right, weight),
            LabelOrigin::Correction => counts.chosen.add(is_right, weight),
            LabelOrigin::Silence => counts.silent.add(Some(true), weight),
        }
    }

    /// Adds `rows` equal labels, which have this weight together.
    pub fn add_labels(
        &mut self,
        stratum: Stratum,
        origin: LabelOrigin,
        is_right: Option<bool>,
        rows: u64,
        weight: u64,
    ) {
        let mut added = Self::default();
        added.add_label(stratum, origin, is_right, i64::try_from(weight).unwrap_or(i64::MAX));

        let counts = &mut added.0[stratum as usize];
        for labels in [&mut counts.sample, &mut counts.chosen, &mut counts.silent] {
            labels.rows *= rows;
        }
        self.merge(&added);
    }

    /// Adds the counts of another node or period.
    pub fn merge(&mut self, other: &Self) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            own.decisions = own.decisions.saturating_add(other.decisions);
            own.immature = own.immature.saturating_add(other.immature);
            own.sample = own.sample.plus(other.sample);
            own.chosen = own.chosen.plus(other.chosen);
            own.silent = own.silent.plus(other.silent);
        }
    }

    /// Returns these counts with only the labels that count. Merge periods in this form, so that a
    /// period that labels cover keeps its labels beside one that they do not cover.
    #[must_use]
    pub fn settled(&self) -> Self {
        Self(self.0.map(|counts| StratumCounts {
            decisions: counts.decisions,
            sample: counts.usable(),
            ..StratumCounts::default()
        }))
    }

    /// Returns how many decisions one label of this origin stands for, or 0 if it does not count.
    #[must_use]
    pub fn weight(&self, stratum: Stratum, origin: LabelOrigin) -> f64 {
        let counts = &self.0[stratum as usize];
        let usable = counts.usable();
        if usable.weight == 0 || (!origin.is_representative() && usable == counts.sample) {
            return 0.0;
        }
        (counts.decisions as f64 / usable.weight as f64).max(1.0)
    }

    /// Returns the accuracy on all decisions, or `None` if no random sample measures it.
    ///
    /// The range joins the Wilson intervals of the strata (MOVER: Zou and Donner 2008). A small
    /// stratum without labels widens it by its whole share.
    #[must_use]
    pub fn accuracy(&self) -> Option<AccuracyRange> {
        let strata = self.settled().0;
        let size = |counts: &StratumCounts| counts.decisions.max(counts.sample.weight) as f64;
        let decisions: f64 = strata.iter().map(size).sum();

        let mut value = 0.0;
        let mut below = 0.0_f64;
        let mut above = 0.0_f64;
        let mut unmeasured = 0.0;
        let mut labels = 0_u64;
        for counts in &strata {
            let part = size(counts) / decisions.max(1.0);
            let Some(share) = counts.sample.measure() else {
                unmeasured += part;
                continue;
            };
            value += part * share.value;
            below = below.hypot(part * (share.value - share.low));
            above = above.hypot(part * (share.high - share.value));
            labels = labels.saturating_add(counts.sample.rows);
        }
        if labels == 0 || unmeasured > UNMEASURED_SHARE_MAX {
            return None;
        }

        let low = (value - below).max(0.0);
        let high = (value + above + unmeasured).min(1.0);
        Some(AccuracyRange {
            value: (value + unmeasured / 2.0).min(1.0),
            low,
            high: (high / (1.0 - LABEL_ERROR_SHARE)).min(1.0),
            standard_error: (high - low) / (2.0 * ERRORS_PER_SIDE),
            labels,
        })
    }
}

#[cfg(test)]
mod tests;
