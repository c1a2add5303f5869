//! The arms of a flow's experiments, and what they replace in one decision.
//!
//! A compiled flow has the parts of all arms side by side, and a decision selects among them. So
//! the size of a flow grows with the sum of its arms, not with their combinations. The selection
//! depends on the exposures alone, and a record has these.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::definition::LevelThresholds;

use super::{Choice, CompiledFlow};
use crate::decision::{Exposure, ExposureKind};
use crate::stage::Stage;

/// An experiment that names the flow.
#[derive(Debug)]
pub(crate) struct FlowExperiment {
    pub key: Arc<str>,
    pub arms: Vec<FlowArm>,
    /// Whether flags can name the experiment.
    pub sets_variants: bool,
    /// The flags that select the models which an arm replaces.
    pub model_flags: Vec<Arc<str>>,
}

/// An arm of such an experiment.
#[derive(Debug)]
pub(crate) struct FlowArm {
    pub name: Arc<str>,
    pub replacements: Replacements,
}

/// The parts that apply in place of the flow's own.
#[derive(Debug, Clone, Default)]
pub(crate) struct Replacements {
    /// Positions among the flow's sets: the flow's own set, and the one that replaces it.
    pub sets: SmallVec<[(usize, usize); 4]>,
    /// Positions among the flow's `arm_models`.
    pub models: SmallVec<[usize; 4]>,
    pub levels: Option<LevelThresholds>,
}

impl Replacements {
    /// Returns the position of the set that runs in the place of one of the flow's own.
    pub fn set_for(&self, own: usize) -> usize {
        self.sets.iter().find(|(replaced, _)| *replaced == own).map_or(own, |(_, set)| *set)
    }
}

impl CompiledFlow {
    /// Returns what the arms of a decision replace. A cluster refuses experiments that can replace
    /// one part for the same unit; otherwise the first key wins.
    pub(crate) fn replacements(&self, exposures: &[Exposure]) -> Replacements {
        let mut all = Replacements::default();
        for experiment in &self.experiments {
            let is_meant = |exposure: &&Exposure| {
                exposure.kind == ExposureKind::Experiment && exposure.key == experiment.key
            };
            let Some(exposure) = exposures.iter().find(is_meant) else { continue };
            if let Some(arm) = experiment.arms.iter().find(|arm| arm.name == exposure.arm) {
                all.sets.extend(arm.replacements.sets.iter().copied());
                all.models.extend(arm.replacements.models.iter().copied());
                all.levels = all.levels.or(arm.replacements.levels);
            }
        }
        all
    }

    /// Returns the choice of a stage in a decision.
    pub(crate) fn choice_of(&self, stage: Stage, replacements: &Replacements) -> Option<&Choice> {
        let mut of_arms = replacements.models.iter().filter_map(|at| self.arm_models.get(*at));
        match (of_arms.find(|(replaced, _)| *replaced == stage), stage) {
            (Some((_, choice)), _) => Some(choice),
            (None, Stage::Classify) => self.classify.as_ref()?.choice.as_ref(),
            (None, Stage::Risk(risk)) => self.risks.get(risk).map(|risk| &risk.choice),
        }
    }

    /// Returns the flow's own choice for a stage, and those of all arms.
    pub(super) fn choices_of(&self, stage: Stage) -> impl Iterator<Item = &Choice> {
        let of_arms = self.arm_models.iter().filter(move |(replaced, _)| *replaced == stage);
        let own = self.choice_of(stage, &Replacements::default());
        own.into_iter().chain(of_arms.map(|(_, choice)| choice))
    }
}
