//! The choice of models for a stage of a flow.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ObjectKind;
use crate::kinds::Reference;

/// Models of a stage: one model by name, or the value of a flag for this request.
///
/// The flag's value is a model's name, `"none"` (rules only), or an object
/// `{"model"?, "shadow"?: [..], "ensemble"?: {"method", "members": [{"model", "weight"?}]}}`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(untagged)]
pub enum ModelChoice {
    /// A model or alias by name.
    Name(String),
    /// Selection by a flag.
    Flag {
        /// The flag's key.
        flag: String,
    },
    /// Selection in the flow itself.
    Choice(ModelSelection),
}

/// Models of a stage, and the combination of their outputs.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelSelection {
    /// The single model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// Models that run in addition and never affect the decision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shadow: Vec<String>,
    /// An ensemble in place of one model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble: Option<EnsembleDefinition>,
}

/// An ensemble.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EnsembleDefinition {
    /// Method of combination.
    pub method: EnsembleMethod,
    /// Members, 1 to 8.
    pub members: Vec<EnsembleMember>,
    /// For `stacking`: a constant for each label that is added before the softmax; 0 if absent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub intercepts: BTreeMap<String, f64>,
    /// For `best_single`: the field whose value selects the members, by their `values`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub segment: Option<String>,
    /// Calibration of the combined probabilities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calibration: Option<EnsembleCalibration>,
}

/// Calibration of the combined probabilities of an ensemble.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(tag = "method", rename_all = "snake_case", deny_unknown_fields)]
pub enum EnsembleCalibration {
    /// Softmax of the log-probabilities divided by a temperature.
    Temperature {
        /// The temperature, 0.05 to 20.
        temperature: f64,
    },
    /// A logistic function of the logit.
    Platt {
        /// Factor of the logit, above 0.
        slope: f64,
        /// Constant that is added to the scaled logit.
        intercept: f64,
    },
    /// A rising line through points.
    Isotonic {
        /// Pairs of log-odds before and after, in ascending order.
        points: Vec<[f64; 2]>,
    },
}

/// A member of an ensemble: a model or a rule set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EnsembleMember {
    /// The model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The rule set, in place of a model. It takes part only if one of its rules hits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<String>,
    /// Its weight (averages and votes), or its coefficient (pool and stacking); 1 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<f64>,
    /// For `stacking`: a coefficient for each label. Other labels have the `weight`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub coefficients: BTreeMap<String, f64>,
    /// For `best_single` with a `segment`: the values of that field for which this member is used.
    /// Members without values are used for all other requests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
}

/// Method that combines the members of an ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EnsembleMethod {
    /// Weighted mean of the probabilities.
    WeightedAverage,
    /// Each member votes for its best label with its weight.
    Voting,
    /// Softmax of the weighted sum of the members' log-probabilities.
    Stacking,
    /// The output of the member with the highest confidence.
    BestSingle,
    /// Each member divides its vote by its probabilities. The result equals `weighted_average`.
    SoftVoting,
    /// Log-linear pool: the normalised product of the probabilities, each raised to its weight.
    Pool,
}

impl EnsembleMethod {
    /// Returns the method as a flow writes it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::WeightedAverage => "weighted_average",
            Self::Voting => "voting",
            Self::Stacking => "stacking",
            Self::BestSingle => "best_single",
            Self::SoftVoting => "soft_voting",
            Self::Pool => "pool",
        }
    }
}

/// The choice that uses no model, only rules.
const NO_MODEL: &str = "none";

impl ModelChoice {
    /// Returns whether the choice itself names a model or alias. It does not look into a flag.
    #[must_use]
    pub fn names_model(&self, name: &str) -> bool {
        let mut references = Vec::new();
        self.add_references("", &mut references);
        references
            .iter()
            .any(|found| found.kinds.contains(&ObjectKind::Model) && found.name == name)
    }

    /// Returns the rule sets that are members of the choice's own ensemble.
    pub fn member_rule_sets(&self) -> impl Iterator<Item = &String> {
        let ensemble = match self {
            Self::Choice(selection) => selection.ensemble.as_ref(),
            Self::Name(_) | Self::Flag { .. } => None,
        };
        let members = ensemble.into_iter().flat_map(|ensemble| &ensemble.members);
        members.filter_map(|member| member.rules.as_ref())
    }

    /// Adds the references of the choice at a path.
    pub(super) fn add_references(&self, path: &str, references: &mut Vec<Reference>) {
        match self {
            Self::Name(name) if name == NO_MODEL => {}
            Self::Name(name) => references.push(Reference::to_model(name, path)),
            Self::Flag { flag } => {
                references.push(Reference::new(&[ObjectKind::Flag], flag, format!("{path}.flag")));
            }
            Self::Choice(selection) => selection.add_references(path, references),
        }
    }
}

impl ModelSelection {
    fn add_references(&self, path: &str, references: &mut Vec<Reference>) {
        if let Some(model) = self.model.as_deref().filter(|model| *model != NO_MODEL) {
            references.push(Reference::to_model(model, format!("{path}.model")));
        }
        for (position, model) in self.shadow.iter().enumerate() {
            references.push(Reference::to_model(model, format!("{path}.shadow[{position}]")));
        }
        let members = self.ensemble.iter().flat_map(|ensemble| &ensemble.members);
        for (position, member) in members.enumerate() {
            let path = format!("{path}.ensemble.members[{position}]");
            if let Some(model) = &member.model {
                references.push(Reference::to_model(model, format!("{path}.model")));
            }
            if let Some(rules) = &member.rules {
                references.push(Reference::new(
                    &[ObjectKind::RuleSet],
                    rules,
                    format!("{path}.rules"),
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_texts_of_a_choice_are_not_model_names() {
        let parse = |text| serde_json::from_str::<ModelChoice>(text).unwrap();
        let choice =
            parse(r#"{"shadow":["b"],"ensemble":{"method":"voting","members":[{"model":"a"}]}}"#);
        assert!(choice.names_model("a") && choice.names_model("b"));
        assert!(!choice.names_model("voting"));
        assert!(!parse(r#"{"flag":"a"}"#).names_model("a"));
    }
}
