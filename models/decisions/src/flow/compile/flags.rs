//! Flags that a flow reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::{ExperimentDefinition, FlowDefinition, ModelChoice};

use crate::dependencies::RuleSetDependency;
use crate::flow::{CompiledFlow, SwitchFlags};

/// The most rules that a warning about a flag names.
const NAMED_RULES_MAX: usize = 5;

/// Returns every flag that the flow reads: switches, models, rules. The keys are sorted, so that
/// positions are stable.
pub(super) fn flag_keys(
    definition: &FlowDefinition,
    rule_sets: &BTreeMap<String, RuleSetDependency>,
    experiments: &[Arc<ExperimentDefinition>],
) -> Vec<Arc<str>> {
    let mut keys: BTreeSet<&str> = BTreeSet::new();
    keys.extend(switch_keys(definition).into_iter().flatten());
    let classify = definition.classify.as_ref();
    let choices = classify
        .and_then(|classify| classify.model.as_ref())
        .into_iter()
        .chain(definition.models.values().map(|model| &model.model));
    for choice in choices {
        if let ModelChoice::Flag { flag } = choice {
            keys.insert(flag);
        }
    }
    let sets = definition.rules.iter().chain(classify.into_iter().flat_map(|c| &c.rules));
    let arms = experiments.iter().flat_map(|experiment| &experiment.arms);
    let sets = sets.chain(arms.flat_map(|arm| arm.rules.values()));
    for set in sets.chain(definition.member_rule_sets()).filter_map(|name| rule_sets.get(name)) {
        keys.extend(set.definition.rules.iter().filter_map(|rule| rule.flag.as_deref()));
    }
    keys.into_iter().map(Arc::from).collect()
}

fn switch_keys(definition: &FlowDefinition) -> [Option<&str>; 8] {
    let switches = &definition.switches;
    [
        switches.flow.as_deref(),
        switches.rules.as_deref(),
        switches.classify_rules.as_deref(),
        switches.classify_model.as_deref(),
        switches.models.as_deref(),
        switches.score.as_deref(),
        switches.abstain.as_deref(),
        switches.shadow.as_deref(),
    ]
}

pub(super) fn switch_flags(definition: &FlowDefinition, flags: &[Arc<str>]) -> SwitchFlags {
    let position = |key: Option<&str>| {
        let key = key?;
        flags.binary_search_by(|known| known.as_ref().cmp(key)).ok()
    };
    let [flow, rules, classify_rules, classify_model, models, score, abstain, shadow] =
        switch_keys(definition).map(position);
    SwitchFlags { flow, rules, classify_rules, classify_model, models, score, abstain, shadow }
}

impl CompiledFlow {
    /// Returns whether a flag switches a rule of the flow.
    #[must_use]
    pub fn has_rule_behind(&self, key: &str) -> bool {
        let mut rules = self.sets.iter().flat_map(|set| set.compiled.rules());
        rules.any(|rule| rule.flag.as_deref() == Some(key))
    }

    /// Describes what the flow does while one of its flags is absent or disabled.
    #[must_use]
    pub fn describe_flag_without_value(&self, key: &str) -> String {
        let rules = self.sets.iter().flat_map(|set| set.compiled.rules().iter().zip(&set.rules));
        let names: BTreeSet<&str> = rules
            .filter(|(info, _)| info.flag.as_deref() == Some(key))
            .map(|(_, rule)| &*rule.name)
            .collect();
        let names: Vec<&str> = names.into_iter().collect();

        match names.as_slice() {
            [] if switch_keys(&self.definition).contains(&Some(key)) => {
                "its switch is on for everybody".to_owned()
            }
            [] => "it selects no model".to_owned(),
            [name] => format!("the rule {name} is off"),
            _ if names.len() > NAMED_RULES_MAX => {
                format!("{} rules are off", names.len())
            }
            _ => format!("the rules {} are off", names.join(", ")),
        }
    }
}
