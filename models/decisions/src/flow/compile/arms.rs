//! Compiler of the arms of experiments. Their parts pass the same checks as the flow's own.

use std::sync::Arc;

use serde_json::json;
use verdict_config::definition::{ArmDefinition, ExperimentDefinition, ModelChoice};
use verdict_config::{Code, ObjectKind};

use super::Compiler;
use super::models::{classes_problem, risk_problem};
use crate::canonical;
use crate::flow::sets::SetUse;
use crate::flow::{
    Choice, ClassifyStage, CompiledFlow, FlowArm, FlowExperiment, Replacements, Selection,
};
use crate::stage::Stage;

/// The key in an arm's `models` that means the model of the classification.
const CLASSIFY_KEY: &str = "classify";

impl CompiledFlow {
    /// Returns the SHA-256 of what a flow's compilation reads of an experiment. A change of
    /// allocation, weights or metrics leaves it, and thus the flow, as it is.
    #[must_use]
    pub fn hash_arms(experiment: &ExperimentDefinition) -> [u8; 32] {
        let describe = |arm: &ArmDefinition| {
            // The order of the rule sets decides their positions, which records store.
            let rules: Vec<_> = arm.rules.iter().collect();
            json!([arm.name, arm.variant.is_some(), arm.models, rules, arm.levels])
        };
        let mut text = Vec::new();
        canonical::write_json(&mut text, &experiment.arms.iter().map(describe).collect());
        canonical::sha256(&text)
    }
}

impl Compiler<'_> {
    /// Adds the parts of all arms after the flow's own. Their faults belong to the experiments.
    pub(super) fn experiments(&mut self, classify: Option<&ClassifyStage>) {
        // An arm would report a part that does not compile as absent.
        if !self.faults.is_empty() || !self.objects.is_empty() {
            return;
        }
        for experiment in self.dependencies.experiments {
            let mut arms = Vec::new();
            for (position, arm) in experiment.arms.iter().enumerate() {
                arms.push(self.arm(arm, &format!("arms[{position}]"), classify));
            }
            let faults = std::mem::take(&mut self.faults);
            if !faults.is_empty() {
                self.object_faults(ObjectKind::Experiment, &experiment.experiment, faults);
            }
            self.experiments.push(FlowExperiment {
                key: experiment.experiment.as_str().into(),
                arms,
                sets_variants: experiment.arms.iter().any(|arm| arm.variant.is_some()),
                model_flags: self.replaced_flags(experiment),
            });
        }
    }

    fn arm(
        &mut self,
        arm: &ArmDefinition,
        path: &str,
        classify: Option<&ClassifyStage>,
    ) -> FlowArm {
        let mut replacements = Replacements { levels: arm.levels, ..Replacements::default() };
        for (own, name) in &arm.rules {
            replacements.sets.extend(self.arm_set(own, name, &format!("{path}.rules.{own}")));
        }
        for (key, name) in &arm.models {
            let path = format!("{path}.models.{key}");
            replacements.models.extend(self.arm_model(key, name, &path, classify));
        }
        FlowArm { name: arm.name.as_str().into(), replacements }
    }

    /// Compiles the set `name` in the role of the set `own`, and returns the positions of both.
    fn arm_set(&mut self, own: &str, name: &str, path: &str) -> Option<(usize, usize)> {
        let flow = &self.definition.flow;
        let find = |name: &str| self.sets.iter().find(|set| **set.compiled.name() == *name);
        let Some(replaced) = find(own).filter(|set| set.is_own()) else {
            let message = format!(
                "flow {flow} has no rule set {own} to replace: write OLD: NEW with one of its sets, \
                 or stop the experiment"
            );
            self.fault(Code::UnknownReference, path, message);
            return None;
        };
        let (place, hard, classify) = (replaced.place, replaced.hard, replaced.classify);
        match find(name) {
            Some(known) if known.place == place => Some((place, known.position)),
            Some(_) => {
                let message =
                    format!("rule set {name} already has another place in flow {flow}: use a copy");
                self.fault(Code::DuplicateName, path, message);
                None
            }
            None => {
                let position = self.sets.len();
                self.set(name, SetUse { hard, classify, member_only: replaced.member_only }, path);
                self.sets.get_mut(position)?.place = place;
                Some((place, position))
            }
        }
    }

    /// Checks a model for the stage of a key, and returns its position among the models of arms.
    fn arm_model(
        &mut self,
        key: &str,
        name: &str,
        path: &str,
        classify: Option<&ClassifyStage>,
    ) -> Option<usize> {
        let (definition, selection) = (self.definition, Selection::single_model(name));
        let stage = if let Some(stage) = classify.filter(|_| key == CLASSIFY_KEY) {
            self.check_selection(&selection, path, |model| {
                classes_problem(model, &stage.hierarchy, path)
            });
            Stage::Classify
        } else if let Some((position, _, risk)) = definition.models.get_full(key) {
            self.check_selection(&selection, path, |model| risk_problem(model, risk, path));
            Stage::Risk(position)
        } else {
            let keys = definition.models.keys().map(String::as_str);
            let keys: Vec<&str> = keys.chain(classify.map(|_| CLASSIFY_KEY)).collect();
            let message = format!(
                "flow {} has no model with the key {key}: use one of {keys:?}, or stop the experiment",
                definition.flow
            );
            self.fault(Code::UnknownReference, path, message);
            return None;
        };
        self.arm_models.push((stage, Choice::Fixed(selection)));
        Some(self.arm_models.len() - 1)
    }

    /// Returns the flags that select the models which an experiment replaces.
    fn replaced_flags(&self, experiment: &ExperimentDefinition) -> Vec<Arc<str>> {
        let classify = self.definition.classify.iter().filter_map(|stage| stage.model.as_ref());
        let risks = self.definition.models.iter().map(|(key, risk)| (key.as_str(), &risk.model));
        let choices = risks.chain(classify.map(|choice| (CLASSIFY_KEY, choice)));
        choices
            .filter(|(key, _)| experiment.arms.iter().any(|arm| arm.models.contains_key(*key)))
            .filter_map(|(_, choice)| match choice {
                ModelChoice::Flag { flag } => Some(flag.as_str().into()),
                ModelChoice::Name(_) | ModelChoice::Choice(_) => None,
            })
            .collect()
    }
}
