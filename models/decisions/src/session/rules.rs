//! Stages 2 and 3: hard rules and classification by rules, as one job for a worker.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::definition::{Outcome, RulesFailurePolicy};
use verdict_config::{FieldType, Value};
use verdict_rules::{Bounds, Evaluation, EvaluationInput, Phase, RuleMask, Scratch, WindowRead};

use super::hits::{EffectiveHit, has_allow};
use super::{Candidate, DecisionInputs, RulesError, RulesFailure, Session, Windows};
use crate::flow::FlowSet;

/// The windows of one set.
pub(crate) struct SetWindows {
    /// There are few, so they are kept on the stack.
    values: SmallVec<[Option<Value>; 8]>,
    bounds: Option<Bounds>,
}

/// The rules stage of one request. The job owns its data, so that a panic of its worker affects
/// nothing else.
#[derive(Debug, Clone)]
pub struct RulesJob {
    inputs: Arc<DecisionInputs>,
    windows: Arc<Windows>,
}

/// Result of the rules.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RulesResult {
    /// One evaluation per set; empty if the set did not run.
    pub(crate) sets: Vec<Evaluation>,
    /// Cost of the rules in cost units.
    pub(crate) cost_units: u64,
    /// Whether the cost reached the flow's budget.
    pub(crate) exceeded: bool,
}

impl RulesJob {
    /// Evaluates every rule that runs before the models.
    #[must_use]
    pub fn run(&self, scratch: &mut Scratch) -> RulesResult {
        let features = self.windows.features(&self.inputs);
        evaluate(&self.inputs, &self.windows, Phase::Early, features, 0, scratch)
    }
}

/// Evaluates one phase of every set that is switched on.
pub(crate) fn evaluate(
    inputs: &DecisionInputs,
    windows: &Windows,
    phase: Phase,
    derived: &[Option<Value>],
    spent: u64,
    scratch: &mut Scratch,
) -> RulesResult {
    let mut result = RulesResult::default();
    let limit = inputs.flow.definition.cost_units_max.unwrap_or(u64::MAX);
    for (position, set) in inputs.flow.sets.iter().enumerate() {
        let has_phase = match phase {
            Phase::Early => set.has_early,
            Phase::Late => set.has_late,
        };
        if !(inputs.stages.flow && has_phase && runs(inputs, set)) {
            result.sets.push(Evaluation::default());
            continue;
        }
        let set_windows = windows_of(set, windows);
        let spent = spent.saturating_add(result.cost_units);
        let input = input(inputs, position, derived, &set_windows, limit.saturating_sub(spent));
        let mut evaluation = set.compiled.evaluate(phase, &input, scratch);
        let lacks_answer = |slot: u32, source: &str| inputs.lacks_answer(slot, source);
        set.add_unchecked_hits(&mut evaluation, lacks_answer, input.snoozed);
        result.cost_units = result.cost_units.saturating_add(evaluation.cost_units);
        result.exceeded |= evaluation.exceeded;
        result.sets.push(evaluation);
    }
    result
}

/// Returns whether a set runs.
pub(crate) fn runs(inputs: &DecisionInputs, set: &FlowSet) -> bool {
    let is_on = (set.hard && inputs.stages.rules)
        || (set.classify && inputs.stages.classify_rules)
        || (set.member_only && (inputs.stages.rules || inputs.stages.classify_rules));
    is_on && inputs.uses_set(set)
}

/// Selects the windows of a set from those of the flow.
pub(crate) fn windows_of(set: &FlowSet, windows: &Windows) -> SetWindows {
    let value = |position: &usize| windows.values.get(*position).cloned().flatten();
    SetWindows { values: set.windows.iter().map(value).collect(), bounds: windows.bounds_of(set) }
}

/// Returns the input for the evaluation of a set. A position beyond the flow's sets has no masks.
pub(crate) fn input<'a>(
    inputs: &'a DecisionInputs,
    position: usize,
    derived: &'a [Option<Value>],
    windows: &'a SetWindows,
    cost_units_limit: u64,
) -> EvaluationInput<'a> {
    static NO_RULE: RuleMask = RuleMask::none();
    EvaluationInput {
        facts: &inputs.facts,
        derived,
        windows: &windows.values,
        bounds: windows.bounds.as_ref(),
        as_of: inputs.as_of,
        disabled: inputs.disabled.get(position).unwrap_or(&NO_RULE),
        snoozed: inputs.snoozed.get(position).unwrap_or(&NO_RULE),
        cost_units_limit,
    }
}

/// Converts a window's value to the type that the rules read. Returns `None` if that is impossible.
pub(crate) fn convert_window_value(value: Value, read: &WindowRead) -> Option<Value> {
    match (read.result, value) {
        (FieldType::Int, Value::Decimal(number)) => {
            i64::try_from(number.trunc()).ok().filter(|_| number.fract().is_zero()).map(Value::Int)
        }
        (FieldType::Float, value) => {
            value.as_f64().filter(|number| number.is_finite()).map(Value::Float)
        }
        (FieldType::Decimal, Value::Int(number)) => Some(Value::Decimal(number.into())),
        (FieldType::Int, value @ Value::Int(_))
        | (FieldType::Decimal, value @ Value::Decimal(_))
        | (FieldType::Time, value @ Value::Time(_))
        | (FieldType::Bool, value @ Value::Bool(_))
        | (FieldType::Symbol | FieldType::String, value @ Value::Text(_)) => Some(value),
        _ => None,
    }
}

impl Session {
    /// Returns the job of stages 2 and 3. Set the windows first, and pass the result to
    /// [`Session::set_rules`].
    #[must_use]
    pub fn rules_job(&self) -> RulesJob {
        RulesJob { inputs: Arc::clone(&self.inputs), windows: Arc::clone(&self.windows) }
    }

    /// Runs the rules in this thread.
    pub fn run_rules(&mut self, scratch: &mut Scratch) {
        self.rules = Some(Ok(self.rules_job().run(scratch)));
    }

    /// Sets the result of the rules, or the reason why they did not run.
    ///
    /// # Errors
    /// [`RulesError`] if the flow does not decide without its rules.
    pub fn set_rules(
        &mut self,
        result: Result<RulesResult, RulesFailure>,
    ) -> Result<(), RulesError> {
        if let Err(failure) = result
            && self.inputs.flow.definition.on_failure.rules == RulesFailurePolicy::Refuse
        {
            return Err(RulesError { failure });
        }
        self.rules = Some(result);
        Ok(())
    }

    pub(crate) fn early_result(&self) -> Option<&RulesResult> {
        self.rules.as_ref()?.as_ref().ok()
    }

    /// Returns whether a rule settled the decision at block.
    pub(crate) fn is_settled(&self) -> bool {
        let Some(early) = self.early_result() else { return false };
        let hits = || EffectiveHit::effective(&self.inputs, &early.sets);
        let allowed = has_allow(hits());
        hits().any(|hit| hit.outcome(allowed) == Some(Outcome::Block))
    }

    /// Returns the labels of rules, best first, with one entry per label.
    pub(crate) fn rule_candidates(&self) -> SmallVec<[Candidate; 4]> {
        self.candidates_of(|_, set| set.classify && self.inputs.stages.classify_rules)
    }

    /// Returns the labels of some rule sets, which `is_wanted` gets with their positions.
    pub(crate) fn candidates_of(
        &self,
        is_wanted: impl Fn(usize, &FlowSet) -> bool,
    ) -> SmallVec<[Candidate; 4]> {
        let mut candidates: SmallVec<[Candidate; 4]> = SmallVec::new();
        let Some(early) = self.early_result() else {
            return candidates;
        };
        let mut labelled: SmallVec<[(u32, Candidate); 4]> = SmallVec::new();
        for (position, (set, evaluation)) in
            self.inputs.flow.sets.iter().zip(&early.sets).enumerate()
        {
            if !is_wanted(position, set) {
                continue;
            }
            for hit in evaluation.hits.iter().filter(|hit| !hit.snoozed) {
                let effect = set.compiled.effect(evaluation, hit);
                let (Some(label), Some(rule)) = (&effect.label, set.rule(hit.rule)) else {
                    continue;
                };
                let confidence = effect.confidence.unwrap_or(1.0).clamp(0.0, 1.0);
                let source = Arc::clone(&rule.source);
                labelled
                    .push((rule.rank, Candidate { label: Arc::clone(label), confidence, source }));
            }
        }
        labelled.sort_by(|(rank_a, a), (rank_b, b)| {
            b.confidence
                .total_cmp(&a.confidence)
                .then_with(|| a.label.cmp(&b.label))
                .then_with(|| rank_a.cmp(rank_b))
        });
        for (_, candidate) in labelled {
            if !candidates.iter().any(|known| known.label == candidate.label) {
                candidates.push(candidate);
            }
        }
        candidates
    }

    /// Returns whether the rules' label makes a model call unnecessary: its confidence is high
    /// enough, and no other label is closer than the flow's `delta`.
    pub(crate) fn is_accepted(&self, candidates: &[Candidate]) -> bool {
        let Some(stage) = &self.inputs.flow.classify else { return false };
        match candidates {
            [] => false,
            [best] => best.confidence >= stage.accept_from,
            [best, second, ..] => {
                best.confidence >= stage.accept_from
                    && self.inputs.flow.round_for_comparison(best.confidence - second.confidence)
                        >= stage.delta
            }
        }
    }
}
