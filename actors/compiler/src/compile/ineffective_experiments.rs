//! Findings for experiments that compile, but would not do or measure what they say.
//!
//! A finding refuses changes only while the experiment runs. So it blocks a start, and never a
//! pause, a stop or a kill switch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_config::flags::{FlagSet, TARGETING_KEY};
use verdict_config::{ChangeRejection, Code, FieldType, ObjectId, ObjectKind};
use verdict_decisions::CompiledFlow;
use verdict_experiments::design::Design;

use super::{Compiler, id_of};
use crate::ObjectFinding;
use crate::experiments::{field_problem, fields_read, metric_columns};

/// The `kind` of these findings.
const FINDING_KIND: &str = "ineffective";

impl Compiler<'_> {
    /// Checks the experiments that have not ended against flags and flows.
    pub(super) fn find_ineffective_experiments(&mut self) {
        let Some(flags) = self.flags.clone().filter(|_| self.report.faults.is_empty()) else {
            return;
        };
        let mut findings = Vec::new();
        let mut salts = BTreeMap::new();
        for (key, design) in &self.experiments.designs {
            let experiment = &design.experiment;
            // Only a report needs findings that refuse nothing.
            let is_wanted = experiment.state == ExperimentState::Running
                || (self.options.check && !experiment.state.has_ended());
            let Some(id) = id_of(ObjectKind::Experiment, key).filter(|_| is_wanted) else {
                continue;
            };
            let mut check = Check { id, design, experiment, flags: &flags, found: Vec::new() };
            check.references();
            if let Some(flow) =
                experiment.flow.as_ref().filter(|flow| !self.flows.contains_key(*flow))
            {
                let message = format!("there is no flow {flow}: correct the name");
                check.refuse(Code::UnknownReference, None, "flow", &message);
            }
            if let Some(other) = salts.insert(experiment.salt(), key) {
                let message = format!(
                    "experiment {other} has the same salt, so the arms of both are not independent: \
                     write another `salt`"
                );
                check.report("salt", &message);
            }
            let naming = flags.flags_of_experiment(key);
            check.flags(&naming);
            for served in self.flows.values() {
                let is_read = naming.iter().any(|flag| served.flow.flag_keys().contains(flag));
                if is_read || check.names(&served.flow) {
                    check.flow(&served.flow);
                }
            }
            findings.append(&mut check.found);
        }
        self.report.findings.extend(findings.iter().cloned());
        findings.retain(|finding| finding.refusal.is_some());
        self.refused_experiments = findings.into();
        if self.options.check {
            self.report_drafts(&flags);
        }
    }

    /// Reports the faults that the arms of drafts will have at their start.
    fn report_drafts(&mut self, flags: &FlagSet) {
        let drafts =
            self.experiment_objects().filter(|found| found.state == ExperimentState::Draft);
        for draft in drafts.cloned().collect::<Vec<_>>() {
            let Some(id) = id_of(ObjectKind::Experiment, &draft.experiment) else { continue };
            for object in self.compile_draft(&draft, flags).unwrap_or_default().objects {
                for fault in object.faults {
                    let path = if object.kind == id.kind { fault.path } else { "arms".to_owned() };
                    let message = format!("{id} cannot start: {}", fault.message);
                    let finding = ObjectFinding::new(id.clone(), FINDING_KIND, path, message);
                    self.report.findings.push(finding);
                }
            }
        }
    }
}

/// The check of one experiment.
struct Check<'a> {
    id: ObjectId,
    design: &'a Design,
    experiment: &'a ExperimentDefinition,
    flags: &'a FlagSet,
    found: Vec<ObjectFinding>,
}

impl Check<'_> {
    fn report(&mut self, path: &str, message: &str) {
        let message = format!("{}: {message}", self.id);
        self.found.push(ObjectFinding::new(
            self.id.clone(),
            FINDING_KIND,
            path.to_owned(),
            message,
        ));
    }

    /// Adds a finding that refuses changes of a running experiment and of another object.
    fn refuse(&mut self, code: Code, other: Option<ObjectId>, path: &str, message: &str) {
        self.report(path, message);
        if self.experiment.state == ExperimentState::Running
            && let Some(finding) = self.found.last_mut()
        {
            let objects = other.into_iter().chain([self.id.clone()]);
            finding.refusal = Some(ChangeRejection::for_objects(code, objects));
        }
    }

    /// Refuses a problem in the experiment's own flow. A flow that only reads a flag may be one
    /// client among several, so its problems are only reported.
    fn refuse_if_named(&mut self, flow: &CompiledFlow, path: &str, message: &str) {
        if self.names(flow) {
            self.refuse(
                Code::ExperimentInvalid,
                id_of(ObjectKind::Flow, flow.name()),
                path,
                message,
            );
        } else {
            self.report(path, message);
        }
    }

    fn names(&self, flow: &CompiledFlow) -> bool {
        self.experiment.flow.as_deref() == Some(flow.name())
    }

    fn references(&mut self) {
        for fault in self.design.unresolved() {
            self.refuse(fault.code, None, &fault.path, &fault.message);
        }
        for name in self.flags.unknown_segments(&self.experiment.experiment) {
            let message = format!("$ref names {name:?}, which is no segment: create it");
            self.refuse(Code::UnknownReference, id_of(ObjectKind::Segment, name), "", &message);
        }
    }

    fn flags(&mut self, naming: &[Arc<str>]) {
        let (experiment, flags) = (self.experiment, self.flags);
        let key = &experiment.experiment;
        let needs_flag =
            experiment.flow.is_none() || experiment.arms.iter().any(|arm| arm.variant.is_some());
        if naming.is_empty() && needs_flag && experiment.state == ExperimentState::Running {
            let message = format!(
                "it runs, but no flag names it, so no unit gets a variant: write \
                 \"experiment\": {key:?} in a flag"
            );
            self.report("arms", &message);
        }
        for flag in naming {
            if flags.has_inline_experiment(flag) {
                let message = format!(
                    "flag {flag} has an inline experiment with this key, which ignores this object \
                     and is not measured: write \"experiment\": {key:?} there"
                );
                match experiment.flow {
                    Some(_) => self.refuse(Code::ExperimentCollision, None, "", &message),
                    None => self.report("", &message),
                }
            }
            if flags.is_switched_off(flag) {
                self.report("", &format!("flag {flag} is switched off, so it assigns no unit"));
            } else if flags.targeting_always_wins(flag) {
                let message = format!(
                    "the targeting of flag {flag} always gives a variant, so no unit reaches the \
                     experiment: let it give null for those that take part"
                );
                self.report("", &message);
            }
            if let Some(other) = flags.flags_requiring(flag).first() {
                let message = format!(
                    "flag {flag} is a prerequisite of flag {other}, which follows the arm without \
                     an exposure: let every client of {other} evaluate {flag} as well"
                );
                self.report("", &message);
            }
        }
    }

    fn flow(&mut self, flow: &CompiledFlow) {
        self.unit(flow);
        self.metric_fields(flow);
        self.conditions(flow);
        if self.names(flow) {
            self.arms(flow);
        } else if self.experiment.arms.iter().any(|arm| arm.changes_flow()) {
            let message = format!(
                "flow {} reads its flag, so those units count although they get only the variant: \
                 give that flow a flag of its own",
                flow.name()
            );
            self.report("flow", &message);
        }
    }

    fn unit(&mut self, flow: &CompiledFlow) {
        let (name, definition) = (flow.name(), flow.definition());
        let Some(unit) = self.experiment.unit.as_ref().filter(|unit| *unit != TARGETING_KEY) else {
            if definition.unit.is_none() {
                let message = format!(
                    "flow {name} has no unit, so only requests with the member `unit` take part: \
                     name a field as `unit` in the flow"
                );
                self.report("unit", &message);
            }
            return;
        };
        // A dot would make the name a path into an object.
        let field = definition.fields.get(unit).filter(|field| {
            matches!(field.field_type, FieldType::Symbol | FieldType::String | FieldType::Int)
                && !unit.contains('.')
        });
        match field {
            None => {
                let message = format!(
                    "flow {name} has no symbol, string or int field {unit:?}: name one as the unit"
                );
                self.refuse_if_named(flow, "unit", &message);
            }
            Some(field) if field.is_sensitive() && definition.unit.as_ref() != Some(unit) => {
                let message = format!(
                    "the sensitive field {unit} is not the unit of flow {name}, so an erasure of the \
                     flow's unit leaves the rows of this experiment: erase both values"
                );
                self.report("unit", &message);
            }
            Some(_) => {}
        }
    }

    fn metric_fields(&mut self, flow: &CompiledFlow) {
        for metric in &self.design.metrics {
            for name in fields_read(metric).collect::<BTreeSet<_>>() {
                let field = metric_columns(flow).iter().find(|column| *column.name == *name);
                let Some(problem) = field.map_or(Some("does not exist"), field_problem) else {
                    continue;
                };
                let message = format!(
                    "metric {} reads the field {name:?} of flow {}, which {problem}: use another \
                     `field`, or report the value as an outcome",
                    metric.metric,
                    flow.name()
                );
                self.refuse_if_named(flow, "metrics", &message);
            }
        }
    }

    fn conditions(&mut self, flow: &CompiledFlow) {
        let experiment = self.experiment;
        let targeting = experiment.targeting.iter().map(|rule| ("targeting".to_owned(), rule));
        let segments = experiment.segments.iter();
        let segments = segments.map(|(name, rule)| (format!("segments.{name}"), rule));
        for (path, rule) in targeting.chain(segments) {
            for name in variables_of(rule) {
                let problem = match flow.definition().fields.get(name) {
                    None => "does not exist, so its value is always null: correct the name",
                    Some(field) if field.is_sensitive() => {
                        "is sensitive: exposures show who meets the condition"
                    }
                    Some(_) => continue,
                };
                let flow = flow.name();
                let message =
                    format!("{path} reads the field {name:?} of flow {flow}, which {problem}");
                self.report(&path, &message);
            }
        }
    }

    fn arms(&mut self, flow: &CompiledFlow) {
        let segments = &flow.definition().score.segments;
        for (position, arm) in self.experiment.arms.iter().enumerate() {
            if arm.levels.is_some() && !segments.is_empty() {
                let names: Vec<&str> = segments.iter().map(|segment| &*segment.name).collect();
                let message = format!(
                    "requests in the score's segments ({}) keep their own levels in arm {}: exclude \
                     them by `targeting`",
                    names.join(", "),
                    arm.name
                );
                self.report(&format!("arms[{position}].levels"), &message);
            }
            for (key, model) in &arm.models {
                if flow.reverses_risk(key, model, self.flags) {
                    let message = format!(
                        "model {model} has another positive label than the model that it replaces, \
                         which reverses the risk: write models.{key}.label in the flow first"
                    );
                    self.refuse_if_named(flow, &format!("arms[{position}].models.{key}"), &message);
                }
            }
        }
    }
}

/// Returns the attributes that a JsonLogic rule reads by literal names.
pub(crate) fn variables_of(rule: &Json) -> BTreeSet<&str> {
    let (mut names, mut pending) = (BTreeSet::new(), vec![rule]);
    while let Some(rule) = pending.pop() {
        pending.extend(rule.as_array().into_iter().flatten());
        for (operator, arguments) in rule.as_object().into_iter().flatten() {
            let first = arguments.get(0).unwrap_or(arguments);
            match operator.as_str() {
                "var" => names.extend(first.as_str().and_then(|path| path.split('.').next())),
                // The second argument reads the items of the first.
                "map" | "filter" | "reduce" | "all" | "some" | "none" => pending.push(first),
                _ => pending.push(arguments),
            }
        }
    }
    names.retain(|name| !["", "$flagd", TARGETING_KEY].contains(name));
    names
}
