//! Experiments: the single source of arms, allocation, metrics and analysis plan.

mod assignment;
mod check;
mod conversion;
mod life_cycle;
mod policy;
mod rule_changes;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use sha2::{Digest, Sha256};

use super::{
    AnalysisPlan, AutomaticAllocation, Guardrail, LevelThresholds, ObjectValue, Outcome,
    allows_region,
};
use crate::flags::Percent;
use crate::{Date, TimestampMs};

pub use conversion::inline_experiment;
pub use policy::{EXPERIMENT_POLICY_NAME, ExperimentPolicy};
pub use rule_changes::{ArmRules, ArmVersion, MergedRules, RuleHashes, hash_rules, merge_rules};

/// The most arms of an experiment.
pub const ARMS_MAX: usize = 32;
/// The most slices of an allocation.
pub const SLICES_MAX: usize = 128;
/// The most metrics of an experiment that [`ExperimentPolicy`] can permit.
pub const METRICS_MAX: usize = 64;
/// The most segments that [`ExperimentPolicy`] can permit. An exposure has one bit for each.
pub const SEGMENTS_MAX: usize = 64;
/// The guardrails of every test of a flow, each with the outcomes whose share it measures.
pub const DEFAULT_GUARDRAILS: [(&str, [Outcome; 2]); 2] = [
    ("decline_rate", [Outcome::Decline, Outcome::Block]),
    ("review_rate", [Outcome::Review, Outcome::Challenge]),
];

/// An experiment; the file is `experiments/KEY.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExperimentDefinition {
    /// Key of the experiment.
    pub experiment: String,
    /// A description for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// The state in the life cycle. A put without it keeps the stored state.
    #[serde(default)]
    pub state: ExperimentState,
    /// The flow whose models, rule sets or thresholds the arms set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<String>,
    /// The field whose value is the unit. If absent, the flow's unit or the targeting key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Salt of the assignment; the key if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub salt: Option<String>,
    /// Arms, 2 to 32. The first one is the control.
    pub arms: Vec<ArmDefinition>,
    /// The sum that the weights must have.
    #[serde(default = "weights_total_default")]
    pub weights_total: u32,
    /// The share of eligible units that take part.
    #[serde(default = "allocation_default")]
    pub allocation: Percent,
    /// The open slices of the allocation, ascending. The cluster writes them, and they never
    /// change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slices: Vec<Slice>,
    /// The experiment's range in a layer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layer: Option<Layer>,
    /// Units that never take part. The start adds the global holdouts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holdouts: Vec<Holdout>,
    /// A JsonLogic condition for eligible units, as in flags.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub targeting: Option<Json>,
    /// Limits the experiment to nodes in these regions; those of its flow if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// The first time at which units are assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<TimestampMs>,
    /// The time from which no unit is assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<TimestampMs>,
    /// Arms of testers. No statistic counts them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forced: Vec<ForcedArm>,
    /// Names of metrics. The first one is the primary metric.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<String>,
    /// Metrics that must not get worse. With `flow`, they add to `decline_rate` and `review_rate`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guardrails: Vec<Guardrail>,
    /// The default guardrails that do not apply.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_guardrails: Vec<String>,
    /// JsonLogic conditions by name, at most 64. A unit's first exposure decides its segments.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub segments: IndexMap<String, Json>,
    /// The analysis plan.
    #[serde(default)]
    pub analysis: AnalysisPlan,
    /// Allocation by Thompson sampling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automatic: Option<AutomaticAllocation>,
    /// Time of the first start. The cluster writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<TimestampMs>,
    /// Time of the stop. The cluster writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_at: Option<TimestampMs>,
    /// The arm that was shipped. The cluster writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shipped_arm: Option<String>,
    /// Whether the run keeps its rows apart, on the members of its regions. The cluster writes it at
    /// the start, if the experiment or its flow has regions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_homes: bool,
    /// The rules from which each arm's version of a rule set was made, by `ARM/RULE_SET`. The cluster
    /// writes them.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub rule_bases: IndexMap<String, RuleHashes>,
}

const fn weights_total_default() -> u32 {
    100
}

const fn allocation_default() -> Percent {
    Percent::ALL
}

impl ExperimentDefinition {
    /// Returns the salt of the assignment.
    #[must_use]
    pub fn salt(&self) -> &str {
        self.salt.as_deref().unwrap_or(&self.experiment)
    }

    /// Returns the regions to which the experiment's data may go, given those of its flow. Empty
    /// means all. If a flow has left every region of an ended experiment, the data follows the flow.
    #[must_use]
    pub fn regions_within(&self, flow_regions: &[String]) -> Vec<String> {
        let shared = self.regions.iter().filter(|region| allows_region(flow_regions, region));
        let shared: Vec<String> = shared.cloned().collect();
        if shared.is_empty() { flow_regions.to_vec() } else { shared }
    }

    /// Returns the id of this run. A key that is started anew never inherits the units of an
    /// earlier run.
    #[must_use]
    pub fn run_id(&self) -> u64 {
        let started = self.started_at.unwrap_or_default().0;
        let digest = Sha256::digest(format!("{started}/{}", self.experiment));
        digest.iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte))
    }
}

/// The state of an experiment in its life cycle.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ExperimentState {
    /// It assigns no unit, and everything may change.
    #[default]
    Draft,
    /// It assigns units.
    Running,
    /// It assigns no unit until the next start.
    Paused,
    /// It never assigns a unit again. Outcomes still count.
    Stopped,
    /// One arm applies to all units. Outcomes still count.
    Shipped,
    /// Its rows are deleted, and its last checkpoint stays.
    Archived,
}

/// An arm, and what it sets for its units.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ArmDefinition {
    /// Name of the arm.
    pub name: String,
    /// The weight in slices that are not open yet.
    pub weight: u32,
    /// The variant of the flags that name the experiment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
    /// Models or aliases, by the key of the flow's model that each replaces. The key `classify`
    /// means the model of the classification.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub models: IndexMap<String, String>,
    /// Edited rule sets of the flow, written as in a rollout. Only the rules that differ apply.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<ObjectValue>,
    /// Like `changes`, with each edited copy as a rule set of another name, by the name of its
    /// original. Shipping or archiving the experiment deletes the copy.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub rules: IndexMap<String, String>,
    /// Thresholds in place of the flow's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub levels: Option<LevelThresholds>,
}

/// An open part of the allocation. It begins where the slice before it ends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Slice {
    /// The end of the slice.
    pub until: Percent,
    /// The weight of each arm.
    pub weights: Vec<u32>,
}

/// A range of a layer. Experiments whose ranges do not overlap share no unit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Layer {
    /// Name of the layer, and the salt of its positions.
    pub name: String,
    /// The start of the range.
    pub from: Percent,
    /// The end of the range, exclusive.
    pub until: Percent,
}

/// Units that take part in no experiment with this holdout.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Holdout {
    /// Name of the holdout, and the salt of its positions.
    pub name: String,
    /// The share of all units.
    pub share: Percent,
    /// Whether the start added the holdout from `setting/experiments`. The cluster writes it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub global: bool,
}

/// The arm of one tester.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ForcedArm {
    /// [`hash_unit`](super::hash_unit) of the experiment's salt, its key and the unit, in
    /// hexadecimal.
    pub unit_hash: String,
    /// The arm.
    pub arm: String,
}
