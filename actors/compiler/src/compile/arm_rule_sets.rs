//! The rule sets of arms: the flow's published rules, with the edits of each arm.
//!
//! A flow's compiler gets each as one more rule set, which takes the place of the published one.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value as Json;
use sha2::{Digest, Sha256};
use verdict_config::definition::{
    ArmRules, ArmVersion, ExperimentDefinition, ExperimentState, RuleSetDefinition, merge_rules,
};
use verdict_config::kinds::{Kind, Reference};
use verdict_config::{ChangeRejection, Fault, ObjectId, ObjectKind};
use verdict_decisions::{CompiledFlow, RuleSetDependency};
use verdict_rules::CompiledRuleSet;

use super::flows::{FlowInputs, findings_of_enabled_rules, findings_of_set};
use super::{Compiler, id_of};
use crate::ObjectFinding;

/// One rule set with the edits of one arm.
pub(super) struct ArmRuleSet {
    /// Its key in the flow's inputs: the name of the copy, or one that no rule set can have.
    pub key: String,
    /// SHA-256 of the merged value.
    pub hash: [u8; 32],
    part: RuleSetDependency,
    experiment: ObjectId,
    /// The place of the edits in the experiment.
    path: String,
    /// Whether the experiment has the value. The set then runs under its published name.
    is_embedded: bool,
    is_running: bool,
    overridden: Vec<String>,
}

impl ArmRuleSet {
    /// Returns the objects that the rules refer to.
    pub fn reads(&self) -> Vec<ObjectId> {
        let references = self.part.definition.references(&|_, _| BTreeSet::new());
        references.iter().flat_map(Reference::targets).collect()
    }

    /// Makes a finding of the compiled set one of the experiment. It never blocks a pause.
    fn adopt(&self, finding: ObjectFinding) -> ObjectFinding {
        let refusal = finding.refusal.filter(|_| self.is_running);
        let objects = [self.experiment.clone()];
        ObjectFinding {
            object: self.experiment.clone(),
            path: self.path.clone(),
            refusal: refusal.map(|refusal| ChangeRejection::for_objects(refusal.code, objects)),
            ..finding
        }
    }
}

/// Returns the sets of a flow that are objects, and then those that experiments have embedded.
pub(super) fn split_sets(
    flow: &CompiledFlow,
) -> (Vec<&Arc<CompiledRuleSet>>, Vec<&Arc<CompiledRuleSet>>) {
    let mut names = BTreeSet::new();
    flow.rule_sets().partition(|set| names.insert(set.name().to_string()))
}

impl Compiler<'_> {
    /// Adds the rule sets of all arms to the inputs, and lets each arm name its own in `rules`.
    pub(super) fn add_arm_rule_sets(&self, inputs: &mut FlowInputs, own: &BTreeSet<&String>) {
        for shared in &mut inputs.experiments {
            let experiment = Arc::clone(shared);
            for (position, arm) in experiment.arms.iter().enumerate() {
                for edit in arm.rule_sets() {
                    let merged = self.merge_arm_rules(&experiment, position, edit);
                    let Some(set) = merged.filter(|set| !own.contains(&set.key)) else { continue };

                    if set.is_embedded {
                        let named = &mut Arc::make_mut(shared).arms[position].rules;
                        named.insert(edit.rule_set.to_owned(), set.key.clone());
                    }
                    inputs.rule_sets.insert(set.key.clone(), set.part.clone());
                    inputs.arm_sets.push(set);
                }
            }
        }
    }

    fn merge_arm_rules(
        &self,
        experiment: &ExperimentDefinition,
        position: usize,
        edit: ArmRules<'_>,
    ) -> Option<ArmRuleSet> {
        let base = experiment.rule_bases.get(&edit.base_key());
        let (name, edited) = match edit.version {
            ArmVersion::Value(value) => (edit.rule_set, value.clone()),
            // Without a base the copy applies as it is, as in the records of earlier releases.
            ArmVersion::Copy(copy) => (copy, base.and_then(|_| self.rule_set_value(copy))?),
        };
        let published = self.rule_set_value(edit.rule_set);
        let merged = merge_rules(base, &edited, published.as_ref().unwrap_or(&edited));

        let mut definition = RuleSetDefinition::parse(edit.rule_set, &merged.value).ok()?;
        name.clone_into(&mut definition.rule_set);
        let revision = self.object(ObjectKind::RuleSet, name).map_or(0, |set| set.revision);

        let is_embedded = matches!(edit.version, ArmVersion::Value(_));
        let key = if is_embedded {
            format!("{name} of {}/{}", experiment.experiment, edit.arm)
        } else {
            name.to_owned()
        };
        Some(ArmRuleSet {
            key,
            hash: Sha256::digest(merged.value.to_string()).into(),
            part: RuleSetDependency { definition: Arc::new(definition), revision, compiled: None },
            experiment: id_of(ObjectKind::Experiment, &experiment.experiment)?,
            path: format!("arms[{position}].{}", if is_embedded { "changes" } else { "rules" }),
            is_embedded,
            is_running: experiment.state == ExperimentState::Running,
            overridden: merged.overridden,
        })
    }

    fn rule_set_value(&self, name: &str) -> Option<Json> {
        self.objects.objects.get(&id_of(ObjectKind::RuleSet, name)?)?.json().ok()
    }

    /// Reports the faults of an embedded rule set as those of its experiment.
    pub(super) fn arm_faults(&mut self, inputs: &FlowInputs, key: &str, faults: Vec<Fault>) {
        let Some(set) = inputs.arm_sets.iter().find(|set| set.key == key) else { return };
        for fault in faults {
            let message = format!("rule set {key}, at {}: {}", fault.path, fault.message);
            self.fault(&set.experiment, Fault::new(fault.code, set.path.as_str(), message));
        }
    }

    /// Reports the edits that have no effect, and checks the embedded sets like the flow's own.
    pub(super) fn report_arm_rule_sets(&mut self, flow: &CompiledFlow, inputs: &FlowInputs) {
        for set in inputs.arm_sets.iter().filter(|set| !set.overridden.is_empty()) {
            let message = format!(
                "the arm's edit of {} has no effect, because the published rule has changed too and \
                 applies in all arms: stop {}, and test the edit in a new one",
                set.overridden.join(", "),
                set.experiment
            );
            let object = set.experiment.clone();
            let finding = ObjectFinding::new(object, "overridden_arm", set.path.clone(), message);
            self.report.findings.push(finding);
        }

        // The flow has compiled them in the order of the inputs.
        let (_, compiled_sets) = split_sets(flow);
        let embedded = inputs.arm_sets.iter().filter(|set| set.is_embedded);
        for (set, compiled) in embedded.zip(compiled_sets) {
            let published = flow.rule_set(compiled.name()).map(findings_of_set).unwrap_or_default();
            let mut findings = findings_of_enabled_rules(compiled, &set.part.definition);
            findings.retain(|found| published.iter().all(|known| known.message != found.message));
            self.report.findings.extend(findings.into_iter().map(|finding| set.adopt(finding)));

            if self.options.check && set.is_running {
                let tests =
                    compiled.run_tests_with(&set.part.definition, flow.features(), &self.lists);
                self.arm_faults(inputs, &set.key, tests.faults());
            }
        }
    }
}
