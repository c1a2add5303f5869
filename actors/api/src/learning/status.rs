//! The status of a model: its versions, its jobs and its next step. The console and the command line
//! show the same report.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::LearningReport;

use super::JobSummary;
use crate::{Area, Role, Route, Typed};

/// The registry of one model.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ModelStatus {
    /// The model or alias that flows name.
    pub model: String,
    /// The flow of its learning object; null if the model does not learn.
    pub flow: Option<String>,
    /// The version that serves, as `NAME@VERSION`.
    pub serving: String,
    /// Whether a person has paused automatic jobs and promotions.
    pub paused: bool,
    /// The rollout whose `abort` brings back the version before the serving one.
    pub rollback: Option<String>,
    /// What happens next.
    pub next: LearningStep,
    /// The newest 100 versions and the serving one, newest first.
    pub versions: Vec<RegisteredVersion>,
    /// The jobs, newest first.
    pub jobs: Vec<JobGates>,
    /// Further facts, in sentences.
    pub notes: Vec<String>,
}

/// The next step of a model's learning.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LearningStep {
    /// The step, in a sentence.
    pub step: String,
    /// Its date, if it has one.
    pub at: Option<TimestampMs>,
    /// What the step waits for.
    pub obstacles: Vec<String>,
}

/// One version of a model.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RegisteredVersion {
    /// The name under which it serves.
    pub name: String,
    /// The version.
    pub version: String,
    /// The content hash.
    pub content_hash: String,
    /// Its part in decisions.
    pub state: VersionState,
    /// The start of its job, or the time at which a person put it.
    pub created_at: Option<TimestampMs>,
    /// Its job, or that person.
    pub made_by: Option<String>,
    /// The time of its promotion.
    pub promoted_at: Option<TimestampMs>,
    /// The probabilities from which a decision is medium, high and critical.
    pub thresholds: Option<[f64; 3]>,
    /// The measures on the test rows of its own training: `auc`, `average_precision` and `brier`.
    pub measures: BTreeMap<String, f64>,
    /// Its gain over the previous version in the job's backtest, in a sentence.
    pub gain: Option<String>,
}

/// The part of a version in decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum VersionState {
    /// It is the champion.
    Serving,
    /// It waits for its promotion.
    Challenger,
    /// Another version has replaced it.
    Retired,
    /// A guardrail or a person has withdrawn it.
    RolledBack,
    /// Its job ended before a promotion.
    Unused,
}

/// A job with its gates.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct JobGates {
    /// The main facts.
    #[serde(flatten)]
    pub summary: JobSummary,
    /// The checks, the gates and the backtest; null until the training has ended.
    pub report: Option<LearningReport>,
}

/// A model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModelStatusParameters {
    /// The name of a model, of its alias, or of one of its challengers.
    #[schemars(regex(pattern = "^[a-z0-9][a-z0-9._-]{0,63}$"))]
    pub key: String,
}

/// `GET /v1/learning/models/{key}`.
pub const GET_MODEL_STATUS: Typed<ModelStatusParameters, (), ModelStatus> = Route::get(
    "/v1/learning/models/{key}",
    "get_model_status",
    "Returns the versions, the jobs and the next step of a model.",
)
.area(Area::Changing)
.whole_scope(Role::Viewer)
.parameters()
.returns("The status.")
.refuses(&[404]);
