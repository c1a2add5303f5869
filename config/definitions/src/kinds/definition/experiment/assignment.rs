//! The assignment that an experiment object defines. The module [`crate::flags`] carries it out.

use std::sync::Arc;

use super::{ArmDefinition, ExperimentDefinition, ExperimentState, ForcedArm, Holdout, Layer};
use crate::flags::{Activity, AssignmentPlan, PlannedArm, draw_arm};

impl ExperimentDefinition {
    /// Returns the slice of a position (0 to 99,999). An open slice counts also after the
    /// allocation was lowered.
    ///
    /// A file that no cluster has seen may allocate more than its open slices. That rest has the
    /// number `slices.len()` and the weights of the arms, as it has once a cluster opens it.
    #[must_use]
    pub fn slice_at(&self, position: u32) -> Option<usize> {
        let slice = self.slices.partition_point(|slice| slice.until.positions() <= position);
        (slice < self.slices.len() || position < self.allocation.positions()).then_some(slice)
    }

    /// Returns the arm that a draw selects in the slice of a position.
    #[must_use]
    pub fn arm_at(&self, position: u32, draw: u32) -> Option<usize> {
        match self.slices.get(self.slice_at(position)?) {
            Some(slice) => draw_arm(slice.weights.iter().copied(), draw),
            None => draw_arm(self.arms.iter().map(|arm| arm.weight), draw),
        }
    }

    /// Returns the parts that decide assignments, for a flag set.
    #[must_use]
    pub fn assignment_plan(&self) -> AssignmentPlan {
        let plan_arm = |arm: &ArmDefinition| PlannedArm {
            name: arm.name.as_str().into(),
            variant: arm.variant.clone(),
        };
        let plan_layer =
            |layer: &Layer| (layer.name.clone(), layer.from.positions()..layer.until.positions());
        let plan_holdout = |holdout: &Holdout| (holdout.name.clone(), holdout.share.positions());
        AssignmentPlan {
            key: self.experiment.as_str().into(),
            run: Some(self.run_id()),
            activity: match self.state {
                ExperimentState::Draft | ExperimentState::Paused => Activity::Waiting,
                ExperimentState::Running => Activity::Running,
                ExperimentState::Stopped | ExperimentState::Shipped | ExperimentState::Archived => {
                    Activity::Ended
                }
            },
            salt: self.salt().to_owned(),
            unit: self.unit.as_deref().map(Arc::from),
            arms: self.arms.iter().map(plan_arm).collect(),
            allocation: self.allocation.positions(),
            slices: self.plan_slices(),
            layer: self.layer.as_ref().map(plan_layer),
            holdouts: self.holdouts.iter().map(plan_holdout).collect(),
            targeting: self.targeting.clone(),
            segments: self.segments.clone().into_iter().collect(),
            regions: self.regions.clone(),
            from: self.from,
            until: self.until,
            forced: self.plan_forced_arms(),
        }
    }

    fn plan_slices(&self) -> Vec<(u32, Vec<u32>)> {
        let open = self.slices.iter().map(|slice| (slice.until.positions(), slice.weights.clone()));
        let has_rest = self.slices.last().is_none_or(|last| last.until < self.allocation);
        let weights = self.arms.iter().map(|arm| arm.weight);
        open.chain(has_rest.then(|| (self.allocation.positions(), weights.collect()))).collect()
    }

    fn plan_forced_arms(&self) -> Vec<([u8; 32], usize)> {
        let read = |forced: &ForcedArm| {
            let hash = hex::decode(&forced.unit_hash).ok()?.try_into().ok()?;
            Some((hash, self.arms.iter().position(|arm| arm.name == forced.arm)?))
        };
        let mut forced: Vec<_> = self.forced.iter().filter_map(read).collect();
        forced.sort_unstable();
        forced
    }
}
