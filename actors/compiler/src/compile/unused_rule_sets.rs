//! Compilation of rule sets that no flow names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::{ExperimentState, RuleSetDefinition};
use verdict_config::flags::FlagSet;
use verdict_config::{Code, Fault, ObjectId, ObjectKind, Schema};
use verdict_decisions::CompiledFlow;
use verdict_rules::Environment;

use super::flows::FlowInputs;
use super::{Compiler, id_of};
use crate::objects::{TypedObject, TypedValue, objects_of_kind};
use crate::{ObjectFinding, RuleSetTests};

impl Compiler<'_> {
    /// Checks rule sets that no flow names. Nothing runs them, but mistakes in them are reported.
    pub(super) fn compile_unused_rule_sets(&mut self) {
        let used: BTreeSet<String> = self
            .flows
            .values()
            .flat_map(|served| served.flow.rule_sets().map(|set| set.name().to_string()))
            .chain(self.report.faults.iter().map(|fault| fault.object.name.to_string()))
            .collect();
        let unused: Vec<(String, TypedObject)> = objects_of_kind(&self.typed, ObjectKind::RuleSet)
            .filter(|(name, _)| !used.contains(*name))
            .map(|(name, object)| (name.to_owned(), object.clone()))
            .collect();
        for (name, object) in unused {
            if let (TypedValue::RuleSet(definition), Some(id)) =
                (&object.value, id_of(ObjectKind::RuleSet, &name))
            {
                self.compile_unused_rule_set(&id, definition);
            }
        }
    }

    /// Returns whether a set waits for the start or the shipping of an experiment.
    fn is_copy_of_arm(&self, name: &str) -> bool {
        let open =
            self.experiment_objects().filter(|found| found.state != ExperimentState::Archived);
        open.flat_map(|experiment| experiment.copied_rule_sets()).any(|copy| copy == name)
    }

    fn compile_unused_rule_set(&mut self, id: &ObjectId, definition: &RuleSetDefinition) {
        let flow = self.object(ObjectKind::Flow, &definition.flow).map(|flow| flow.value.clone());
        let Some(TypedValue::Flow(flow)) = flow else {
            let message = format!("there is no flow {}", definition.flow);
            return self.fault(id, Fault::new(Code::UnknownReference, "flow", message));
        };
        let (mut lists, mut tables) = (BTreeMap::new(), BTreeMap::new());
        for (id, object) in self.typed.iter() {
            match &object.value {
                TypedValue::List(list) => {
                    lists.insert(id.name.to_string(), Arc::clone(list));
                }
                TypedValue::Table(table) => {
                    tables.insert(id.name.to_string(), Arc::clone(table));
                }
                _ => {}
            }
        }
        let windows = self.window_inputs(&flow);
        let inputs = FlowInputs { lists, tables, windows, ..FlowInputs::default() };
        let flags = FlagSet::default();
        let (derived, features) =
            CompiledFlow::facts_for_rules(&flow, &self.dependencies(&inputs, &flags));
        let environment = Environment {
            money: None,
            schema: &Schema::new(&flow.all_fields()).evaluated_by(self.options.limits.evaluation),
            derived: &derived,
            windows: &features.windows,
            lists: &inputs.lists,
            tables: &inputs.tables,
            limits: self.options.limits,
        };
        match verdict_rules::compile(definition, &environment) {
            Ok(set) => {
                self.report_findings(&set, definition);
                if !self.is_copy_of_arm(&definition.rule_set) {
                    let message =
                        format!("flow {} does not name this set: no rule of it runs", flow.flow);
                    let finding = ObjectFinding::new(id.clone(), "unused", String::new(), message);
                    self.report.findings.push(finding);
                }
                let report = set.run_tests_with(definition, &features, &self.lists);
                let rule_set = definition.rule_set.clone();
                self.report.tests.push(RuleSetTests { rule_set, report });
            }
            Err(faults) => self.faults(id, faults),
        }
    }
}
