//! A rollout as the controller reads it.

use std::ops::RangeInclusive;

use verdict_config::TimestampMs;
use verdict_config::definition::{
    Measure, PredictedRates, RolloutDefinition, RolloutGuardrail, RolloutState,
};

use crate::evidence::Counts;

/// A rollout's definition and progress at one revision.
#[derive(Debug, Clone, Copy)]
pub struct Rollout<'a> {
    /// The releaser's definition.
    pub definition: &'a RolloutDefinition,
    /// The guardrails with their defaults, as the tallies got them.
    pub guardrails: &'a [RolloutGuardrail],
    /// The progress.
    pub state: &'a RolloutState,
}

impl Rollout<'_> {
    /// Returns whether the default guardrails judge a model by its decisions.
    pub(crate) fn judges_model(&self) -> bool {
        self.definition.judges_model(self.state)
    }

    /// Returns whether the defaults for a model apply to a measure.
    pub(crate) fn judges_model_by(&self, measure: &Measure) -> bool {
        self.judges_model() && self.definition.leaves_default(measure)
    }

    /// Returns whether the challenger has another model, and the steps compare its classes.
    pub(crate) fn compares_classifiers(&self) -> bool {
        let has_model = self.state.swaps_model || self.definition.moves_model();
        has_model && self.definition.compares_classes(self.state)
    }

    /// Returns the change of a default rate that the challenger's added classes explain. Reviewers
    /// judge those classes, and the flow's rules may well decline or review them.
    pub(crate) fn explained_change(&self, measure: &Measure, counts: &Counts) -> f64 {
        let is_rate = matches!(measure, Measure::DeclineRate | Measure::ReviewRate);
        if !is_rate || !self.definition.leaves_default(measure) || !self.compares_classifiers() {
            return 0.0;
        }

        let [share, _] = counts.rates([counts.classes.count_added(), 0]);
        share
    }

    /// Returns the backtest with which the default guardrails compare.
    pub(crate) fn predicted(&self) -> Option<PredictedRates> {
        self.definition.predicted.filter(|_| self.judges_model())
    }

    /// Returns the epochs whose evidence counts.
    pub(crate) fn epochs(&self) -> RangeInclusive<u32> {
        self.state.evidence_from..=self.state.epoch
    }

    /// Returns the age of the epoch; 0 if the clock is behind that of an earlier leader.
    pub(crate) fn elapsed_ms(&self, now: TimestampMs) -> i64 {
        now.0.saturating_sub(self.state.since.0).max(0)
    }
}
