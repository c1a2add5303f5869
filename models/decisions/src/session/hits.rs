//! Effects of rule hits after allow rules, snoozes and the limits of fuzzy names.

use smallvec::SmallVec;
use verdict_config::EvaluationVersion;
use verdict_config::definition::{Category, Outcome};
use verdict_rules::{Evaluation, Evidence, Hit, HitEffect, RuleInfo};

use super::{DecisionInputs, SANCTIONS_SETTLE_AT};
use crate::flow::{FlowRule, FlowSet};

/// A hit with its rule.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EffectiveHit<'a> {
    pub set: &'a FlowSet,
    pub info: &'a RuleInfo,
    pub rule: &'a FlowRule,
    pub hit: &'a Hit,
    pub effect: &'a HitEffect,
    /// Matches in lists, names and tables.
    pub evidence: &'a [Evidence],
    /// Whether points, outcome and allow affect the decision: the set is one of the flow's rules,
    /// and they are switched on.
    pub hard: bool,
    evaluation: EvaluationVersion,
}

impl<'a> EffectiveHit<'a> {
    /// Returns the hits of the flow's sets, without snoozed ones.
    pub fn effective(
        inputs: &'a DecisionInputs,
        sets: &'a [Evaluation],
    ) -> impl Iterator<Item = Self> {
        Self::all(inputs, sets).filter(|hit| !hit.hit.snoozed)
    }

    /// Returns all hits of the flow's sets.
    pub fn all(inputs: &'a DecisionInputs, sets: &'a [Evaluation]) -> impl Iterator<Item = Self> {
        inputs.flow.sets.iter().zip(sets).flat_map(|(set, evaluation)| {
            evaluation.hits.iter().filter_map(|hit| {
                Some(Self {
                    set,
                    info: set.compiled.rules().get(hit.rule as usize)?,
                    rule: set.rule(hit.rule)?,
                    hit,
                    effect: set.compiled.effect(evaluation, hit),
                    evidence: evaluation.evidence(hit),
                    hard: set.hard && inputs.stages.rules,
                    evaluation: inputs.flow.evaluation,
                })
            })
        })
    }

    /// Returns whether the hit is an audited allow: its condition is true and not unknown, and the
    /// rule's points and outcomes affect the decision.
    pub fn is_allow(&self) -> bool {
        self.hard && self.effect.allow && !self.hit.as_unknown
    }

    /// Returns the requested outcome before any allow.
    pub fn requested_outcome(&self) -> Option<Outcome> {
        if !self.hard {
            return None;
        }
        let written = self.effect.outcome;
        if self.info.category != Some(Category::Sanctions) || self.hit.as_unknown {
            return written;
        }
        match self.name_score() {
            None => written,
            Some(score) if score >= SANCTIONS_SETTLE_AT => written.or(Some(Outcome::Block)),
            Some(_) => {
                let requested = written.unwrap_or(Outcome::Review);
                Some(requested.clamp(Outcome::Review, Outcome::Decline))
            }
        }
    }

    /// Returns the requested outcome. An allow suppresses a decline in every category except sanctions.
    pub fn outcome(&self, allowed: bool) -> Option<Outcome> {
        self.requested_outcome().filter(|_| !self.is_suppressed(allowed))
    }

    /// Returns whether an allow suppresses the outcome.
    pub fn is_suppressed(&self, allowed: bool) -> bool {
        let can_be_allowed = |outcome: Outcome| {
            outcome == Outcome::Decline
                || (outcome == Outcome::Block && self.evaluation < EvaluationVersion::V6)
        };
        allowed
            && self.info.category != Some(Category::Sanctions)
            && self.requested_outcome().is_some_and(can_be_allowed)
    }

    /// Returns the similarity of the matching name, if the hit is based on one.
    fn name_score(&self) -> Option<f64> {
        let scores: SmallVec<[f64; 2]> = self
            .evidence
            .iter()
            .filter_map(|evidence| match evidence {
                Evidence::Name { score, .. } => Some(*score),
                Evidence::Terms { .. }
                | Evidence::Listed { .. }
                | Evidence::ListedText { .. }
                | Evidence::Row { .. } => None,
            })
            .collect();
        scores.into_iter().max_by(f64::total_cmp)
    }
}

/// Returns whether one of the hits is an audited allow.
pub(crate) fn has_allow<'a>(mut hits: impl Iterator<Item = EffectiveHit<'a>>) -> bool {
    hits.any(|hit| hit.is_allow())
}
