//! Labels: one definition of what became of a decision.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::requirements::Requirements;
use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, Properties};
use crate::time::DurationMs;
use crate::{Date, Faults};

/// The `metric` of the outcome that a resolved case adds: true or false. Every label reads it after
/// its own outcomes. No plain name has a colon.
pub const RESOLUTION_OUTCOME: &str = "verdict:resolution";
/// The `metric` of the outcome with the class that a reviewer gave.
pub const CODE_OUTCOME: &str = "verdict:code";
/// The `metric` of the outcome that comes with the code of a case that a random draw has opened.
pub const SAMPLE_OUTCOME: &str = "verdict:sampled";
/// The `metric` of the outcome that a reopened case adds. Its value is the time of the resolution that
/// it takes back, in milliseconds.
pub const REOPENING_OUTCOME: &str = "verdict:reopening";
/// The most outcomes that decide one label.
const RULES_MAX: usize = 32;
/// Parts of the names of outcomes that only a completed payment can get.
const CHARGEBACK_WORDS: [&str; 3] = ["chargeback", "chargedback", "dispute"];

/// A label; the file is `labels/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelDefinition {
    /// Name of the label.
    pub label: String,
    /// A description for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// The outcomes that decide the label. An earlier entry outranks a later one.
    pub outcomes: Vec<LabelRule>,
    /// The time after a decision from which its label counts.
    pub mature_after: DurationMs,
    /// The label of a mature decision without any of the outcomes.
    #[serde(default)]
    pub silence: Silence,
    /// The outcomes that say that a payment failed after its decision, such as at 3-D Secure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stops: Vec<LabelStop>,
}

impl LabelDefinition {
    /// Returns the names of the outcomes that the label reads.
    pub fn outcome_names(&self) -> impl Iterator<Item = &str> {
        let deciding = self.outcomes.iter().map(|rule| rule.outcome.as_str());
        let stopping = self.stops.iter().map(|stop| stop.outcome.as_str());
        deciding.chain(stopping).chain([RESOLUTION_OUTCOME, REOPENING_OUTCOME])
    }

    /// Returns whether a decision can be negative without a reviewer. If not, the label names classes.
    #[must_use]
    pub fn has_negatives(&self) -> bool {
        self.silence == Silence::Negative
            || self.outcomes.iter().any(|rule| rule.means == LabelValue::Negative)
    }
}

impl Kind for LabelDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Labels",
        tab: Some(5),
        first_text: Some(concat!(
            "label: $NAME\n",
            "outcomes:\n",
            "  - { outcome: chargeback, means: positive }\n",
            "mature_after: 90d\n",
            "silence: negative\n"
        )),
        compiled_into: CompiledInto::UntestedFlows,
        file: Some(FileSpelling { folder: "labels", format: FileFormat::Yaml }),
        has_compared_texts: true,
        example: (
            "fraud",
            r#"{"label":"fraud","outcomes":[{"outcome":"chargeback","means":"positive"}],"mature_after":"60d"}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut check = Requirements::of_object(name, &self.label, "label");
        check.limit("outcomes", self.outcomes.len(), RULES_MAX);
        let can_be = |value| self.outcomes.iter().any(|rule| rule.means == value);
        let message = "no decision can be positive: add an outcome that means `positive`";
        check.require(can_be(LabelValue::Positive), "outcomes", message);
        let may_name_classes = self.outcomes.iter().any(LabelRule::may_name_classes);
        let message = "no decision can be negative: add an outcome that means `negative`, or write \
                       `silence: negative`. To name classes, add an outcome without `values`";
        check.require(self.has_negatives() || may_name_classes, "silence", message);
        for (position, rule) in self.outcomes.iter().enumerate().take(RULES_MAX) {
            let path = format!("outcomes[{position}]");
            check.require_name(&format!("{path}.outcome"), Some(&rule.outcome));
            check.require_outcome_values(&format!("{path}.values"), &rule.values);
            let mut earlier = self.outcomes.iter().take(position);
            let is_hidden = earlier.any(|earlier| earlier.hides(rule));
            check.require(!is_hidden, &path, "an earlier entry matches first: remove or move one");
        }

        check.limit("stops", self.stops.len(), RULES_MAX);
        for (position, stop) in self.stops.iter().enumerate().take(RULES_MAX) {
            check.require_name(&format!("stops[{position}].outcome"), Some(&stop.outcome));
            check.require_outcome_values(&format!("stops[{position}].values"), &stop.values);
        }
        check.finish()
    }
}

/// An outcome that decides a label.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelRule {
    /// The `metric` of reported outcomes.
    pub outcome: String,
    /// The values that match. If empty, every value except false and 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<Json>,
    /// The label.
    pub means: LabelValue,
    /// Whether the outcome proves that the payment went through. If absent, it does for a positive
    /// outcome with `chargeback` or `dispute` in its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub went_through: Option<bool>,
}

/// An outcome that says that a payment failed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelStop {
    /// The `metric` of reported outcomes.
    pub outcome: String,
    /// The values that match. If empty, every value except false and 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<Json>,
}

impl LabelRule {
    /// Returns whether a matching outcome proves that its payment went through.
    #[must_use]
    pub fn proves_passage(&self) -> bool {
        let name = self.outcome.to_ascii_lowercase().replace(['_', '-'], "");
        let is_chargeback = CHARGEBACK_WORDS.iter().any(|word| name.contains(word));
        self.went_through.unwrap_or(is_chargeback && self.means == LabelValue::Positive)
    }

    /// Returns whether every text of a matching outcome may be the name of a class.
    #[must_use]
    pub fn may_name_classes(&self) -> bool {
        self.values.is_empty() && !self.proves_passage()
    }

    /// Returns whether this entry matches every outcome that another one matches.
    fn hides(&self, other: &Self) -> bool {
        let is_true = |value: &Json| *value != false && value.as_f64() != Some(0.0);
        let covers = if self.values.is_empty() {
            other.values.iter().all(is_true)
        } else {
            self.values == other.values
        };
        self.outcome == other.outcome && covers
    }
}

/// The value of a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LabelValue {
    /// The event happened, such as fraud.
    Positive,
    /// The event did not happen.
    Negative,
}

/// The meaning of silence.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Silence {
    /// The decision is negative.
    #[default]
    Negative,
    /// The decision has no label and does not count.
    Unknown,
}
