//! The results of all rules of a decision, for monitoring.
//!
//! A response lists at most 200 hits and few unknown rules. A session moves the full results here,
//! so only a reader pays for an analysis of them.

use std::sync::Arc;

use verdict_config::definition::Outcome;

use super::hits::{EffectiveHit, has_allow};
use super::{Assessment, Features, REPORTED_MAX, RulesResult, Session, level_outcome};
use crate::score::{self, Tally};

/// The results of the rules. Its methods take the [`Features`] of the same decision.
#[derive(Clone, PartialEq, Default)]
pub struct RuleResults {
    /// Before and after the models.
    phases: [RulesResult; 2],
    /// The base and the points of models.
    other_points: Tally,
    /// The outcome that abstentions, failed models and absent inputs require.
    least: Option<Outcome>,
    segment: Option<usize>,
    allowed: bool,
}

impl std::fmt::Debug for RuleResults {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Evidence contains input.
        formatter.write_str("RuleResults")
    }
}

impl Session {
    pub(super) fn into_rule_results(self, assessment: Assessment) -> RuleResults {
        let definition = &self.inputs.flow.definition;
        let mut other_points = Tally::new(definition.score.base);
        assessment.model_points.iter().for_each(|points| other_points.add(*points, None, None));
        let abstention = (!assessment.abstained.is_empty()).then_some(definition.abstain.outcome);
        let has_failed = assessment.outcome >= Outcome::Review
            && self.reviews_failed_models()
            && self.failed_stages().next().is_some();
        let lacks_input = assessment.outcome >= Outcome::Review && self.reviews_absent_inputs(None);
        let has_failed = has_failed || lacks_input || self.reviews_failed_windows();
        RuleResults {
            least: abstention.max(has_failed.then_some(Outcome::Review)),
            phases: [self.rules.and_then(Result::ok).unwrap_or_default(), assessment.late],
            other_points,
            segment: assessment.segment,
            allowed: assessment.allowed,
        }
    }
}

impl RuleResults {
    fn all_hits<'a>(&'a self, features: &'a Features) -> impl Iterator<Item = EffectiveHit<'a>> {
        self.phases.iter().flat_map(|phase| EffectiveHit::all(&features.0, &phase.sets))
    }

    /// Returns each rule that hit, and whether a snooze or an allow rule overrode it.
    pub fn hits<'a>(
        &'a self,
        features: &'a Features,
    ) -> impl Iterator<Item = (&'a Arc<str>, bool)> {
        self.all_hits(features)
            .map(|hit| (&hit.rule.name, hit.hit.snoozed || hit.is_suppressed(self.allowed)))
    }

    /// Returns each rule whose condition was unknown.
    pub fn unknown<'a>(&'a self, features: &'a Features) -> impl Iterator<Item = &'a Arc<str>> {
        let sets =
            self.phases.iter().flat_map(|phase| features.0.flow.sets.iter().zip(&phase.sets));
        sets.flat_map(|(set, found)| {
            found.unknown.iter().filter_map(|unknown| Some(&set.rule(unknown.rule)?.name))
        })
    }

    /// Returns the rules without whose points, outcome or allow the outcome would be another, among
    /// the first 200 hits. The results of the models and of the other rules stay as they were.
    #[must_use]
    pub fn decisive<'a>(&'a self, features: &'a Features) -> Vec<&'a Arc<str>> {
        let inputs = &features.0;
        let hits: Vec<_> =
            self.all_hits(features).filter(|hit| hit.hard && !hit.hit.snoozed).collect();
        let outcome_without = |rank: Option<u32>| {
            let others = hits.iter().copied().filter(|hit| Some(hit.rule.rank) != rank);
            let allowed = has_allow(others.clone());
            let (mut tally, mut outcome) = (self.other_points, self.least);
            for hit in others {
                tally.add(hit.effect.points, hit.effect.floor, hit.effect.cap);
                outcome = outcome.max(hit.outcome(allowed));
            }
            let level = score::level(&inputs.levels(self.segment), tally.score());
            let of_level =
                inputs.stages.score.then(|| level_outcome(&inputs.flow.definition, level));
            outcome.max(of_level).unwrap_or(Outcome::Approve)
        };
        let actual = outcome_without(None);
        let rules = hits.iter().take(REPORTED_MAX).map(|hit| hit.rule);
        rules
            .filter(|rule| outcome_without(Some(rule.rank)) != actual)
            .map(|rule| &rule.name)
            .collect()
    }
}
