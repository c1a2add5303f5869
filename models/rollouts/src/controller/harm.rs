//! The causes of a rollback, and the choice of its strategy.

use verdict_config::definition::{Measure, RollbackStrategy, RolloutPhase};
use verdict_config::time::DurationMs;

use super::Round;
use crate::differences::ClassVerdict;
use crate::evidence::{Check, Groups};
use crate::guardrails::{Finding, Scope, Subject, merge};
use crate::proof::Test;
use crate::verdict::{Cause, StepVerdict};

/// The time for which a breaker may probe. The node is protected meanwhile, so a short overload
/// need not end the rollout.
const BREAKER_OPEN_MAX: DurationMs = DurationMs(30_000);

impl Round<'_> {
    pub(super) fn find_harm(&self) -> Option<StepVerdict> {
        if self.phase().is_preparing() {
            return self.failed_check().map(StepVerdict::Fail);
        }
        if let Some(cause) = self.failed_check().or_else(|| self.nan()).or_else(|| self.breaker()) {
            return Some(self.withdraw(cause, true));
        }
        let proven = || self.assessment.findings.iter().filter(|finding| finding.is_proven());
        let errors = proven().find(|finding| {
            matches!(finding.subject, Subject::Mean { measure: Measure::ErrorRate, .. })
        });
        if self.phase() == RolloutPhase::RollingBack && errors.is_none() {
            return None;
        }
        if let Some(finding) = errors.or_else(|| proven().next()) {
            let whole = || self.withdraw(self.proven(finding), errors.is_some());
            return Some(self.withdraw_part(finding).unwrap_or_else(whole));
        }
        let cause = self.class_harm().or_else(|| self.experiment_harm())?;
        Some(self.withdraw(cause, false))
    }

    fn class_harm(&self) -> Option<Cause> {
        let harm = self.differences.iter().find(|found| found.verdict == ClassVerdict::Harm)?;
        Some(Cause::new(harm.to_string()))
    }

    pub(super) fn sample_ratio_mismatch(&self) -> Option<Finding> {
        // An experiment's arms may differ in size, and it checks them itself.
        let has_equal_arms = self.phase() == RolloutPhase::Canary && !self.is_ramp();
        has_equal_arms.then(|| self.assessment.sample_ratio_mismatch()).flatten()
    }

    pub(super) fn proven(&self, finding: &Finding) -> Cause {
        let (reason, groups) = (finding.to_string(), self.groups(finding));
        self.cause(reason, Test::GroupedMixture { finding: Box::new(finding.clone()), groups })
    }

    fn groups(&self, finding: &Finding) -> [Groups; 2] {
        finding.subject.select(&merge(self.rollout, self.evidence, &finding.scope), &finding.scope)
    }

    fn failed_check(&self) -> Option<Cause> {
        let reason = match (&self.evidence.readiness, &self.evidence.suite) {
            // After the promotion, the nodes load the previous champion.
            _ if self.phase() == RolloutPhase::Champion => return None,
            (Check::Failed(reason), _) => format!("the challenger does not load: {reason}"),
            (_, Check::Failed(reason)) => format!("the challenger fails its tests: {reason}"),
            _ => return None,
        };
        Some(Cause::new(reason))
    }

    fn leaves_faults_to_breakers(&self) -> bool {
        self.rollout.definition.rollback.strategy == RollbackStrategy::CircuitBreaker
    }

    /// Returns whether one NaN is enough. If the control has them too, the error rate decides.
    fn is_nan_decisive(&self) -> bool {
        !self.leaves_faults_to_breakers() && self.assessment.counts.decisions[1].total().sum == 0
    }

    fn nan(&self) -> Option<Cause> {
        let canary = self.assessment.counts.decisions[0].total();
        (canary.sum > 0 && self.is_nan_decisive()).then(|| {
            let reason =
                format!("the challenger gave NaN in {} of {} decisions", canary.sum, canary.count);
            self.cause(reason, Test::Nan {})
        })
    }

    fn breaker(&self) -> Option<Cause> {
        let interval = self.rollout.definition.rollback.interval;
        let allowed =
            interval.filter(|_| self.leaves_faults_to_breakers()).unwrap_or(BREAKER_OPEN_MAX);
        self.evidence.nodes.iter().find_map(|node| {
            let (node_id, breaker) = (node.node_id, node.breaker.as_ref()?);
            let threshold_ms = if breaker.nan && self.is_nan_decisive() { 0 } else { allowed.0 };
            let open_ms = self.now.0.saturating_sub(breaker.since.0).max(0);
            let fault = if breaker.nan { "NaN" } else { "errors" };
            let reason =
                format!("{fault} opened the circuit breaker of node {node_id} {open_ms} ms ago");
            let test = Test::Breaker { node_id, open_since: breaker.since, threshold_ms };
            (open_ms >= threshold_ms).then(|| self.cause(reason, test))
        })
    }

    fn experiment_harm(&self) -> Option<Cause> {
        let harm = self.evidence.experiment.as_ref()?.harm.clone()?;
        let [lower, upper] = harm.interval;
        let reason = format!(
            "arm {} harms the guardrail {} by {:.5} (interval {lower:.5} to {upper:.5})",
            harm.arm, harm.metric, harm.estimate
        );
        Some(self.cause(reason, Test::Experiment { harm }))
    }

    /// Withdraws the challenger from all traffic. A broken one never gets a gradual rollback.
    pub(super) fn withdraw(&self, cause: Cause, is_broken: bool) -> StepVerdict {
        use RollbackStrategy::{Fallback, Flag, Gradual, Immediate, Region, Segment};
        let strategy = match self.rollout.definition.rollback.strategy {
            Segment | Region => Immediate,
            Gradual if is_broken => Immediate,
            // A shadow has affected no response, so the champion's traffic must stay as it is.
            Gradual | Flag | Fallback if self.phase() == RolloutPhase::Shadow => Immediate,
            strategy => strategy,
        };
        self.allowed(strategy, Scope::All, cause.clone()).unwrap_or(StepVerdict::Rollback {
            strategy: Immediate,
            scope: Scope::All,
            cause,
        })
    }

    /// Withdraws the challenger from one segment or region, if that part explains the harm.
    ///
    /// The evidence starts again afterwards, so harm in the other decisions is still found.
    fn withdraw_part(&self, proven: &Finding) -> Option<StepVerdict> {
        let strategy = self.rollout.definition.rollback.strategy;
        let parts = self.assessment.findings.iter().filter(|finding| match finding.scope {
            Scope::Segment { .. } => strategy == RollbackStrategy::Segment,
            Scope::Region(_) => strategy == RollbackStrategy::Region,
            Scope::All | Scope::Voters => false,
        });
        let part = parts.max_by(|left, right| left.progress().total_cmp(&right.progress()))?;
        // The test of all decisions has the lower threshold, so it can cross first.
        let explains = part.is_proven() || part.statistic.log_e >= proven.statistic.log_e;
        if !explains || self.assessment.is_widespread(part, &self.groups(part)) {
            return None;
        }
        let cause = self.proven(if part.is_proven() { part } else { proven });
        self.allowed(strategy, part.scope.clone(), cause)
    }

    /// Returns the rollback if the state allows it.
    fn allowed(
        &self,
        strategy: RollbackStrategy,
        scope: Scope,
        cause: Cause,
    ) -> Option<StepVerdict> {
        let verdict = StepVerdict::Rollback { strategy, scope, cause };
        verdict.next_state(self.rollout, self.now).map(|_| verdict)
    }
}
