//! Compiler of flows. It collects every fault before it returns.

mod arms;
mod checks;
mod features;
mod flags;
mod levels;
mod mixed_windows;
mod models;
mod snoozes;
mod windows;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use indexmap::IndexMap;
use verdict_config::definition::{
    Effect, ExperimentDefinition, FlowDefinition, LevelThresholds, RiskModelDefinition,
    RuleDefinition, RuleSetDefinition,
};
use verdict_config::{Code, EvaluationVersion, Fault, Faults, ObjectKind, Schema};
use verdict_rules::{
    DerivedFacts, Environment, FeatureSet, FlowMoney, Phase, WindowCounter, WindowRead,
};

use super::sets::{FlowSet, SetUse};
use super::{
    Choice, ClassifyStage, CompiledFlow, Fallback, FlowColumn, FlowError, FlowExperiment,
    FlowFinding, FlowModel, Incompatibility, ObjectFaults, RiskStage, Snoozes, sets,
};
use crate::canonical;
use crate::dependencies::{FlowDependencies, RuleSetDependency};
use crate::stage::Stage;
use flags::{flag_keys, switch_flags};

impl CompiledFlow {
    /// Compiles a flow with its rule sets, and resolves all its references.
    ///
    /// An absent flag is only a finding. Its rules are off, and its switches are on.
    ///
    /// # Errors
    /// Every fault of the flow and of its rule sets, by object.
    pub fn compile(
        definition: &FlowDefinition,
        dependencies: &FlowDependencies<'_>,
    ) -> Result<Self, FlowError> {
        let extended = mixed_windows::extend_for_models(definition, dependencies);
        // The faults that a user sees must be those of the flow as it is written.
        let compiled = extended.and_then(|flow| Self::compile_as_written(&flow, dependencies).ok());
        compiled.map_or_else(|| Self::compile_as_written(definition, dependencies), Ok)
    }

    fn compile_as_written(
        definition: &FlowDefinition,
        dependencies: &FlowDependencies<'_>,
    ) -> Result<Self, FlowError> {
        let mut compiler = Compiler::new(definition, dependencies);
        compiler.check();
        if !(compiler.named_windows() && compiler.features()) {
            // The rules that read an invalid window or feature would only add misleading faults.
            return Err(compiler.into_error());
        }
        compiler.source_conditions();
        compiler.sets();
        compiler.segments();
        compiler.models();
        let classify = compiler.classify();
        compiler.levels = compiler.levels();
        let risks = compiler.risks();
        let fallback = compiler.fallback();
        compiler.experiments(classify.as_ref());
        sets::name_rules(&mut compiler.sets);
        let snoozes = compiler.snoozes();
        compiler.finish(classify, risks, fallback, snoozes)
    }

    /// Returns the flags that a flow reads, sorted. Its compilation depends only on which of them
    /// exist.
    #[must_use]
    pub fn flags_read(
        definition: &FlowDefinition,
        rule_sets: &BTreeMap<String, RuleSetDependency>,
        experiments: &[Arc<ExperimentDefinition>],
    ) -> Vec<Arc<str>> {
        flag_keys(definition, rule_sets, experiments)
    }
}

struct Compiler<'a> {
    definition: &'a FlowDefinition,
    dependencies: &'a FlowDependencies<'a>,
    schema: Schema,
    /// `None` before evaluation version 6, whose windows took amounts as they were.
    money: Option<Arc<FlowMoney>>,
    derived: DerivedFacts,
    flags: Vec<Arc<str>>,
    faults: Faults,
    objects: Vec<ObjectFaults>,
    findings: Vec<FlowFinding>,
    sets: Vec<FlowSet>,
    segments: Option<FlowSet>,
    windows: Vec<Arc<WindowRead>>,
    counters: Vec<WindowCounter>,
    features: FeatureSet,
    source_conditions: FeatureSet,
    columns: Vec<FlowColumn>,
    levels: LevelThresholds,
    /// The stages of the score, with the scale that levels in probabilities give them.
    risk_definitions: IndexMap<String, RiskModelDefinition>,
    models: BTreeMap<String, Arc<FlowModel>>,
    experiments: Vec<FlowExperiment>,
    arm_models: Vec<(Stage, Choice)>,
    /// Reasons why models cannot be used here, by name.
    incompatibilities: BTreeMap<String, Incompatibility>,
}

impl<'a> Compiler<'a> {
    fn new(definition: &'a FlowDefinition, dependencies: &'a FlowDependencies<'a>) -> Self {
        let keys = definition.models.keys().map(String::as_str);
        let evaluation = dependencies.limits.evaluation;
        let schema = Schema::new(&definition.all_fields()).evaluated_by(evaluation);
        let money =
            (evaluation >= EvaluationVersion::V6).then(|| FlowMoney::new(definition, &schema));
        Self {
            definition,
            dependencies,
            schema,
            money: money.map(Arc::new),
            derived: DerivedFacts::of_flow(keys, definition.classify.is_some()),
            flags: flag_keys(definition, dependencies.rule_sets, dependencies.experiments),
            faults: Faults::new(),
            objects: Vec::new(),
            findings: Vec::new(),
            sets: Vec::new(),
            segments: None,
            windows: Vec::new(),
            counters: Vec::new(),
            features: FeatureSet::default(),
            source_conditions: FeatureSet::default(),
            columns: Vec::new(),
            levels: LevelThresholds::default(),
            risk_definitions: definition.models.clone(),
            models: BTreeMap::new(),
            experiments: Vec::new(),
            arm_models: Vec::new(),
            incompatibilities: BTreeMap::new(),
        }
    }

    fn fault(&mut self, code: Code, path: impl Into<String>, message: impl Into<String>) {
        self.faults.push(Fault::new(code, path, message));
    }

    fn finding(&mut self, path: impl Into<String>, message: impl Into<String>) {
        self.findings.push(FlowFinding::new(path, message));
    }

    fn check(&mut self) {
        checks::check(self.definition, &mut self.faults, &mut self.findings);
    }

    fn sets(&mut self) {
        let mut uses: Vec<(&str, SetUse, String)> = Vec::new();
        let hard = self.definition.rules.iter().map(|name| (name, true));
        let classify = self.definition.classify.iter().flat_map(|classify| &classify.rules);
        let mut position = (0usize, 0usize);
        for (name, hard) in hard.chain(classify.map(|name| (name, false))) {
            let path = if hard {
                position.0 += 1;
                format!("rules[{}]", position.0 - 1)
            } else {
                position.1 += 1;
                format!("classify.rules[{}]", position.1 - 1)
            };
            match uses.iter_mut().find(|(known, ..)| known == name) {
                Some((_, set_use, _)) if (hard && set_use.hard) || (!hard && set_use.classify) => {
                    self.faults.push(Fault::new(
                        Code::DuplicateName,
                        path,
                        format!("rule set {name} is named twice"),
                    ));
                }
                Some((_, set_use, _)) => set_use.classify = true,
                None => {
                    uses.push((name, SetUse { hard, classify: !hard, member_only: false }, path))
                }
            }
        }
        let classify = self.definition.classify.iter().filter_map(|stage| stage.model.as_ref());
        let classify = classify.map(|choice| ("classify.model".to_owned(), choice));
        let risks = self.definition.models.iter();
        let risks = risks.map(|(key, risk)| (format!("models.{key}.model"), &risk.model));
        for (path, choice) in classify.chain(risks) {
            for name in choice.member_rule_sets() {
                if !uses.iter().any(|(known, ..)| known == name) {
                    uses.push((
                        name,
                        SetUse { member_only: true, ..SetUse::default() },
                        path.clone(),
                    ));
                }
            }
        }
        for (name, set_use, path) in uses {
            self.set(name, set_use, &path);
        }
    }

    fn set(&mut self, name: &str, set_use: SetUse, path: &str) {
        let Some(part) = self.dependencies.rule_sets.get(name) else {
            let message = format!("there is no rule set {name}");
            return self.fault(Code::UnknownReference, path, message);
        };
        let definition = Arc::clone(&part.definition);
        if definition.flow != self.definition.flow {
            let message = format!("rule set {name} is written for flow {}", definition.flow);
            return self.fault(Code::InvalidValue, path, message);
        }
        let compiled = match &part.compiled {
            Some(compiled) => Ok(Arc::clone(compiled)),
            None => verdict_rules::compile(&definition, &self.environment()).map(Arc::new),
        };
        let compiled = match compiled {
            Ok(compiled) => compiled,
            Err(faults) => return self.object_faults(ObjectKind::RuleSet, name, faults),
        };
        let mut faults = Faults::new();
        for (position, rule) in definition.rules.iter().enumerate() {
            let late = compiled.rules().get(position).is_some_and(|rule| rule.phase == Phase::Late);
            let mut refuse = |message: &str| {
                let path = format!("rules[{position}].when");
                faults.push(Fault::new(Code::InvalidValue, path, message));
            };
            if late && rule.then.allow {
                refuse("an allow decides before models: it may not read what they answer");
            }
            if late && set_use.classify && (rule.then.label.is_some() || !set_use.hard) {
                refuse(
                    "a rule that classifies runs before models: it may not read what they answer",
                );
            }
            if late && set_use.member_only {
                refuse("a member of an ensemble runs before models: it may not read their outputs");
            }
            if set_use.member_only && (rule.then.outcome.is_some() || rule.then.allow) {
                let path = format!("rule_set/{name}.rules[{position}].then");
                let message =
                    "the set is only a member of an ensemble: outcomes and allows have no effect";
                self.findings
                    .push(FlowFinding { kind: "no_effect", ..FlowFinding::new(path, message) });
            }
            if set_use.classify && !set_use.hard && has_risk_effect(&rule.then) {
                let path = format!("rule_set/{name}.rules[{position}].then");
                let message = "the set is named under classify.rules only: points, floors, caps, \
                               outcomes and allows of its rules have no effect";
                self.findings
                    .push(FlowFinding { kind: "no_effect", ..FlowFinding::new(path, message) });
            }
        }
        if !faults.is_empty() {
            return self.object_faults(ObjectKind::RuleSet, name, faults);
        }
        let mut set = FlowSet::new(compiled, set_use, part.revision, &self.schema, &self.derived);
        (set.position, set.place) = (self.sets.len(), self.sets.len());
        set.blocking = super::shadow_mode::blocking_rules(&definition, self.dependencies);
        set.descriptions = definition
            .rules
            .iter()
            .map(|rule| rule.description.as_deref().map(Arc::from))
            .collect();
        self.map_inputs_to_flow(&mut set);
        self.sets.push(set);
    }

    fn conversions(&self) -> Vec<Arc<FlowMoney>> {
        let mut sets = self.sets.iter().chain(&self.segments);
        let converts =
            self.features.converts_money() || sets.any(|set| set.compiled.converts_money());
        let of_windows = self.windows.iter().filter_map(|read| read.money.as_ref());

        let all = of_windows.chain(self.money.iter().filter(|_| converts));
        let mut conversions: Vec<_> =
            all.filter(|money| money.currencies().reporting.is_some()).cloned().collect();
        conversions.dedup();
        conversions
    }

    fn environment(&self) -> Environment<'_> {
        Environment {
            schema: &self.schema,
            derived: &self.derived,
            money: self.money.as_ref(),
            windows: self.windows.get(..self.counters.len()).unwrap_or_default(),
            lists: self.dependencies.lists,
            tables: self.dependencies.tables,
            limits: self.dependencies.limits,
        }
    }

    /// Maps the windows and flags of a rule set to those of the flow.
    fn map_inputs_to_flow(&mut self, set: &mut FlowSet) {
        for window in set.compiled.windows() {
            let known = self.windows.iter().position(|known| known.text == window.text);
            let position = known.unwrap_or(self.windows.len());
            if known.is_none() {
                self.windows.push(self.stored_call(window));
            }
            set.windows.push(position);
        }
        let first = self.schema.fields().len();
        let slots = set.compiled.rules().iter().flat_map(|rule| rule.reads.iter());
        let read = slots
            .filter_map(|slot| self.features.features.get((*slot as usize).checked_sub(first)?));
        set.feature_windows =
            read.flat_map(|feature| feature.reads.windows.iter().copied()).collect();
        let features = &self.columns[self.columns.len() - self.features.features.len()..];
        for (is_sensitive, feature) in set.slot_sensitive.iter_mut().skip(first).zip(features) {
            *is_sensitive = feature.is_sensitive;
        }
        for (rule, info) in (0u32..).zip(set.compiled.rules()) {
            let flag = info.flag.as_ref().and_then(|key| self.flags.binary_search(key).ok());
            set.flags.extend(flag.map(|flag| (rule, flag)));
        }
    }

    /// Compiles the conditions of segments as rules of a separate rule set, so that they use the
    /// same language.
    fn segments(&mut self) {
        let segments = &self.definition.score.segments;
        if segments.is_empty() {
            return;
        }
        let rules = segments.iter().enumerate().map(|(position, segment)| RuleDefinition {
            id: format!("segment{position}"),
            description: None,
            category: None,
            severity: None,
            when: Some(segment.when.clone()),
            table: None,
            unknown: Some(verdict_config::definition::UnknownPolicy::NoMatch),
            then: Effect::default(),
            flag: None,
            tests: Vec::new(),
        });
        let definition = RuleSetDefinition {
            rule_set: "segments".to_owned(),
            flow: self.definition.flow.clone(),
            description: None,
            owner: None,
            purpose: None,
            review_by: None,
            cost_units_max: None,
            rules: rules.collect(),
        };
        match verdict_rules::compile(&definition, &self.environment()) {
            Ok(compiled) => {
                let (compiled, no_use) = (Arc::new(compiled), SetUse::default());
                let mut set = FlowSet::new(compiled, no_use, 0, &self.schema, &self.derived);
                self.map_inputs_to_flow(&mut set);
                self.segments = Some(set);
            }
            Err(faults) => self.faults.extend(faults.into_iter().map(|mut fault| {
                if let Some(rest) = fault.path.strip_prefix("rules[") {
                    fault.path = format!("score.segments[{rest}");
                }
                fault
            })),
        }
    }

    fn object_faults(&mut self, kind: ObjectKind, name: &str, faults: Faults) {
        self.objects.push(ObjectFaults { kind, name: name.to_owned(), faults });
    }

    fn into_error(mut self) -> FlowError {
        if !self.faults.is_empty() {
            let name = self.definition.flow.clone();
            self.objects
                .insert(0, ObjectFaults { kind: ObjectKind::Flow, name, faults: self.faults });
        }
        FlowError { objects: self.objects }
    }

    fn finish(
        mut self,
        classify: Option<ClassifyStage>,
        risks: Vec<RiskStage>,
        fallback: Option<Fallback>,
        snoozes: Snoozes,
    ) -> Result<CompiledFlow, FlowError> {
        self.check_cost();
        self.mark_keys();
        if !self.faults.is_empty() || !self.objects.is_empty() {
            return Err(self.into_error());
        }
        let expected =
            |field: &verdict_config::Field| field.need == verdict_config::Presence::Expected;
        let mut flow = CompiledFlow {
            name: self.definition.flow.as_str().into(),
            content_hash: self.content_hash(),
            evaluation: self.dependencies.limits.evaluation,
            field_names: self.schema.fields().map(|(name, _)| Arc::from(name)).collect(),
            expected: (0u32..)
                .zip(self.schema.fields())
                .filter(|(_, (_, field))| expected(field))
                .map(|(slot, _)| slot)
                .collect(),
            conversions: self.conversions(),
            raw_fields: super::raw_rows::raw_fields(self.definition),
            unit_slot: self.definition.unit.as_deref().and_then(|name| self.schema.slot(name)),
            unit_name: self.definition.unit.as_deref().unwrap_or("unit").into(),
            segment_levels: self.definition.score.segments.iter().map(|s| s.levels).collect(),
            switches: switch_flags(self.definition, &self.flags),
            counted_flows: self.counted_flows(),
            definition: self.definition.clone(),
            schema: self.schema,
            sets: self.sets,
            segments: self.segments,
            windows: self.windows,
            counters: self.counters,
            counting: Vec::new(),
            features: self.features,
            source_conditions: self.source_conditions,
            list_names: self.dependencies.lists.keys().cloned().collect(),
            present_lists: Default::default(),
            list_history: Default::default(),
            undated_lists: Vec::new(),
            stale_lists: Vec::new(),
            columns: self.columns,
            levels: self.levels,
            models: self.models,
            incompatibilities: self.incompatibilities,
            classify,
            risks,
            fallback,
            experiments: self.experiments,
            arm_models: self.arm_models,
            flags: self.flags,
            snoozes,
            findings: self.findings,
        };
        flow.set_list_ages(self.dependencies.lists);
        flow.counting = flow.choose_counting();

        for position in 0..flow.sets.len() {
            flow.sets[position].unchecked = flow.find_unchecked_rules(&flow.sets[position]);
        }

        for key in flow.flags.iter().filter(|key| !self.dependencies.flags.contains(key)) {
            // The catalogue's compiler reports a rule without its flag, at the rule.
            let mut rules = flow.sets.iter().flat_map(|set| set.compiled.rules());
            if rules.any(|rule| rule.flag.as_deref() == Some(&**key)) {
                continue;
            }

            let effect = flow.describe_flag_without_value(key);
            let message = format!("flag {key:?} does not exist, so {effect}");
            flow.findings.push(FlowFinding::new("flags", message));
        }
        Ok(flow)
    }

    fn check_cost(&mut self) {
        let cost = |set: &FlowSet| set.compiled.cost_units_max();
        let places = (0..self.sets.len())
            .filter_map(|place| self.sets.iter().filter(|set| set.place == place).map(cost).max());
        let worst = places.chain(self.segments.iter().map(cost)).fold(0, u64::saturating_add);
        if let Some(limit) = self.definition.cost_units_max
            && worst > limit
        {
            let message = format!(
                "its rules may cost {worst} units, more than cost_units_max {limit}: such a \
                 decision abstains"
            );
            self.finding("cost_units_max", message);
        }
    }

    fn content_hash(&self) -> [u8; 32] {
        let mut text = Vec::new();
        let mut member = |name: &str, bytes: &[u8]| {
            text.extend_from_slice(name.as_bytes());
            text.push(0);
            text.extend_from_slice(&(bytes.len() as u64).to_le_bytes());
            text.extend_from_slice(bytes);
        };
        let json = |value: serde_json::Result<serde_json::Value>| {
            let mut bytes = Vec::new();
            canonical::write_json(&mut bytes, &value.unwrap_or_default());
            bytes
        };
        // Tests do not affect decisions. A flow with other tests can therefore still replay earlier
        // decisions.
        let mut decides = FlowDefinition { tests: Vec::new(), ..self.definition.clone() };
        for field in decides.fields.values_mut() {
            *field = field.as_hashed();
        }
        // Earlier versions took `rescreen: false` for an absent field, and records name their hash.
        if self.dependencies.limits.evaluation < EvaluationVersion::V6
            && let Some(review) = &mut decides.review
        {
            review.rescreen.take_if(|rescreens| !*rescreens);
        }
        // The same holds for `exact: false`.
        if self.dependencies.limits.evaluation < verdict_config::EvaluationVersion::V6 {
            for window in decides.windows.values_mut() {
                window.exact.take_if(|is_exact| !*is_exact);
            }
        }
        member("flow", &json(serde_json::to_value(decides)));
        for set in &self.sets {
            member(&set.label, set.compiled.content_hash().as_bytes());
        }
        if let Some(set) = &self.segments {
            member("segments", set.compiled.content_hash().as_bytes());
        }
        // Named windows also depend on the counted flow's types and label.
        for read in self.counters.iter().map(WindowCounter::read) {
            member(&read.series_text(), read.result.as_str().as_bytes());
            if let Some(money) = &read.money {
                member("rates", &json(serde_json::to_value(money.currencies().rates())));
            }
        }
        // The definition has the text of features and keys, but not the entries that they read.
        let read_by = self.windows.iter().map(|read| &*read.grouping);
        let keys = read_by.chain(self.counters.iter().map(WindowCounter::key));
        let key_texts = keys.flat_map(|key| key.parts()).map(|part| part.text.as_str());
        let features = self.definition.features.values().map(|feature| feature.expression());
        for expression in features.chain(key_texts.collect::<BTreeSet<_>>()) {
            let names = verdict_config::kinds::ExpressionNames::parse(expression);
            for list in names.lists.iter().filter_map(|it| self.dependencies.lists.get(it)) {
                let digest = list.digest(self.dependencies.limits.evaluation);
                let whole = || json(serde_json::to_value(list.as_ref()));
                member("feature list", &digest.unwrap_or_else(whole));
            }
            for table in names.lookups.iter().filter_map(|it| self.dependencies.tables.get(&it.0)) {
                let digest = table.digest(self.dependencies.limits.evaluation);
                let whole = || json(serde_json::to_value(table.as_ref()));
                member("feature table", &digest.unwrap_or_else(whole));
            }
        }
        for (name, model) in &self.models {
            member(name, model.interface.content_hash.as_bytes());
        }
        let codes = self.definition.classify.as_ref().and_then(|classify| classify.codes.as_ref());
        if let Some(table) = codes.and_then(|codes| self.dependencies.tables.get(&codes.table)) {
            member("codes", &json(serde_json::to_value(table.as_ref())));
        }
        let levels = self.definition.classify.iter().flat_map(|classify| &classify.levels);
        for table in levels.filter_map(|level| self.dependencies.tables.get(level.table.as_ref()?))
        {
            member("level", &json(serde_json::to_value(table.as_ref())));
        }
        if let Some(list) = self.dependencies.lists.get(&format!("snooze.{}", self.definition.flow))
        {
            member("snooze", &json(serde_json::to_value(list.as_ref())));
        }
        for (name, snooze) in self.dependencies.snoozes {
            member(name, &json(serde_json::to_value(snooze.as_ref())));
        }
        for experiment in self.dependencies.experiments {
            member(&experiment.experiment, &CompiledFlow::hash_arms(experiment));
        }
        canonical::sha256(&text)
    }
}

fn has_risk_effect(effect: &Effect) -> bool {
    effect.points.is_some()
        || effect.floor.is_some()
        || effect.cap.is_some()
        || effect.outcome.is_some()
        || effect.allow
}
