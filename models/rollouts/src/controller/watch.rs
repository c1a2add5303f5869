//! The watch after a promotion.
//!
//! The previous champion first runs in shadow. That doubles the work of a decision, so the comparison
//! ends once it is large enough. The watch then only waits until its labels have matured, also if a
//! later promotion has replaced its version.

use verdict_config::definition::{AdvanceTo, Measure, RolloutMode};
use verdict_config::time::{DAY_MS, DurationMs};

use super::Round;
use crate::evidence::{Check, Evidence, needs_labels};
use crate::guardrails::{Assessment, Finding, Subject};
use crate::rollout::Rollout;
use crate::verdict::{Cause, StepVerdict};

/// The decisions that end the comparison after `watch_for`. At 0.2 percent they have 100 frauds.
const DECISIONS_WANTED: i64 = 50_000;
/// The longest comparison at low traffic.
const COMPARISON_MAX: DurationMs = DurationMs(14 * DAY_MS);
/// The later promotions that end a watch early. Each watch costs every node a count.
const SUCCESSORS_MAX: usize = 32;

/// Returns whether a test still applies after `watch_for`. Rates do not: a rule that stops next week's
/// attack must not be withdrawn for its declines.
pub(super) fn outlasts_watch_for(finding: &Finding) -> bool {
    let Subject::Mean { measure, .. } = &finding.subject else { return false };
    needs_labels(measure) || *measure == Measure::LostDeclines
}

/// Describes the harm that labels prove for a version that no longer serves.
#[must_use]
pub fn find_late_harm(rollout: &Rollout, evidence: &Evidence) -> Option<String> {
    if evidence.successors == 0 {
        return None;
    }

    let findings = Assessment::new(rollout, evidence).findings;
    let harm =
        findings.iter().find(|finding| outlasts_watch_for(finding) && finding.is_proven())?;
    Some(format!(
        "this version was worse than the one before it, and its successors may be too: {harm}"
    ))
}

impl Round<'_> {
    /// Goes on judging a version that a later promotion has replaced. A rollback would discard what
    /// the successors have learnt since, so it happens only if this version serves again.
    pub(super) fn watch_replaced_version(&self) -> StepVerdict {
        let state = self.rollout.state;
        if state.mode != RolloutMode::Running {
            return self.proceed();
        }

        if self.evidence.successors >= SUCCESSORS_MAX {
            let reason = format!("{SUCCESSORS_MAX} later promotions have ended the watch");
            return StepVerdict::Advance(Cause::new(reason));
        }
        if state.awaits_labels() {
            return self.proceed();
        }
        self.advance_watch(Cause::new("a later promotion has ended the comparison of decisions"))
    }

    fn watches_labels(&self) -> bool {
        self.rollout.definition.has_long_watch(self.rollout.state) && self.guards_labels()
    }

    /// Returns the length of the present part of the watch.
    pub(super) fn watch_time(&self) -> DurationMs {
        let label_delay = self.evidence.label_delay;
        if self.rollout.state.awaits_labels() {
            return label_delay;
        }

        let watch_for = self.rollout.definition.watch_for;
        let is_small = self.assessment.counts.decisions[0].total().count < DECISIONS_WANTED;
        if self.watches_labels() && is_small {
            return watch_for.max(label_delay.min(COMPARISON_MAX));
        }
        watch_for
    }

    /// Ends the present part of the watch.
    pub(super) fn advance_watch(&self, mut cause: Cause) -> StepVerdict {
        let has_young_labels = self.watches_labels() && self.evidence.label_delay.0 > 0;
        if has_young_labels && !self.rollout.state.awaits_labels() {
            cause.to = Some(AdvanceTo::Labels);
            cause.reason.push_str("; the watch waits for their labels");
        }
        StepVerdict::Advance(cause)
    }

    /// Ends a run whose objects have changed. In a watch of months, that is no failure.
    pub(super) fn check_obsolete(&self) -> Option<StepVerdict> {
        let definition = self.rollout.definition;
        let state = self.rollout.state;

        let reason = match (&self.evidence.obsolete, &self.evidence.readiness) {
            (Some(reason), _) => reason.clone(),
            (None, Check::Failed(reason)) if state.yields() && definition.has_long_watch(state) => {
                format!(
                    "the promotion stays, because the previous champion does not load: {reason}"
                )
            }
            _ => return None,
        };

        if definition.is_watch_extended(state, self.now) && state.mode == RolloutMode::Running {
            return Some(StepVerdict::Advance(Cause::new(reason)));
        }
        Some(StepVerdict::Fail(Cause::new(reason)))
    }
}
