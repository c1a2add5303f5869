//! Masks: experiments and flags that keep a part of a challenger from acting on a request.
//!
//! Both arms would decide such a request alike, and so vouch for a change that never ran. A masked
//! request therefore stays outside the rollout. The conditions do not depend on the unit's arm.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_config::definition::{
    ArmDefinition, ArmRules, ArmVersion, ExperimentDefinition, ExperimentState, FlowDefinition,
    ModelChoice, RuleDefinition, RuleSetDefinition, Switches,
};
use verdict_config::flags::{EvaluationContext, FlagSet, Percent};
use verdict_config::kinds::ExpressionNames;
use verdict_config::{FromText, ObjectId, ObjectKind, ObjectName, TimestampMs};
use verdict_consensus::Object;
use verdict_decisions::{CompiledFlow, FlowColumn};

use crate::ServingState;

/// A condition under which a changed part cannot act.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Condition {
    /// The unit is in one of these arms.
    Arms { experiment: String, arms: Vec<String>, has_all_units: bool },
    /// The flag is false on both sides.
    Off { flag: String },
    /// The flag has the same result on both sides, and it is none of the variants that differ.
    Same { flag: String, except: Vec<String> },
}

/// The masks of one challenger in one flow.
#[derive(Default)]
pub struct Masks {
    /// Each condition, with the part that it masks.
    conditions: Vec<(Condition, String)>,
    /// The flags of the catalogue and of the overlay. A mask must hold under both, so that a
    /// challenger can turn a switch itself.
    flags: Vec<Arc<FlagSet>>,
}

impl Masks {
    /// Finds the masks of the parts in which a flow differs between two states.
    pub(crate) fn find(base: &ServingState, overlay: &ServingState, flow: &str) -> Self {
        let Some((old, new)) = base.flows.get(flow).zip(overlay.flows.get(flow)) else {
            return Self::default();
        };
        let flows = [old.flow.definition(), new.flow.definition()];
        let differs = |column: &&FlowColumn| {
            let before =
                old.flow.column(&column.name).and_then(|it| old.flow.column_definition(it));
            before.is_some() && before != new.flow.column_definition(column)
        };
        let redefined = new.flow.computed_columns().iter().filter(differs);
        let redefined = redefined.map(|column| column.name.to_string()).collect();
        let mut search = Search { states: [base, overlay], flows, redefined, found: Vec::new() };
        search.model_columns(&new.flow);
        search.flow();
        search.rule_sets();
        search.models();
        new.flow.flag_keys().iter().for_each(|flag| search.flag(flag));
        let flags = vec![Arc::clone(&base.flags), Arc::clone(&overlay.flags)];
        Self { conditions: search.found, flags }
    }

    /// Returns whether the challenger can act on every request.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Returns whether a changed part cannot act on a request.
    #[must_use]
    pub fn apply_to(&self, context: &EvaluationContext<'_>, at: TimestampMs) -> bool {
        let [old, new] = &self.flags[..] else { return false };
        let results = |flag: &str| [old, new].map(|flags| flags.evaluate(flag, context, at));
        self.conditions.iter().any(|(condition, _)| match condition {
            Condition::Arms { experiment, arms, .. } => (old.assign(experiment, context, at))
                .is_some_and(|assigned| arms.iter().any(|arm| **arm == **assigned.arm)),
            Condition::Off { flag } => {
                results(flag).iter().all(|result| result.value == Some(&Json::Bool(false)))
            }
            Condition::Same { flag, except } => {
                let [old, new] = results(flag);
                (old.variant, old.value) == (new.variant, new.value)
                    && !except.iter().any(|variant| Some(&**variant) == old.variant)
            }
        })
    }

    /// Describes each mask that can apply, and returns whether it applies to every request.
    #[must_use]
    pub fn describe(&self) -> Vec<(String, bool)> {
        let reachable = |flag: &str| {
            let variants = self.flags.iter().flat_map(|flags| flags.variant_reach(flag));
            variants.filter(|variant| variant.reachable).collect::<Vec<_>>()
        };
        let describe = |(condition, part): &(Condition, String)| match condition {
            Condition::Arms { experiment, arms, has_all_units } => {
                let arms = arms.join(", ");
                let text = format!("the experiment {experiment} replaces {part} (arms: {arms})");
                Some((text, *has_all_units))
            }
            Condition::Off { flag } => {
                let variants = reachable(flag);
                let off = variants.iter().filter(|it| *it.value == Json::Bool(false)).count();
                let text = format!("the flag {flag} switches off {part}");
                (off > 0).then_some((text, off == variants.len()))
            }
            Condition::Same { flag, except } => {
                let mut variants = reachable(flag);
                let is_constant = variants.windows(2).all(|two| two[0] == two[1]);
                let count = variants.len();
                variants.retain(|variant| !except.iter().any(|name| name == variant.name));
                let is_total = variants.len() == count && (is_constant || !except.is_empty());
                let names: BTreeSet<&str> = variants.iter().map(|variant| variant.name).collect();
                let text = format!("the flag {flag} selects a variant without {part}");
                (is_total || names.len() < variants.len()).then_some((text, is_total))
            }
        };
        self.conditions.iter().filter_map(describe).collect()
    }
}

/// The comparison of one flow in the catalogue and in an overlay.
struct Search<'a> {
    states: [&'a ServingState; 2],
    flows: [&'a FlowDefinition; 2],
    /// The windows and features that the two sides define differently.
    redefined: BTreeSet<String>,
    found: Vec<(Condition, String)>,
}

fn find<'a>(state: &'a ServingState, kind: ObjectKind, name: &str) -> Option<&'a Arc<Object>> {
    state.objects.get(&ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
}

fn parse<T: FromText>(state: &ServingState, kind: ObjectKind, name: &str) -> Option<T> {
    find(state, kind, name)?.parse().ok()
}

/// Returns the content hashes of the models that a selection names, at any depth.
fn models_in(state: &ServingState, selection: &Json) -> Vec<Arc<str>> {
    let (mut hashes, mut pending) = (Vec::new(), vec![selection]);
    while let Some(value) = pending.pop() {
        let model = value.as_str().and_then(|name| state.models.get(name));
        hashes.extend(model.map(|model| Arc::clone(&model.content_hash)));
        pending.extend(value.as_array().into_iter().flatten());
        pending.extend(value.as_object().into_iter().flat_map(|members| members.values()));
    }
    hashes
}

fn reads(rule: &RuleDefinition, resource: &str) -> bool {
    let quotes = |text: &String| text.split(['"', '\'']).any(|part| part == resource);
    rule.when.as_ref().is_some_and(quotes) || rule.table.iter().any(|it| it.name == resource)
}

fn has_all_units(experiment: &ExperimentDefinition) -> bool {
    experiment.allocation == Percent::ALL
        && (experiment.targeting.is_none() && experiment.layer.is_none())
        && (experiment.holdouts.is_empty() && experiment.regions.is_empty())
        && (experiment.from.is_none() && experiment.until.is_none())
}

impl Search<'_> {
    fn add(&mut self, condition: Condition, part: &str) {
        if self.found.iter().all(|(known, _)| *known != condition) {
            self.found.push((condition, part.to_owned()));
        }
    }

    /// Adds a switch that both sides have.
    fn switch(&mut self, select: fn(&Switches) -> &Option<String>, part: &str) {
        let [old, new] = self.flows.map(|flow| select(&flow.switches));
        if let Some(flag) = new.clone().filter(|_| old == new) {
            self.add(Condition::Off { flag }, part);
        }
    }

    /// Adds the arms that replace a part, of all experiments that run in the flow.
    fn arms(&mut self, replaces: impl Fn(&ArmDefinition) -> bool, part: &str) {
        let (base, flow) = (self.states[0], &self.flows[0].flow);
        for experiment in base.experiments.designs.values().map(|design| &design.experiment) {
            let runs = experiment.state == ExperimentState::Running
                && experiment.flow.as_ref() == Some(flow);
            let (arms, others): (Vec<&ArmDefinition>, Vec<_>) =
                experiment.arms.iter().partition(|arm| replaces(arm));
            if runs && !arms.is_empty() {
                let has_all_units = others.is_empty() && has_all_units(experiment);
                let arms = arms.iter().map(|arm| arm.name.clone()).collect();
                let experiment = experiment.experiment.clone();
                self.add(Condition::Arms { experiment, arms, has_all_units }, part);
            }
        }
    }

    fn flow(&mut self) {
        let [old, new] = self.flows;
        self.switch(|it| &it.flow, "the flow");
        if old.score != new.score {
            self.switch(|it| &it.score, "the score");
        }
        if old.score.levels != new.score.levels {
            self.arms(|arm| arm.levels.is_some(), "the levels");
        }
        if old.abstain != new.abstain {
            self.switch(|it| &it.abstain, "the abstention");
        }
    }

    fn rule_sets(&mut self) {
        let [base, overlay] = self.states;
        let changed = overlay.objects.changed_since(&base.objects, |a, b| a.hash == b.hash);
        let resources: Vec<&str> = (changed.iter().map(|object| object.key))
            .filter(|id| matches!(id.kind, ObjectKind::List | ObjectKind::Table))
            .map(|id| id.name.as_str())
            .collect();
        let classifying = |flow: &FlowDefinition| {
            flow.classify.as_ref().map(|stage| stage.rules.clone()).unwrap_or_default()
        };
        let hard = self.flows.map(|flow| flow.rules.clone());
        for (names, is_hard) in [(hard, true), (self.flows.map(classifying), false)] {
            for name in names.iter().flatten().collect::<BTreeSet<_>>() {
                let rules = [0, 1].map(|side| {
                    let state = Some(self.states[side]).filter(|_| names[side].contains(name));
                    state.map(|state| rules_of(state, name)).unwrap_or_default()
                });
                self.rule_set(name, is_hard, &rules, &resources);
            }
        }
    }

    fn rule_set(
        &mut self,
        name: &str,
        is_hard: bool,
        [old, new]: &[Vec<RuleDefinition>; 2],
        resources: &[&str],
    ) {
        let is_reader = |rule: &RuleDefinition| resources.iter().any(|name| reads(rule, name));
        let mut edited = edited_rules(old, new);
        edited.extend(new.iter().filter(|rule| {
            let features = rule.when.as_deref().map(|when| ExpressionNames::parse(when).features);
            features.is_some_and(|features| !features.is_disjoint(&self.redefined))
        }));
        let readers: Vec<&RuleDefinition> = new.iter().filter(|rule| is_reader(rule)).collect();
        if edited.is_empty() && readers.is_empty() {
            return;
        }
        let part = &format!("the rule set {name}");
        if is_hard {
            self.switch(|it| &it.rules, part);
        } else {
            self.switch(|it| &it.classify_rules, part);
        }
        let only_scores = |rule: &&RuleDefinition| rule.then.outcome.is_none() && !rule.then.allow;
        if is_hard && edited.iter().chain(&readers).all(only_scores) {
            self.switch(|it| &it.score, part);
        }
        // A changed list or table still acts through any rule that reads it.
        let shared = readers.first().filter(|first| readers.iter().all(|it| it.flag == first.flag));
        for rule in edited.iter().chain(shared) {
            let keeps_flag =
                |other: &RuleDefinition| other.id != rule.id || other.flag == rule.flag;
            if let Some(flag) = rule.flag.clone().filter(|_| old.iter().chain(new).all(keeps_flag))
            {
                self.add(Condition::Off { flag }, &format!("the rule {}", rule.id));
            }
        }
        // An edited rule reaches every arm. A list or a table does not reach one that dropped its readers.
        if !edited.is_empty() {
            return;
        }
        let overlay = self.states[1];
        let hides_change = |edit: ArmRules<'_>| {
            let rules = || match edit.version {
                ArmVersion::Copy(copy) => rules_of(overlay, copy),
                ArmVersion::Value(value) => {
                    serde_json::from_value(value["rules"].clone()).unwrap_or_default()
                }
            };
            edit.rule_set == name && !rules().iter().any(is_reader)
        };
        self.arms(|arm| arm.rule_sets().any(hides_change), part);
    }

    /// A redefined column acts through the models that read it.
    fn model_columns(&mut self, flow: &CompiledFlow) {
        let columns = flow.models().flat_map(|(_, model)| &model.interface.columns);
        let mut columns = columns.filter_map(|column| flow.column(&column.name));
        let Some(column) = columns.find(|it| self.redefined.contains(&*it.name)) else { return };
        let part = &format!("the models that read {}", column.name);
        if self.flows[1].models.is_empty() {
            self.switch(|it| &it.classify_model, part);
        } else {
            self.switch(|it| &it.models, part);
            self.switch(|it| &it.score, part);
        }
    }

    fn models(&mut self) {
        let [old, new] = self.flows;
        for key in old.models.keys().chain(new.models.keys()).collect::<BTreeSet<_>>() {
            let stages = self.flows.map(|flow| flow.models.get(key));
            let part = &format!("the model of {key}");
            let swaps = self.choice(key, stages.map(|stage| Some(&stage?.model)), part);
            if swaps || stages[0] != stages[1] {
                self.switch(|it| &it.models, part);
                self.switch(|it| &it.score, part);
            }
        }
        let part = "the model of the classification";
        if self.choice("classify", self.flows.map(|it| it.classify.as_ref()?.model.as_ref()), part)
        {
            self.switch(|it| &it.classify_model, part);
        }
    }

    /// Adds the masks of a stage's models, and returns whether these differ.
    fn choice(&mut self, key: &str, choices: [Option<&ModelChoice>; 2], part: &str) -> bool {
        let [base, overlay] = self.states;
        let differs = |value: &Json| models_in(base, value) != models_in(overlay, value);
        let swaps = match choices {
            [old, new] if old != new => true,
            [_, Some(ModelChoice::Flag { flag })] => {
                let variants = overlay.flags.variant_reach(flag);
                let changed = variants.iter().filter(|variant| differs(variant.value));
                let except: Vec<String> = changed.map(|variant| variant.name.to_owned()).collect();
                let swaps = !except.is_empty();
                if swaps {
                    self.add(Condition::Same { flag: flag.clone(), except }, part);
                }
                swaps || self.default_differs(flag) || variants != base.flags.variant_reach(flag)
            }
            [_, new] => differs(&serde_json::to_value(new).unwrap_or_default()),
        };
        if swaps {
            // An arm that names a changed alias gets the challenger.
            let hides_change = |model: &String| !differs(&model.as_str().into());
            self.arms(|arm| arm.models.get(key).is_some_and(hides_change), part);
        }
        swaps
    }

    fn default_differs(&self, flag: &str) -> bool {
        let [old, new] = self.states.map(|state| {
            let value = find(state, ObjectKind::Flag, flag)?.json().ok()?;
            value.get("defaultVariant").cloned()
        });
        old != new
    }

    /// A kill switch, the targeting or an experiment can outrank a new default variant.
    fn flag(&mut self, flag: &str) {
        if self.default_differs(flag) {
            let condition = Condition::Same { flag: flag.to_owned(), except: Vec::new() };
            self.add(condition, "its new default");
        }
    }
}

fn rules_of(state: &ServingState, set: &str) -> Vec<RuleDefinition> {
    parse::<RuleSetDefinition>(state, ObjectKind::RuleSet, set)
        .map(|it| it.rules)
        .unwrap_or_default()
}

/// Returns the rules that only one side has in this form.
fn edited_rules<'a>(
    old: &'a [RuleDefinition],
    new: &'a [RuleDefinition],
) -> Vec<&'a RuleDefinition> {
    let only_in = |own: &'a [RuleDefinition], other: &'a [RuleDefinition]| {
        let by_id: BTreeMap<&String, _> = other.iter().map(|rule| (&rule.id, rule)).collect();
        own.iter().filter(move |rule| by_id.get(&rule.id) != Some(rule))
    };
    only_in(old, new).chain(only_in(new, old)).collect()
}
