//! The facts on which the controller decides.
//!
//! A node turns each decision of a rollout into a [`Sample`] and counts it in a [`Tally`]. The leader
//! joins the tallies and all other facts in one [`Evidence`].

mod classes;
mod latency;
mod sample;
mod tally;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::DurationMs;

pub(crate) use classes::{ClassChanges, ClassCounts, SMALL_SAMPLE};
pub use classes::{Comparison, Difference, RightSide};
pub(crate) use latency::bucket_end_us;
pub(crate) use sample::reads_class_labels;
pub use sample::{Action, Arm, Sample, needs_labels, scale};
pub use tally::{Counts, GROUPS, Groups, LabelWeights, SEGMENTS_MAX, Sum, Tally};

/// All facts about one rollout at one time. The default has no facts, so it never advances.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Evidence {
    /// The reports of the nodes that responded, one for each.
    pub nodes: Vec<NodeEvidence>,
    /// Members without a report. They block an advance, but no rollback.
    pub silent: Vec<u64>,
    /// Whether a quorum has the challenger ready. `Failed` is a failed load.
    pub readiness: Check,
    /// The result of the challenger's test suites; `Passed` if it has none.
    pub suite: Check,
    /// Why the rollout cannot go on: a person changed one of its objects, or its model is erased.
    pub obsolete: Option<String>,
    /// The later promotions that have replaced what its watch guards.
    pub successors: usize,
    /// The findings of the experiment that the rollout ramps.
    pub experiment: Option<ExperimentEvidence>,
    /// The time after a decision at which its label is mature.
    pub label_delay: DurationMs,
    /// The queue in which the flow's decisions open cases.
    pub queue: Option<String>,
    /// The cluster's limits on automatic actions.
    pub limits: Limits,
    /// [`crate::StepVerdict::clears_suspicion`] of the previous verdict. A new leader passes `false`.
    pub was_clear: bool,
}

/// The report of one node.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct NodeEvidence {
    /// The node.
    pub node_id: u64,
    /// Whether it is a learner. Voters are also judged alone, so that a learner cannot hide harm.
    pub learner: bool,
    /// Its region.
    pub region: String,
    /// Its decisions in this run. [`Tally::compacted`] is enough.
    pub tally: Tally,
    /// The position up to which the node has counted, for a recount.
    pub position: String,
    /// Why the tally is incomplete, such as a long backlog. It blocks an advance.
    pub incomplete: Option<String>,
    /// The node's circuit breaker, if it is open or half-open.
    pub breaker: Option<OpenBreaker>,
}

/// A circuit breaker that keeps traffic from the challenger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenBreaker {
    /// The time since which it has not been closed.
    pub since: TimestampMs,
    /// Whether a score that is not a number opened it.
    pub nan: bool,
}

/// The state of a condition that the caller checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Check {
    /// There is no result yet. The text says what is missing, with numbers.
    Pending(String),
    /// The condition holds.
    Passed,
    /// The condition cannot hold, for this reason.
    Failed(String),
}

impl Default for Check {
    fn default() -> Self {
        Self::Pending("no result yet".into())
    }
}

/// The cluster's limits on automatic actions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Limits {
    /// Whether an operator has frozen all automatic actions.
    pub frozen: bool,
    /// Whether a person has paused the learning that began this rollout. It stops steps forward.
    pub is_learning_paused: bool,
    /// The budget of a day, if it is spent. It stops steps forward, and never a rollback.
    pub spent_budget: Option<u32>,
    /// The end of the cool-down after the last rollback.
    pub cool_down_until: Option<TimestampMs>,
}

/// The findings of an experiment, by its own tests and its own alpha.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ExperimentEvidence {
    /// The fewest units of an arm that count for a guardrail.
    pub units: u64,
    /// Why the result cannot be trusted now, such as missing rows or a wrong sample ratio.
    pub incomplete: Option<String>,
    /// Why a guardrail could miss harm, such as values that never arrived. It holds the last step.
    pub blind: Option<String>,
    /// A guardrail with proven harm.
    pub harm: Option<ExperimentHarm>,
}

/// A guardrail of an experiment with proven harm.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExperimentHarm {
    /// The metric.
    pub metric: String,
    /// The harmed arm.
    pub arm: String,
    /// Arm minus control, in the metric's unit.
    pub estimate: f64,
    /// The always-valid interval of the estimate.
    pub interval: [f64; 2],
}
