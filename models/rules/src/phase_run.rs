//! Evaluation of one phase of a rule set for one request: index, residuals, tables, hits with
//! evidence.

mod evidence;
mod missing_facts;

use verdict_config::EvaluationVersion;
use verdict_config::definition::UnknownPolicy;

use crate::cost;
use crate::evaluation::{EffectSource, Span};
use crate::evaluator::{EvaluationCache, Evaluator, Kleene};
use crate::index::{Arm, CompactArm, PhaseIndex, SetBits, Survivors, bits, first_cause};
use crate::rule_body::{EvidenceSource, RuleBody, RuleTable};
use crate::tables::TableResult;
use crate::{
    CompiledRuleSet, Evaluation, EvaluationInput, Evidence, Hit, HitEffect, Phase, Scratch,
    UnknownCause, UnknownRule,
};

pub(crate) use missing_facts::{Missing, collect_missing, table_cause};

impl CompiledRuleSet {
    /// Evaluates the rules of one phase. `scratch` may come from any set.
    #[must_use]
    pub fn evaluate(
        &self,
        phase: Phase,
        input: &EvaluationInput<'_>,
        scratch: &mut Scratch,
    ) -> Evaluation {
        let index = self.index(phase);
        if index.is_empty() {
            return Evaluation::default();
        }
        let Scratch { survivors, cache } = scratch;
        self.phase_run(input, cache).run(phase, survivors)
    }

    /// Evaluates the rules of one phase one by one from their text. This is slower than
    /// [`evaluate`](Self::evaluate) and has the same hits and unknown rules (without a cost limit),
    /// so tests compare the index with it.
    #[must_use]
    pub fn evaluate_without_index(
        &self,
        phase: Phase,
        input: &EvaluationInput<'_>,
        scratch: &mut Scratch,
    ) -> Evaluation {
        self.phase_run(input, &mut scratch.cache).run_without_index(phase)
    }

    pub(crate) fn phase_run<'a, 's>(
        &'a self,
        input: &'a EvaluationInput<'a>,
        cache: &'s mut EvaluationCache,
    ) -> PhaseRun<'a, 's> {
        let evaluator =
            Evaluator::new(&self.resources, self.fact_values(input), input.as_of, cache);
        let evaluation = evaluator.empty_evaluation();
        PhaseRun { set: self, input, evaluator, evaluation }
    }
}

/// The evaluation of one phase.
pub(crate) struct PhaseRun<'a, 's> {
    pub(crate) set: &'a CompiledRuleSet,
    pub(crate) input: &'a EvaluationInput<'a>,
    pub(crate) evaluator: Evaluator<'a, 's>,
    pub(crate) evaluation: Evaluation,
}

/// A rule whose arms are being combined.
struct PendingRule {
    rule: u32,
    truth: Kleene,
    /// The only arm, if its residual is known and only dimensions make it unknown.
    by_dimensions: Option<usize>,
}

impl<'a> PhaseRun<'a, '_> {
    /// Evaluates every rule of the phase with its index.
    fn run(mut self, phase: Phase, found: &mut Survivors) -> Evaluation {
        let set = self.set;
        let index = set.index(phase);
        index.mark_all_alive(found);

        // Each phase numbers its own arms. Replays of earlier versions need their mix-up of the two.
        let clears_arms = |rule: &u32| {
            set.limits.evaluation < EvaluationVersion::V5
                || set.rules.get(*rule as usize).is_some_and(|info| info.phase == phase)
        };
        for rule in self.input.disabled.iter().filter(clears_arms) {
            let arms = self.set.bodies.get(rule as usize).map_or(0..0, |body| body.arms.clone());
            arms.for_each(|arm| bits::clear(&mut found.alive, arm));
        }

        // The index has no bounds, so rules that may read one run from their text.
        let bounded = self.bounded_rules(phase);
        for (_, body) in &bounded {
            body.arms.clone().for_each(|arm| bits::clear(&mut found.alive, arm));
        }

        let limit = self.input.cost_units_limit;
        if !index.filter(&mut self.evaluator, found, limit) {
            self.evaluation.exceeded = true;
        }
        self.evaluation.store_missing(found.absent_slots());
        let mut pending: Option<PendingRule> = None;
        let words = found.alive.iter().zip(0u32..);
        for arm in words.flat_map(|(word, at)| SetBits { word: *word, base: at * 64 }) {
            let Some(compact) = index.compact_arms.get(arm as usize) else { continue };
            if let Some(done) = pending.take_if(|pending| pending.rule != compact.rule) {
                self.finish_rule(done, index);
            }
            if compact.is_only_arm {
                self.evaluate_single_arm(arm, *compact, index, found);
            } else {
                let marked = bits::is_set(&found.unknown, arm);
                let none =
                    PendingRule { rule: compact.rule, truth: Ok(false), by_dimensions: None };
                self.join_arm(pending.get_or_insert(none), arm, index, marked);
            }
        }
        if let Some(done) = pending {
            self.finish_rule(done, index);
        }
        if !bounded.is_empty() {
            self.run_bounded(&bounded, index);
        }
        self.finish()
    }

    /// Returns the enabled rules of a phase that read a fact with a bound.
    #[inline]
    fn bounded_rules(&self, phase: Phase) -> Vec<(u32, &'a RuleBody)> {
        let facts = self.evaluator.facts;
        if facts.bounds.is_none() {
            return Vec::new();
        }

        let set = self.set;
        let mut bounded = Vec::new();
        for (rule, (info, body)) in (0u32..).zip(set.rules.iter().zip(&set.bodies)) {
            let runs = info.phase == phase && !self.input.disabled.contains(rule);
            if runs && info.reads.iter().any(|slot| facts.bound(*slot).is_some()) {
                bounded.push((rule, body));
            }
        }
        bounded
    }

    #[cold]
    fn run_bounded(&mut self, rules: &[(u32, &'a RuleBody)], index: &PhaseIndex) {
        for &(rule, body) in rules {
            let truth =
                if self.is_exceeded() { Err(UnknownCause::CostLimit) } else { self.clauses(body) };
            self.finish_rule(PendingRule { rule, truth, by_dimensions: None }, index);
        }

        self.evaluation.hits.sort_by_key(|hit| hit.rule);
        self.evaluation.unknown.sort_by_key(|unknown| unknown.rule);
    }

    /// Evaluates the only arm of a rule without a table and without an effect when unknown. Most
    /// rules are of this kind.
    fn evaluate_single_arm(
        &mut self,
        arm: u32,
        compact: CompactArm,
        index: &'a PhaseIndex,
        found: &Survivors,
    ) {
        if self.is_exceeded() {
            return self.push_unknown(compact.rule, UnknownCause::CostLimit, Span::default());
        }
        let residual = match compact.residual {
            CompactArm::NONE => Ok(true),
            CompactArm::MORE => index.arms.get(arm as usize).map_or(Ok(true), |a| self.residual(a)),
            atom => self.evaluator.atom(atom),
        };
        if residual == Ok(false) {
            return;
        }
        let marked = bits::is_set(&found.unknown, arm);
        if residual == Ok(true) && !marked {
            let evidence = match compact.evidence {
                CompactArm::NONE => Span::default(),
                CompactArm::MORE => {
                    let body = self.set.bodies.get(compact.rule as usize);
                    body.map_or(Span::default(), |body| self.evidence(body))
                }
                atom => self.atom_evidence(atom),
            };
            return self.push_hit(compact.rule, EffectSource::Rule, evidence, false);
        }
        // The evaluation's list of absent facts begins with those that the index found.
        if residual == Ok(true)
            && let Some((place, slot)) = found.only_absent(arm)
        {
            return self.push_unknown(compact.rule, UnknownCause::Missing(slot), Span::one(place));
        }
        let Some(of_arm) = index.arms.get(arm as usize) else { return };
        let (truth, by_dimensions) = self.combine_with_index(of_arm, marked, residual);
        let by_dimensions = by_dimensions.then_some(arm as usize);
        self.finish_rule(PendingRule { rule: compact.rule, truth, by_dimensions }, index);
    }

    /// Combines one of several arms with its rule: the rule is true if an arm is true, else unknown
    /// if an arm is unknown.
    fn join_arm(
        &mut self,
        pending: &mut PendingRule,
        arm: u32,
        index: &'a PhaseIndex,
        marked: bool,
    ) {
        let position = arm as usize;
        let Some(of_arm) = index.arms.get(position) else { return };
        if pending.truth == Ok(true) {
            return;
        }
        let (truth, by_dimensions) = if self.is_exceeded() {
            (Err(UnknownCause::CostLimit), false)
        } else {
            let residual = self.residual(of_arm);
            self.combine_with_index(of_arm, marked, residual)
        };
        match truth {
            Ok(true) => pending.truth = truth,
            Err(_) if pending.truth == Ok(false) => {
                pending.truth = truth;
                pending.by_dimensions = by_dimensions.then_some(position);
            }
            Err(_) | Ok(false) => {}
        }
    }

    /// Evaluates every rule of the phase from its text, without the index.
    fn run_without_index(mut self, phase: Phase) -> Evaluation {
        let set = self.set;
        for (rule, body) in (0u32..).zip(&set.bodies) {
            let skipped = set.rules()[rule as usize].phase != phase;
            if skipped || self.input.disabled.contains(rule) {
                continue;
            }
            let truth = self.clauses(body);
            let pending = PendingRule { rule, truth, by_dimensions: None };
            self.finish_rule(pending, &PhaseIndex::default());
        }
        self.finish()
    }

    fn finish(mut self) -> Evaluation {
        self.evaluation.cost_units = self.evaluator.cost_units();
        self.evaluator.store_counts(&self.evaluation);
        self.evaluation
    }

    pub(crate) fn clauses(&mut self, body: &'a RuleBody) -> Kleene {
        let mut unknown = None;
        for clause in &body.clauses {
            match self.evaluator.truth(&clause.condition) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(cause) => unknown = unknown.or(Some(cause)),
            }
        }
        unknown.map_or(Ok(true), Err)
    }

    fn is_exceeded(&mut self) -> bool {
        if self.evaluator.cost_units() > self.input.cost_units_limit {
            self.evaluation.exceeded = true;
        }
        self.evaluation.exceeded
    }

    /// Evaluates the clauses of an arm that no dimension supports; all must be true.
    fn residual(&mut self, arm: &'a Arm) -> Kleene {
        let mut unknown = None;
        for clause in &arm.residual {
            match self.evaluator.truth(clause) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(cause) => unknown = unknown.or(Some(cause)),
            }
        }
        unknown.map_or(Ok(true), Err)
    }

    /// Returns the truth value of an arm, and whether only dimensions make it unknown.
    fn combine_with_index(&self, arm: &Arm, marked: bool, residual: Kleene) -> (Kleene, bool) {
        if residual == Ok(false) {
            return (residual, false);
        }
        let by_index = if marked { first_cause(arm, &self.evaluator) } else { None };
        match by_index {
            Some(cause) => (Err(cause), residual.is_ok()),
            None => (residual, false),
        }
    }

    fn finish_rule(&mut self, pending: PendingRule, index: &PhaseIndex) {
        let set = self.set;
        let Some(body) = set.bodies.get(pending.rule as usize) else { return };
        if pending.truth == Ok(false) {
            return;
        }
        if pending.truth == Err(UnknownCause::CostLimit) {
            self.record_unknown(pending.rule, body, UnknownCause::CostLimit, Missing::new());
            return;
        }
        if let Some(table) = &body.table {
            self.evaluator.charge(table.table.cost_units());
            let facts = self.evaluator.facts;
            let result = table.table.evaluate(|slot| facts.get(slot));
            self.finish_table(&pending, body, table, &result);
            return;
        }
        match pending.truth {
            Ok(_) => {
                let evidence = self.evidence(body);
                self.push_hit(pending.rule, EffectSource::Rule, evidence, false);
            }
            Err(cause) => {
                let missing = match pending.by_dimensions.and_then(|arm| index.arms.get(arm)) {
                    Some(arm) if body.arms.len() == 1 => self.absent_facts(&arm.slots),
                    _ => self.missing_facts(body),
                };
                self.record_unknown(pending.rule, body, cause, missing);
            }
        }
    }

    fn finish_table(
        &mut self,
        pending: &PendingRule,
        body: &'a RuleBody,
        table: &'a RuleTable,
        result: &TableResult,
    ) {
        // If certainly no row matches, the rule is false whatever its condition is.
        if result.rows.is_empty() && result.unknown.is_none() {
            return;
        }
        if let Err(cause) = pending.truth {
            let missing = self.missing_facts(body);
            return self.record_unknown(pending.rule, body, cause, missing);
        }
        self.push_table_hits(pending.rule, body, table, result);
        if let Some(unknown) = &result.unknown {
            let (cause, missing) = table_cause(unknown);
            self.record_unknown(pending.rule, body, cause, missing);
        }
    }

    fn push_table_hits(
        &mut self,
        rule: u32,
        body: &'a RuleBody,
        table: &'a RuleTable,
        result: &TableResult,
    ) {
        let guard = self.evidence(body);
        let guard: Vec<Evidence> = self.evaluation.evidence_slice(guard).to_vec();
        let row_of = |row: &u32| Evidence::Row { table: table.name.clone(), row: row + 1 };
        if result.points.is_some() {
            let Some(joined) = table.table.result_effects(result).first().map(HitEffect::of) else {
                return;
            };
            let effect = self.evaluation.store_effect(joined);
            let evidence = result.rows.iter().map(row_of).chain(guard);
            let evidence = self.evaluation.store_evidence(evidence);
            return self.push_hit(rule, effect, evidence, false);
        }
        for row in &result.rows {
            if table.effects.get(*row as usize).is_some() {
                let evidence = std::iter::once(row_of(row)).chain(guard.iter().cloned());
                let evidence = self.evaluation.store_evidence(evidence);
                self.push_hit(rule, EffectSource::Row(*row), evidence, false);
            }
        }
    }

    #[inline]
    fn push_hit(&mut self, rule: u32, effect: EffectSource, evidence: Span, as_unknown: bool) {
        let snoozed = self.input.snoozed.contains(rule);
        self.evaluation.hits.push(Hit { rule, as_unknown, snoozed, effect, evidence });
    }

    fn record_unknown(
        &mut self,
        rule: u32,
        body: &'a RuleBody,
        cause: UnknownCause,
        missing: Missing,
    ) {
        if body.unknown_effect.is_some() {
            let evidence = if cause == UnknownCause::CostLimit {
                Span::default()
            } else {
                self.unknown_evidence(body)
            };
            self.push_hit(rule, EffectSource::Unknown, evidence, true);
        }
        let missing = self.evaluation.store_missing(missing);
        self.push_unknown(rule, cause, missing);
    }

    #[inline]
    fn push_unknown(&mut self, rule: u32, cause: UnknownCause, missing: Span) {
        self.evaluation.unknown.push(UnknownRule { rule, cause, missing });
    }
}

/// Returns the effect of a rule's unknown condition, if it has one.
pub(crate) fn unknown_effect(policy: UnknownPolicy, effect: &HitEffect) -> Option<Box<HitEffect>> {
    use verdict_config::definition::Outcome;
    let at_least = |outcome| {
        let reason = effect.reason.clone();
        Box::new(HitEffect { outcome: Some(outcome), reason, ..HitEffect::default() })
    };
    match policy {
        UnknownPolicy::NoMatch => None,
        UnknownPolicy::Match => Some(Box::new(effect.clone())),
        UnknownPolicy::Review => Some(at_least(Outcome::Review)),
        UnknownPolicy::Decline => Some(at_least(Outcome::Decline)),
    }
}

/// Returns the worst-case cost of a rule, beyond that of the shared index.
pub(crate) fn rule_cost_max(body: &RuleBody, resources: &crate::resources::Resources) -> u64 {
    let clauses: u64 =
        body.clauses.iter().map(|clause| cost::condition_max(&clause.condition, resources)).sum();
    let evidence: u64 = body
        .evidence
        .iter()
        .map(|source| {
            let (EvidenceSource::Atom(id) | EvidenceSource::Name { atom: id, .. }) = source;
            let atom = resources.atoms.get(*id as usize);
            cost::STEP + atom.map_or(0, |atom| atom.cost_units_max)
        })
        .sum();
    clauses + evidence + body.table.as_ref().map_or(0, |table| table.table.cost_units())
}
