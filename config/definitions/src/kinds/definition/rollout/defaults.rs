//! The meaning of a rollout's value: its defaults and its hash.

use std::borrow::Cow;

use sha2::{Digest, Sha256};

use super::plan::{
    duration_max_default, duration_min_default, samples_min_default, watch_for_default,
};
use super::{Harm, Measure, RolloutDefinition, RolloutGuardrail, RolloutState, RolloutStep};
use crate::flags::Percent;
use crate::kinds::Ownership;
use crate::time::DurationMs;
use crate::{ObjectKind, TimestampMs};

impl Measure {
    /// Returns whether the measure compares both sides on the same request.
    #[must_use]
    pub const fn needs_shadow(&self) -> bool {
        matches!(self, Self::Disagreement | Self::LostDeclines)
    }
}

impl RolloutStep {
    /// Returns the time after which the step expires, if it waits for labels that take
    /// `label_delay`. The default `duration_max` begins when the first labels can be mature.
    #[must_use]
    pub fn expiry(&self, label_delay: DurationMs) -> DurationMs {
        let is_default = self.duration_max == duration_max_default();
        let delay_ms = if is_default { label_delay.0 } else { 0 };
        DurationMs(self.duration_max.0.saturating_add(delay_ms))
    }
}

impl RolloutDefinition {
    /// Returns the steps. By default they are shadow for all units, then 1, 5, 25 and 50 percent.
    /// The ramp of an experiment has no shadow, and ends at 100 percent.
    #[must_use]
    pub fn steps(&self) -> Cow<'_, [RolloutStep]> {
        if !self.steps.is_empty() {
            return Cow::Borrowed(&self.steps);
        }
        let is_ramp = self.experiment.is_some();
        let shares = if is_ramp { [1, 5, 25, 50, 100] } else { [100, 1, 5, 25, 50] };
        let step = |share| RolloutStep {
            share,
            shadow: share == Percent::ALL && !is_ramp,
            regions: Vec::new(),
            samples_min: samples_min_default(),
            duration_min: duration_min_default(),
            duration_max: duration_max_default(),
            approval: None,
            gates: Vec::new(),
        };
        shares.into_iter().flat_map(|share| Percent::new(f64::from(share))).map(step).collect()
    }

    /// Returns whether the controller fits the steps of a run to its traffic.
    #[must_use]
    pub fn follows_traffic(&self, state: &RolloutState) -> bool {
        state.is_paced && self.steps.is_empty()
    }

    /// Returns whether the watch of a run may last until its labels have matured. Such a watch
    /// refuses no change of the catalogue.
    #[must_use]
    pub fn has_long_watch(&self, state: &RolloutState) -> bool {
        state.is_paced && state.has_label && self.watch_for == watch_for_default()
    }

    /// Returns whether a long watch has passed `watch_for`.
    #[must_use]
    pub fn is_watch_extended(&self, state: &RolloutState, now: TimestampMs) -> bool {
        let is_late = now.0.saturating_sub(state.since.0) >= self.watch_for.0;
        state.awaits_labels() || (state.yields() && self.has_long_watch(state) && is_late)
    }

    /// Returns whether the default guardrails judge a model by its decisions. They count a positive
    /// label as soon as it arrives.
    #[must_use]
    pub fn judges_model(&self, state: &RolloutState) -> bool {
        state.is_paced && self.has_defaults(state) && self.is_scored(state)
    }

    /// Returns whether the steps of a run compare the classes of challenger and champion, if the flow
    /// classifies.
    #[must_use]
    pub fn compares_classes(&self, state: &RolloutState) -> bool {
        state.adds_guardrails && self.leaves_default(&Measure::Disagreement)
    }

    fn has_defaults(&self, state: &RolloutState) -> bool {
        state.adds_guardrails || self.guardrails.is_empty()
    }

    /// Returns whether the rollout neither lists a measure nor switches it off.
    #[must_use]
    pub fn leaves_default(&self, measure: &Measure) -> bool {
        let listed = self.guardrails.iter().map(|guardrail| &guardrail.measure);
        listed.chain(&self.without_guardrails).all(|other| other != measure)
    }

    fn is_scored(&self, state: &RolloutState) -> bool {
        state.has_label && (state.swaps_model || self.moves_model())
    }

    /// Returns the listed guardrails of a run, then the defaults. These are errors and latency, then
    /// the Brier score and missed fraud for a model with labels, and the rates of outcomes for all else.
    /// A ramp has none, because those of its experiment apply.
    #[must_use]
    pub fn guardrails(&self, state: &RolloutState) -> Cow<'_, [RolloutGuardrail]> {
        if !self.has_defaults(state) || self.experiment.is_some() || self.flow.is_none() {
            return Cow::Borrowed(&self.guardrails);
        }
        let guard =
            |measure, tolerance, harm| RolloutGuardrail { measure, tolerance, margin: None, harm };
        let mut all =
            vec![guard(Measure::ErrorRate, 0.0, None), guard(Measure::Latency, 0.5, None)];
        let is_scored = self.is_scored(state);
        all.extend(is_scored.then(|| guard(Measure::Brier, 0.0, None)));
        if self.judges_model(state) {
            all.push(guard(Measure::MissedRate, 0.0, None));
            all.push(guard(Measure::LostDeclines, 0.0, None));
        }
        if !is_scored || self.predicted.is_some() || self.moves_more_than_one_model() {
            all.push(guard(Measure::DeclineRate, 0.05, Some(Harm::Change)));
            all.push(guard(Measure::ReviewRate, 0.05, None));
            all.extend(
                (state.has_label && !is_scored).then(|| guard(Measure::MissedRate, 0.01, None)),
            );
        }

        all.retain(|default| self.leaves_default(&default.measure));
        self.guardrails.iter().cloned().chain(all).collect()
    }

    /// Returns whether the challenger has an alias or a model.
    #[must_use]
    pub fn moves_model(&self) -> bool {
        let mut kinds = self.changes.iter().map(|change| change.kind);
        !self.aliases.is_empty()
            || kinds.any(|kind| matches!(kind, ObjectKind::Model | ObjectKind::Alias))
    }

    /// Returns whether the challenger has a part that the Brier score of one model cannot show.
    fn moves_more_than_one_model(&self) -> bool {
        let targets = self.targets();
        targets.iter().any(|(kind, _)| match kind {
            ObjectKind::Model | ObjectKind::Alias => {
                targets.iter().filter(|(other, _)| other == kind).count() > 1
            }
            _ => !matches!(kind, ObjectKind::Profile | ObjectKind::Monitor),
        })
    }

    /// Returns the kind and the name of each object that the steps or the promotion change.
    #[must_use]
    pub fn targets(&self) -> Vec<(ObjectKind, &str)> {
        let changes = self.changes.iter().map(|change| (change.kind, &change.name));
        let all = changes
            .chain(self.aliases.keys().map(|name| (ObjectKind::Alias, name)))
            .chain(self.flags.keys().map(|name| (ObjectKind::Flag, name)))
            .chain(
                self.levels.as_ref().and(self.flow.as_ref()).map(|name| (ObjectKind::Flow, name)),
            )
            .chain(self.experiment.iter().map(|name| (ObjectKind::Experiment, name)));
        all.map(|(kind, name)| (kind, name.as_str())).collect()
    }

    /// Returns whether the time windows permit a step.
    #[must_use]
    pub fn is_in_window(&self, now: TimestampMs) -> bool {
        self.windows.is_empty() || self.windows.iter().any(|window| window.contains(now))
    }

    /// Returns the SHA-256 of the meaning, in hexadecimal. Layout, written defaults, notes for people
    /// and `draft` do not count, so a saved or exported file starts no second run.
    #[must_use]
    pub fn hash(&self) -> String {
        let mut meaning = serde_json::to_value(self).unwrap_or_default();
        if let Some(members) = meaning.as_object_mut() {
            for key in Ownership::KEYS.into_iter().chain(["description", "draft"]) {
                members.shift_remove(key);
            }
        }
        meaning.sort_all_objects();
        hex::encode(Sha256::digest(meaning.to_string()))
    }
}
