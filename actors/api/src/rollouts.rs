//! The verbs of a rollout, and answers to its gates.

pub(crate) mod recounts;
pub(crate) mod reports;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{RollbackStrategy, RolloutAction};

use crate::{Area, ChangeResponse, Deadline, Role, Route, Typed, is_false};

/// The actions that a releaser can ask for.
pub const ROLLOUT_VERBS: [RolloutAction; 7] = [
    RolloutAction::Start,
    RolloutAction::Pause,
    RolloutAction::Resume,
    RolloutAction::Freeze,
    RolloutAction::Force,
    RolloutAction::Approve,
    RolloutAction::Abort,
];

/// The rollout and the verb.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutVerbParameters {
    /// The rollout's key, and `:start`, `:pause`, `:resume`, `:freeze`, `:force`, `:approve` or
    /// `:abort`.
    #[schemars(regex(
        pattern = "^[a-z0-9][a-z0-9._-]{0,63}:(start|pause|resume|freeze|force|approve|abort)$"
    ))]
    pub key: String,
}

/// A request for a verb of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutVerbRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// The findings in spite of which the change goes ahead, such as `refuses_requests`. The history
    /// adds them to the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub accept: Vec<String>,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// The revision of `rollout_state/KEY` that the sender has read. A newer state refuses the verb.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_revision: Option<u64>,
    /// With `:abort`: the way back; `immediate` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy: Option<RollbackStrategy>,
    /// With `:abort`: the only segment that returns to the champion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub segment: Option<String>,
    /// With `:abort`: the only region that returns to the champion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
}

/// A verb of a rollout.
pub const CHANGE_ROLLOUT: Typed<RolloutVerbParameters, RolloutVerbRequest, ChangeResponse> = Route::post(
    "/v1/rollouts/{key}",
    "change_rollout",
    "Starts, pauses, resumes, freezes, forces, approves or aborts a rollout.",
)
.describe(
    "Each verb is one change set. In a dry run, the first difference is the rollout's state with its \
     traffic before and after, and the others are the objects that would move.",
)
.area(Area::Changing)
.role(Role::Releaser)
.deadline(Deadline::Activation)
.parameters()
.body()
.returns("The result; or, with `dry_run`, the effect.")
.refuses(&[404, 409, 422]);

/// The rollout whose gate gets an answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GateAnswerParameters {
    /// The rollout's key.
    #[schemars(regex(pattern = "^[a-z0-9][a-z0-9._-]{0,63}$"))]
    pub key: String,
}

/// An answer to a gate of the step in progress. It has either `value` or `signed`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GateAnswerRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// Name of the gate.
    pub gate: String,
    /// The metric, for a gate that names the sender's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<f64>,
    /// The answer, for a gate with a public key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signed: Option<SignedAnswer>,
}

/// A signed answer to a gate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignedAnswer {
    /// Whether the gate passes.
    pub passed: bool,
    /// The time of the answer.
    pub at: TimestampMs,
    /// The Ed25519 signature of `verdict-gate-1 CLUSTER KEY RUN EPOCH STEP GATE PASSED AT_MS`, as 128
    /// hexadecimal digits.
    pub signature: String,
}

/// An answer to a gate.
pub const ANSWER_GATE: Typed<GateAnswerParameters, GateAnswerRequest, ChangeResponse> =
    Route::post("/v1/rollouts/{key}/answers", "answer_gate", "Answers a gate of a rollout.")
        .describe("The gate names who may answer, so a key of any role can send this.")
        .area(Area::Changing)
        .role(Role::Decider)
        .parameters()
        .body()
        .returns("The result; or, with `dry_run`, the effect.")
        .refuses(&[403, 404, 409, 422]);
