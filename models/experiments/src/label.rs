//! The label of a decision, from the outcomes that were reported for it.
//!
//! This is the only place that interprets a label object. It needs no experiment and no row, so
//! every user of labels gets the same label at the same time.

use serde::Serialize;
use verdict_config::definition::{
    LabelDefinition, LabelRule, LabelValue, RESOLUTION_OUTCOME, Silence,
};
use verdict_labels::fate::{Reports, SilenceMeans};

use crate::event::{OutcomeValue, TextHash, TimedObservation};
use crate::reopenings::is_reopening;

/// The value of a stopping outcome for an attempt that succeeded. It takes failed attempts back.
pub const PASSED: &str = "passed";

/// The entries of a label's `stops` at which a payment has failed or passed, each as a bit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attempts {
    failed: u64,
    passed: u64,
}

/// A compiled label object.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Label {
    rules: Vec<Rule>,
    /// The rules of resolved cases, which rank last. Hashes of a label leave them out.
    #[serde(skip)]
    resolutions: [Rule; 2],
    mature_after_ms: i64,
    silence: Silence,
    /// The rules whose outcomes prove that a payment went through.
    #[serde(skip)]
    proofs: Vec<Rule>,
    /// The outcomes that say that a payment failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stops: Vec<Stop>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
struct Stop {
    name: TextHash,
    values: Vec<OutcomeValue>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
struct Rule {
    name: TextHash,
    values: Vec<OutcomeValue>,
    means: LabelValue,
    #[serde(skip)]
    may_name_classes: bool,
}

/// The class that a reported outcome or a reviewer names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NamedClass {
    /// The hash of its name.
    pub hash: TextHash,
    /// Whether the value can only be a class. Otherwise it is one only for a model that has it.
    pub is_certain: bool,
}

impl Rule {
    fn matches(&self, name: TextHash, value: OutcomeValue) -> bool {
        self.name == name && is_among(value, &self.values)
    }
}

/// An empty list stands for every value except false and 0.
fn is_among(value: OutcomeValue, values: &[OutcomeValue]) -> bool {
    if values.is_empty() { value != OutcomeValue::Number(0.0) } else { values.contains(&value) }
}

/// The label of one decision at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LabelState {
    /// The decision is too young, even if it has an outcome. Positives arrive earlier than silence
    /// does, so counting them at once would overstate their share.
    Immature,
    /// The decision is mature, no outcome matches, and silence means nothing.
    Unknown,
    /// The decision counts with this label. A later outcome of a higher rank still changes it.
    Known(LabelValue),
}

impl Label {
    /// Compiles a label object.
    #[must_use]
    pub fn new(definition: &LabelDefinition) -> Self {
        let compile = |rule: &LabelRule| Rule {
            name: TextHash::new(&rule.outcome),
            values: rule.values.iter().filter_map(OutcomeValue::from_json).collect(),
            means: rule.means,
            may_name_classes: rule.may_name_classes(),
        };
        let proofs = definition.outcomes.iter().filter(|rule| rule.proves_passage());
        let stops = definition.stops.iter().map(|stop| Stop {
            name: TextHash::new(&stop.outcome),
            values: stop.values.iter().filter_map(OutcomeValue::from_json).collect(),
        });

        Self {
            rules: definition.outcomes.iter().map(compile).collect(),
            mature_after_ms: definition.mature_after.0,
            silence: definition.silence,
            proofs: proofs.map(compile).collect(),
            stops: stops.collect(),
            ..Self::of_resolutions()
        }
    }

    /// Returns the stand-in for a flow without a label. It reads only the resolutions of cases.
    #[must_use]
    pub fn of_resolutions() -> Self {
        let resolution = |(value, means)| Rule {
            name: TextHash::new(RESOLUTION_OUTCOME),
            values: vec![OutcomeValue::Number(value)],
            means,
            may_name_classes: false,
        };
        Self {
            rules: Vec::new(),
            resolutions: [(1.0, LabelValue::Positive), (0.0, LabelValue::Negative)].map(resolution),
            mature_after_ms: 0,
            silence: Silence::Unknown,
            proofs: Vec::new(),
            stops: Vec::new(),
        }
    }

    /// Reads outcomes like [`Self::timed_reports`], if `own` are in the order of time.
    #[must_use]
    pub fn reports(
        &self,
        own: impl IntoIterator<Item = (TextHash, OutcomeValue)>,
        of_unit: impl IntoIterator<Item = (TextHash, OutcomeValue)>,
    ) -> Reports {
        self.timed_reports((0_i64..).zip(own), of_unit)
    }

    /// Reads the outcomes of a decision for its fate, in any order. `own` have their times.
    ///
    /// `own` name the decision. `of_unit` name its unit and are not older than the decision. They
    /// can label it, but do not say whether this payment went through.
    #[must_use]
    pub fn timed_reports(
        &self,
        own: impl IntoIterator<Item = TimedObservation>,
        of_unit: impl IntoIterator<Item = (TextHash, OutcomeValue)>,
    ) -> Reports {
        let mut reports = Reports::default();
        let mut best = of_unit.into_iter().filter_map(|(name, value)| self.rank(name, value)).min();

        let mut attempts = Attempts::default();
        let mut first_resolution: Option<(i64, usize)> = None;

        for (at_ms, (name, value)) in own {
            best = best.into_iter().chain(self.rank(name, value)).min();
            reports.is_charged_back |= self.proofs.iter().any(|rule| rule.matches(name, value));

            let position = self.resolutions.iter().position(|rule| rule.matches(name, value));
            let resolution = position.map(|position| (at_ms, position));
            first_resolution = first_resolution.into_iter().chain(resolution).min();

            let Attempts { failed, passed } = self.attempts(name, value);
            attempts.failed |= failed;
            attempts.passed |= passed;
        }

        // A later case can change the label, but the payment has not waited for it.
        reports.resolution = first_resolution.map(|(_, position)| self.resolutions[position].means);
        reports.has_failed = attempts.failed & !attempts.passed != 0;
        reports.label = best.and_then(|rank| self.value_of(Some(rank)));
        reports
    }

    /// Returns what one outcome says about the label's `stops`.
    #[must_use]
    pub fn attempts(&self, name: TextHash, value: OutcomeValue) -> Attempts {
        let mut attempts = Attempts::default();

        for (bit, stop) in (0..u64::BITS).zip(&self.stops).filter(|(_, stop)| stop.name == name) {
            if value == OutcomeValue::Text(TextHash::new(PASSED)) {
                attempts.passed |= 1 << bit;
            } else if is_among(value, &stop.values) {
                attempts.failed |= 1 << bit;
            }
        }

        attempts
    }

    /// Returns what a missing label means. `is_complete` is false if an outcome of the decision or
    /// of its unit may be erased or unreadable.
    #[must_use]
    pub const fn silence_means(&self, is_mature: bool, is_complete: bool) -> SilenceMeans {
        match self.silence {
            Silence::Negative if is_complete && is_mature => SilenceMeans::Good,
            Silence::Negative if is_complete => SilenceMeans::TooEarly,
            Silence::Negative | Silence::Unknown => SilenceMeans::Nothing,
        }
    }

    /// Returns whether an outcome by itself makes the label positive.
    #[must_use]
    pub fn is_positive(&self, name: TextHash, value: OutcomeValue) -> bool {
        self.value_of(self.rank(name, value)) == Some(LabelValue::Positive)
    }

    /// Returns whether the label has an outcome whose values may be any classes.
    #[must_use]
    pub fn may_name_classes(&self) -> bool {
        self.rules.iter().any(|rule| rule.may_name_classes)
    }

    /// Returns the class that a reported outcome names. The number 54 names the class `54`, because
    /// files do not tell codes from numbers.
    #[must_use]
    pub fn class_in(&self, name: TextHash, value: OutcomeValue) -> Option<NamedClass> {
        let rule = self.rules.iter().find(|rule| rule.matches(name, value))?;
        match value {
            OutcomeValue::Text(hash) => {
                Some(NamedClass { hash, is_certain: rule.may_name_classes })
            }
            OutcomeValue::Number(number) if rule.may_name_classes && number.fract() == 0.0 => {
                // The number 1 is also `true`, and the label of a risk may report amounts.
                let is_certain = number > 1.0 && self.silence == Silence::Unknown;
                Some(NamedClass { hash: TextHash::new(&number.to_string()), is_certain })
            }
            OutcomeValue::Number(_) => None,
        }
    }

    fn all_rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().chain(&self.resolutions)
    }

    /// Returns the label at `now_ms` of a decision that was made at `decided_ms`.
    ///
    /// `outcomes` are names and values in any order: those that name the decision, and those that
    /// name its unit and are not older than the decision. Times are milliseconds since the epoch.
    #[must_use]
    pub fn state(
        &self,
        decided_ms: i64,
        outcomes: impl IntoIterator<Item = (TextHash, OutcomeValue)>,
        now_ms: i64,
    ) -> LabelState {
        if now_ms < decided_ms.saturating_add(self.mature_after_ms) {
            return LabelState::Immature;
        }
        let rank = outcomes.into_iter().filter_map(|(name, value)| self.rank(name, value)).min();
        self.value_of(rank).map_or(LabelState::Unknown, LabelState::Known)
    }

    /// Returns the time after a decision from which its label counts.
    #[must_use]
    pub const fn mature_after_ms(&self) -> i64 {
        self.mature_after_ms
    }

    /// Returns whether a rule reads outcomes of this name.
    #[must_use]
    pub fn reads(&self, name: TextHash) -> bool {
        self.all_rules().any(|rule| rule.name == name)
            || self.stops.iter().any(|stop| stop.name == name)
            || is_reopening(name)
    }

    /// Returns the position of the first rule that an outcome matches.
    #[must_use]
    pub fn rank(&self, name: TextHash, value: OutcomeValue) -> Option<usize> {
        self.all_rules().position(|rule| rule.matches(name, value))
    }

    /// Returns the label of a mature decision whose outcomes have this lowest [`Self::rank`].
    #[must_use]
    pub fn value_of(&self, rank: Option<usize>) -> Option<LabelValue> {
        let silence = (self.silence == Silence::Negative).then_some(LabelValue::Negative);
        rank.and_then(|rank| self.all_rules().nth(rank)).map(|rule| rule.means).or(silence)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_resolution_settles_the_passage_and_a_positive_one_the_label() {
        let resolution = |value| (TextHash::new(RESOLUTION_OUTCOME), OutcomeValue::Number(value));

        for (accepted_ms, first) in [(1, LabelValue::Negative), (3, LabelValue::Positive)] {
            let own = [(2, resolution(1.0)), (accepted_ms, resolution(0.0))];
            let reports = Label::of_resolutions().timed_reports(own, []);

            assert_eq!(reports.resolution, Some(first));
            assert_eq!(reports.label, Some(LabelValue::Positive));
        }
    }

    #[test]
    fn only_a_payments_own_outcomes_say_whether_it_went_through() {
        let definition = json!({
            "label": "fraud", "mature_after": "90d",
            "outcomes": [
                {"outcome": "chargeback", "means": "positive"},
                {"outcome": "recall", "means": "positive", "went_through": true},
                {"outcome": "analyst", "means": "positive"},
            ],
            "stops": [{"outcome": "three_ds", "values": [0]}, {"outcome": "refusal"}],
        });
        let label = Label::new(&serde_json::from_value(definition).unwrap());
        let outcome = |name: &str, value| [(TextHash::new(name), OutcomeValue::Number(value))];

        let silent = Reports::default();
        let fraud = Reports { label: Some(LabelValue::Positive), ..silent };
        for (name, value, expected) in [
            ("chargeback", 9.0, Reports { is_charged_back: true, ..fraud }),
            ("chargeback", 0.0, silent),
            ("recall", 1.0, Reports { is_charged_back: true, ..fraud }),
            ("analyst", 1.0, fraud),
            ("three_ds", 0.0, Reports { has_failed: true, ..silent }),
            ("three_ds", 1.0, silent),
            (RESOLUTION_OUTCOME, 1.0, Reports { resolution: fraud.label, ..fraud }),
        ] {
            assert_eq!(label.reports(outcome(name, value), []), expected, "{name}");
            let of_unit = Reports { label: expected.label, ..silent };
            assert_eq!(label.reports([], outcome(name, value)), of_unit, "{name}");
        }

        let passed = [(TextHash::new("three_ds"), OutcomeValue::Text(TextHash::new(PASSED)))];
        assert!(!label.reports([outcome("three_ds", 0.0), passed].concat(), []).has_failed);
        assert!(label.reports([outcome("refusal", 1.0), passed].concat(), []).has_failed);
    }
}
