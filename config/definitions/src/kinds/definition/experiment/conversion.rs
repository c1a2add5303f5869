//! Experiments from their two other forms: inline in a flag, and the free JSON of older programs.

use indexmap::IndexMap;
use serde::Deserialize;
use serde_json::Value as Json;

use super::{ArmDefinition, ExperimentDefinition, ExperimentState, weights_total_default};
use crate::flags::{ArmRule, ExperimentRule, Percent};
use crate::kinds::Kind;
use crate::kinds::definition::AnalysisPlan;
use crate::{Code, Fault};

impl ExperimentDefinition {
    /// Creates a draft without arms.
    #[must_use]
    pub fn draft(key: &str) -> Self {
        Self {
            experiment: key.to_owned(),
            description: None,
            owner: None,
            purpose: None,
            review_by: None,
            state: ExperimentState::Draft,
            flow: None,
            unit: None,
            salt: None,
            arms: Vec::new(),
            weights_total: weights_total_default(),
            allocation: Percent::ALL,
            slices: Vec::new(),
            layer: None,
            holdouts: Vec::new(),
            targeting: None,
            regions: Vec::new(),
            from: None,
            until: None,
            forced: Vec::new(),
            metrics: Vec::new(),
            guardrails: Vec::new(),
            without_guardrails: Vec::new(),
            segments: IndexMap::new(),
            analysis: AnalysisPlan::default(),
            automatic: None,
            started_at: None,
            stopped_at: None,
            shipped_arm: None,
            own_homes: false,
            rule_bases: IndexMap::new(),
        }
    }

    /// Reads a stored value. The history can have any JSON of an older program. Such a value becomes a
    /// draft without arms whose description has the old text, and comes with its first fault.
    #[must_use]
    pub fn from_stored(name: &str, json: &Json) -> (Self, Option<Fault>) {
        let fault = match Self::parse(name, json) {
            Ok(found) if found.started_at.is_none() == (found.state == ExperimentState::Draft) => {
                return (found, None);
            }
            Ok(_) => Some(Fault::new(Code::ExperimentState, "state", "it was never started")),
            Err(faults) => faults.into_iter().next(),
        };
        let draft = Self {
            description: Some(format!("Stored by an older program: {json}")),
            owner: String::deserialize(&json["owner"]).ok(),
            purpose: String::deserialize(&json["purpose"]).ok(),
            review_by: json["review_by"].as_str().and_then(|date| date.parse().ok()),
            ..Self::draft(name)
        };
        (draft, fault)
    }

    /// Creates the running experiment that gives every unit the same arm as an inline experiment.
    /// The caller sets `started_at`.
    #[must_use]
    pub fn from_inline(rule: &ExperimentRule) -> Self {
        let convert = |arm: &ArmRule| ArmDefinition {
            name: arm.name().to_owned(),
            weight: arm.weight,
            variant: Some(arm.variant.clone()),
            models: IndexMap::new(),
            changes: Vec::new(),
            rules: IndexMap::new(),
            levels: None,
        };
        let mut experiment = Self {
            state: ExperimentState::Running,
            unit: rule.by.clone(),
            salt: rule.salt.clone(),
            arms: rule.arms.iter().map(convert).collect(),
            weights_total: rule.arms.iter().fold(0, |sum, arm| sum.saturating_add(arm.weight)),
            ..Self::draft(&rule.key)
        };
        experiment.take_eligibility(rule);
        experiment
    }

    /// Takes share, period and regions from an inline experiment. No unit moves to another arm.
    pub fn take_eligibility(&mut self, rule: &ExperimentRule) {
        (self.allocation, self.from, self.until) = (rule.share, rule.from, rule.until);
        self.regions.clone_from(&rule.regions);
        self.open_allocation();
    }

    /// Returns whether an inline experiment has the same salt, unit, arms and weights.
    #[must_use]
    pub fn has_arms_of(&self, rule: &ExperimentRule) -> bool {
        let inline = Self::from_inline(rule);
        (self.salt(), &self.unit, &self.arms) == (inline.salt(), &inline.unit, &inline.arms)
    }

    /// Returns whether this experiment has started and agrees with an inline one in all its members.
    #[must_use]
    pub fn agrees_with(&self, rule: &ExperimentRule) -> bool {
        self.started_at.is_some()
            && self.has_arms_of(rule)
            && (self.allocation, self.from, self.until) == (rule.share, rule.from, rule.until)
            && self.regions == rule.regions
    }

    /// Returns the value for the catalogue.
    #[must_use]
    pub fn to_json(&self) -> Json {
        // The type has only text keys, so serialisation cannot fail.
        serde_json::to_value(self).unwrap_or_default()
    }
}

/// Returns the inline experiment in the value of a flag.
#[must_use]
pub fn inline_experiment(flag: &Json) -> Option<ExperimentRule> {
    ExperimentRule::deserialize(flag.get("experiment")?).ok()
}
