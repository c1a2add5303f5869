//! The part of a classifier's sample in the evidence: the origin of its label, and a changed class.

use verdict_journal::{ArmResult, ClassChange, RolloutSample};
use verdict_labels::origin::{LabelOrigin, Stratum};
use verdict_rollouts::evidence::{Comparison, Difference, RightSide, Sample};

use crate::labels::ClassLabel;

/// What the outcomes of one decision say about its class.
pub(super) struct ClassFacts {
    pub label: Option<ClassLabel>,
    /// Whether a reviewer gave the label's class.
    pub is_reviewed: bool,
    pub stratum: Stratum,
    pub is_mature: bool,
    /// Whether the flow's label takes silence for a negative.
    pub has_negative_silence: bool,
}

impl ClassFacts {
    /// Completes the samples of canary and control.
    pub(super) fn apply(&self, stored: &RolloutSample, samples: &mut [Option<Sample>; 2]) {
        let results = [&stored.canary, &stored.control];
        for (sample, result) in samples.iter_mut().zip(results) {
            if let (Some(sample), Some(result)) = (sample, result) {
                sample.class = result.class.as_ref().map(|(name, _)| name.clone());
                self.add_origin(sample, result);
            }
        }

        let [canary, Some(control)] = samples else { return };
        let Some(change) = stored.marks.class_change else { return };
        let difference = Difference {
            decision: stored.decision,
            is_new_class: change == ClassChange::ToNew,
            right: self.find_right_side(canary.as_ref(), control),
            is_unbiased: self.is_unbiased(),
        };
        control.comparison = Some(match change {
            ClassChange::Kept => Comparison::Kept,
            ClassChange::ToKnown | ClassChange::ToNew => Comparison::Changed(difference),
            ClassChange::Declined => Comparison::Declined(difference),
        });
    }

    /// Returns the label if it names a class, and is no verdict on a risk.
    fn named_label(&self) -> Option<ClassLabel> {
        self.label.filter(|label| label.class.is_some_and(|class| class.is_certain))
    }

    fn is_unbiased(&self) -> bool {
        let is_random = |label: ClassLabel| label.origin == LabelOrigin::Random;
        self.is_reviewed || self.label.is_some_and(is_random)
    }

    fn add_origin(&self, sample: &mut Sample, result: &ArmResult) {
        let Some((class, _)) = result.class.as_ref().filter(|_| sample.is_class) else { return };

        if let Some(label) = self.named_label() {
            sample.label = label.confirms(class);
            sample.is_plain_negative = false;
        }

        // The two classes of a risk get a label for every decision, so they need no weights.
        if result.other_class.is_some() && self.has_negative_silence {
            return;
        }

        let origin = self.label.map_or(LabelOrigin::Correction, |label| label.origin);
        // Nobody has looked at the class that the client did not get.
        if origin == LabelOrigin::Silence && sample.disagrees != Some(true) {
            sample.label = sample.label.or(Some(true));
        }
        sample.stratum = Some(self.stratum);
        sample.origin = sample.label.map(|_| origin);
        sample.is_young = !self.is_mature && !self.is_unbiased();
    }

    fn find_right_side(&self, canary: Option<&Sample>, control: &Sample) -> Option<RightSide> {
        // Reported labels do not arrive equally fast for all classes.
        if !self.is_mature && !self.is_unbiased() {
            return None;
        }

        let is_right = |sample: &Sample| sample.is_class && sample.label == Some(true);
        if is_right(control) {
            Some(RightSide::Champion)
        } else if canary.is_some_and(is_right) {
            Some(RightSide::Challenger)
        } else {
            self.named_label().map(|_| RightSide::Neither)
        }
    }
}
