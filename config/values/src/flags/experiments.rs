//! The experiments of a flag set, and their relation to its flags.

use std::sync::Arc;

use super::compiled::{CompiledExperiment, Dependency};
use super::context::EvaluationContext;
use super::resolution::Assignment;
use super::set::FlagSet;
use crate::TimestampMs;

impl FlagSet {
    /// Assigns the unit of a context to an arm of an experiment, without a flag. Returns `None` if
    /// the experiment does not run or the unit does not take part.
    #[must_use]
    pub fn assign(
        &self,
        experiment: &str,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Option<Assignment<'_>> {
        self.experiments.get(experiment)?.assign(context, at).map(|(_, assignment)| assignment)
    }

    /// Returns the key of the experiment that a flag names or contains.
    #[must_use]
    pub fn experiment_of(&self, flag: &str) -> Option<&str> {
        self.find_experiment(flag).map(|experiment| &*experiment.assigner.plan.key)
    }

    /// Returns whether a flag contains its experiment. Nothing measures such an experiment.
    #[must_use]
    pub fn has_inline_experiment(&self, flag: &str) -> bool {
        self.find_experiment(flag).is_some_and(|experiment| experiment.assigner.plan.run.is_none())
    }

    /// Returns the flags that name or contain an experiment with this key, sorted.
    #[must_use]
    pub fn flags_of_experiment(&self, experiment: &str) -> Vec<Arc<str>> {
        self.dependents_of(&Dependency::Experiment(experiment.into()))
    }

    /// Returns the flags that have this flag as a prerequisite, sorted.
    #[must_use]
    pub fn flags_requiring(&self, flag: &str) -> Vec<Arc<str>> {
        self.dependents_of(&Dependency::Flag(flag.into()))
    }

    /// Returns the names in an experiment's `$ref`s that are no segments.
    #[must_use]
    pub fn unknown_segments(&self, experiment: &str) -> Vec<&str> {
        let named = self.experiments.get(experiment).map(|assigner| assigner.named_segments());
        let is_unknown = |name: &&str| !self.segment_hashes.contains(&Arc::from(*name));
        named.into_iter().flatten().filter(is_unknown).collect()
    }

    /// Returns whether a flag has the state `DISABLED`, and so no value.
    #[must_use]
    pub fn is_disabled(&self, flag: &str) -> bool {
        self.find(flag).is_some_and(|flag| !flag.enabled)
    }

    /// Returns whether a flag is disabled, or its kill switch is set.
    #[must_use]
    pub fn is_switched_off(&self, flag: &str) -> bool {
        self.find(flag).is_some_and(|flag| !flag.enabled || flag.off.is_some())
    }

    fn find_experiment(&self, flag: &str) -> Option<&CompiledExperiment> {
        self.find(flag)?.gates.as_ref()?.experiment.as_ref()
    }
}
