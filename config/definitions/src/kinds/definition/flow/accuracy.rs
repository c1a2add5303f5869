//! The accuracy that a flow wants of its classifier.

use serde::{Deserialize, Serialize};

use super::FlowDefinition;
use crate::{Code, Fault, Faults};

/// A target accuracy. The cluster chooses the confidence threshold from a sample that reviewers check.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccuracyDefinition {
    /// The share of the model's answers that must be right, 0.5 to 0.99.
    pub target: f64,
    /// The percentage of units that get a case whatever their outcome is, above 0 and up to 100.
    #[serde(default = "AccuracyDefinition::sample_percent_default")]
    pub sample_percent: f64,
    /// Whether the flow abstains where the model gives only a short list.
    #[serde(default = "AccuracyDefinition::abstain_default")]
    pub abstain: bool,
}

impl AccuracyDefinition {
    const fn sample_percent_default() -> f64 {
        10.0
    }

    const fn abstain_default() -> bool {
        true
    }
}

impl FlowDefinition {
    /// Returns the accuracy that the flow wants of its classifier.
    #[must_use]
    pub fn accuracy(&self) -> Option<AccuracyDefinition> {
        self.classify.as_ref()?.accuracy
    }

    pub(super) fn accuracy_faults(&self) -> Faults {
        let Some(accuracy) = self.accuracy() else { return Faults::new() };
        let has_model = self.classify.as_ref().is_some_and(|classify| classify.model.is_some());
        let is_percent = accuracy.sample_percent > 0.0 && accuracy.sample_percent <= 100.0;

        let requirements = [
            (".target", (0.5..=0.99).contains(&accuracy.target), "write a share from 0.5 to 0.99"),
            (".sample_percent", is_percent, "write a percentage above 0 and up to 100"),
            ("", has_model, "a target accuracy is for a model: add `classify.model`"),
            ("", self.queue().is_some(), "reviewers must check a sample: remove `queue: none`"),
        ];
        let unmet = requirements.into_iter().filter(|(_, holds, _)| !holds);
        unmet
            .map(|(field, _, advice)| {
                Fault::new(Code::InvalidValue, format!("classify.accuracy{field}"), advice)
            })
            .collect()
    }
}
