//! Outputs of models, checked and combined to one output for each stage.

use std::sync::Arc;

use smallvec::{SmallVec, smallvec};
use verdict_config::model::ModelScores;

use super::{ModelUse, Session};
use crate::ensemble::Distribution;
use crate::flow::FlowModel;
use crate::stage::{ModelFailure, ModelRole, Stage};

/// Output of a classification stage.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ClassOutput {
    pub distribution: Distribution,
    /// Positions of the rule sets whose labels are part of the distribution.
    pub rule_sets: Vec<usize>,
    pub source: Arc<str>,
    pub out_of_distribution: bool,
}

/// Output of a scoring stage.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RiskOutput {
    /// The probability, or the value of a regression in a stage without points.
    pub probability: f64,
    /// The origins of the probability, each with its share of the stage's points, 0 to 1.
    pub shares: SmallVec<[(Voter, f64); 1]>,
    pub source: Arc<str>,
    pub out_of_distribution: bool,
}

/// A model or a rule set that takes part in the output of a stage.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Voter {
    /// A model, by the number of its call.
    Model(usize),
    /// A rule set, by the source of its strongest rule.
    Rules(Arc<str>),
}

/// Checks the output of a model: it must have one score per label, and all scores must be
/// probabilities. The value of a regression must be finite.
pub(crate) fn check_output(
    model: &FlowModel,
    output: ModelScores,
) -> Result<ModelScores, ModelFailure> {
    let is_valid = |score: &f32| match model.is_regression() {
        true => score.is_finite(),
        false => (-1e-6..=1.000_001).contains(score),
    };
    let fits = output.scores.len() == model.interface.scores_len()
        && output.scores.iter().all(is_valid)
        && output.ood_distance.is_none_or(|distance| !distance.is_nan());
    if fits { Ok(output) } else { Err(ModelFailure::Failed) }
}

impl Session {
    /// Returns the output of a use. A call without an output counts as failed.
    pub(crate) fn output(
        &self,
        used: &ModelUse,
    ) -> Result<(&FlowModel, &ModelScores), ModelFailure> {
        let call = self.calls.get(used.call?).ok_or(ModelFailure::Failed)?;
        match &call.result {
            Some(Ok(output)) => Ok((&call.model, output)),
            Some(Err(failure)) => Err(*failure),
            None => Err(ModelFailure::Failed),
        }
    }

    /// Returns the uses that determine the output of a stage: the fallback if there is one, else
    /// the selection. Models with young or unavailable windows are left out.
    pub(super) fn effective_uses(&self, stage: Stage) -> SmallVec<[&ModelUse; 4]> {
        let of_stage =
            self.uses.iter().filter(|used| used.stage == stage && !self.is_withheld(used));
        let has_fallback = of_stage.clone().any(|used| used.role == ModelRole::Fallback);

        let mut uses = SmallVec::new();
        for used in of_stage {
            let is_selected = matches!(used.role, ModelRole::Primary | ModelRole::Ensemble);
            if used.role == ModelRole::Fallback || (is_selected && !has_fallback) {
                uses.push(used);
            }
        }
        uses
    }

    /// Returns the output of the classification models, or `None` if none was called or all failed.
    pub(crate) fn class_output(&self) -> Option<ClassOutput> {
        let uses = self.effective_uses(Stage::Classify);
        let first = uses.first()?;
        if let Some((ensemble, _)) = &first.member_of {
            return self.combine_classes(ensemble, &uses);
        }
        self.output(first).ok().map(|(model, output)| class_of(model, output))
    }

    /// Returns the output of the models of a score, or `None` if none was called or all failed.
    pub(crate) fn risk_output(&self, risk: usize) -> Option<RiskOutput> {
        let stage = self.inputs.flow.risks.get(risk)?;
        let uses = self.effective_uses(Stage::Risk(risk));
        let first = uses.first()?;
        if let Some((ensemble, _)) = &first.member_of {
            return self.combine_risks(stage, ensemble, &uses);
        }
        let (model, output) = self.output(first).ok()?;
        let shares = smallvec![(Voter::Model(first.call.ok()?), 1.0)];
        Some(RiskOutput { shares, ..risk_of(model, output, stage.label.as_deref())? })
    }

    /// Returns whether the models of a stage were called and all failed.
    pub(crate) fn stage_failed(&self, stage: Stage) -> bool {
        if self.uses.iter().all(|used| self.output(used).is_ok()) {
            return false;
        }

        let uses = self.effective_uses(stage);
        let skipped = uses.iter().all(|used| used.call == Err(ModelFailure::Skipped));
        !uses.is_empty() && !skipped && uses.iter().all(|used| self.output(used).is_err())
    }
}

/// Converts the output of one model to a distribution over labels.
pub(crate) fn class_of(model: &FlowModel, output: &ModelScores) -> ClassOutput {
    let labels = model.interface.labels.iter().cloned();
    let scores = output.scores.iter().map(|score| f64::from(*score).clamp(0.0, 1.0));
    ClassOutput {
        distribution: Distribution { entries: labels.zip(scores).collect() },
        rule_sets: Vec::new(),
        source: Arc::clone(&model.source),
        out_of_distribution: is_ood(model, output),
    }
}

/// Converts the output of one model to a risk.
pub(crate) fn risk_of(
    model: &FlowModel,
    output: &ModelScores,
    label: Option<&str>,
) -> Option<RiskOutput> {
    let score = f64::from(*output.scores.get(model.risk_position(label)?)?);
    Some(RiskOutput {
        probability: if model.is_regression() { score } else { score.clamp(0.0, 1.0) },
        shares: SmallVec::new(),
        source: Arc::clone(&model.source),
        out_of_distribution: is_ood(model, output),
    })
}

pub(super) fn is_ood(model: &FlowModel, output: &ModelScores) -> bool {
    match (model.interface.ood_threshold, output.ood_distance) {
        (Some(threshold), Some(distance)) => f64::from(distance) > threshold,
        _ => false,
    }
}
