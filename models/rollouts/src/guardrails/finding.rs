//! One test with its result.

use std::fmt;

use serde::{Deserialize, Serialize};
use verdict_config::definition::{Measure, RolloutGuardrail};

use crate::evidence::{
    Counts, GROUPS, Groups, LabelWeights, NodeEvidence, Sum, reads_class_labels,
};
use crate::sequential::{Claim, Statistic};

/// The decisions that a test reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[schemars(rename = "GuardrailScope")]
pub enum Scope {
    /// All decisions.
    All,
    /// Those of the voters.
    Voters,
    /// Those of one segment.
    Segment {
        /// Its name.
        name: String,
        /// Its position in the rollout.
        position: u8,
    },
    /// Those of the nodes in one region.
    Region(String),
}

impl Scope {
    pub(crate) fn includes(&self, node: &NodeEvidence) -> bool {
        match self {
            Self::All | Self::Segment { .. } => true,
            Self::Voters => !node.learner,
            Self::Region(region) => node.region == *region,
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => formatter.write_str("all decisions"),
            Self::Voters => formatter.write_str("the voters' decisions"),
            Self::Segment { name, .. } => write!(formatter, "segment {name}"),
            Self::Region(name) => write!(formatter, "region {name}"),
        }
    }
}

/// The value that a test sums for each decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[schemars(rename = "GuardrailSubject")]
pub enum Subject {
    /// The measure of a guardrail.
    Mean {
        /// The guardrail's position in the rollout.
        guardrail: u8,
        /// Its measure.
        measure: Measure,
        /// For a classifier: the decisions that one label stands for, in canary and control. The four
        /// are a random and a chosen label of a confident answer, then those of an unsure one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        weights: Option<LabelWeights>,
    },
    /// 1 for a canary's decision above `limit_us`, and for a control's above `control_us`.
    Latency {
        /// 50 or 99.
        percentile: u8,
        /// This percentile of the control, rounded up by at most a quarter, and to at least 256.
        control_us: u64,
        /// The highest percentile that the canary may have.
        limit_us: u64,
    },
    /// Among the decisions of both arms, 1 for those of this arm.
    SampleRatio,
    /// 1 for a score that is not a number.
    Nan,
}

impl Subject {
    pub(crate) fn mean(position: u8, guardrail: &RolloutGuardrail, counts: &Counts) -> Self {
        let is_weighted = counts.has_strata() && reads_class_labels(&guardrail.measure);
        let weights = is_weighted.then(|| counts.label_weights());
        Self::Mean { guardrail: position, measure: guardrail.measure.clone(), weights }
    }

    /// Tests a claim on the groups of this subject.
    pub(crate) fn test(&self, claim: &Claim, arms: &[Groups; 2]) -> Statistic {
        match self {
            // An audit makes its group large, and the limit for busy groups would undo its weight.
            Self::Mean { weights: Some(weights), .. }
                if weights.as_flattened().iter().any(|weight| *weight > 1) =>
            {
                claim.test_weighted(arms, &[1.0; GROUPS])
            }
            _ => claim.test(arms),
        }
    }

    /// Returns the groups of canary and control from the counts of the scope's nodes.
    pub(crate) fn select(&self, counts: &Counts, scope: &Scope) -> [Groups; 2] {
        let segment = match scope {
            Scope::Segment { position, .. } => Some(*position),
            Scope::All | Scope::Voters | Scope::Region(_) => None,
        };
        match self {
            Self::Mean { guardrail, weights: Some(weights), .. } => {
                counts.weighted(*guardrail, segment, weights)
            }
            Self::Mean { guardrail, .. } => counts.measure(*guardrail, segment),
            Self::Latency { control_us, limit_us, .. } => {
                let [canary, control] = &counts.latencies;
                [canary.slower_than(*limit_us), control.slower_than(*control_us)]
            }
            Self::Nan => counts.decisions.clone(),
            Self::SampleRatio => {
                let mut arms: [Groups; 2] = Default::default();
                for (arm, decisions) in counts.decisions.iter().enumerate() {
                    for (group, Sum { count, .. }) in decisions.iter() {
                        arms[arm].add(group, Sum { count, sum: count });
                        arms[1 - arm].add(group, Sum { count, sum: 0 });
                    }
                }
                arms
            }
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mean { measure: Measure::Outcome(name), .. } => {
                write!(formatter, "outcome {name}")
            }
            Self::Mean { measure, .. } => {
                let name = serde_json::to_value(measure).unwrap_or_default();
                formatter.write_str(name.as_str().unwrap_or_default())
            }
            Self::Latency { percentile, .. } => write!(formatter, "latency p{percentile}"),
            Self::SampleRatio => formatter.write_str("the sample ratio"),
            Self::Nan => formatter.write_str("NaN"),
        }
    }
}

/// One sequential test with its result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "GuardrailFinding")]
pub struct Finding {
    /// The value that is compared.
    pub subject: Subject,
    /// The decisions that count.
    pub scope: Scope,
    /// The claim that the test tries to prove.
    pub claim: Claim,
    /// This test's share of the rollout's alpha.
    pub alpha: f64,
    /// The value of `statistic.log_e` that proves the claim: `-ln(alpha)`.
    pub threshold: f64,
    /// The result.
    pub statistic: Statistic,
    /// The canary's count and sum.
    pub canary: Sum,
    /// The control's count and sum.
    pub control: Sum,
}

impl Finding {
    pub(crate) fn new(
        subject: Subject,
        scope: &Scope,
        claim: Claim,
        alpha: f64,
        counts: &Counts,
    ) -> Self {
        let arms = subject.select(counts, scope);
        let [canary, control] = arms.each_ref().map(Groups::total);
        let threshold = -alpha.ln();
        let statistic = subject.test(&claim, &arms);
        Self { subject, scope: scope.clone(), claim, alpha, threshold, statistic, canary, control }
    }

    /// Returns the statistic as a share of the threshold. It is negative if the data oppose the claim.
    #[must_use]
    pub fn progress(&self) -> f64 {
        self.statistic.log_e / self.threshold
    }

    /// Returns whether the data prove the claim.
    #[must_use]
    pub fn is_proven(&self) -> bool {
        self.statistic.log_e >= self.threshold
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Statistic { canary, control, log_e, .. } = self.statistic;
        write!(formatter, "{} in {} is ", self.subject, self.scope)?;
        if let Subject::Latency { control_us, limit_us, .. } = self.subject {
            write!(
                formatter,
                "at most {:.1} ms in the control, and {:.1} % of the canary took over {:.1} ms",
                control_us as f64 / 1e3,
                canary * 100.0,
                limit_us as f64 / 1e3
            )?;
        } else {
            write!(formatter, "{canary:.5} in the canary and {control:.5} in the control")?;
        }
        write!(
            formatter,
            " ({} and {} decisions; ln E {log_e:.2}, threshold {:.2})",
            self.canary.count, self.control.count, self.threshold
        )
    }
}
