//! What the cluster records about a learning job.

use serde::{Deserialize, Serialize};

use super::{LearningDefinition, LearningMethod, LearningReport, SetManifest};
use crate::TimestampMs;
use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::model::{ModelFile, ModelObject};
use crate::settings::Role;

/// A learning job. The object's name is its id, and its history is the timeline.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LearningJob {
    /// The learning object at the start.
    pub definition: LearningDefinition,
    /// The triggers, or `manual`.
    pub cause: String,
    /// The key or the duty.
    pub started_by: String,
    /// The start, which is also the time of the set.
    pub as_of: TimestampMs,
    /// The content hash of the champion.
    pub parent: String,
    /// The version of the challenger.
    pub version: String,
    /// The seed, below 2^53.
    pub seed: u64,
    /// The content hash of a version that the job only builds again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<String>,
    /// The phase.
    pub phase: JobPhase,
    /// The start of the phase.
    pub since: TimestampMs,
    /// Why the job is in this phase, in a sentence.
    pub reason: String,
    /// The node that trains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u16>,
    /// The number of assignments to a node. A result counts for its own attempt only.
    pub attempt: u32,
    /// The operator who accepted suspect labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub released_by: Option<String>,
    /// The approver of the challenger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approved_by: Option<String>,
    /// What the node produced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<JobResult>,
    /// The key of the challenger's rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<String>,
}

impl Kind for LearningJob {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        ..Properties::PLAIN
    };
}

/// The phase of a learning job.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum JobPhase {
    /// The job waits for a node.
    #[default]
    Queued,
    /// A node builds the set, trains and tests.
    Running,
    /// Suspect labels have stopped the job until an operator releases it.
    Held,
    /// The challenger has passed its gates, and waits for an approver.
    AwaitingApproval,
    /// The challenger waits for its rollout.
    Passed,
    /// The rollout controller has the challenger.
    RollingOut,
    /// Terminal: the challenger is the champion, and its watch has ended.
    Promoted,
    /// Terminal: the version came out again, bit for bit.
    Rebuilt,
    /// Terminal: a check or a gate has failed.
    Rejected,
    /// Terminal: the rollout has withdrawn the challenger.
    RolledBack,
    /// Terminal: a person has ended the job.
    Cancelled,
    /// Terminal: the job could not go on.
    Failed,
}

/// What a node produced in a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobResult {
    /// The set.
    pub manifest: SetManifest,
    /// The method that was used.
    pub method: LearningMethod,
    /// The version of the program.
    pub program: String,
    /// The checks and gates.
    pub report: LearningReport,
    /// Why the labels are suspect. With any, nothing was trained.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspicions: Vec<String>,
    /// The challenger, if it has passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<ModelObject>,
    /// The blob with the keyed hashes of the set's units.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub units: Option<ModelFile>,
}
