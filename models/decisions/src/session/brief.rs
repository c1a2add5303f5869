//! The end of a session that needs no response and no record, as in a backtest.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::definition::Outcome;
use verdict_config::model::{ModelColumn, ModelRow, ModelScores};
use verdict_rules::{Phase, Scratch};

use super::{ModelCall, Session};
use crate::decision::shown_probability;
use crate::flow::{CompiledFlow, cell};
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
    /// The most severe outcome of the rules that read no model.
    pub rule_outcome: Outcome,
    /// The points of these rules.
    pub rule_points: i32,
    /// The first failure of a model, with its name.
    pub model_failure: Option<String>,
}

impl CompiledFlow {
    /// Returns the rules that read no model, as the reasons of a response name them.
    #[must_use]
    pub fn early_rule_sources(&self) -> BTreeSet<Arc<str>> {
        let rules = self.sets.iter().flat_map(|set| set.compiled.rules().iter().zip(&set.rules));
        let early = rules.filter(|(info, _)| info.phase == Phase::Early);
        early.map(|(_, rule)| Arc::clone(&rule.source)).collect()
    }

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
    /// Returns the cells of a training row, also sensitive ones. Set the windows first.
    #[must_use]
    pub fn training_cells(&self, columns: &[ModelColumn]) -> ModelRow {
        let value = |name: &str| self.value(self.inputs.flow.column(name)?);
        columns.iter().map(|column| cell(column.kind, value(&column.name))).collect()
    }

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
                rule_outcome: Outcome::Approve,
                rule_points: 0,
                model_failure,
            };
        }
        let outputs = self.stage_outputs();
        let assessment = self.assess(&outputs, None, scratch);
        let hits =
            || self.hits(&assessment.late).filter(|hit| !hit.is_suppressed(assessment.allowed));
        let scores =
            outputs.risks.iter().map(|it| Some(shown_probability(it.as_ref()?.probability)));

        let mut rule_outcome = Outcome::Approve;
        let mut rule_points = 0_i32;
        for hit in
            self.hits(&assessment.late).filter(|hit| hit.hard && hit.info.phase == Phase::Early)
        {
            rule_outcome =
                rule_outcome.max(hit.outcome(assessment.allowed).unwrap_or(Outcome::Approve));
            rule_points = rule_points.saturating_add(hit.effect.points.unwrap_or(0));
        }

        BriefDecision {
            rule_outcome,
            rule_points,
            outcome: assessment.outcome,
            risk_score: assessment.score,
            scores: scores.collect(),
            hits: hits().map(|hit| Arc::clone(&hit.rule.name)).collect(),
            model_failure,
        }
    }
}
