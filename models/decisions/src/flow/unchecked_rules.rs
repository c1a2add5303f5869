//! Rules without `unknown:` that must not approve what they could not check.
//!
//! A rule set sees its own sanctions rules and calls of `name_match`. Only the flow knows its
//! sources, its levels and what its features read.

use verdict_config::EvaluationVersion;
use verdict_config::definition::{Outcome, SourcesFailurePolicy, UnknownPolicy};
use verdict_rules::{Evaluation, Feature, HitEffect, RuleInfo, RuleMask};

use super::{CompiledFlow, FlowSet};
use crate::score::{self, Tally};
use crate::session::{DecisionInputs, level_outcome};

/// A rule whose unknown condition can raise the outcome.
#[derive(Debug)]
pub(crate) struct UncheckedRule {
    rule: u32,
    outcome: Outcome,
    /// Whether it reads `name_match` through a feature. Then every cause counts.
    screens_names: bool,
    source_fields: Vec<SourceSlot>,
}

/// A field that a source supplies.
#[derive(Debug)]
struct SourceSlot {
    slot: u32,
    source: String,
}

impl SourceSlot {
    fn has_failed(&self, inputs: &DecisionInputs) -> bool {
        inputs.facts.get(self.slot).is_none() && inputs.has_source_failed(&self.source)
    }
}

impl FlowSet {
    /// Returns the entry of a rule, if its unknown condition can raise the outcome.
    pub fn unchecked_rule(&self, rule: u32) -> Option<&UncheckedRule> {
        let position = self.unchecked.binary_search_by_key(&rule, |known| known.rule).ok()?;
        self.unchecked.get(position)
    }

    /// Returns whether a rule asks for an outcome when a name cannot be compared.
    pub fn acts_on_unknown(&self, rule: u32, info: &RuleInfo) -> bool {
        info.unknown != UnknownPolicy::NoMatch
            || self.unchecked_rule(rule).is_some_and(|found| found.screens_names)
    }

    /// Adds a hit for each unknown rule that lacks a screened name or the answer of a failed source.
    pub fn add_unchecked_hits(
        &self,
        found: &mut Evaluation,
        inputs: &DecisionInputs,
        snoozed: &RuleMask,
    ) {
        if self.unchecked.is_empty() {
            return;
        }

        let unknown = found.unknown.iter().filter_map(|unknown| self.unchecked_rule(unknown.rule));
        let unchecked: Vec<&UncheckedRule> = unknown
            .filter(|rule| {
                rule.screens_names
                    || rule.source_fields.iter().any(|field| field.has_failed(inputs))
            })
            .collect();
        for rule in unchecked {
            found.add_unknown_hit(rule.rule, rule.outcome, snoozed.contains(rule.rule));
        }
    }
}

impl CompiledFlow {
    /// Returns the rule set and the id of each rule that has no `unknown:`, and can raise the outcome
    /// when its condition is unknown.
    #[must_use]
    pub fn rules_reviewing_by_default(&self) -> Vec<(&str, &str)> {
        let mut names = Vec::new();
        for set in self.sets.iter().filter(|set| set.hard) {
            for (rule, info) in (0u32..).zip(set.compiled.rules()) {
                let acts =
                    info.unknown != UnknownPolicy::NoMatch || set.unchecked_rule(rule).is_some();
                if acts && !info.states_unknown {
                    names.push((&**set.compiled.name(), &*info.id));
                }
            }
        }
        names
    }

    /// Returns the unchecked rules of a set, in the order of their numbers.
    pub(super) fn find_unchecked_rules(&self, set: &FlowSet) -> Vec<UncheckedRule> {
        let has_cause =
            !self.definition.sources.is_empty() || self.features.screens().next().is_some();
        if self.evaluation < EvaluationVersion::V6 || !set.hard || !has_cause {
            return Vec::new();
        }

        let rules = (0u32..).zip(set.compiled.rules());
        rules
            .filter(|(_, info)| !info.states_unknown && info.unknown == UnknownPolicy::NoMatch)
            .filter_map(|(rule, info)| self.describe_unchecked(set, rule, info))
            .collect()
    }

    fn describe_unchecked(
        &self,
        set: &FlowSet,
        rule: u32,
        info: &RuleInfo,
    ) -> Option<UncheckedRule> {
        let first_feature = self.schema.fields().len();
        let features: Vec<&Feature> = info
            .reads
            .iter()
            .filter_map(|slot| (*slot as usize).checked_sub(first_feature))
            .filter_map(|position| self.features.features.get(position))
            .collect();

        if features.iter().any(|feature| self.features.screens_names(feature))
            && !set.compiled.effects_of(rule).all(HitEffect::is_lenient)
        {
            let outcome = Outcome::Review;
            return Some(UncheckedRule {
                rule,
                outcome,
                screens_names: true,
                source_fields: Vec::new(),
            });
        }
        if self.definition.on_failure.sources == Some(SourcesFailurePolicy::Continue) {
            return None;
        }

        let of_features = features.iter().flat_map(|feature| &feature.reads.fields);
        let slots = info.reads.iter().chain(of_features);
        let source_fields: Vec<_> = slots.filter_map(|slot| self.source_slot(*slot)).collect();

        // A doubt must not weigh more than a hit, so a rule that only challenges does that here too.
        let outcomes = set.compiled.effects_of(rule).map(|effect| self.outcome_alone(effect));
        let outcome = outcomes.max()?.min(Outcome::Review);
        let is_unchecked = outcome > Outcome::Approve && !source_fields.is_empty();
        is_unchecked.then_some(UncheckedRule { rule, outcome, screens_names: false, source_fields })
    }

    fn source_slot(&self, slot: u32) -> Option<SourceSlot> {
        let (name, _) = self.schema.field(slot)?;
        let (source, _) = name.strip_prefix("sources.")?.split_once('.')?;
        Some(SourceSlot { slot, source: source.to_owned() })
    }

    /// Returns the outcome that an effect gives without any other points.
    fn outcome_alone(&self, effect: &HitEffect) -> Outcome {
        let requested = effect.outcome.unwrap_or(Outcome::Approve);
        if effect.points <= Some(0) && effect.floor.is_none() {
            return requested;
        }

        let mut tally = Tally::new(self.definition.score.base);
        tally.add(effect.points, effect.floor, effect.cap);
        let level = score::level(&self.levels, tally.score());
        requested.max(level_outcome(&self.definition, level))
    }
}
