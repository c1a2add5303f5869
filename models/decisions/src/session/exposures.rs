//! The exposures of one decision: first those by flags, then those by the flow's experiments.
//!
//! Assignments wait on the stack and share their texts with the flag set. A decision therefore
//! allocates two lists, whatever the number of its exposures is.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::TimestampMs;
use verdict_config::flags::{Assignment, Enrolment, EvaluationContext, FlagSet};

use crate::decision::{Exposure, ExposureKind};
use crate::flow::{CompiledFlow, FlowExperiment};

/// An enrolment with its unit.
#[derive(Debug)]
pub(crate) struct UnitEnrolment {
    /// `None` means the unit of the decision.
    pub unit: Option<Arc<str>>,
    pub enrolment: Enrolment,
}

/// An assignment, with the flag that caused it.
type FlagAssignment<'s> = (Option<&'s Arc<str>>, Assignment<'s>);

/// The assignments of a decision.
#[derive(Default)]
pub(super) struct Assignments<'s>(SmallVec<[FlagAssignment<'s>; 8]>);

impl<'s> Assignments<'s> {
    pub fn add_flag(&mut self, flag: &'s Arc<str>, assignment: Assignment<'s>) {
        self.0.push((Some(flag), assignment));
    }

    /// Assigns the unit in the experiments that name the flow.
    pub fn add_flow(
        &mut self,
        flow: &CompiledFlow,
        flags: &'s FlagSet,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) {
        for experiment in &flow.experiments {
            if !is_left_to_flags(experiment, flow, flags)
                && let Some(assignment) = flags.assign(&experiment.key, context, at)
            {
                self.0.push((None, assignment));
            }
        }
    }

    /// Returns the exposures for the response and the record.
    pub fn exposures(&self, flow: &CompiledFlow) -> Arc<[Exposure]> {
        let exposures = self.0.iter().map(|(flag, assignment)| Exposure {
            kind: ExposureKind::Experiment,
            key: Arc::clone(assignment.experiment),
            flag: flag.cloned(),
            arm: Arc::clone(assignment.arm),
            unit: Arc::clone(assignment.by.unwrap_or(&flow.unit_name)),
            forced: assignment.enrolment.is_some_and(|enrolment| enrolment.forced),
        });
        exposures.collect()
    }

    /// Returns one enrolment for each run, also if several flags name its experiment.
    pub fn enrolments(&self, context: &EvaluationContext<'_>) -> Vec<UnitEnrolment> {
        let mut all: Vec<UnitEnrolment> = Vec::with_capacity(self.0.len());
        for (_, assignment) in &self.0 {
            let Some(enrolment) = assignment.enrolment else { continue };
            if all.iter().any(|known| known.enrolment.run == enrolment.run) {
                continue;
            }
            let other_unit = assignment.by.and_then(|_| assignment.unit(context));
            let other_unit = other_unit.filter(|unit| Some(&**unit) != context.targeting_key());
            let unit = other_unit.map(|unit| {
                let mut copies = all.iter().filter_map(|known| known.unit.as_ref());
                copies.find(|copy| ***copy == *unit).cloned().unwrap_or_else(|| unit.into())
            });
            all.push(UnitEnrolment { unit, enrolment });
        }
        all
    }
}

/// Returns whether the flow must not assign units by itself. A flag that names the experiment has
/// already decided who takes part. And the kill switch of a model must also stop its challengers.
fn is_left_to_flags(experiment: &FlowExperiment, flow: &CompiledFlow, flags: &FlagSet) -> bool {
    let names_it = |flag: &Arc<str>| flags.experiment_of(flag) == Some(&experiment.key);
    experiment.model_flags.iter().any(|flag| flags.is_switched_off(flag))
        || (experiment.sets_variants && flow.flags.iter().any(names_it))
}
