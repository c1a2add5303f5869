//! A rollout as the controller reads it.

use std::ops::RangeInclusive;

use verdict_config::TimestampMs;
use verdict_config::definition::{
    Measure, PredictedRates, RolloutDefinition, RolloutGuardrail, RolloutState,
};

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
