//! Rules section of the response: reasons, hits, and unknown, snoozed and suppressed rules.

use std::cmp::Reverse;
use std::sync::Arc;

use verdict_config::Value;
use verdict_config::definition::UnknownPolicy;
use verdict_rules::{Evaluation, UnknownRule};

use super::assess::StageOutputs;
use super::hits::EffectiveHit;
use super::rules;
use super::{Assessment, REPORTED_MAX, Session};
use crate::decision::{
    Decision, Detail, Evidence, Reason, RulesReport, UnknownReport, shown_probability,
};
use crate::flow::FlowSet;

/// Names of rules with their ranks, for lists that do not depend on the order of rules.
#[derive(Default)]
struct RankedNames {
    entries: Vec<(u32, Arc<str>)>,
}

impl RankedNames {
    fn from_hits<'a>(hits: impl Iterator<Item = EffectiveHit<'a>>) -> Self {
        Self { entries: hits.map(|hit| (hit.rule.rank, Arc::clone(&hit.rule.name))).collect() }
    }

    fn finish(mut self, truncated: &mut bool) -> Vec<Arc<str>> {
        self.entries.sort_unstable_by_key(|(rank, _)| *rank);
        self.entries.dedup_by_key(|(rank, _)| *rank);
        *truncated |= self.entries.len() > REPORTED_MAX;
        self.entries.truncate(REPORTED_MAX);
        self.entries.into_iter().map(|(_, name)| name).collect()
    }
}

impl Session {
    pub(crate) fn report_rules(
        &self,
        outputs: &StageOutputs,
        assessment: &Assessment,
        decision: &mut Decision,
    ) {
        let inputs = &self.inputs;
        let mut truncated = false;
        let hits = || self.hits(&assessment.late);
        decision.rules.hits = RankedNames::from_hits(hits()).finish(&mut truncated);
        if assessment.allowed {
            let suppressed = hits().filter(|hit| hit.is_suppressed(true));
            decision.rules.suppressed = RankedNames::from_hits(suppressed).finish(&mut truncated);
        }
        if inputs.snoozed.iter().any(|mask| !mask.is_empty()) {
            let snoozed = self.all_hits(assessment).filter(|hit| hit.hit.snoozed);
            decision.rules.snoozed = RankedNames::from_hits(snoozed).finish(&mut truncated);
        }
        self.report_unknown(assessment, &mut decision.rules, &mut truncated);
        if self.early_result().is_some() {
            let sets = &inputs.flow.sets;
            let own = sets.iter().filter(|set| set.is_own());
            let used = own.filter_map(|set| sets.get(inputs.replacements.set_for(set.place)));
            let ran = used.filter(|set| rules::runs(inputs, set));
            decision.rules.sets = ran.map(|set| Arc::clone(&set.label)).collect();
            decision.rules.set = decision.rules.sets.first().cloned();
        }
        decision.reasons = self.reasons(outputs, assessment, &mut truncated);
        decision.rules.truncated = truncated;
    }

    fn all_hits<'a>(
        &'a self,
        assessment: &'a Assessment,
    ) -> impl Iterator<Item = EffectiveHit<'a>> {
        let early = self.early_result().map_or(&[][..], |early| &early.sets);
        let late = &assessment.late.sets;
        EffectiveHit::all(&self.inputs, early).chain(EffectiveHit::all(&self.inputs, late))
    }

    fn reasons(
        &self,
        outputs: &StageOutputs,
        assessment: &Assessment,
        truncated: &mut bool,
    ) -> Vec<Reason> {
        let mut reasons: Vec<(u32, Reason)> = self
            .hits(&assessment.late)
            .map(|hit| (hit.rule.rank, self.rule_reason(&hit, assessment)))
            .collect();
        let risks = self.inputs.flow.risks.iter().zip(&outputs.risks);
        for ((risk, stage_output), points) in risks.zip(&assessment.model_points) {
            let (Some(stage_output), Some(points)) = (stage_output, points) else { continue };
            let score = shown_probability(stage_output.probability);
            let evidence = Evidence::Model { score, also: Vec::new() };
            let reason = Reason {
                code: Arc::clone(&risk.reason),
                source: Arc::clone(&stage_output.source),
                points: Some(*points),
                outcome: None,
                unknown: false,
                evidence: Some(evidence),
            };
            reasons.push((u32::MAX, reason));
        }
        reasons.sort_by(|(rank_a, a), (rank_b, b)| {
            let weight = |reason: &Reason| (Reverse(reason.outcome), Reverse(reason.points));
            weight(a)
                .cmp(&weight(b))
                .then_with(|| a.code.cmp(&b.code))
                .then_with(|| rank_a.cmp(rank_b))
                .then_with(|| a.source.cmp(&b.source))
        });
        *truncated |= reasons.len() > REPORTED_MAX;
        reasons.truncate(REPORTED_MAX);
        reasons.into_iter().map(|(_, reason)| reason).collect()
    }

    fn rule_reason(&self, hit: &EffectiveHit<'_>, assessment: &Assessment) -> Reason {
        let effect = hit.effect;
        Reason {
            code: Arc::clone(effect.reason.as_ref().unwrap_or(&hit.info.reason)),
            source: Arc::clone(&hit.rule.source),
            points: effect.points.filter(|_| hit.hard),
            outcome: hit.outcome(assessment.allowed),
            unknown: hit.hit.as_unknown,
            evidence: self.evidence(hit, &assessment.derived),
        }
    }

    fn report_unknown(
        &self,
        assessment: &Assessment,
        report: &mut RulesReport,
        truncated: &mut bool,
    ) {
        let early = self.early_result().map_or(&[][..], |early| &early.sets);
        let late = &assessment.late.sets;
        let sets = || self.inputs.flow.sets.iter();
        let is_listed = |set: &FlowSet, unknown: &UnknownRule| {
            let info = set.compiled.rules().get(unknown.rule as usize);
            self.inputs.detail == Detail::Full
                || info.is_some_and(|info| info.unknown != UnknownPolicy::NoMatch)
                || set.unchecked_rule(unknown.rule).is_some()
        };
        let mut listed: Vec<(u32, &FlowSet, &Evaluation, &UnknownRule)> = Vec::new();
        for (set, evaluation) in sets().zip(early).chain(sets().zip(late)) {
            for unknown in &evaluation.unknown {
                if is_listed(set, unknown) {
                    let rank = set.rule(unknown.rule).map_or(u32::MAX, |rule| rule.rank);
                    listed.push((rank, set, evaluation, unknown));
                } else {
                    report.unknown_others += 1;
                }
            }
        }
        listed.sort_by_key(|(rank, ..)| *rank);
        *truncated |= listed.len() > REPORTED_MAX;
        let reports =
            listed.into_iter().take(REPORTED_MAX).filter_map(|(_, set, found, unknown)| {
                let name = |slot: &u32| set.slot_names.get(*slot as usize).cloned();
                Some(UnknownReport {
                    id: Arc::clone(&set.rule(unknown.rule)?.name),
                    missing: found.missing(unknown).iter().filter_map(name).collect(),
                    cause: unknown.cause.as_str().into(),
                })
            });
        report.unknown = reports.collect();
    }

    /// Returns the value in a slot of a set.
    pub(crate) fn slot_value<'a>(
        &'a self,
        set: &FlowSet,
        slot: u32,
        derived: &'a [Option<Value>],
    ) -> Option<&'a Value> {
        let fields = self.inputs.facts.slots.len();
        let slot = slot as usize;
        if slot < fields {
            return self.inputs.facts.slots[slot].as_ref();
        }
        let derived_slot = slot - fields;
        let derived_len = self.inputs.flow.derived_len();
        if derived_slot < derived_len {
            return derived.get(derived_slot)?.as_ref();
        }
        let window = set.windows.get(derived_slot - derived_len)?;
        self.windows.shown(*window)
    }
}
