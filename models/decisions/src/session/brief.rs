//! The end of a session that needs no response and no record, as in a backtest.

use std::sync::Arc;

use verdict_config::definition::Outcome;
use verdict_config::model::ModelScores;
use verdict_rules::Scratch;

use super::{ModelCall, Session};
use crate::decision::shown_probability;
use crate::flow::CompiledFlow;
use crate::stage::{ModelFailure, ModelRole};

/// Runs models in the caller's thread, for tests of flows and for backtests.
pub trait TestScorer {
    /// Returns the output of a model for a row.
    ///
    /// # Errors
    /// A short reason why the model cannot run here.
    fn score(&self, call: &ModelCall) -> Result<ModelScores, String>;
}

/// The result of a decision without its reasons.
#[derive(Debug, Clone, PartialEq)]
pub struct BriefDecision {
    /// The outcome that the flow gives when it is live.
    pub outcome: Outcome,
    /// The score from 0 to 1000, unless it is switched off.
    pub risk_score: Option<i32>,
    /// The output of each stage of the score as rules read it, in the order of the flow's `models`.
    pub scores: Vec<Option<f64>>,
    /// The names of the rules that hit, and that no snooze or allow rule overrode.
    pub hits: Vec<Arc<str>>,
    /// The first failure of a model, with its name.
    pub model_failure: Option<String>,
}

impl CompiledFlow {
    /// Returns the probability that gives a score where no rule adds points. Returns `None` unless
    /// exactly one model gives points, and can reach that score.
    #[must_use]
    pub fn probability_at(&self, score: i32) -> Option<f64> {
        let mut scoring = self.risks.iter().filter(|stage| stage.points_per_logit != 0.0);
        let (Some(stage), None) = (scoring.next(), scoring.next()) else { return None };
        let points = f64::from(score) - f64::from(self.definition.score.base);
        let is_reached = (1..=crate::score::SCORE_MAX).contains(&score)
            && points.abs() <= f64::from(stage.points_max)
            && stage.points_per_logit > 0.0;
        let logit = stage.offset + points / stage.points_per_logit;
        is_reached.then(|| 1.0 / (1.0 + (-logit).exp()))
    }
}

impl Session {
    /// Runs rules and models in this thread, and decides as [`Session::conclude`] does. Set the
    /// windows first. Shadow models do not run.
    pub fn decide_briefly(
        &mut self,
        models: &dyn TestScorer,
        scratch: &mut Scratch,
    ) -> BriefDecision {
        self.run_rules(scratch);
        let mut model_failure = None;
        // The first round has the selected models, and the second their fallbacks.
        for _ in 0..2 {
            for call in self.model_calls() {
                let output = match call.role {
                    ModelRole::Shadow => Err(ModelFailure::Skipped),
                    _ => models.score(&call).map_err(|why| {
                        model_failure.get_or_insert_with(|| format!("{}: {why}", call.model));
                        ModelFailure::Failed
                    }),
                };
                self.set_output(call.call, output);
            }
        }
        let flow = &self.inputs.flow;
        if !self.inputs.stages.flow {
            let (outcome, scores) = (flow.definition.abstain.outcome, vec![None; flow.risks.len()]);
            return BriefDecision {
                outcome,
                risk_score: None,
                scores,
                hits: Vec::new(),
                model_failure,
            };
        }
        let outputs = self.stage_outputs();
        let assessment = self.assess(&outputs, None, scratch);
        let hits = self.hits(&assessment.late).filter(|hit| !hit.is_suppressed(assessment.allowed));
        let scores =
            outputs.risks.iter().map(|it| Some(shown_probability(it.as_ref()?.probability)));
        BriefDecision {
            outcome: assessment.outcome,
            risk_score: assessment.score,
            scores: scores.collect(),
            hits: hits.map(|hit| Arc::clone(&hit.rule.name)).collect(),
            model_failure,
        }
    }
}
