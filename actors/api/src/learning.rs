//! Learning jobs, and their verbs.

pub(crate) mod lineage;
pub(crate) mod status;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{JobPhase, LearningJob};

use crate::{Area, ChangeResponse, Role, Route, Typed, is_false};

/// The learning objects and their jobs.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct JobList {
    /// The models that have a learning object.
    pub models: Vec<LearningModel>,
    /// The jobs, newest first.
    pub jobs: Vec<JobSummary>,
}

/// A model with a learning object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LearningModel {
    /// The model or alias.
    pub model: String,
    /// The flow.
    pub flow: String,
    /// The version of the champion.
    pub version: String,
    /// The jobs of this day of UTC, and their budget.
    pub jobs_today: [u32; 2],
    /// The promotions of this day, and their budget.
    pub promotions_today: [u32; 2],
    /// Obstacles for the next job, in sentences.
    pub notes: Vec<String>,
}

/// A job in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobSummary {
    /// The id, which is also the name of the challenger and of its rollout.
    pub id: String,
    /// The model or alias.
    pub model: String,
    /// The phase.
    pub phase: JobPhase,
    /// Why the job is in this phase.
    pub reason: String,
    /// Why it began.
    pub cause: String,
    /// The start.
    pub started_at: TimestampMs,
    /// The node that trains, or did.
    pub node: Option<u16>,
}

impl From<&LearningJob> for JobSummary {
    fn from(job: &LearningJob) -> Self {
        Self {
            id: job.id(),
            model: job.definition.learning.clone(),
            phase: job.phase,
            reason: job.last.reason.clone(),
            cause: job.cause.clone(),
            started_at: job.as_of,
            node: job.node,
        }
    }
}

/// A job in full.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobReport {
    /// The main facts.
    #[serde(flatten)]
    pub summary: JobSummary,
    /// The state of the work, while a node runs the job and responds.
    pub progress: Option<JobProgress>,
    /// The record in the catalogue, with the manifest, the report and the log.
    pub job: LearningJob,
}

/// The state of a job's work on its node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct JobProgress {
    /// The stage, such as `building the set`.
    pub stage: String,
    /// The steps of this stage that are done.
    pub done: u64,
    /// All steps of this stage; 0 if their number is unknown.
    pub total: u64,
    /// The id of the process that trains.
    pub process_id: Option<u32>,
    /// The last 40 lines of the log.
    pub log: Vec<String>,
}

/// A job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobParameters {
    /// The job's id.
    #[schemars(regex(pattern = "^[a-z0-9][a-z0-9._-]{0,63}$"))]
    pub key: String,
}

/// The job and the verb.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobVerbParameters {
    /// The job's id, and `:cancel`, `:approve` or `:release`.
    #[schemars(regex(pattern = "^[a-z0-9][a-z0-9._-]{0,63}:(cancel|approve|release)$"))]
    pub key: String,
}

/// A verb of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobVerb {
    /// Ends a job before its rollout.
    Cancel,
    /// Accepts the challenger.
    Approve,
    /// Accepts suspect labels.
    Release,
}

impl JobVerb {
    /// All verbs.
    pub const ALL: [Self; 3] = [Self::Cancel, Self::Approve, Self::Release];

    /// Returns the name in paths.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Cancel => "cancel",
            Self::Approve => "approve",
            Self::Release => "release",
        }
    }
}

/// A request for a new job.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobStartRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// The name of the learning object. With `rebuild`: a version, as `NAME` or `NAME@VERSION`.
    #[schemars(length(min = 1, max = 256))]
    pub model: String,
    /// Whether the job only builds that version again, and compares the bits.
    #[serde(default, skip_serializing_if = "is_false")]
    pub rebuild: bool,
}

/// A request for a verb of a job.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobVerbRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
}

/// `GET /v1/learning/jobs`.
pub const LIST_JOBS: Typed<(), (), JobList> =
    Route::get("/v1/learning/jobs", "list_jobs", "Lists the learning jobs.")
        .area(Area::Changing)
        .whole_scope(Role::Viewer)
        .returns("The jobs, and the budgets of their models.");

/// `GET /v1/learning/jobs/{id}`.
pub const GET_JOB: Typed<JobParameters, (), JobReport> =
    Route::get("/v1/learning/jobs/{key}", "get_job", "Returns a job with its progress and report.")
        .area(Area::Changing)
        .whole_scope(Role::Viewer)
        .parameters()
        .returns("The job.")
        .refuses(&[404]);

/// `POST /v1/learning/jobs`.
pub const START_JOB: Typed<(), JobStartRequest, ChangeResponse> =
    Route::post("/v1/learning/jobs", "start_job", "Starts a learning job.")
        .describe("The id of the job is the name of the first object in the response.")
        .area(Area::Changing)
        .whole_scope(Role::Releaser)
        .body()
        .returns("The result; or, with `dry_run`, the effect.")
        .refuses(&[404, 409, 422]);

/// `POST /v1/learning/jobs/{id}:{verb}`.
pub const CHANGE_JOB: Typed<JobVerbParameters, JobVerbRequest, ChangeResponse> =
    Route::post("/v1/learning/jobs/{key}", "change_job", "Cancels, approves or releases a job.")
        .describe("Only a listed approver approves, and only an operator releases.")
        .area(Area::Changing)
        .whole_scope(Role::Releaser)
        .parameters()
        .body()
        .returns("The result; or, with `dry_run`, the effect.")
        .refuses(&[404, 409, 422]);
