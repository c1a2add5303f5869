//! Ensembles in a session: the members that take part, and their combined output.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::{EnsembleDefinition, EnsembleMember, EnsembleMethod};
use verdict_config::model::{ColumnKind, ModelScores, ModelValue};

use super::hits::EffectiveHit;
use super::outputs::{ClassOutput, RiskOutput, Voter, class_of, is_ood, risk_of};
use super::{Candidate, ModelUse, Session};
use crate::ensemble::{self, Distribution, MemberOutput};
use crate::flow::{FlowModel, RiskStage, cell};
use crate::score::{self, SCORE_MAX, Tally};

/// Labels of a risk and of its opposite. Members may have other names for them.
const POSITIVE: &str = "positive";
const NEGATIVE: &str = "negative";

/// The members that take part in a decision, as parallel lists.
#[derive(Default)]
struct Votes<'a> {
    outputs: Vec<MemberOutput<'a>>,
    voters: Vec<Voter>,
    names: Vec<String>,
    out_of_distribution: bool,
}

impl Votes<'_> {
    fn source(&self, method: EnsembleMethod) -> Arc<str> {
        format!("ensemble:{}({})", method.as_str(), self.names.join(",")).into()
    }
}

impl Session {
    /// Returns whether a member is used for this request's value of the ensemble's `segment`.
    pub(super) fn is_in_segment(&self, ensemble: &EnsembleDefinition, position: usize) -> bool {
        let Some(field) = &ensemble.segment else { return true };
        let value =
            self.inputs.flow.schema.slot(field).and_then(|slot| self.inputs.facts.get(slot));
        let value = cell(ColumnKind::Category, value);
        let lists_value = |member: &EnsembleMember| matches!(&value, ModelValue::Text(text) if member.values.contains(text));
        ensemble.members.get(position).is_some_and(|member| {
            lists_value(member)
                || (member.values.is_empty() && !ensemble.members.iter().any(lists_value))
        })
    }

    /// Combines the members of the classification; `None` if all models failed.
    pub(super) fn combine_classes(
        &self,
        ensemble: &EnsembleDefinition,
        uses: &[&ModelUse],
    ) -> Option<ClassOutput> {
        let mut votes = self.collect_models(ensemble, uses, |model, output| {
            Some(class_of(model, output).distribution)
        })?;
        let mut rule_sets = Vec::new();
        if self.inputs.stages.classify_rules {
            self.add_rules(ensemble, &mut votes, |set, others| {
                let candidates = self.candidates_of(|position, _| position == set);
                let source = Arc::clone(&candidates.first()?.source);
                rule_sets.push(set);
                Some((spread_labels(&candidates, others), source))
            });
        }
        Some(ClassOutput {
            distribution: ensemble::combine(ensemble, &votes.outputs, &|numbers, label| {
                numbers.get(label).copied()
            })?,
            rule_sets,
            source: votes.source(ensemble.method),
            out_of_distribution: votes.out_of_distribution,
        })
    }

    /// Combines the members of a score; `None` if all models failed.
    pub(super) fn combine_risks(
        &self,
        stage: &RiskStage,
        ensemble: &EnsembleDefinition,
        uses: &[&ModelUse],
    ) -> Option<RiskOutput> {
        let label = stage.label.as_deref();
        let mut votes = self.collect_models(ensemble, uses, |model, output| {
            Some(two_labels(risk_of(model, output, label)?.probability))
        })?;
        let risk_label = self.inputs.flow.ensemble_scope().risk_label(ensemble, label);
        if self.inputs.stages.rules {
            self.add_rules(ensemble, &mut votes, |set, _| self.risk_of_rules(set, risk_label));
        }
        let lookup = |numbers: &BTreeMap<String, f64>, side: &str| {
            let is_side = |key: &str| (Some(key) == risk_label) == (side == POSITIVE);
            numbers.iter().find(|(key, _)| is_side(key)).map(|(_, number)| *number)
        };
        let shares = share_points(stage, ensemble.method, &votes.outputs, &lookup);
        Some(RiskOutput {
            probability: ensemble::combine(ensemble, &votes.outputs, &lookup)?
                .probability(POSITIVE),
            source: votes.source(ensemble.method),
            out_of_distribution: votes.out_of_distribution,
            shares: votes.voters.into_iter().zip(shares).collect(),
        })
    }

    fn collect_models<'a>(
        &self,
        ensemble: &'a EnsembleDefinition,
        uses: &[&ModelUse],
        convert: impl Fn(&FlowModel, &ModelScores) -> Option<Distribution>,
    ) -> Option<Votes<'a>> {
        let mut votes = Votes::default();
        for used in uses {
            let Ok((model, output)) = self.output(used) else { continue };
            let member = ensemble.members.get(used.member_of.as_ref()?.1)?;
            votes.outputs.push(MemberOutput { member, distribution: convert(model, output)? });
            votes.voters.push(Voter::Model(used.call.ok()?));
            votes.names.push(model.label.to_string());
            votes.out_of_distribution |= is_ood(model, output);
        }
        (!votes.outputs.is_empty()).then_some(votes)
    }

    /// Adds the rule sets for which `vote` returns a distribution and the source of a rule.
    fn add_rules<'a>(
        &self,
        ensemble: &'a EnsembleDefinition,
        votes: &mut Votes<'a>,
        mut vote: impl FnMut(usize, &[MemberOutput<'a>]) -> Option<(Distribution, Arc<str>)>,
    ) {
        let (flow, models) = (&self.inputs.flow, votes.outputs.len());
        for (position, member) in ensemble.members.iter().enumerate() {
            if let Some(name) = &member.rules
                && let Some(set) = flow.ensemble_scope().find_set(name)
                && let set = self.inputs.replacements.set_for(set)
                && self.is_in_segment(ensemble, position)
                && let Some((distribution, source)) = vote(set, &votes.outputs[..models])
            {
                votes.outputs.push(MemberOutput { member, distribution });
                votes.voters.push(Voter::Rules(source));
                votes.names.push(format!("rules:{}", flow.sets[set].label));
            }
        }
    }

    /// Returns the risk by a rule set: the confidence of its best label, else its own score over
    /// 1,000.
    fn risk_of_rules(
        &self,
        set: usize,
        risk_label: Option<&str>,
    ) -> Option<(Distribution, Arc<str>)> {
        if let Some(best) = self.candidates_of(|position, _| position == set).first() {
            let is_risk = Some(&*best.label) == risk_label;
            let risk = if is_risk { best.confidence } else { 1.0 - best.confidence };
            return Some((two_labels(risk), Arc::clone(&best.source)));
        }
        let flow = &self.inputs.flow;
        let mut tally = Tally::new(flow.definition.score.base);
        let hits: Vec<_> = EffectiveHit::effective(&self.inputs, &self.early_result()?.sets)
            .filter(|hit| std::ptr::eq(hit.set, &flow.sets[set]))
            .filter(|hit| hit.effect.points.or(hit.effect.floor).or(hit.effect.cap).is_some())
            .collect();
        for hit in &hits {
            tally.add(hit.effect.points, hit.effect.floor, hit.effect.cap);
        }
        let strongest = hits
            .iter()
            .max_by_key(|hit| (hit.effect.points.max(hit.effect.floor), Reverse(hit.rule.rank)))?;
        let risk = f64::from(tally.score()) / f64::from(SCORE_MAX);
        Some((two_labels(risk), Arc::clone(&strongest.rule.source)))
    }
}

fn two_labels(risk: f64) -> Distribution {
    Distribution { entries: vec![(POSITIVE.into(), risk), (NEGATIVE.into(), 1.0 - risk)] }
}

/// Converts the labels of rules to a distribution. The other labels of the models share the rest
/// equally.
fn spread_labels(candidates: &[Candidate], models: &[MemberOutput<'_>]) -> Distribution {
    let entries = models.iter().flat_map(|model| &model.distribution.entries);
    let mut others: BTreeSet<&Arc<str>> = entries.map(|(label, _)| label).collect();
    for candidate in candidates {
        others.remove(&candidate.label);
    }
    let named: f64 = candidates.iter().map(|candidate| candidate.confidence).sum();
    let total = named.max(if others.is_empty() { f64::MIN_POSITIVE } else { 1.0 });
    let rest = (1.0 - named / total) / others.len().max(1) as f64;
    let named = candidates.iter().map(|rule| (Arc::clone(&rule.label), rule.confidence / total));
    Distribution {
        entries: named.chain(others.into_iter().map(|label| (Arc::clone(label), rest))).collect(),
    }
}

/// Returns each member's share of the stage's points: its weight times the points that it would give
/// alone. If no member would give any, the weights decide.
fn share_points(
    stage: &RiskStage,
    method: EnsembleMethod,
    members: &[MemberOutput<'_>],
    lookup: ensemble::LabelLookup<'_>,
) -> Vec<f64> {
    if method == EnsembleMethod::BestSingle {
        let best = ensemble::most_confident(members);
        return (0..members.len())
            .map(|position| f64::from(u8::from(Some(position) == best)))
            .collect();
    }
    let weight = |output: &MemberOutput<'_>| {
        lookup(&output.member.coefficients, POSITIVE).unwrap_or(output.weight()).max(0.0)
    };
    let weighted_points = |output: &MemberOutput<'_>| {
        let risk = output.distribution.probability(POSITIVE);
        let alone = score::logit_points(risk, stage.points_per_logit, stage.offset, SCORE_MAX);
        weight(output) * f64::from(alone)
    };
    score::positive_shares(members.iter().map(weighted_points))
        .or_else(|| score::positive_shares(members.iter().map(weight)))
        .unwrap_or_default()
}
