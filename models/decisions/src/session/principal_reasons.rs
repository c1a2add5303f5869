//! Principal reasons: the rules and model columns that added most points to a decision.
//!
//! The outcome never depends on them. So the session concludes first, and only a decision that is not
//! an approval asks for explanations. The points of a model go to the columns that raised them, in
//! proportion to their contributions. Thus the weights stay within the points after any limit.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value as Json;
use verdict_config::EvaluationVersion;
use verdict_config::definition::{Outcome, PrincipalReasonsDefinition};
use verdict_config::model::ModelRow;

use super::hits::EffectiveHit;
use super::outputs::{RiskOutput, Voter};
use super::{Assessment, Session, StageOutputs};
use crate::decision::{Decision, PrincipalReason};
use crate::dependencies::ModelInterface;
use crate::flow::RiskStage;
use crate::score::{Tally, positive_shares};

/// Entry of `degraded` for a decision whose model columns are not ranked.
const REASONS_PARTIAL: &str = "reasons_partial";
/// Text of a stage's reason code. No single field explains these points, so it names none.
const WHOLE_MODEL_TEXT: &str =
    "The details of the request, taken together, indicate a higher risk.";

/// Request for the contribution of each column of a row to a label.
#[derive(Debug, Clone, PartialEq)]
pub struct ReasonCall {
    /// The model.
    pub model: Arc<ModelInterface>,
    /// The row.
    pub row: ModelRow,
    /// Position of the risk among the model's scores.
    pub label: usize,
}

/// Points of one model, before they are divided among its columns.
#[derive(Debug, Clone, PartialEq)]
struct ModelPoints {
    call: ReasonCall,
    points: f64,
    /// 1 if a higher probability adds points, else -1.
    direction: f64,
    source: Arc<str>,
    /// The stage's reason code. It gets the points if no column raised them.
    code: Arc<str>,
    /// Text of the stage's reason code.
    text: Option<Arc<str>>,
    /// Descriptions of the columns.
    texts: Vec<Option<Arc<str>>>,
}

impl ModelPoints {
    /// A single column has all points.
    fn needs_explanation(&self) -> bool {
        self.call.row.len() > 1
    }
}

#[derive(Debug, Clone, PartialEq)]
struct RankedReason {
    /// Whether it is a rule that requested the decision's outcome.
    settles: bool,
    reason: PrincipalReason,
}

/// Principal reasons whose model columns are not ranked yet.
#[derive(Debug, Clone, PartialEq)]
pub struct PendingReasons {
    limits: PrincipalReasonsDefinition,
    rules: Vec<RankedReason>,
    models: Vec<ModelPoints>,
}

impl PendingReasons {
    /// Returns the explanations that the ranking needs.
    pub fn calls(&self) -> impl Iterator<Item = &ReasonCall> {
        self.models.iter().filter(|model| model.needs_explanation()).map(|model| &model.call)
    }

    /// Returns the time that the flow allows for all explanations together.
    #[must_use]
    pub fn budget(&self) -> Duration {
        Duration::from_millis(u64::from(self.limits.budget_ms))
    }

    pub(super) fn needs_explanations(&self) -> bool {
        self.limits.budget_ms > 0 && self.calls().next().is_some()
    }

    /// Ranks rules and columns together. `contributions` has a list for each of [`Self::calls`],
    /// with a value for each column; only their ratios matter. Without them the decision keeps its
    /// rules and reports `reasons_partial`.
    pub fn complete(self, contributions: Option<&[Vec<f64>]>, decision: &mut Decision) {
        let contributions = contributions.filter(|_| self.limits.budget_ms > 0);
        match contributions.and_then(|contributions| self.divide_points(contributions)) {
            Some(columns) => decision.principal_reasons = self.rank(columns),
            None => decision.degraded.push(REASONS_PARTIAL.into()),
        }
    }

    /// Ranks the rules together with the columns of a recorded response. Like scores, these are
    /// outputs of models, which a replay takes from the record.
    pub(crate) fn restore(self, recorded: &Json, decision: &mut Decision) {
        if recorded["degraded"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|entry| entry == REASONS_PARTIAL)
        {
            return self.complete(None, decision);
        }
        let mut columns =
            Vec::<PrincipalReason>::deserialize(&recorded["principal_reasons"]).unwrap_or_default();
        columns.retain(|column| self.models.iter().any(|model| model.source == column.source));
        decision.principal_reasons = self.rank(columns);
    }

    fn divide_points(&self, contributions: &[Vec<f64>]) -> Option<Vec<PrincipalReason>> {
        let mut contributions = contributions.iter();
        // Members of an ensemble have one source, so a column that several read appears once.
        let mut sums: BTreeMap<_, f64> = BTreeMap::new();
        for model in &self.models {
            let shares = if model.needs_explanation() {
                positive_shares(contributions.next()?.iter().map(|value| value * model.direction))
            } else {
                Some(vec![1.0])
            };
            let Some(shares) = shares else {
                *sums.entry((&model.source, &*model.code, model.text.as_ref())).or_default() +=
                    model.points;
                continue;
            };
            for ((column, text), share) in
                model.call.model.columns.iter().zip(&model.texts).zip(shares)
            {
                *sums.entry((&model.source, column.name.as_str(), text.as_ref())).or_default() +=
                    share * model.points;
            }
        }
        let reasons = sums.into_iter().map(|((source, code, text), points)| PrincipalReason {
            code: code.into(),
            text: text.cloned(),
            source: Arc::clone(source),
            weight: points.round() as i32,
        });
        Some(reasons.filter(|reason| reason.weight > 0).collect())
    }

    fn rank(&self, columns: Vec<PrincipalReason>) -> Vec<PrincipalReason> {
        let rules = self.rules.iter().map(|rule| (rule.settles, &rule.reason));
        let mut ranked: Vec<_> =
            rules.chain(columns.iter().map(|column| (false, column))).collect();
        ranked.sort_by_key(|&(settles, reason)| {
            (Reverse((settles, reason.weight)), &reason.code, &reason.source)
        });
        let first = ranked.into_iter().take(usize::from(self.limits.count));
        first.map(|(_, reason)| reason.clone()).collect()
    }
}

impl Session {
    /// Sets the rules among a decision's principal reasons. Returns the rest of the work if models
    /// added points.
    pub(super) fn rank_reasons(
        &self,
        outputs: &StageOutputs,
        assessment: &Assessment,
        decision: &mut Decision,
    ) -> Option<PendingReasons> {
        let flow = &self.inputs.flow;
        let limits = flow.definition.principal_reasons.unwrap_or_default();
        if assessment.outcome == Outcome::Approve || limits.count == 0 {
            return None;
        }
        let mut models = Vec::new();
        // Points of rules beside their own: by a floor, or as a member of an ensemble.
        let mut indirect: Vec<(&Arc<str>, i32)> =
            self.floor_points(assessment).into_iter().collect();
        for ((stage, output), points) in
            flow.risks.iter().zip(&outputs.risks).zip(&assessment.model_points)
        {
            let (Some(output), Some(points @ 1..), Some(_)) = (output, *points, assessment.score)
            else {
                continue;
            };
            for (voter, share) in output.shares.iter().filter(|(_, share)| *share > 0.0) {
                let points = share * f64::from(points);
                match voter {
                    Voter::Model(call) => {
                        models.extend(self.model_points(stage, output, *call, points))
                    }
                    Voter::Rules(source) => indirect.push((source, points.round() as i32)),
                }
            }
        }
        let rules =
            self.hits(&assessment.late).filter_map(|hit| rule_reason(&hit, assessment, &indirect));
        let pending = PendingReasons { limits, rules: rules.collect(), models };
        decision.principal_reasons = pending.rank(Vec::new());
        (!pending.models.is_empty()).then_some(pending)
    }

    /// Returns the source of the rule with the highest floor, and how far that raised the score.
    fn floor_points<'a>(&'a self, assessment: &'a Assessment) -> Option<(&'a Arc<str>, i32)> {
        let floor = assessment.tally.floor?;
        let raised = assessment.score? - Tally { floor: None, ..assessment.tally }.score();
        let hits =
            self.hits(&assessment.late).filter(|hit| hit.hard && hit.effect.floor == Some(floor));
        hits.min_by_key(|hit| hit.rule.rank).map(|hit| (&hit.rule.source, raised))
    }

    fn model_points(
        &self,
        stage: &RiskStage,
        output: &RiskOutput,
        call: usize,
        points: f64,
    ) -> Option<ModelPoints> {
        let model = &self.calls.get(call)?.model;
        Some(ModelPoints {
            call: ReasonCall {
                model: Arc::clone(&model.interface),
                row: model.row(|column| self.value(column)),
                label: model.risk_position(stage.label.as_deref())?,
            },
            points,
            direction: stage.points_per_logit.signum(),
            source: Arc::clone(&output.source),
            code: Arc::clone(&stage.reason),
            text: (self.inputs.flow.evaluation >= EvaluationVersion::V3)
                .then(|| WHOLE_MODEL_TEXT.into()),
            texts: model.columns.iter().map(|read| read.column.description.clone()).collect(),
        })
    }
}

/// Returns the reason of a hit that added points or requested more than an approval.
fn rule_reason(
    hit: &EffectiveHit<'_>,
    assessment: &Assessment,
    indirect: &[(&Arc<str>, i32)],
) -> Option<RankedReason> {
    let own = hit.effect.points.filter(|_| hit.hard && assessment.score.is_some()).unwrap_or(0);
    let indirect = indirect.iter().filter(|(source, _)| **source == hit.rule.source);
    let weight = indirect.fold(own, |sum, (_, points)| sum.saturating_add(*points));
    let outcome = hit.outcome(assessment.allowed).unwrap_or(Outcome::Approve);
    (weight > 0 || outcome > Outcome::Approve).then(|| RankedReason {
        settles: outcome == assessment.outcome,
        reason: PrincipalReason {
            code: Arc::clone(hit.effect.reason.as_ref().unwrap_or(&hit.info.reason)),
            text: hit.set.descriptions.get(hit.hit.rule as usize).cloned().flatten(),
            source: Arc::clone(&hit.rule.source),
            weight,
        },
    })
}
