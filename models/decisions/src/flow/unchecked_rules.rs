//! Rules without `unknown:` that must not approve what they could not check.
//!
//! A rule set sees its own sanctions rules and calls of `name_match`. Only the flow knows its
//! sources, and what its features read.

use verdict_config::EvaluationVersion;
use verdict_config::definition::{Outcome, SourcesFailurePolicy, UnknownPolicy};
use verdict_rules::{Evaluation, Feature, HitEffect, RuleInfo, RuleMask};

use super::{CompiledFlow, FlowSet};

/// A rule whose unknown condition can raise the outcome.
#[derive(Debug)]
pub(crate) struct UncheckedRule {
    pub rule: u32,
    /// The outcome that it asks for whatever the score is.
    pub outcome: Outcome,
    /// The most points, and the highest floor, that a hit could give.
    pub points: Option<i32>,
    pub floor: Option<i32>,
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

    /// Returns the unknown rules that lack a screened name or the answer of a failed source.
    /// `lacks_answer` takes the slot of a field and its source.
    pub fn find_unchecked(
        &self,
        found: &Evaluation,
        lacks_answer: impl Fn(u32, &str) -> bool,
    ) -> Vec<&UncheckedRule> {
        if self.unchecked.is_empty() {
            return Vec::new();
        }

        let unknown = found.unknown.iter().filter_map(|unknown| self.unchecked_rule(unknown.rule));
        unknown
            .filter(|rule| {
                rule.screens_names
                    || rule
                        .source_fields
                        .iter()
                        .any(|field| lacks_answer(field.slot, &field.source))
            })
            .collect()
    }

    /// Adds a hit for each such rule that asks for an outcome.
    pub fn add_unchecked_hits(
        &self,
        found: &mut Evaluation,
        lacks_answer: impl Fn(u32, &str) -> bool,
        snoozed: &RuleMask,
    ) {
        for rule in self.find_unchecked(found, lacks_answer) {
            if rule.outcome > Outcome::Approve {
                found.add_unknown_hit(rule.rule, rule.outcome, snoozed.contains(rule.rule));
            }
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
            return Some(UncheckedRule {
                rule,
                outcome: Outcome::Review,
                points: None,
                floor: None,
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
        let effects = || set.compiled.effects_of(rule);
        let requested = effects().filter_map(|effect| effect.outcome).max();
        let outcome = requested.unwrap_or(Outcome::Approve).min(Outcome::Review);
        let points =
            effects().filter_map(|effect| effect.points).filter(|points| *points > 0).max();
        let floor = effects().filter_map(|effect| effect.floor).max();

        let can_stop = outcome > Outcome::Approve || points.is_some() || floor.is_some();
        if !can_stop || source_fields.is_empty() {
            return None;
        }
        Some(UncheckedRule { rule, outcome, points, floor, screens_names: false, source_fields })
    }

    fn source_slot(&self, slot: u32) -> Option<SourceSlot> {
        let (name, _) = self.schema.field(slot)?;
        let (source, _) = name.strip_prefix("sources.")?.split_once('.')?;
        Some(SourceSlot { slot, source: source.to_owned() })
    }
}
