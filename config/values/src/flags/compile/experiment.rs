//! Compiler of experiments, and of the link from a flag to its experiment.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::SetCompiler;
use super::flag::FlagCompiler;
use crate::flags::assignment::{Activity, Assigner, AssignmentPlan};
use crate::flags::compiled::{CompiledExperiment, Dependency};
use crate::flags::extension::Extensions;
use crate::flags::logic::References;
use crate::{Code, Fault, Faults};

impl SetCompiler<'_, '_> {
    /// Compiles the experiments that changed or whose segments did. Returns their flags.
    pub(super) fn compile_experiments(&mut self) -> BTreeSet<Arc<str>> {
        let (before, update) = (self.before, self.update);
        let mut plans = update.experiments.clone();
        if !update.segments.is_empty() {
            for (key, assigner) in before.experiments.iter() {
                if !assigner.named_segments().is_disjoint(&update.segments) {
                    plans.entry(key).or_insert_with(|| Some(assigner.plan.clone()));
                }
            }
        }
        let mut touched = BTreeSet::new();
        for (key, plan) in plans {
            touched.extend(before.dependents_of(&Dependency::Experiment(key.into())));
            let experiments = Arc::make_mut(&mut self.next.experiments);
            match plan.map(|plan| Assigner::compile(plan, &self.next.segments)) {
                None => drop(experiments.remove(key)),
                Some(Ok(assigner)) => drop(experiments.insert(key.into(), Arc::new(assigner))),
                Some(Err(faults)) => {
                    let path = format!("experiment/{key}");
                    self.faults.extend(faults.into_iter().map(|fault| fault.under(&path)));
                }
            }
        }
        touched
    }
}

impl FlagCompiler<'_> {
    /// Links the flag to the experiment that it names or contains.
    pub(super) fn experiment(&mut self, extensions: &Extensions) -> Option<CompiledExperiment> {
        let assigner = match &extensions.experiment {
            Some(rule) => Arc::new(Assigner::compile(rule.into(), &References::default()).ok()?),
            None => self.named_experiment(extensions.experiment_key.as_deref()?)?,
        };
        let arms = assigner.plan.arms.iter();
        let variants = arms.map(|arm| self.variant(arm.variant.as_deref()?)).collect();
        Some(CompiledExperiment { assigner, variants })
    }

    fn named_experiment(&mut self, key: &str) -> Option<Arc<Assigner>> {
        let Some(assigner) = self.experiments.get(key) else {
            let message =
                format!("there is no valid experiment {key}: create it, or correct the key");
            self.faults.push(Fault::new(Code::UnknownReference, "experiment", message));
            return None;
        };
        let found = self.check_variants(&assigner.plan);
        match assigner.plan.activity {
            Activity::Running => self.faults.extend(found),
            Activity::Waiting => self.warnings.extend(found),
            // The variants of arms that lost may go.
            Activity::Ended => {}
        }
        Some(Arc::clone(assigner))
    }

    fn check_variants(&self, plan: &AssignmentPlan) -> Faults {
        let mut problems = Vec::new();
        if plan.arms.iter().all(|arm| arm.variant.is_none()) {
            problems.push("has no arm that sets a `variant`".to_owned());
        }
        for arm in &plan.arms {
            if let Some(name) = arm.variant.as_ref().filter(|name| self.variant(name).is_none()) {
                problems.push(format!("sets the unknown variant {name:?} in its arm {}", arm.name));
            }
        }
        let names: Vec<&str> = self.parts.variants.iter().map(|(name, _)| *name).collect();
        let describe = |problem| {
            let message = format!("{} {problem}: use one of {}", plan.key, names.join(", "));
            Fault::new(Code::ExperimentInvalid, "experiment", message)
        };
        problems.into_iter().map(describe).collect()
    }
}
