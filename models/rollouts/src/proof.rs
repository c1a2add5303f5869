//! The evidence in a log entry, from which anybody can compute the verdict again.

mod verification;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use sha2::{Digest, Sha256};
use verdict_config::TimestampMs;
use verdict_config::definition::RolloutState;

pub use verification::{Conclusion, Verification, verify};

use crate::evidence::{Evidence, ExperimentHarm, Groups, Sum, Tally};
use crate::guardrails::{Finding, Scope, Subject};
use crate::rollout::Rollout;

/// The largest proof as JSON.
pub const PROOF_BYTES_MAX: usize = 16 * 1024;
/// The longest position of a node. It has room for seven journals at least.
pub const POSITION_BYTES_MAX: usize = 1_024;

/// The evidence of one verdict.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proof {
    /// The rule that decided, with its statistic and threshold.
    pub test: Test,
    /// The decisions that were counted.
    pub window: Window,
    /// Counts and sums by node.
    pub nodes: Vec<NodeSums>,
    /// Those of canary and control on the nodes that did not fit into [`PROOF_BYTES_MAX`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_nodes: Option<[Sum; 2]>,
    /// The number of members without a report.
    pub silent_nodes: usize,
    /// SHA-256 of all other fields. It shows a change of a field that no sum depends on. It is no
    /// signature: a forger who changes all numbers consistently can compute it, too.
    pub checksum: String,
}

/// The rule that led to a verdict. A change of a formula needs a new variant: old entries must verify.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case", deny_unknown_fields)]
pub enum Test {
    /// The test of [`crate::sequential`] reached its threshold.
    GroupedMixture {
        /// Claim, statistic and threshold.
        finding: Box<Finding>,
        /// Counts and sums of canary and control by group of units.
        groups: [Groups; 2],
    },
    /// The canary had scores that are not numbers, and the control had none.
    Nan {},
    /// A node's circuit breaker was open for long enough.
    Breaker {
        /// The node.
        node_id: u64,
        /// The time since which the breaker was not closed.
        open_since: TimestampMs,
        /// The time that the strategy allows.
        threshold_ms: i64,
    },
    /// The always-valid interval of an experiment's guardrail showed harm.
    Experiment {
        /// The experiment's finding.
        harm: ExperimentHarm,
    },
    /// A step had its samples, and no test suspected harm.
    Passed {
        /// The fewest decisions of each arm.
        samples_min: u64,
        /// The test that came closest to its threshold.
        strongest: Option<Box<Finding>>,
    },
}

/// The decisions of a run that a proof counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Window {
    /// The run.
    pub run: u64,
    /// The first epoch.
    pub first_epoch: u32,
    /// The last epoch.
    pub last_epoch: u32,
    /// The start of the run.
    pub from: TimestampMs,
    /// The time of the verdict.
    pub until: TimestampMs,
}

/// One node's part of a proof. Without a sequential test, the sums count scores that are not numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSums {
    /// The node.
    pub node_id: u64,
    /// The position up to which it had counted.
    pub position: String,
    /// Count and sum of the canary.
    pub canary: Sum,
    /// Count and sum of the control.
    pub control: Sum,
}

impl Proof {
    pub(crate) fn new(
        test: Test,
        rollout: &Rollout,
        evidence: &Evidence,
        now: TimestampMs,
    ) -> Self {
        let state = rollout.state;
        let (first_epoch, last_epoch) = rollout.epochs().into_inner();
        let mut proof = Self {
            test,
            window: Window {
                run: state.run,
                first_epoch,
                last_epoch,
                from: state.started_at,
                until: now,
            },
            nodes: Vec::new(),
            other_nodes: None,
            silent_nodes: evidence.silent.len(),
            checksum: "0".repeat(64),
        };
        let nodes = evidence.nodes.iter().filter(|node| proof.selection().1.includes(node));
        let nodes = nodes.map(|node| {
            let [canary, control] = proof.recount(&node.tally);
            let fits = node.position.len() <= POSITION_BYTES_MAX;
            let position = if fits { node.position.clone() } else { String::new() };
            NodeSums { node_id: node.node_id, position, canary, control }
        });
        proof.nodes = nodes.collect();
        proof.nodes.sort_by_key(|node| node.node_id);
        while !proof.fits() {
            let Some(node) = proof.nodes.pop() else { break };
            let [canary, control] = proof.other_nodes.unwrap_or_default();
            proof.other_nodes = Some([canary.plus(node.canary), control.plus(node.control)]);
        }
        proof.checksum = proof.compute_checksum();
        proof
    }

    /// Returns the proof in a state, if it has one that can be read.
    #[must_use]
    pub fn of(state: &RolloutState) -> Option<Self> {
        Self::deserialize(state.last.evidence.as_ref()?).ok()
    }

    /// Returns the sums of canary and control that a node with this tally has in this proof.
    #[must_use]
    pub fn recount(&self, tally: &Tally) -> [Sum; 2] {
        let (subject, scope) = self.selection();
        let counts = tally.counts(self.window.first_epoch..=self.window.last_epoch);
        subject.select(&counts, scope).map(|groups| groups.total())
    }

    /// Returns the value that [`Self::checksum`] must have.
    #[must_use]
    pub fn compute_checksum(&self) -> String {
        let fields = (&self.test, self.window, &self.nodes, self.other_nodes, self.silent_nodes);
        let mut fields = serde_json::to_value(fields).unwrap_or_default();
        normalize_zeros(&mut fields);
        fields.sort_all_objects();
        hex::encode(Sha256::digest(fields.to_string()))
    }

    /// Returns whether the proof is within its limit. Only absurd sums of a faulty node exceed it.
    pub(crate) fn fits(&self) -> bool {
        serde_json::to_vec(self).is_ok_and(|bytes| bytes.len() <= PROOF_BYTES_MAX)
    }

    fn selection(&self) -> (&Subject, &Scope) {
        match &self.test {
            Test::GroupedMixture { finding, .. } => (&finding.subject, &finding.scope),
            _ => (&Subject::Nan, &Scope::All),
        }
    }
}

/// Replaces -0.0, whose sign tools for JSON do not keep.
fn normalize_zeros(value: &mut Json) {
    match value {
        Json::Number(number) if number.as_f64() == Some(0.0) => *number = 0.into(),
        Json::Array(items) => items.iter_mut().for_each(normalize_zeros),
        Json::Object(fields) => fields.values_mut().for_each(normalize_zeros),
        _ => {}
    }
}
