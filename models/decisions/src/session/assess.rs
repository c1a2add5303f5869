//! Stages 5 to 7: score, abstentions and outcome, from the results of rules and models.
//!
//! The assessment is a function of its arguments. The decision is one assessment, and each shadow
//! model gets another one with its output in place of the stage's. All combinations (sums, maxima,
//! minima, sets) are commutative, so the order of rules, rule sets and models has no effect.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::definition::{Level, ModelFailurePolicy, Outcome};
use verdict_config::{EvaluationVersion, Value};
use verdict_rules::{Phase, Scratch};

use super::classify::ClassificationResult;
use super::hits::{EffectiveHit, has_allow};
use super::outputs::{ClassOutput, RiskOutput};
use super::rules::{self, RulesResult};
use super::{MODEL_CALL_COST_UNITS, Session};
use crate::accuracy::AccuracyReport;
use crate::decision::Abstention;
use crate::score::{self, Tally};
use crate::stage::Stage;

/// Outputs of models, by stage.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct StageOutputs {
    pub class: Option<ClassOutput>,
    pub risks: SmallVec<[Option<RiskOutput>; 4]>,
}

/// Result of an assessment.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Assessment {
    pub class: Option<ClassificationResult>,
    pub accuracy: Option<Box<AccuracyReport>>,
    /// Derived facts, in the order of their slots.
    pub derived: SmallVec<[Option<Value>; 8]>,
    pub late: RulesResult,
    pub allowed: bool,
    pub tally: Tally,
    /// Whether a rule changed the tally.
    pub rules_scored: bool,
    /// Points of each model of the score.
    pub model_points: SmallVec<[Option<i32>; 4]>,
    /// The segment whose thresholds apply.
    pub segment: Option<usize>,
    pub score: Option<i32>,
    pub level: Option<Level>,
    pub abstained: SmallVec<[Abstention; 2]>,
    pub outcome: Outcome,
    /// The control group's share in percent, if it made the outcome an approval.
    pub control_percent: Option<f64>,
    pub cost_units: u64,
}

impl Session {
    /// Returns the outputs of the stages' own models.
    pub(crate) fn stage_outputs(&self) -> StageOutputs {
        let risks = 0..self.inputs.flow.risks.len();
        StageOutputs {
            class: self.class_output(),
            risks: risks.map(|risk| self.risk_output(risk)).collect(),
        }
    }

    /// Assesses the outputs. `replaced` is the stage whose output comes from a shadow model. The
    /// failure of that stage's own models is then ignored.
    pub(crate) fn assess(
        &self,
        outputs: &StageOutputs,
        replaced: Option<Stage>,
        scratch: &mut Scratch,
    ) -> Assessment {
        let class = self.classify(outputs.class.as_ref());
        let derived = self.derived(outputs, class.as_ref());
        let calls = MODEL_CALL_COST_UNITS.saturating_mul(self.calls.len() as u64);
        let spent = self.early_result().map_or(0, |early| early.cost_units).saturating_add(calls);
        let late = match self.early_result() {
            None => RulesResult::default(),
            Some(_) => {
                let (inputs, windows) = (&self.inputs, &self.windows);
                rules::evaluate(inputs, windows, Phase::Late, &derived, spent, scratch)
            }
        };
        let mut assessment = Assessment {
            accuracy: self.judge_accuracy(class.as_ref(), outputs.class.as_ref()).map(Box::new),
            class,
            derived,
            allowed: has_allow(self.hits(&late)),
            tally: Tally::new(self.inputs.flow.definition.score.base),
            rules_scored: false,
            model_points: SmallVec::new(),
            segment: None,
            score: None,
            level: None,
            abstained: SmallVec::new(),
            outcome: Outcome::Approve,
            control_percent: None,
            cost_units: spent.saturating_add(late.cost_units),
            late,
        };
        self.tally(outputs, &mut assessment);
        self.level(&mut assessment, scratch);
        self.review_missing_points(&mut assessment);
        self.outcome(outputs, replaced, &mut assessment);
        assessment
    }

    /// Returns the hits of both phases.
    pub(crate) fn hits<'a>(
        &'a self,
        late: &'a RulesResult,
    ) -> impl Iterator<Item = EffectiveHit<'a>> {
        let early = self.early_result().map_or(&[][..], |early| &early.sets);
        EffectiveHit::effective(&self.inputs, early)
            .chain(EffectiveHit::effective(&self.inputs, &late.sets))
    }

    fn derived(
        &self,
        outputs: &StageOutputs,
        class: Option<&ClassificationResult>,
    ) -> SmallVec<[Option<Value>; 8]> {
        let rounded =
            |probability: f64| Value::Float(self.inputs.flow.round_for_comparison(probability));
        let probability = |stage_output: &Option<RiskOutput>| {
            stage_output.as_ref().map(|stage_output| rounded(stage_output.probability))
        };
        let features = self.windows.features(&self.inputs).iter().cloned();
        let mut derived: SmallVec<[Option<Value>; 8]> =
            features.chain(outputs.risks.iter().map(probability)).collect();
        if self.inputs.flow.classify.is_some() {
            derived.push(class.map(|class| Value::Text(class.best.label.as_ref().into())));
            derived.push(class.map(|class| rounded(class.best.confidence)));
        }
        derived
    }

    fn tally(&self, outputs: &StageOutputs, assessment: &mut Assessment) {
        for hit in self.hits(&assessment.late).filter(|hit| hit.hard) {
            let effect = hit.effect;
            assessment.rules_scored |=
                effect.points.is_some() || effect.floor.is_some() || effect.cap.is_some();
            assessment.tally.add(effect.points, effect.floor, effect.cap);
        }
        for (risk, stage_output) in self.inputs.flow.risks.iter().zip(&outputs.risks) {
            let points = stage_output.as_ref().filter(|_| risk.points_per_logit != 0.0).map(
                |stage_output| {
                    let (per_logit, offset) = (risk.points_per_logit, risk.offset);
                    score::logit_points(
                        stage_output.probability,
                        per_logit,
                        offset,
                        risk.points_max,
                    )
                },
            );
            assessment.tally.add(points, None, None);
            assessment.model_points.push(points);
        }
    }

    fn level(&self, assessment: &mut Assessment, scratch: &mut Scratch) {
        if !self.inputs.stages.score {
            return;
        }
        assessment.segment = self.segment(assessment, scratch);
        let levels = self.inputs.levels(assessment.segment);
        let score = assessment.tally.score();
        assessment.score = Some(score);
        assessment.level = Some(score::level(&levels, score));
    }

    /// Adds a hit for each rule without its source, if their points together could raise the outcome.
    fn review_missing_points(&self, assessment: &mut Assessment) {
        let inputs = &self.inputs;
        let definition = &inputs.flow.definition;
        let Some(level) = assessment.level.filter(|_| !definition.sources.is_empty()) else {
            return;
        };
        let Some(early) = self.early_result() else { return };

        let lacks_answer = |slot: u32, source: &str| inputs.lacks_answer(slot, source);
        let mut tally = assessment.tally;
        let mut scoring = Vec::new();
        for phase in [early, &assessment.late] {
            for (position, (set, found)) in inputs.flow.sets.iter().zip(&phase.sets).enumerate() {
                for rule in set.find_unchecked(found, lacks_answer) {
                    let snoozed = inputs.snoozed.get(position);
                    let is_snoozed = snoozed.is_some_and(|mask| mask.contains(rule.rule));
                    if !is_snoozed && (rule.points.is_some() || rule.floor.is_some()) {
                        tally.add(rule.points, rule.floor, None);
                        scoring.push((position, rule));
                    }
                }
            }
        }

        let possible = score::level(&inputs.levels(assessment.segment), tally.score());
        let outcome = level_outcome(definition, possible).min(Outcome::Review);
        if outcome <= level_outcome(definition, level) {
            return;
        }
        for (position, rule) in scoring {
            if rule.outcome < outcome
                && let Some(found) = assessment.late.sets.get_mut(position)
            {
                found.add_unknown_hit(rule.rule, outcome, false);
            }
        }
    }

    /// Returns the first segment whose condition is true.
    fn segment(&self, assessment: &mut Assessment, scratch: &mut Scratch) -> Option<usize> {
        let set = self.inputs.flow.segments.as_ref()?;
        let windows = rules::windows_of(set, &self.windows);
        let no_masks = usize::MAX;
        let input = rules::input(&self.inputs, no_masks, &assessment.derived, &windows, u64::MAX);
        let mut first: Option<u32> = None;
        for (phase, has_phase) in [(Phase::Early, set.has_early), (Phase::Late, set.has_late)] {
            if !has_phase {
                continue;
            }
            let found = set.compiled.evaluate(phase, &input, scratch);
            assessment.cost_units = assessment.cost_units.saturating_add(found.cost_units);
            let hits = found.hits.iter().filter(|hit| !hit.as_unknown).map(|hit| hit.rule);
            first = first.into_iter().chain(hits).min();
        }
        first.map(|segment| segment as usize)
    }

    fn outcome(
        &self,
        outputs: &StageOutputs,
        replaced: Option<Stage>,
        assessment: &mut Assessment,
    ) {
        let definition = &self.inputs.flow.definition;
        let allowed = assessment.allowed;
        let mut outcome = Outcome::Approve;
        let of_level = assessment.level.map_or(outcome, |level| level_outcome(definition, level));
        for hit in self.hits(&assessment.late) {
            outcome = outcome.max(hit.outcome(allowed).unwrap_or(Outcome::Approve));
        }
        // A settled decision does not abstain.
        let settled = outcome.max(of_level) == Outcome::Block && self.is_settled();
        if self.inputs.stages.abstain && !settled {
            assessment.abstained = self.abstentions(outputs, assessment);
            if !assessment.abstained.is_empty() {
                outcome = outcome.max(definition.abstain.outcome);
            }
        }
        if self.rules.as_ref().is_none_or(Result::is_err) || self.reviews_failed_windows() {
            outcome = outcome.max(Outcome::Review);
        }
        let failed = |stage: Stage| Some(stage) != replaced && self.stage_failed(stage);
        if self.reviews_failed_models() && self.inputs.flow.stages().any(failed) {
            outcome = outcome.max(Outcome::Review);
        }
        if self.reviews_absent_inputs(replaced) {
            outcome = outcome.max(Outcome::Review);
        }
        if outcome == Outcome::Approve {
            assessment.control_percent = self.control_percent(assessment);
        }
        if assessment.control_percent.is_none() {
            outcome = outcome.max(of_level);
        }
        assessment.outcome = outcome;
    }

    fn abstentions(
        &self,
        outputs: &StageOutputs,
        assessment: &Assessment,
    ) -> SmallVec<[Abstention; 2]> {
        let inputs = &self.inputs;
        let definition = &inputs.flow.definition.abstain;
        let mut abstained = SmallVec::new();
        let mut when = |condition: bool, why: Abstention| {
            if condition {
                abstained.push(why);
            }
        };
        let classifies = inputs.stages.classify_rules || inputs.stages.classify_model;
        if let Some(stage) = inputs.flow.classify.as_ref().filter(|_| classifies) {
            let class = assessment.class.as_ref();
            when(class.is_some_and(|class| self.is_ambiguous(stage, class)), Abstention::Ambiguous);
            let is_unanswered = assessment.accuracy.as_ref().is_some_and(|report| !report.answered)
                && self.abstains_by_threshold();
            let has_no_label = class.is_none() && inputs.flow.evaluation >= EvaluationVersion::V6;
            when(
                has_no_label || is_unanswered || self.lacks_confidence(stage, class),
                Abstention::LowConfidence,
            );
        }
        let class_ood =
            outputs.class.as_ref().is_some_and(|stage_output| stage_output.out_of_distribution);
        let risk_ood =
            outputs.risks.iter().flatten().any(|stage_output| stage_output.out_of_distribution);
        when(
            definition.out_of_distribution && (class_ood || risk_ood),
            Abstention::OutOfDistribution,
        );
        let conflict = assessment.class.as_ref().is_some_and(|class| class.conflict);
        when(definition.rule_model_conflict && conflict, Abstention::RuleModelConflict);
        when(self.missing().next().is_some(), Abstention::ExpectedUnknown);
        let early = self.early_result().is_some_and(|early| early.exceeded);
        let spent = early || assessment.late.exceeded || self.budget_spent;
        when(spent, Abstention::CostBudget);
        abstained
    }

    /// Returns the expected fields that are absent.
    pub(crate) fn missing(&self) -> impl Iterator<Item = &Arc<str>> {
        let inputs = &self.inputs;
        let absent = |slot: &&u32| inputs.facts.get(**slot).is_none();
        let names = &inputs.flow.field_names;
        inputs.flow.expected.iter().filter(absent).filter_map(|slot| names.get(*slot as usize))
    }

    /// Returns whether a stage without model output leads to review.
    pub(crate) fn reviews_failed_models(&self) -> bool {
        self.inputs.flow.definition.on_failure.model != ModelFailurePolicy::RulesOnly
    }

    /// Returns the stages whose models were needed and all failed.
    pub(crate) fn failed_stages(&self) -> impl Iterator<Item = Stage> {
        self.inputs.flow.stages().filter(|stage| self.stage_failed(*stage))
    }
}

/// Returns the outcome that a level requests.
pub(crate) fn level_outcome(
    definition: &verdict_config::definition::FlowDefinition,
    level: Level,
) -> Outcome {
    definition.score.outcomes.get(&level).copied().unwrap_or(Outcome::Approve)
}
