//! The holds for changed declines. A declined payment gets no label, so measures with labels miss them.

use verdict_config::definition::{Measure, RolloutPhase};

use super::Round;
use crate::evidence::{Sum, needs_labels};
use crate::guardrails::applicable;

/// The further declines of a model beyond all known fraud, as a share of all decisions.
const MODEL_DECLINES_MAX: f64 = 0.02;
/// The same for its reviews, and for declines under guardrails that a releaser has listed.
const UNEXPLAINED_MAX: f64 = 0.05;
/// The standard errors that chance may add.
const ERRORS_MAX: f64 = 2.0;
/// The lead of approved over stopped declines that keeps a model in shadow.
const LOST_LEAD_MIN: i64 = 2;
/// A model also stays there while the champion raises over this many times its alarms.
const ALARMS_RATIO_MAX: i64 = 4;
/// The mature positives of both arms that can show that the champion's further alarms were false.
const POSITIVES_MIN: i64 = 20;

impl Round<'_> {
    /// Returns the sums of canary and control for the first guardrail with such a measure.
    fn totals(&self, is_wanted: fn(&Measure) -> bool) -> Option<[Sum; 2]> {
        let (position, _) =
            applicable(self.rollout).find(|(_, guardrail)| is_wanted(&guardrail.measure))?;
        Some(self.assessment.counts.measure(position, None).map(|arm| arm.total()))
    }

    /// Describes a model without a backtest that lets through most of what the champion stops. Fraud
    /// is rare, so the shadow would end long before a test suspects it.
    pub(super) fn find_blindness(&self) -> Option<String> {
        let is_untested = self.rollout.judges_model() && self.rollout.predicted().is_none();
        if !is_untested || self.phase() != RolloutPhase::Shadow {
            return None;
        }

        self.find_lost_declines().or_else(|| self.find_lost_alarms())
    }

    fn find_lost_alarms(&self) -> Option<String> {
        let counts = &self.assessment.counts;
        let [canary, control] =
            [0, 1].map(|arm| counts.reviews[arm].saturating_add(counts.declines[arm]));
        let is_quiet =
            control >= canary.saturating_mul(ALARMS_RATIO_MAX).saturating_add(LOST_LEAD_MIN);

        let missed = self.totals(|measure| *measure == Measure::MissedRate);
        let missed = missed.filter(|_| self.rollout.judges_model_by(&Measure::MissedRate))?;
        let is_cleared = counts.positives >= POSITIVES_MIN && missed[0].sum <= missed[1].sum;
        (is_quiet && !is_cleared).then(|| {
            format!(
                "the challenger reviews or declines {canary} requests, and the champion {control}: if \
                 you intend that, guard `missed_rate` with a tolerance that you accept"
            )
        })
    }

    fn find_lost_declines(&self) -> Option<String> {
        let totals = self.totals(|measure| *measure == Measure::LostDeclines);
        let [lost, kept] =
            totals.filter(|_| self.rollout.judges_model_by(&Measure::LostDeclines))?;
        (lost.sum.saturating_sub(kept.sum) >= LOST_LEAD_MIN).then(|| {
            format!(
                "the challenger approves {} of the champion's declines, and stops {}: if you intend \
                 that, name `lost_declines` in `without_guardrails`",
                lost.sum, kept.sum
            )
        })
    }

    /// Describes the challenger's further declines or reviews, if they outnumber all known fraud.
    pub(super) fn find_unexplained_stops(&self) -> Option<String> {
        let judges_model = self.rollout.judges_model();
        let is_early_shadow = self.phase() == RolloutPhase::Shadow && !self.is_last;
        if is_early_shadow && !judges_model {
            return None;
        }

        let counts = &self.assessment.counts;
        let fraud = self.known_fraud_rate().or(judges_model.then_some(0.0))?;
        let describe = |measure: Measure, name: &str, events: [i64; 2], allowed: f64| {
            let has_rate = self.rollout.guardrails.iter().any(|other| other.measure == measure);
            if has_rate || !self.rollout.definition.leaves_default(&measure) {
                return None;
            }

            let [canary, control] = counts.rates(events);
            let noise = ERRORS_MAX * counts.standard_error(events);
            let explained = fraud + self.rollout.explained_change(&measure, counts);
            (canary - control > explained + allowed + noise).then(|| {
                format!(
                    "the canary {name}s {:.0} percentage points more, which no label explains yet: \
                     wait, abort the rollout, or guard `{name}_rate` with a tolerance that you accept",
                    (canary - control) * 100.0
                )
            })
        };

        if !judges_model {
            return describe(Measure::DeclineRate, "decline", counts.declines, UNEXPLAINED_MAX);
        }
        describe(Measure::DeclineRate, "decline", counts.declines, MODEL_DECLINES_MAX)
            .or_else(|| describe(Measure::ReviewRate, "review", counts.reviews, UNEXPLAINED_MAX))
    }

    /// Returns the highest share of fraud that mature labels or early chargebacks show.
    fn known_fraud_rate(&self) -> Option<f64> {
        let [_, labelled] = self.totals(needs_labels)?;
        let arms_per_request = if self.phase() == RolloutPhase::Shadow { 2.0 } else { 1.0 };
        let positives = self.assessment.counts.positives as f64 / arms_per_request;
        let mature = positives / labelled.count.max(1) as f64;

        let [_, missed] =
            self.totals(|measure| *measure == Measure::MissedRate).unwrap_or_default();
        Some(mature.max(missed.sum as f64 / missed.count.max(1) as f64))
    }
}
