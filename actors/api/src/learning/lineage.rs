//! The lineage of model versions, and their validation.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{JobPhase, LearningReport, SetManifest, ValidationEntry};

use crate::{Area, ChangeResponse, Deadline, Role, Route, Typed, is_false};

/// Versions with their origins.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct LineageReport {
    /// For a version: itself, then its parent, and so on. For a unit: the versions that have learnt
    /// from it, newest first.
    pub versions: Vec<VersionOrigin>,
    /// What the report leaves out, in sentences.
    pub notes: Vec<String>,
}

/// The origin of one version. What is not recorded is `null`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct VersionOrigin {
    /// The name of the model, or of the learning object.
    pub name: Option<String>,
    /// The version.
    pub version: Option<String>,
    /// The content hash.
    pub content_hash: String,
    /// The content hash of the version that it comes from.
    pub parent: Option<String>,
    /// The id of the job that has trained it.
    pub job: Option<String>,
    /// The phase of that job.
    pub phase: Option<JobPhase>,
    /// The method of the job, `train` or `import`.
    pub method: Option<String>,
    /// The seed.
    pub seed: Option<u64>,
    /// The version of the program.
    pub program: Option<String>,
    /// SHA-256 of the set or of the training file.
    pub data_hash: Option<String>,
    /// The description of the set.
    pub manifest: Option<SetManifest>,
    /// The rows of the set whose units were erased afterwards.
    pub erased_rows: u64,
    /// The checks and gates.
    pub report: Option<LearningReport>,
    /// The key or the duty that started the job, or that pushed the model.
    pub author: Option<String>,
    /// The approver, or the author of a learning object without approvers.
    pub approver: Option<String>,
    /// The newest validation.
    pub validation: Option<ValidationEntry>,
    /// Whether that validation has ended.
    pub overdue: bool,
    /// For a unit: its rows in this version's set. With 0, the version continues one that has some.
    pub unit_rows: Option<u64>,
    /// For a unit: whether the flow asks for a retraining after an erasure.
    pub retrain_on_erasure: Option<bool>,
}

/// A version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LineageParameters {
    /// `NAME`, `NAME@VERSION` or a content hash.
    #[schemars(regex(pattern = "^[a-z0-9][a-z0-9._-]{0,63}(@[A-Za-z0-9._-]{1,64})?$"))]
    pub key: String,
}

/// A unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnitLineageParameters {
    /// The unit's key, as an erasure takes it.
    #[schemars(length(min = 1, max = 256))]
    pub unit: String,
}

/// A request to record a validation.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ValidationRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// The version: `NAME`, `NAME@VERSION` or a content hash.
    #[schemars(length(min = 1, max = 256))]
    pub model: String,
    /// The time from which the validation is overdue.
    pub until: TimestampMs,
    /// The findings: at most 32 sentences of 600 bytes.
    #[serde(default)]
    pub findings: Vec<String>,
}

/// `GET /v1/lineage/{key}`.
pub const GET_LINEAGE: Typed<LineageParameters, (), LineageReport> =
    Route::get("/v1/lineage/{key}", "get_lineage", "Returns a model version with its ancestors.")
        .area(Area::Changing)
        .whole_scope(Role::Viewer)
        .parameters()
        .returns("The version, then its ancestors.")
        .refuses(&[404]);

/// `GET /v1/lineage?unit=KEY`.
pub const UNIT_LINEAGE: Typed<UnitLineageParameters, (), LineageReport> =
    Route::get("/v1/lineage", "unit_lineage", "Lists the versions that have learnt from a unit.")
        .area(Area::Changing)
        .whole_scope(Role::Operator)
        .deadline(Deadline::Activation)
        .parameters()
        .returns("The versions, newest first.");

/// `POST /v1/validations`.
pub const VALIDATE_MODEL: Typed<(), ValidationRequest, ChangeResponse> =
    Route::post("/v1/validations", "validate_model", "Records the validation of a model version.")
        .describe("The entry has the sender's key and the time of the request.")
        .area(Area::Changing)
        .whole_scope(Role::Releaser)
        .body()
        .returns("The result; or, with `dry_run`, the effect.")
        .refuses(&[404, 409, 422]);
