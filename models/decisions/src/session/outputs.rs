//! Outputs of models, checked and combined to one output for each stage.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::definition::EnsembleMethod;
use verdict_config::model::ModelScores;

use super::{ModelUse, Session};
use crate::ensemble::{self, Distribution, MemberOutput};
use crate::flow::FlowModel;
use crate::stage::{ModelFailure, ModelRole, Stage};

/// Output of a classification stage.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ClassOutput {
    pub distribution: Distribution,
    pub source: Arc<str>,
    pub out_of_distribution: bool,
}

/// Output of a scoring stage.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RiskOutput {
    pub probability: f64,
    pub source: Arc<str>,
    pub out_of_distribution: bool,
}

/// Checks the output of a model: it must have one score per label, and all scores must be
/// probabilities.
pub(crate) fn check_output(
    model: &FlowModel,
    output: ModelScores,
) -> Result<ModelScores, ModelFailure> {
    let fits = output.scores.len() == model.interface.scores_len()
        && output.scores.iter().all(|score| (-1e-6..=1.000_001).contains(score))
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
    /// the selection.
    fn effective_uses(&self, stage: Stage) -> SmallVec<[&ModelUse; 4]> {
        let uses_with_role = |role: fn(ModelRole) -> bool| -> SmallVec<[&ModelUse; 4]> {
            self.uses.iter().filter(|used| used.stage == stage && role(used.role)).collect()
        };
        let fallback = uses_with_role(|role| role == ModelRole::Fallback);
        if fallback.is_empty() {
            uses_with_role(|role| matches!(role, ModelRole::Primary | ModelRole::Ensemble))
        } else {
            fallback
        }
    }

    /// Returns the output of the classification models, or `None` if none was called or all failed.
    pub(crate) fn class_output(&self) -> Option<ClassOutput> {
        let uses = self.effective_uses(Stage::Classify);
        let responded: SmallVec<[_; 4]> =
            uses.iter().filter_map(|used| Some((*used, self.output(used).ok()?))).collect();
        let (first, _) = responded.first()?;
        let method = first.method;
        if let (None, [(_, (model, output))]) = (method, responded.as_slice()) {
            return Some(class_of(model, output));
        }
        let members: Vec<MemberOutput> = responded
            .iter()
            .map(|(used, (model, output))| MemberOutput {
                weight: used.weight,
                distribution: class_of(model, output).distribution,
            })
            .collect();
        let method = method.unwrap_or(EnsembleMethod::BestSingle);
        let models = responded.iter().map(|(_, (model, _))| *model);
        Some(ClassOutput {
            distribution: ensemble::combine(method, &members)?,
            source: ensemble_source(method, models),
            out_of_distribution: responded.iter().any(|(_, (model, output))| is_ood(model, output)),
        })
    }

    /// Returns the output of the models of a score, or `None` if none was called or all failed.
    pub(crate) fn risk_output(&self, risk: usize) -> Option<RiskOutput> {
        let label = self.inputs.flow.risks.get(risk)?.label.as_deref();
        let uses = self.effective_uses(Stage::Risk(risk));
        let responded: SmallVec<[_; 4]> = uses
            .iter()
            .filter_map(|used| {
                let (model, output) = self.output(used).ok()?;
                Some((*used, model, risk_of(model, output, label)?))
            })
            .collect();
        let (first, _, alone) = responded.first()?;
        let method = first.method;
        if let (None, 1) = (method, responded.len()) {
            return Some(alone.clone());
        }
        let method = method.unwrap_or(EnsembleMethod::BestSingle);
        let (positive, negative): (Arc<str>, Arc<str>) = ("positive".into(), "negative".into());
        let members: Vec<MemberOutput> = responded
            .iter()
            .map(|(used, _, stage_output)| MemberOutput {
                weight: used.weight,
                distribution: Distribution {
                    entries: vec![
                        (Arc::clone(&positive), stage_output.probability),
                        (Arc::clone(&negative), 1.0 - stage_output.probability),
                    ],
                },
            })
            .collect();
        Some(RiskOutput {
            probability: ensemble::combine(method, &members)?.probability(&positive),
            source: ensemble_source(method, responded.iter().map(|(_, model, _)| *model)),
            out_of_distribution: responded
                .iter()
                .any(|(_, _, stage_output)| stage_output.out_of_distribution),
        })
    }

    /// Returns whether the models of a stage were called and all failed.
    pub(crate) fn stage_failed(&self, stage: Stage) -> bool {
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
    let score = output.scores.get(model.risk_position(label)?)?;
    Some(RiskOutput {
        probability: f64::from(*score).clamp(0.0, 1.0),
        source: Arc::clone(&model.source),
        out_of_distribution: is_ood(model, output),
    })
}

fn is_ood(model: &FlowModel, output: &ModelScores) -> bool {
    match (model.interface.ood_threshold, output.ood_distance) {
        (Some(threshold), Some(distance)) => f64::from(distance) > threshold,
        _ => false,
    }
}

fn ensemble_source<'a>(
    method: EnsembleMethod,
    models: impl Iterator<Item = &'a FlowModel>,
) -> Arc<str> {
    let method = method.as_str();
    let members: Vec<&str> = models.map(|model| model.label.as_ref()).collect();
    format!("ensemble:{method}({})", members.join(",")).into()
}
