//! The tests that a rollout's guardrails ask for, and the share of alpha that each gets.
//!
//! The canary steps together get half of alpha; the shadow and the watch get a quarter each. The
//! guardrails divide that evenly. All decisions get half of a guardrail's share if there are narrower
//! scopes, and these divide the other half.

mod finding;
mod tolerance;

use std::collections::BTreeSet;

use verdict_config::definition::{Harm, Measure, RolloutGuardrail, RolloutPhase};

pub use finding::{Finding, Scope, Subject};

use crate::evidence::{Counts, Evidence, Groups, SEGMENTS_MAX, Sum, bucket_end_us, scale};
use crate::rollout::Rollout;
use crate::sequential::{Claim, Side, weights};

/// The median finds a slow challenger on a machine whose own stalls dominate the 99th percentile.
const PERCENTILES: [u8; 2] = [99, 50];
/// A challenger may always be slower by this time, whatever the ratio.
const LATENCY_FLOOR_US: u64 = 2_000;
/// The arms may have 55 and 45 percent of the decisions: outcomes change how often units return.
const SAMPLE_RATIO_TOLERANCE: f64 = 0.1;
const SAMPLE_RATIO_ALPHA: f64 = 1e-4;

/// Returns each test for harm with its present result.
#[must_use]
pub fn findings(rollout: &Rollout, evidence: &Evidence) -> Vec<Finding> {
    Assessment::new(rollout, evidence).findings
}

/// The merged counts of all nodes, and the tests for harm on them.
pub(crate) struct Assessment {
    pub counts: Counts,
    pub findings: Vec<Finding>,
}

impl Assessment {
    pub fn new(rollout: &Rollout, evidence: &Evidence) -> Self {
        let counts = merge(rollout, evidence, &Scope::All);
        let scopes = narrower_scopes(rollout, evidence);
        let stage_share = if rollout.state.phase == RolloutPhase::Canary { 0.5 } else { 0.25 };
        let scope_share = if scopes.is_empty() { 1.0 } else { 0.5 };
        let alpha = rollout.definition.alpha * stage_share * scope_share;
        let mut findings = test_scope(rollout, &counts, &Scope::All, alpha);
        for scope in &scopes {
            let is_segment = matches!(scope, Scope::Segment { .. });
            let own = (!is_segment).then(|| merge(rollout, evidence, scope));
            let counts = own.as_ref().unwrap_or(&counts);
            findings.extend(test_scope(rollout, counts, scope, alpha / scopes.len() as f64));
        }
        Self { counts, findings }
    }

    /// Returns the finding that is furthest on the way to its threshold.
    pub fn strongest(&self) -> Option<&Finding> {
        self.findings.iter().max_by(|left, right| left.progress().total_cmp(&right.progress()))
    }

    /// Returns whether the decisions outside a finding's scope prove the same harm.
    pub fn is_widespread(&self, finding: &Finding, inside: &[Groups; 2]) -> bool {
        let mut outside = finding.subject.select(&self.counts, &Scope::All);
        for (outside, inside) in outside.iter_mut().zip(inside) {
            for (group, Sum { count, sum }) in inside.iter() {
                outside
                    .add(group, Sum { count: count.saturating_neg(), sum: sum.saturating_neg() });
            }
        }
        finding.subject.test(&finding.claim, &outside).log_e >= finding.threshold
    }

    /// Returns the proof that one arm has more decisions than the assignment explains.
    pub fn sample_ratio_mismatch(&self) -> Option<Finding> {
        let test = |side: Side| {
            let claim = rate_claim(side, side.sign() * SAMPLE_RATIO_TOLERANCE);
            Finding::new(Subject::SampleRatio, &Scope::All, claim, SAMPLE_RATIO_ALPHA, &self.counts)
        };
        [Side::Above, Side::Below].into_iter().map(test).find(Finding::is_proven)
    }

    /// Tests that each loss is below its margin. All must pass, so each gets the whole alpha.
    pub fn margins(&self, rollout: &Rollout) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (position, guardrail) in applicable(rollout) {
            let Some(margin) = guardrail.margin else { continue };
            for side in harmful_sides(guardrail) {
                let subject = Subject::mean(position, guardrail, &self.counts);
                let claim = mean_claim(guardrail, side.opposite(), side.sign() * margin);
                let alpha = rollout.definition.alpha;
                findings.push(Finding::new(subject, &Scope::All, claim, alpha, &self.counts));
            }
        }
        findings
    }
}

/// Merges the counts of the nodes in a scope.
pub(crate) fn merge(rollout: &Rollout, evidence: &Evidence, scope: &Scope) -> Counts {
    let mut counts = Counts::default();
    for node in evidence.nodes.iter().filter(|node| scope.includes(node)) {
        counts.merge(&node.tally.counts(rollout.epochs()));
    }
    counts
}

/// Returns the guardrails that the phase can measure, with their positions.
pub(crate) fn applicable<'a>(
    rollout: &Rollout<'a>,
) -> impl Iterator<Item = (u8, &'a RolloutGuardrail)> {
    let is_canary = rollout.state.phase == RolloutPhase::Canary;
    // A backtest predicts the next hours, and not the weeks of a watch.
    let is_watch = rollout.predicted().is_some() && rollout.state.phase.is_promoted();
    let definition = rollout.definition;
    let is_outdated = move |measure: &Measure| is_watch && definition.leaves_default(measure);
    (0..=u8::MAX).zip(rollout.guardrails).filter(move |(_, guardrail)| match guardrail.measure {
        // A shadow run has another priority than a request, and causes no outcomes.
        Measure::Latency | Measure::Outcome(_) => is_canary,
        Measure::Disagreement => !is_canary,
        Measure::LostDeclines => !is_canary && !is_outdated(&guardrail.measure),
        Measure::ReviewRate => !is_outdated(&guardrail.measure),
        _ => true,
    })
}

fn narrower_scopes(rollout: &Rollout, evidence: &Evidence) -> Vec<Scope> {
    let segments = (0..SEGMENTS_MAX).zip(rollout.definition.segments.keys());
    let mut scopes: Vec<Scope> =
        segments.map(|(position, name)| Scope::Segment { name: name.clone(), position }).collect();
    let regions: BTreeSet<&String> = evidence.nodes.iter().map(|node| &node.region).collect();
    if regions.len() > 1 {
        scopes.extend(regions.into_iter().cloned().map(Scope::Region));
    }
    if evidence.nodes.iter().any(|node| node.learner) {
        scopes.push(Scope::Voters);
    }
    scopes
}

fn test_scope(rollout: &Rollout, counts: &Counts, scope: &Scope, alpha: f64) -> Vec<Finding> {
    let alpha = alpha / applicable(rollout).count() as f64;
    let mut findings = Vec::new();
    for (position, guardrail) in applicable(rollout) {
        let tolerance = tolerance::accepted_loss(rollout, guardrail, counts)
            + rollout.explained_change(&guardrail.measure, counts);
        let tests: Vec<(Subject, Claim)> = match (&guardrail.measure, scope) {
            (Measure::Latency, Scope::Segment { .. }) => continue,
            (Measure::Latency, _) => latency_claims(counts, guardrail.tolerance).into(),
            _ => harmful_sides(guardrail)
                .iter()
                .map(|side| mean_claim(guardrail, *side, side.sign() * tolerance))
                .map(|claim| (Subject::mean(position, guardrail, counts), claim))
                .collect(),
        };
        let alpha = alpha / tests.len() as f64;
        for (subject, claim) in tests {
            findings.push(Finding::new(subject, scope, claim, alpha, counts));
        }
    }
    findings
}

fn harmful_sides(guardrail: &RolloutGuardrail) -> &'static [Side] {
    match guardrail.harm.unwrap_or_default() {
        Harm::Increase => &[Side::Above],
        Harm::Decrease => &[Side::Below],
        Harm::Change => &[Side::Above, Side::Below],
    }
}

fn mean_claim(guardrail: &RolloutGuardrail, side: Side, bound: f64) -> Claim {
    let is_rate = !matches!(guardrail.measure, Measure::Outcome(_));
    Claim { side, bound, scale: scale(&guardrail.measure), is_rate }
}

const fn rate_claim(side: Side, bound: f64) -> Claim {
    Claim { side, bound, scale: 1.0, is_rate: true }
}

/// Turns ratios of percentiles into comparisons of rates.
///
/// The canary's p99 is above a limit exactly if more than 1 percent of its decisions are. So a stall
/// of the machine counts as a few decisions, however long it is.
fn latency_claims(counts: &Counts, tolerance: f64) -> [(Subject, Claim); 2] {
    let weights = weights(&counts.decisions);
    let weigh = |groups: &Groups| -> f64 {
        groups.iter().map(|(group, sum)| weights[usize::from(group)] * sum.count as f64).sum()
    };
    let buckets: Vec<(u8, f64)> =
        counts.latencies[1].buckets().map(|(bucket, groups)| (bucket, weigh(groups))).collect();
    let total = buckets.iter().map(|bucket| bucket.1).sum::<f64>().max(1.0);
    PERCENTILES.map(|percentile| {
        let quantile = f64::from(percentile) / 100.0;
        let (mut control_us, mut covered) = (0, 0.0);
        for (bucket, weight) in &buckets {
            if covered < quantile {
                (control_us, covered) = (bucket_end_us(*bucket), covered + weight / total);
            }
        }
        let limit_us =
            ((control_us as f64 * (1.0 + tolerance)) as u64).max(control_us + LATENCY_FLOOR_US);
        // The end of the bucket covers more than the quantile. The canary is allowed the difference.
        let claim = rate_claim(Side::Above, (covered - quantile).max(0.0));
        (Subject::Latency { percentile, control_us, limit_us }, claim)
    })
}
