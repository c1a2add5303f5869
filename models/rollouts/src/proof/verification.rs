//! The check of a proof from its log entry alone.

use serde::{Deserialize, Serialize};
use verdict_config::definition::{RolloutPhase, RolloutState};

use super::{Proof, Test};
use crate::evidence::{Groups, Sum};
use crate::guardrails::Finding;
use crate::sequential::Statistic;

/// Logarithms may differ in their last bits between platforms.
const RELATIVE_ERROR_MAX: f64 = 1e-9;

/// The conclusion of [`verify`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "VerificationConclusion")]
pub enum Conclusion {
    /// The numbers in the entry give its verdict.
    Equal,
    /// They do not, or they were changed.
    Different,
    /// The entry has no numbers: a person acted, or the cause was a timeout or a failed load.
    NoEvidence,
}

/// The result of [`verify`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "EvidenceVerification")]
pub struct Verification {
    /// The conclusion.
    pub conclusion: Conclusion,
    /// One sentence for each difference.
    pub differences: Vec<String>,
    /// The statistic that the entry's sums give, if a sequential test decided.
    pub recomputed: Option<Statistic>,
}

/// Computes the verdict that led to a state again, from the evidence in that state.
#[must_use]
pub fn verify(state: &RolloutState) -> Verification {
    let mut result =
        Verification { conclusion: Conclusion::Equal, differences: Vec::new(), recomputed: None };
    match state.last.evidence.as_ref().map(Proof::deserialize) {
        None => result.conclusion = Conclusion::NoEvidence,
        Some(Err(error)) => result.require(false, &format!("the evidence cannot be read: {error}")),
        Some(Ok(proof)) => {
            result.check_origin(&proof, state);
            result.check_test(&proof);
        }
    }
    result
}

impl Verification {
    fn require(&mut self, holds: bool, difference: &str) {
        if !holds {
            self.conclusion = Conclusion::Different;
            self.differences.push(difference.into());
        }
    }

    fn check_origin(&mut self, proof: &Proof, state: &RolloutState) {
        let is_intact = proof.checksum == proof.compute_checksum();
        self.require(is_intact, "the evidence does not match its checksum");
        let window = proof.window;
        let is_own = (window.run, window.from) == (state.run, state.started_at)
            && window.first_epoch <= window.last_epoch
            && matches!(state.epoch.checked_sub(window.last_epoch), Some(0 | 1));
        self.require(is_own, "the window belongs to another run or epoch than the entry");
        let is_withdrawn =
            matches!(state.phase, RolloutPhase::RolledBack | RolloutPhase::RollingBack);
        let has_passed = matches!(proof.test, Test::Passed { .. });
        self.require(!(is_withdrawn && has_passed), "the evidence of this rollback shows no harm");
    }

    fn check_test(&mut self, proof: &Proof) {
        let [mut canary, mut control] = proof.other_nodes.unwrap_or_default();
        for node in &proof.nodes {
            (canary, control) = (canary.plus(node.canary), control.plus(node.control));
        }
        match &proof.test {
            Test::GroupedMixture { finding, groups } => {
                self.check_finding(finding, groups, [canary, control]);
            }
            Test::Nan {} => self.require(
                canary.sum > 0 && control.sum == 0,
                &format!("the canary has {} NaN, and the control {}", canary.sum, control.sum),
            ),
            Test::Breaker { open_since, threshold_ms, .. } => {
                let open_ms = proof.window.until.0.saturating_sub(open_since.0).max(0);
                let difference = format!("the breaker was open for {open_ms} of {threshold_ms} ms");
                self.require(open_ms >= *threshold_ms, &difference);
            }
            Test::Experiment { harm } => {
                let [lower, upper] = harm.interval;
                let difference = format!("the interval from {lower} to {upper} includes 0");
                self.require(lower > 0.0 || upper < 0.0, &difference);
            }
            Test::Passed { samples_min, strongest } => {
                let samples = u64::try_from(canary.count.min(control.count)).unwrap_or(0);
                let difference = format!("an arm has {samples} of {samples_min} decisions");
                self.require(samples >= *samples_min, &difference);
                let is_harmed = strongest.as_deref().is_some_and(Finding::is_proven);
                self.require(!is_harmed, "the step passed with proven harm");
            }
        }
    }

    fn check_finding(&mut self, finding: &Finding, groups: &[Groups; 2], nodes: [Sum; 2]) {
        let totals = [finding.canary, finding.control];
        self.require(nodes == totals, "the sums by node do not add up to the totals");
        let by_group = groups.each_ref().map(Groups::total);
        self.require(by_group == totals, "the sums by group do not add up to the totals");
        let (stated, computed) = (finding.statistic, finding.subject.test(&finding.claim, groups));
        for (name, stated, computed) in [
            ("the canary's mean", stated.canary, computed.canary),
            ("the control's mean", stated.control, computed.control),
            ("z", stated.z, computed.z),
            ("ln E", stated.log_e, computed.log_e),
            ("the threshold", finding.threshold, -finding.alpha.ln()),
        ] {
            let is_equal = (stated - computed).abs() <= RELATIVE_ERROR_MAX * stated.abs().max(1.0);
            self.require(
                is_equal,
                &format!("{name} is {stated} in the entry, but {computed} here"),
            );
        }
        self.require(finding.is_proven(), "the statistic is below its threshold");
        self.recomputed = Some(computed);
    }
}
