//! The class label of a decision, with the reason for which it exists.

use verdict_config::definition::SAMPLE_OUTCOME;
use verdict_experiments::event::TextHash;
use verdict_experiments::label::{Label, NamedClass};
use verdict_journal::PlacedOutcome;
use verdict_labels::fate::SilenceMeans;
use verdict_labels::origin::{LabelOrigin, RANDOM_SOURCE, Stratum};

use super::{Outcomes, Standing, text_of};

/// What the outcomes of a decision say about its class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClassLabel {
    /// Why the label exists.
    pub origin: LabelOrigin,
    /// The true class; `None` for silence, and for a review without a code.
    pub class: Option<NamedClass>,
}

impl ClassLabel {
    /// Returns whether a chosen class was right, if the label names one. A class that the model
    /// lacks makes every answer wrong.
    #[must_use]
    pub fn confirms(&self, chosen: &str) -> Option<bool> {
        self.class.map(|class| class.hash == TextHash::new(chosen))
    }

    /// Returns whether the label is about the classes of a model, and not a verdict on a risk.
    #[must_use]
    pub fn is_about(&self, classes: &[impl AsRef<str>]) -> bool {
        self.class.is_none_or(|class| {
            class.is_certain
                || classes.iter().any(|name| class.hash == TextHash::new(name.as_ref()))
        })
    }
}

impl Outcomes {
    /// Returns the class label by the outcomes that `counts` accepts. A reviewer's code goes before a
    /// reported class. Only silence waits for the decision to be mature.
    pub fn class_label(
        &self,
        label: &Label,
        standing: Standing,
        counts: &dyn Fn(&PlacedOutcome) -> bool,
    ) -> Option<ClassLabel> {
        let stratum = Stratum::of(standing.outcome);
        if let Some(hash) = self.find_code(counts).and_then(text_of) {
            let mark = TextHash::new(SAMPLE_OUTCOME);
            let is_sampled = self.own.iter().any(|own| own.event.name == mark && counts(own));
            let class = Some(NamedClass { hash, is_certain: true });
            return Some(ClassLabel { origin: LabelOrigin::of_case(stratum, is_sampled), class });
        }

        let reading = self.read(label, standing, counts);
        let reported = reading.deciding;
        let class = reported.and_then(|found| label.class_in(found.event.name, found.event.value));
        let source = reported.and_then(|found| found.sender.source.as_deref());
        let is_reviewed = stratum == Stratum::Unsure && reading.facts.reports.resolution.is_some();
        let is_silent = reading.facts.silence == SilenceMeans::Good && label.may_name_classes();

        let origin = match class {
            _ if is_reviewed => LabelOrigin::Review,
            Some(_) if source == Some(RANDOM_SOURCE) => LabelOrigin::Random,
            Some(_) => LabelOrigin::Correction,
            None if is_silent => LabelOrigin::Silence,
            None => return None,
        };
        Some(ClassLabel { origin, class })
    }
}
