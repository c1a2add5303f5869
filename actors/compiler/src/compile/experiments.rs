//! Compilation of experiments, metrics and labels into designs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::ObjectKind;
use verdict_config::definition::ExperimentDefinition;
use verdict_config::flags::AssignmentPlan;
use verdict_experiments::classes::REVIEW_OUTCOMES;
use verdict_experiments::design::Design;
use verdict_experiments::event::TextHash;

use super::Compiler;
use crate::experiments::{
    MetricField, ServedExperiments, field_problem, fields_read, metric_columns,
};
use crate::objects::{TypedValue, objects_of_kind};

impl<'a> Compiler<'a> {
    /// Returns all experiments, sorted by key.
    pub(super) fn experiment_objects(&self) -> impl Iterator<Item = &Arc<ExperimentDefinition>> {
        let objects = objects_of_kind(&self.typed, ObjectKind::Experiment);
        objects.filter_map(|(_, object)| match &object.value {
            TypedValue::Experiment(experiment) => Some(experiment),
            _ => None,
        })
    }

    /// Returns the experiments whose arms a flow has. A paused one stays in the flow, so that the
    /// windows of its arms go on counting.
    pub(super) fn experiments_of_flow(&self, flow: &str) -> Vec<Arc<ExperimentDefinition>> {
        let active = self.experiment_objects().filter(|found| found.state.is_active());
        active.filter(|found| found.flow.as_deref() == Some(flow)).cloned().collect()
    }

    /// Returns the plans of the changed experiments; `None` for deleted ones.
    pub(super) fn changed_plans(&self) -> BTreeMap<&'a str, Option<AssignmentPlan>> {
        let ids = self.changed.iter().map(|object| object.key);
        let plan_of = |id| match &self.typed.get(id)?.value {
            TypedValue::Experiment(experiment) => Some(experiment.assignment_plan()),
            _ => None,
        };
        ids.filter(|id| id.kind == ObjectKind::Experiment)
            .map(|id| (id.name.as_str(), plan_of(id)))
            .collect()
    }

    /// Resolves the designs, unless nothing changed that they depend on.
    pub(super) fn compile_experiments(&mut self) {
        use ObjectKind::{Experiment, Flow, Label, Metric};
        let mut kinds = self.changed.iter().map(|object| object.key.kind);
        if !kinds.any(|kind| matches!(kind, Experiment | Metric | Label | Flow)) {
            return;
        }
        let mut next = ServedExperiments::default();
        for (name, object) in objects_of_kind(&self.typed, Metric) {
            let TypedValue::Metric(metric) = &object.value else { continue };
            let covariate = metric.covariate.iter().map(|covariate| &covariate.outcome);
            let outcomes = metric.sources().map(|(_, source)| &source.outcome).chain(covariate);
            next.outcome_names.extend(outcomes.flatten().cloned());
            next.metrics.insert(name.to_owned(), Arc::clone(metric));
        }
        for (name, object) in objects_of_kind(&self.typed, Label) {
            let TypedValue::Label(label) = &object.value else { continue };
            next.outcome_names.extend(label.outcome_names().map(str::to_owned));
            next.labels.insert(name.to_owned(), Arc::clone(label));
        }

        let flows = self.flows.values().map(|served| served.flow.definition());
        let classifying = flows.filter(|flow| flow.classify.is_some());
        let class_labels: BTreeSet<&str> =
            classifying.filter_map(|flow| flow.label.as_deref()).collect();

        for experiment in self.experiment_objects() {
            let design = Design::resolve((**experiment).clone(), &next.metrics, &next.labels)
                .with_class_labels(&class_labels);
            if !design.class_metrics.is_empty() {
                next.outcome_names.extend(REVIEW_OUTCOMES.map(str::to_owned));
            }

            let before = self.experiments.designs.get(&experiment.experiment);
            let shared = before.filter(|before| ***before == design).cloned();
            let design = shared.unwrap_or_else(|| Arc::new(design));
            next.designs.insert(experiment.experiment.clone(), design);
        }
        let read: BTreeSet<&str> =
            next.metrics.values().flat_map(|metric| fields_read(metric)).collect();
        for (flow, served) in self.flows.iter() {
            let fields = (0u32..)
                .zip(metric_columns(&served.flow))
                .filter(|(_, column)| {
                    read.contains(&*column.name) && field_problem(column).is_none()
                })
                .map(|(slot, column)| MetricField { name: TextHash::new(&column.name), slot });
            next.fields.insert(flow.clone(), fields.collect());
        }
        if *self.experiments != next {
            self.experiments = Arc::new(next);
        }
    }
}
