//! The record of a learning job.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{LearningDefinition, LearningMethod, LearningReport, SetManifest};
use crate::TimestampMs;
use crate::kinds::{Kind, OwnershipPlace, Properties, Restoration};
use crate::settings::Role;

/// The author of the entries that the leader writes for jobs.
pub const LEARNING_AUTHOR: &str = "duty:learning";

/// A learning job. The object's name is its id, and its history is the timeline. The id is also the
/// name of its challenger and of that challenger's rollout.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LearningJob {
    /// The learning object at the start.
    pub definition: LearningDefinition,
    /// The releaser who last wrote the learning object, if the history still has that entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defined_by: Option<String>,
    /// The reason for the start.
    pub cause: String,
    /// The key or the duty.
    pub started_by: String,
    /// The start, which is also the time of the set.
    pub as_of: TimestampMs,
    /// The content hash of the champion.
    pub parent: String,
    /// The number of the job among those of its model. It is the version of the challenger.
    pub number: u64,
    /// The seed, below 2^53.
    pub seed: u64,
    /// The content hash of a version that the job only builds again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<String>,
    /// The time of a set whose version was rolled back. The job needs enough newer labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels_after: Option<TimestampMs>,
    /// The erased rows behind the champion that made the job start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erased_rows: Option<u64>,
    /// The phase.
    pub phase: JobPhase,
    /// The entry that led to this state.
    pub last: JobEntry,
    /// The node that trains, or did.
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
    /// The promotion of the challenger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_at: Option<TimestampMs>,
    /// What the node produced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<JobResult>,
    /// The last lines of the node's log of this job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log: Vec<String>,
}

impl Kind for LearningJob {
    const PROPERTIES: Properties = Properties {
        title: "Learning jobs",
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        changed_only_by: Some("the leader and `verdict admin learning` change this object"),
        restoration: Restoration::Never("records the progress of a job"),
        example: (
            "risk-v2",
            r#"{"definition":{"learning":"risk","flow":"payment"},"cause":"drift","started_by":"ann","as_of":"2026-01-01T00:00:00Z","parent":"02","number":2,"seed":1,"phase":"queued","last":{"action":"start","reason":"drift","by":"ann","at":"2026-01-01T00:00:00Z"},"attempt":0}"#,
        ),
        ..Properties::PLAIN
    };
}

impl LearningJob {
    /// Returns the id of the job with a number.
    #[must_use]
    pub fn id_of(model: &str, number: u64) -> String {
        format!("{model}-v{number}")
    }

    /// Returns the id.
    #[must_use]
    pub fn id(&self) -> String {
        Self::id_of(&self.definition.learning, self.number)
    }

    /// Returns the job after a step of the leader. A long reason is cut.
    #[must_use]
    pub fn moved(&self, phase: JobPhase, reason: impl Into<String>, at: TimestampMs) -> Self {
        let mut reason = reason.into();
        reason.truncate(reason.floor_char_boundary(1_000));
        let last = JobEntry { action: JobAction::Step, reason, by: LEARNING_AUTHOR.to_owned(), at };
        Self { phase, last, ..self.clone() }
    }
}

/// A change of a job, with its cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobEntry {
    /// The verb or the step.
    pub action: JobAction,
    /// The cause, in a sentence.
    pub reason: String,
    /// The author.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
}

/// A verb of a person, or a step of the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobAction {
    /// The job begins.
    Start,
    /// The leader takes the next step.
    Step,
    /// A releaser ends the job.
    Cancel,
    /// An approver accepts the challenger.
    Approve,
    /// An operator accepts suspect labels.
    Release,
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
    /// Terminal: the challenger is the champion. Its watch can still withdraw it.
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

impl JobPhase {
    /// Returns whether the job has ended.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        !matches!(
            self,
            Self::Queued
                | Self::Running
                | Self::Held
                | Self::AwaitingApproval
                | Self::Passed
                | Self::RollingOut
        )
    }
}

impl fmt::Display for JobPhase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// The result of a job's work on its node.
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
    /// The content hash of the challenger, if it has passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_hash: Option<String>,
}
