//! Compilation of flows and their rule sets, limited to those whose inputs changed.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sha2::{Digest, Sha256};
use verdict_config::definition::{
    ExperimentDefinition, FlowDefinition, ListDefinition, RuleSetDefinition, SNOOZE_LIST_PREFIX,
    SnoozeDefinition, TableDefinition,
};
use verdict_config::flags::FlagSet;
use verdict_config::{Code, EvaluationVersion, Fault, ObjectId, ObjectKind};
use verdict_consensus::Object;
use verdict_decisions::{
    CompiledFlow, FlowDependencies, FlowError, FlowFinding, RuleSetDependency,
};
use verdict_rules::CompiledRuleSet;

use super::arm_rule_sets::{ArmRuleSet, split_sets};
use super::counted_flows::{WindowInputs, describe_money};
use super::{ChangedObject, Compiler, id_of, is_for_flows};
use crate::objects::{TypedObject, TypedValue, objects_of_kind};
use crate::{ObjectFinding, RuleSetTests, ServedFlow};

/// Inputs of one flow's compilation.
#[derive(Default)]
pub(super) struct FlowInputs {
    pub(super) rule_sets: BTreeMap<String, RuleSetDependency>,
    pub(super) lists: BTreeMap<String, Arc<ListDefinition>>,
    pub(super) tables: BTreeMap<String, Arc<TableDefinition>>,
    pub(super) snoozes: BTreeMap<String, Arc<SnoozeDefinition>>,
    pub(super) experiments: Vec<Arc<ExperimentDefinition>>,
    pub(super) arm_sets: Vec<ArmRuleSet>,
    pub(super) windows: WindowInputs,
}

pub(super) fn hash_named(hasher: &mut Sha256, kind: &str, name: &str, hash: &[u8; 32]) {
    for text in [kind, name] {
        hasher.update((text.len() as u64).to_le_bytes());
        hasher.update(text.as_bytes());
    }
    hasher.update(hash);
}

/// Reuses the rule sets whose compilation inputs did not change.
fn reuse_unchanged_inputs(
    inputs: &mut FlowInputs,
    keys: &BTreeMap<String, [u8; 32]>,
    before: &ServedFlow,
) {
    for set in before.flow.rule_sets() {
        let name: &str = set.name();
        if let Some(part) = inputs.rule_sets.get_mut(name)
            // The set of an arm can have the name of the flow's own, which comes first.
            && part.compiled.is_none()
            && keys.contains_key(name)
            && keys.get(name) == before.rule_set_keys.get(name)
        {
            part.compiled = Some(Arc::clone(set));
        }
    }
}

impl Compiler<'_> {
    /// Returns whether anything changed that a flow may read.
    fn reaches_flows(&self) -> bool {
        let Some(previous) = self.previous else { return true };
        let is_added_or_removed = |object: &ChangedObject<'_>| {
            object.key.kind == ObjectKind::Flag && object.before.is_some() != object.after.is_some()
        };
        previous.limits != self.options.limits
            || self
                .changed
                .iter()
                .any(|object| is_for_flows(object.key) || is_added_or_removed(object))
    }

    pub(super) fn compile_flows(&mut self) {
        let Some(flags) = self.flags.clone() else {
            // There will be no new state. The previous flows must not count as users of rule sets.
            self.flows = Arc::default();
            return;
        };
        // Nothing to compile, and no report is requested: the previous flows stay.
        if !self.reaches_flows() && !self.options.check {
            return;
        }
        self.resolve_models();
        let mut served_flows = BTreeMap::new();
        let flows: Vec<(String, TypedObject)> = objects_of_kind(&self.typed, ObjectKind::Flow)
            .map(|(name, object)| (name.to_owned(), object.clone()))
            .collect();
        for (name, object) in flows {
            let TypedValue::Flow(definition) = &object.value else { continue };
            self.check_label(&name, definition);
            let experiments = self.experiments_of_flow(&name);
            let mut inputs = self.collect_inputs(&name, &object, definition, experiments);
            let key = self.flow_key(&object, definition, &inputs, &flags);
            let before = self.previous.and_then(|state| state.flows.get(&name));
            if let Some(before) = before.filter(|before| before.key == key) {
                let before = Arc::clone(before);
                self.report_flow(&name, &before, &inputs);
                served_flows.insert(name, before);
                continue;
            }
            let definition = &*self.with_defaults(definition, &inputs);
            let rule_set_keys = self.rule_set_keys(definition, &inputs);
            if let Some(before) = before {
                reuse_unchanged_inputs(&mut inputs, &rule_set_keys, before);
            }
            match CompiledFlow::compile(definition, &self.dependencies(&inputs, &flags)) {
                Ok(flow) => {
                    flow.set_present_lists(&self.lists);
                    let mut sources = self.sources_of(&name, &inputs);
                    sources.extend(self.window_sources(&flow, &inputs.windows));
                    let served = Arc::new(ServedFlow::new(flow, key, rule_set_keys, sources));
                    self.report_flow(&name, &served, &inputs);
                    served_flows.insert(name, served);
                }
                Err(error) => {
                    for object in error.objects {
                        if let Some(id) = id_of(object.kind, &object.name) {
                            self.faults(&id, object.faults);
                        } else {
                            self.arm_faults(&inputs, &object.name, object.faults);
                        }
                    }
                }
            }
        }
        self.flows = Arc::new(served_flows);
    }

    /// Refuses a label without negatives, unless the flow classifies. Every risk would be positive.
    fn check_label(&mut self, name: &str, flow: &FlowDefinition) {
        let label = flow.label.as_ref().and_then(|label| self.object(ObjectKind::Label, label));
        let Some(TypedValue::Label(label)) = label.map(|object| &object.value) else { return };
        if flow.classify.is_some() || label.has_negatives() {
            return;
        }

        let message = format!(
            "no decision can be negative, and the flow has no `classify`: give the label {} an \
             outcome that means `negative`, or `silence: negative`",
            label.label
        );
        if let Some(id) = id_of(ObjectKind::Flow, name) {
            self.fault(&id, Fault::new(Code::InvalidValue, "label", message));
        }
    }

    /// Returns a flow with the defaults that depend on its rule sets.
    fn with_defaults<'f>(
        &self,
        definition: &'f FlowDefinition,
        inputs: &FlowInputs,
    ) -> Cow<'f, FlowDefinition> {
        if self.options.limits.evaluation < EvaluationVersion::V6 {
            return Cow::Borrowed(definition);
        }
        definition.with_default_rescreen(inputs.rule_sets.values().map(|set| &*set.definition))
    }

    pub(super) fn dependencies<'d>(
        &'d self,
        inputs: &'d FlowInputs,
        flags: &'d FlagSet,
    ) -> FlowDependencies<'d> {
        FlowDependencies {
            rule_sets: &inputs.rule_sets,
            lists: &inputs.lists,
            tables: &inputs.tables,
            snoozes: &inputs.snoozes,
            flows: &inputs.windows.flows,
            labels: &inputs.windows.labels,
            models: &self.models,
            flags,
            experiments: &inputs.experiments,
            limits: self.options.limits,
        }
    }

    /// Compiles the flow of a draft with its arms, only to find their faults.
    pub(super) fn compile_draft(
        &self,
        draft: &Arc<ExperimentDefinition>,
        flags: &FlagSet,
    ) -> Option<FlowError> {
        let name = draft.flow.as_ref()?;
        let (object, served) = (self.object(ObjectKind::Flow, name)?, self.flows.get(name)?);
        let definition = served.flow.definition();
        let mut inputs = self.collect_inputs(name, object, definition, vec![Arc::clone(draft)]);
        reuse_unchanged_inputs(&mut inputs, &served.rule_set_keys, served);
        CompiledFlow::compile(definition, &self.dependencies(&inputs, flags)).err()
    }

    /// Collects what a flow's compilation may read: exactly what its key hashes.
    fn collect_inputs(
        &self,
        name: &str,
        flow: &TypedObject,
        definition: &FlowDefinition,
        experiments: Vec<Arc<ExperimentDefinition>>,
    ) -> FlowInputs {
        let classify = definition.classify.iter().flat_map(|classify| &classify.rules);
        let own: BTreeSet<&String> =
            definition.rules.iter().chain(classify).chain(definition.member_rule_sets()).collect();
        let arms = experiments.iter().flat_map(|experiment| &experiment.arms);
        let names = own.iter().copied().chain(arms.flat_map(|arm| arm.rules.values()));
        let mut readers = vec![flow.clone()];
        let mut inputs = FlowInputs::default();
        for set in names {
            let Some(object) = self.object(ObjectKind::RuleSet, set) else { continue };
            let TypedValue::RuleSet(definition) = &object.value else { continue };
            let definition = Arc::clone(definition);
            let part = RuleSetDependency { definition, revision: object.revision, compiled: None };
            inputs.rule_sets.insert(set.clone(), part);
            readers.push(object.clone());
        }
        inputs.experiments = experiments;
        self.add_arm_rule_sets(&mut inputs, &own);
        let read_by_arms: Vec<_> = inputs.arm_sets.iter().flat_map(ArmRuleSet::reads).collect();

        let snoozed = id_of(ObjectKind::List, &format!("{SNOOZE_LIST_PREFIX}{name}"));
        let read = readers.iter().flat_map(|reader| reader.reads.iter()).chain(&snoozed);
        for id in read.chain(&read_by_arms) {
            match self.typed.get(id).map(|object| &object.value) {
                Some(TypedValue::List(list)) => {
                    inputs.lists.insert(id.name.to_string(), Arc::clone(list));
                }
                Some(TypedValue::Table(table)) => {
                    inputs.tables.insert(id.name.to_string(), Arc::clone(table));
                }
                _ => {}
            }
        }
        for (name, object) in objects_of_kind(&self.typed, ObjectKind::Setting) {
            if let TypedValue::Snooze(snooze) = &object.value
                && snooze.flow == definition.flow
            {
                inputs.snoozes.insert(name.to_owned(), Arc::clone(snooze));
            }
        }
        FlowInputs { windows: self.window_inputs(definition), ..inputs }
    }

    /// Returns the objects that a flow is compiled from. A flag may select any model, so all models
    /// are among them. Flags are not, because a record has their results.
    fn sources_of(&self, flow: &str, inputs: &FlowInputs) -> Vec<Arc<Object>> {
        let mut ids = vec![id_of(ObjectKind::Flow, flow)];
        ids.extend(inputs.rule_sets.keys().map(|name| id_of(ObjectKind::RuleSet, name)));
        ids.extend(inputs.lists.keys().map(|name| id_of(ObjectKind::List, name)));
        ids.extend(inputs.tables.keys().map(|name| id_of(ObjectKind::Table, name)));
        ids.extend(inputs.snoozes.keys().map(|name| id_of(ObjectKind::Setting, name)));
        let keys = inputs.experiments.iter().map(|experiment| &experiment.experiment);
        ids.extend(keys.map(|key| id_of(ObjectKind::Experiment, key)));
        for kind in [ObjectKind::Model, ObjectKind::Alias] {
            ids.extend(objects_of_kind(&self.typed, kind).map(|(name, _)| id_of(kind, name)));
        }
        ids.iter().flatten().filter_map(|id| self.objects.objects.get(id).cloned()).collect()
    }

    fn flow_key(
        &self,
        flow: &TypedObject,
        definition: &FlowDefinition,
        inputs: &FlowInputs,
        flags: &FlagSet,
    ) -> [u8; 32] {
        let mut hasher = Sha256::new();
        hasher.update(flow.hash);
        inputs.windows.hash(&mut hasher);
        for key in CompiledFlow::flags_read(definition, &inputs.rule_sets, &inputs.experiments) {
            hash_named(&mut hasher, "flag", &key, &[u8::from(flags.contains(&key)); 32]);
        }
        hasher.update(format!("{:?}", self.options.limits).as_bytes());
        for (name, part) in &inputs.rule_sets {
            let hash = self.object(ObjectKind::RuleSet, name).map_or([0; 32], |set| set.hash);
            hash_named(&mut hasher, "rule_set", name, &hash);
            hasher.update(part.revision.to_le_bytes());
        }
        for set in &inputs.arm_sets {
            hash_named(&mut hasher, "arm", &set.key, &set.hash);
        }
        for experiment in &inputs.experiments {
            let hash = CompiledFlow::hash_arms(experiment);
            hash_named(&mut hasher, "experiment", &experiment.experiment, &hash);
        }
        let named = [
            (ObjectKind::List, inputs.lists.keys().collect::<Vec<_>>()),
            (ObjectKind::Table, inputs.tables.keys().collect()),
            (ObjectKind::Setting, inputs.snoozes.keys().collect()),
        ];
        for (kind, names) in named {
            for name in names {
                let hash = self.object(kind, name).map_or([0; 32], |object| object.hash);
                hash_named(&mut hasher, kind.as_str(), name, &hash);
            }
        }
        for (name, model) in &*self.models {
            // The interface is what a flow reads of a model, and Debug prints all of it.
            let hash: [u8; 32] = Sha256::digest(format!("{model:?}").as_bytes()).into();
            hash_named(&mut hasher, "model", name, &hash);
        }
        hasher.finalize().into()
    }

    /// Returns a hash of the compilation inputs of each rule set. An equal hash means an equal
    /// compiled set.
    fn rule_set_keys(
        &self,
        definition: &FlowDefinition,
        inputs: &FlowInputs,
    ) -> BTreeMap<String, [u8; 32]> {
        let mut facts = Sha256::new();
        facts.update(format!("{:?}", self.options.limits).as_bytes());
        // Debug prints all of a field. Derived facts depend on the models' keys and on
        // classification.
        facts.update(format!("{:?}", definition.all_fields()).as_bytes());
        facts.update(format!("{:?}", definition.models.keys()).as_bytes());
        facts.update([u8::from(definition.classify.is_some())]);
        facts.update(
            format!("{:?}", (&definition.windows, &definition.features, &definition.label))
                .as_bytes(),
        );
        inputs.windows.hash(&mut facts);
        facts.update(describe_money(definition));
        if definition.currency_field().is_some() || !inputs.windows.flows.is_empty() {
            // A model that learnt from mixed currencies adds windows and features to the flow.
            let models = self.models.values().filter(|model| !model.definitions.is_empty());
            let learnt: BTreeSet<String> = models
                .map(|model| format!("{:?}", (&model.task, &model.columns, &model.definitions)))
                .collect();
            facts.update(format!("{learnt:?}"));
        }

        let mut keys = BTreeMap::new();
        let is_merged = |name: &String| inputs.arm_sets.iter().any(|set| set.key == *name);
        for name in inputs.rule_sets.keys().filter(|name| !is_merged(name)) {
            let Some(set) = self.object(ObjectKind::RuleSet, name) else { continue };
            let mut hasher = facts.clone();
            hash_named(&mut hasher, "rule_set", name, &set.hash);
            let is_text = |id: &&ObjectId| matches!(id.kind, ObjectKind::List | ObjectKind::Table);
            for id in set.reads.iter().filter(is_text) {
                let hash = self.typed.get(id).map_or([0; 32], |object| object.hash);
                hash_named(&mut hasher, id.kind.as_str(), id.name.as_str(), &hash);
            }
            keys.insert(name.clone(), hasher.finalize().into());
        }
        keys
    }

    fn report_flow(&mut self, name: &str, served: &ServedFlow, inputs: &FlowInputs) {
        self.report.findings.extend(findings_of_flow(name, &served.flow));
        self.report_changed_definitions(name, &served.flow);
        let (sets, _) = split_sets(&served.flow);
        for set in &sets {
            let name: &str = set.name();
            let Some(part) = inputs.rule_sets.get(name) else { continue };
            self.report_findings(set, &part.definition);
        }
        self.report_arm_rule_sets(&served.flow, inputs);
        if !self.options.check {
            return;
        }
        let run_all = || -> Arc<[RuleSetTests]> {
            let run = |set: &Arc<CompiledRuleSet>| {
                let name: &str = set.name();
                let part = inputs.rule_sets.get(name)?;
                let report =
                    set.run_tests_with(&part.definition, served.flow.features(), &self.lists);
                Some(RuleSetTests { rule_set: name.to_owned(), report })
            };
            sets.iter().copied().filter_map(run).collect()
        };
        // People's entries change while the flow stays.
        let tests = match served.flow.list_names().any(|list| self.lists.rows(list).is_some()) {
            true => run_all(),
            false => Arc::clone(served.tests.get_or_init(run_all)),
        };
        self.report.tests.extend(tests.iter().cloned());
    }

    /// Reports the columns that a model which the flow can call has learnt from another definition.
    fn report_changed_definitions(&mut self, name: &str, flow: &CompiledFlow) {
        let Some((id, flags)) = id_of(ObjectKind::Flow, name).zip(self.flags.as_ref()) else {
            return;
        };
        let called = flow.called_models(flags);
        let models = flow.models().map(|(name, model)| (name, &model.interface));
        let models =
            models.filter(|(name, it)| *name == it.name && called.contains(&it.content_hash));
        for (path, message) in models.flat_map(|(_, model)| flow.changed_definitions(model)) {
            let finding = ObjectFinding::new(id.clone(), "definition_changed", path, message);
            self.report.findings.push(finding);
        }
    }

    pub(super) fn report_findings(
        &mut self,
        set: &CompiledRuleSet,
        definition: &RuleSetDefinition,
    ) {
        self.report.rules += set.rules().len();
        self.report.findings.extend(findings_of_enabled_rules(set, definition));
    }
}

/// Like [`findings_of_set`], but a rule that somebody has disabled with `false && (...)` is not dead.
pub(super) fn findings_of_enabled_rules(
    set: &CompiledRuleSet,
    definition: &RuleSetDefinition,
) -> Vec<ObjectFinding> {
    let mut findings = findings_of_set(set);
    for (position, rule) in definition.rules.iter().enumerate() {
        if rule.when.as_deref().is_some_and(|when| when.trim_start().starts_with("false && (")) {
            let path = format!("rules[{position}].when");
            findings.retain(|finding| finding.kind != "dead" || finding.path != path);
        }
    }
    findings
}

/// Returns the object that a path of a rule set belongs to, and the path in that object.
/// `tables.NAME.rows[3]` and `lists.NAME.entries[3]` are places in a table and a list that the set
/// reads.
pub(crate) fn owner_of(object: &ObjectId, path: &str) -> (ObjectId, String) {
    let owner = || {
        let (kind, rest) = match path.split_once('.')? {
            ("tables", rest) => (ObjectKind::Table, rest),
            ("lists", rest) => (ObjectKind::List, rest),
            _ => return None,
        };
        // Names may contain dots. The part after the name begins with one of these.
        let starts = [".rows", ".columns", ".entries"].map(|start| rest.find(start));
        let end = starts.into_iter().flatten().min().unwrap_or(rest.len());
        let inner = rest[end..].trim_start_matches('.');
        Some((id_of(kind, &rest[..end])?, inner.to_owned()))
    };
    let is_set = object.kind == ObjectKind::RuleSet;
    is_set.then(owner).flatten().unwrap_or_else(|| (object.clone(), path.to_owned()))
}

/// Returns the findings of a flow itself.
pub(crate) fn findings_of_flow(name: &str, flow: &CompiledFlow) -> Vec<ObjectFinding> {
    let Some(id) = id_of(ObjectKind::Flow, name) else { return Vec::new() };
    let finding = |found: &FlowFinding| {
        let FlowFinding { kind, path, message, refusal } = found.clone();
        ObjectFinding { refusal, ..ObjectFinding::new(id.clone(), kind, path, message) }
    };
    flow.findings().iter().chain(&flow.shadow_finding()).map(finding).collect()
}

/// Returns the findings of a rule set. A finding about a list or table that the set reads belongs
/// to that object, and its refusal names the object.
pub(crate) fn findings_of_set(set: &CompiledRuleSet) -> Vec<ObjectFinding> {
    let Some(id) = id_of(ObjectKind::RuleSet, set.name()) else { return Vec::new() };
    let finding = |found: &verdict_rules::Finding| {
        let kind = serde_json::to_value(found.kind)
            .ok()
            .and_then(|kind| kind.as_str().map(str::to_owned))
            .unwrap_or_default();
        let (object, path) = owner_of(&id, &found.path);
        let refusal = found.refusal.clone();
        let message = found.message.clone();
        ObjectFinding { refusal, ..ObjectFinding::new(object, &kind, path, message) }
    };
    let mut findings: Vec<ObjectFinding> = Vec::new();
    for found in set.findings().iter().map(finding) {
        // Each rule that reads a table repeats the table's findings.
        if !findings.contains(&found) {
            findings.push(found);
        }
    }
    findings
}
