//! One decision as the guardrails see it, and the value of each measure for it.

use serde::{Deserialize, Serialize};
use verdict_config::definition::Measure;
use verdict_labels::origin::{LabelOrigin, Stratum};

use super::classes::Comparison;

/// Outcomes count with at most this size, so that one report cannot fill a sum.
const OUTCOME_MAX: f64 = 1e9;

/// A side of the comparison. Pairs of values are in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Arm {
    /// The challenger, also in shadow and after its promotion.
    #[default]
    Canary,
    /// The champion from before the rollout.
    Control,
}

/// The outcome of a decision, as far as the measures distinguish it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// The request passes.
    #[default]
    Approve,
    /// Any outcome between an approval and a decline.
    Review,
    /// The request is refused.
    Decline,
}

/// One decision of one arm. A decision with a shadow run gives two samples of the same group.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Sample {
    /// The epoch of the rollout.
    pub epoch: u32,
    /// The arm.
    pub arm: Arm,
    /// Eight bits of a hash of the unit: equal on all nodes, and independent of the arm.
    pub group: u8,
    /// Bit `i` is set if the decision is in the rollout's segment `i`.
    pub segments: u32,
    /// Whether a model or the rules failed.
    pub failed: bool,
    /// Whether a score was not a number. That is a failure, too.
    pub nan: bool,
    /// The time of the decision.
    pub latency_us: u64,
    /// Whether that time is left out, because the cache or a rule saved the model's work.
    pub is_untimed: bool,
    /// The outcome.
    pub action: Action,
    /// Whether an [`Action::Review`] is a challenge, which needs no reviewer.
    pub is_challenge: bool,
    /// In shadow, for both samples: whether the two outcomes differ.
    pub disagrees: Option<bool>,
    /// In shadow: the outcome of the other arm on the same request.
    pub other: Option<Action>,
    /// The model's probability of the positive label, from 0 to 1.
    pub score: Option<f64>,
    /// Whether `score` belongs to a classifier's best class, and `label` says that it was right.
    pub is_class: bool,
    /// Whether the decision is not mature yet. `label` then has only what was reported so far.
    pub is_young: bool,
    /// Whether the label is positive.
    pub label: Option<bool>,
    /// Whether the mature label is negative and names no class, as silence gives it.
    pub is_plain_negative: bool,
    /// Whether the decision has no label only because its payment was stopped.
    pub is_silent_stop: bool,
    /// For a class whose label needs a weight: the way in which the decision gets its label.
    pub stratum: Option<Stratum>,
    /// The reason for which that label exists.
    pub origin: Option<LabelOrigin>,
    /// The class that the arm gave, in a flow that classifies.
    pub class: Option<String>,
    /// For the control: what the challenger makes of that class.
    pub comparison: Option<Comparison>,
    /// The sums of the reported outcomes, by name.
    pub outcomes: Vec<(String, f64)>,
}

impl Sample {
    /// Returns whether the label is positive or names a class. Silence gives no such label.
    pub(super) fn has_positive(&self) -> bool {
        let label = self.label.filter(|_| !self.is_young);
        label.is_some_and(|label| if self.is_class { !self.is_plain_negative } else { label })
    }

    /// Returns the outcomes of challenger and champion, if both have decided the request.
    fn pair(&self) -> Option<[Action; 2]> {
        let other = self.other?;
        Some(if self.arm == Arm::Canary { [self.action, other] } else { [other, self.action] })
    }

    /// Returns the label, with a payment that only the promoted challenger has declined as positive.
    /// Otherwise the watch would see each fraud that the challenger loses, and none that it gains.
    fn presumed_label(&self) -> Option<bool> {
        let is_gain =
            matches!(self.pair(), Some([Action::Decline, Action::Approve | Action::Review]));
        self.label.or((self.is_silent_stop && is_gain).then_some(true))
    }

    /// Returns whether a decline of the champion counts for this arm in [`Measure::LostDeclines`].
    fn counts_decline(&self) -> Option<bool> {
        let [challenger, champion] = self.pair()?;
        let may_be_fraud = champion == Action::Decline && self.label != Some(false);
        let arm = if challenger == Action::Approve { Arm::Canary } else { Arm::Control };
        Some(may_be_fraud && arm == self.arm)
    }

    /// Returns the measure's value times its [`scale`], or `None` if the decision has no such value.
    #[must_use]
    pub fn value(&self, measure: &Measure) -> Option<i64> {
        let score = self.score.filter(|score| score.is_finite()).map(|score| score.clamp(0.0, 1.0));
        let is_approved = self.action == Action::Approve;
        let value: f64 = match measure {
            Measure::Latency => return None,
            Measure::ErrorRate => (self.failed || self.nan).into(),
            Measure::DeclineRate => (self.action == Action::Decline).into(),
            Measure::ReviewRate => (self.action == Action::Review).into(),
            Measure::Disagreement => (self.disagrees? && self.arm == Arm::Canary).into(),
            Measure::LostDeclines if self.is_class => return None,
            Measure::LostDeclines => self.counts_decline()?.into(),
            // Positives arrive first, so young labels would favour the higher scores.
            Measure::Brier | Measure::Misclassification | Measure::FalseAlarmRate
                if self.is_young =>
            {
                return None;
            }
            // Half the Brier score over all classes, with 0 for each class but the best. The best
            // class alone would favour a model that is always wrong and never confident.
            Measure::Brier if self.is_class => {
                let right = f64::from(self.label?);
                let error = score? - right;
                (error * error + 1.0 - right) / 2.0
            }
            Measure::Brier => {
                let error = score? - f64::from(self.presumed_label()?);
                error * error
            }
            Measure::Misclassification if self.is_class => (!self.label?).into(),
            Measure::EstimatedMisclassification if self.is_class => 1.0 - score?,
            Measure::MissedRate | Measure::FalseAlarmRate if self.is_class => return None,
            Measure::Misclassification => ((score? >= 0.5) != self.presumed_label()?).into(),
            Measure::EstimatedMisclassification => score?.min(1.0 - score?),
            // Leaving out a stopped payment would raise the rate of the arm that stops more.
            Measure::MissedRate if self.is_silent_stop || self.is_young => {
                (self.presumed_label() == Some(true) && is_approved).into()
            }
            Measure::MissedRate => (self.label? && is_approved).into(),
            Measure::FalseAlarmRate => (!self.label? && !is_approved).into(),
            Measure::Outcome(name) => {
                let reported = self.outcomes.iter().filter(|outcome| outcome.0 == *name);
                reported.map(|outcome| outcome.1).sum::<f64>().clamp(-OUTCOME_MAX, OUTCOME_MAX)
            }
        };
        Some((value * scale(measure)).round() as i64)
    }
}

/// Returns the integer that represents a value of 1 in the sums of a measure.
#[must_use]
pub const fn scale(measure: &Measure) -> f64 {
    match measure {
        Measure::Brier | Measure::EstimatedMisclassification => 1e6,
        Measure::Outcome(_) => 1e3,
        _ => 1.0,
    }
}

/// Returns whether only labelled decisions have a value of this measure.
#[must_use]
pub const fn needs_labels(measure: &Measure) -> bool {
    matches!(
        measure,
        Measure::Brier | Measure::Misclassification | Measure::MissedRate | Measure::FalseAlarmRate
    )
}

/// Returns whether a measure compares a classifier's class with its label.
pub(crate) const fn reads_class_labels(measure: &Measure) -> bool {
    matches!(measure, Measure::Brier | Measure::Misclassification)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_classifier_gains_by_accuracy_and_by_honest_confidence() {
        let loss = |right: i32, confidence: i32| -> i64 {
            let score = Some(f64::from(confidence) / 100.0);
            let sample =
                |at| Sample { score, is_class: true, label: Some(at < right), ..Sample::default() };
            (0..100).map(|at| sample(at).value(&Measure::Brier).unwrap()).sum()
        };
        for right in 1..100 {
            assert!(loss(right, right) < loss(right - 1, right - 1));
            assert!(loss(right, right) < loss(right, right - 1).min(loss(right, right + 1)));
        }
    }
}
