//! Compilation of a flow's features. They follow the named windows, and precede the rule sets.

use verdict_config::definition::{FeatureDefinition, FlowDefinition};
use verdict_config::{Code, FieldType};
use verdict_rules::{DerivedFacts, Feature, FeatureSet};

use super::Compiler;
use crate::dependencies::FlowDependencies;
use crate::flow::{CompiledFlow, columns};

impl CompiledFlow {
    /// Returns the derived facts and the features with the named windows, for a rule set that is
    /// compiled without its flow. Windows with faults are left out, and then so are all features.
    #[must_use]
    pub fn facts_for_rules(
        definition: &FlowDefinition,
        dependencies: &FlowDependencies<'_>,
    ) -> (DerivedFacts, FeatureSet) {
        let mut compiler = Compiler::new(definition, dependencies);
        if !(compiler.named_windows() && compiler.features()) {
            compiler.features.windows = compiler.windows;
        }
        (compiler.derived, compiler.features)
    }
}

impl Compiler<'_> {
    /// Compiles the features, and returns whether all are valid.
    pub(super) fn features(&mut self) -> bool {
        match FeatureSet::compile(&self.definition.features, &self.environment()) {
            Ok(mut features) => {
                for called in features.windows.iter_mut().skip(self.counters.len()) {
                    *called = self.stored_call(called);
                }
                self.features = features;
            }
            Err(faults) => {
                self.faults.extend(faults);
                return false;
            }
        }
        self.windows.clone_from(&self.features.windows);
        let derived = std::mem::take(&mut self.derived).after_features(self.features.facts());
        self.derived = derived.with_money(self.features.money());
        self.columns = columns::list(self.definition, &self.schema, &self.features);
        self.check_open_features();
        let quotients = self.features.features.iter().filter(|it| it.divides_ints);
        for name in quotients.map(|it| it.name.clone()).collect::<Vec<_>>() {
            let message = "a quotient of ints has no fraction: write double(a) / double(b), or \
                           int(double(a) / double(b)) if that is meant";
            self.finding(format!("features.{name}"), message);
        }
        true
    }

    /// Rejects `sensitive` on a feature that could reveal more than a domain.
    fn check_open_features(&mut self) {
        for (name, definition) in &self.definition.features {
            let Some(is_sensitive) = definition.sensitive() else { continue };
            let feature = self.features.features.iter().find(|feature| *feature.name == **name);

            if is_sensitive || !feature.is_some_and(Feature::is_domain_of_field) {
                let message = "a feature is sensitive if a field that it reads is. Only one that is \
                               exactly email_domain(FIELD) may have `sensitive: false`";
                self.fault(Code::InvalidValue, format!("features.{name}.sensitive"), message);
            }
        }
    }

    /// Compiles the `when` of each source as a feature of its name.
    pub(super) fn source_conditions(&mut self) {
        for (name, source) in &self.definition.sources {
            let Some(when) = source.when.clone().map(FeatureDefinition::Expression) else {
                continue;
            };
            let (path, own_fields) = (format!("sources.{name}.when"), self.definition.fields.len());
            let is_condition = |it: &Feature| {
                it.field_type == FieldType::Bool
                    && it.reads.windows.is_empty()
                    && it.reads.fields.iter().all(|slot| (*slot as usize) < own_fields)
            };
            match FeatureSet::compile([(name, &when)], &self.environment()) {
                Ok(set) if set.features.iter().all(is_condition) => {
                    self.source_conditions.features.extend(set.features)
                }
                Ok(_) => {
                    self.fault(Code::RuleType, path, "write a condition over the request's fields")
                }
                Err(faults) => {
                    faults.into_iter().for_each(|it| self.fault(it.code, &path, it.message))
                }
            }
        }
    }
}
