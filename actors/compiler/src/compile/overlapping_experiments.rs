//! Findings for experiments in files that can claim the same units.
//!
//! The leader refuses such a start. A check of a folder has no leader, and would stay silent.

use verdict_config::ObjectKind;
use verdict_config::definition::{ArmDefinition, ExperimentDefinition};

use super::{Compiler, id_of};
use crate::ObjectFinding;

impl Compiler<'_> {
    pub(super) fn report_overlapping_experiments(&mut self) {
        if self.objects.revision > 0 {
            return;
        }
        let active: Vec<_> =
            self.experiment_objects().filter(|found| found.state.is_active()).cloned().collect();
        for (position, own) in active.iter().enumerate() {
            if let Some(other) = active[..position].iter().find(|other| overlap(own, other))
                && let Some(id) = id_of(ObjectKind::Experiment, &own.experiment)
            {
                let message = format!(
                    "{id} collides with {}, so a node refuses it for the same time and region: put \
                     both into separate ranges of one layer",
                    other.experiment
                );
                self.report.findings.push(ObjectFinding::new(
                    id,
                    "ineffective",
                    "layer".into(),
                    message,
                ));
            }
        }
    }
}

fn overlap(own: &ExperimentDefinition, other: &ExperimentDefinition) -> bool {
    if let (Some(left), Some(right)) = (&own.layer, &other.layer)
        && left.name == right.name
    {
        return left.from < right.until && right.from < left.until;
    }
    let share_a_part = |left: &ArmDefinition, right: &ArmDefinition| {
        left.levels.and(right.levels).is_some()
            || left.models.keys().any(|key| right.models.contains_key(key))
            || left
                .rule_sets()
                .any(|own| right.rule_sets().any(|other| own.rule_set == other.rule_set))
    };
    own.flow == other.flow
        && own.arms.iter().any(|left| other.arms.iter().any(|right| share_a_part(left, right)))
}
