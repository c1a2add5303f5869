//! Reports about rollouts: their progress, their live evidence and their timelines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::TimestampMs;
use verdict_config::definition::{
    RollbackStrategy, RolloutAction, RolloutMode, RolloutPhase, RolloutStatistics, RolloutStep,
    Traffic,
};
use verdict_rollouts::{Finding, Wait};

use crate::{Area, Role, Route, Typed};

/// The rollouts of the cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutList {
    /// The rollouts, by key.
    pub rollouts: Vec<RolloutSummary>,
    /// Whether all automatic actions are frozen.
    pub frozen: bool,
    /// The automatic actions that are left today.
    pub budget_left: u32,
}

/// The progress of a rollout.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RolloutSummary {
    /// Key of the rollout.
    pub rollout: String,
    /// Its description.
    pub description: Option<String>,
    /// The flow whose decisions are judged.
    pub flow: Option<String>,
    /// The objects that it changes, for people.
    pub challenger: Vec<String>,
    /// Whether only the verb `start` starts it.
    pub draft: bool,
    /// The id of the run; null before the start.
    pub run: Option<u64>,
    /// The phase; null before the start.
    pub phase: Option<RolloutPhase>,
    /// What the controller may do.
    pub mode: RolloutMode,
    /// The position in the steps, from 0.
    pub step: Option<u32>,
    /// The percentage of units for which the rollout runs the challenger, in shadow or to decide.
    pub share: f64,
    /// The last change of the traffic.
    pub since: Option<TimestampMs>,
    /// The reason of the last action.
    pub reason: Option<String>,
}

/// A rollout with its evidence. After the end, only the timeline has evidence.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RolloutReport {
    /// The progress.
    #[serde(flatten)]
    pub summary: RolloutSummary,
    /// The steps, with their defaults.
    pub steps: Vec<RolloutStep>,
    /// Whether the controller shortens or skips these steps at low traffic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_traffic: bool,
    /// The split of the traffic.
    pub traffic: Option<Traffic>,
    /// The action that the evidence asks for now; null for a hold.
    pub next_action: Option<RolloutAction>,
    /// The conditions of the next step that are not met.
    pub waits: Vec<Wait>,
    /// Each test for harm, with the values of both arms. `canary` is always the challenger.
    pub guardrails: Vec<Finding>,
    /// The comparison on the same requests, in shadow and after the promotion.
    pub shadow: Option<ShadowComparison>,
    /// The members that reported.
    pub nodes: Vec<RolloutNode>,
    /// The members that did not.
    pub silent_nodes: Vec<u64>,
    /// Limits of the evidence, and obstacles that need a person.
    pub warnings: Vec<String>,
    /// The last 200 actions of this run that the history retains, oldest first.
    pub timeline: Vec<RolloutEvent>,
}

/// Challenger and champion on the same requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShadowComparison {
    /// The requests that both decided.
    pub decisions: i64,
    /// Those with different outcomes.
    pub disagreements: i64,
    /// The declines of the challenger, then those of the champion.
    pub declines: [i64; 2],
    /// Their reviews.
    pub reviews: [i64; 2],
}

/// One member's part in a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutNode {
    /// The node.
    pub node_id: u64,
    /// Its region.
    pub region: String,
    /// The revision that it serves.
    pub revision: u64,
    /// Whether it has both sides compiled and warm.
    pub ready: bool,
    /// Its decisions that count for the challenger.
    pub canary: i64,
    /// Those that count for the control.
    pub control: i64,
    /// The time since which its circuit breaker is not closed.
    pub breaker_open_since: Option<TimestampMs>,
    /// Requests of canary units that the champion decided, since the node's start.
    pub fallbacks: u64,
    /// Shadow runs that it dropped, since its start.
    pub shadow_dropped: u64,
}

/// One entry of the log that moved a rollout.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutEvent {
    /// Key of the rollout.
    pub rollout: String,
    /// The revision.
    pub revision: u64,
    /// The time.
    pub at: TimestampMs,
    /// The time since the start of the run.
    pub elapsed_ms: i64,
    /// A person, or `duty:rollout`.
    pub author: String,
    /// The verdict or the verb.
    pub action: RolloutAction,
    /// The phase afterwards.
    pub phase: RolloutPhase,
    /// The position in the steps afterwards, from 0.
    pub step: u32,
    /// The challenger's percentage of units afterwards, if it is known.
    pub share: Option<f64>,
    /// The strategy of a rollback.
    pub strategy: Option<RollbackStrategy>,
    /// The segment that returned to the champion.
    pub segment: Option<String>,
    /// The region that returned to the champion.
    pub region: Option<String>,
    /// The cause, in a sentence.
    pub reason: String,
    /// The nodes that had loaded the challenger's models before the entry.
    pub ready_nodes: Vec<u64>,
    /// The evidence that `verdict admin rollback verify` computes again.
    pub evidence: Option<Json>,
}

/// The ends of all rollouts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutHistory {
    /// The numbers of all runs of the cluster.
    pub statistics: RolloutStatistics,
    /// The completed runs as a share of those that have ended, from 0 to 1.
    pub success_rate: Option<f64>,
    /// The ends and rollbacks among the last 1,000 actions, newest first and without evidence.
    pub events: Vec<RolloutEvent>,
}

/// The parameters of a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutReportParameters {
    /// Key of the rollout.
    #[schemars(length(min = 1, max = 256))]
    pub key: String,
}

/// `GET /v1/rollouts`.
pub const LIST_ROLLOUTS: Typed<(), (), RolloutList> =
    Route::get("/v1/rollouts", "list_rollouts", "Lists the rollouts.")
        .describe("A key that is limited to flows sees only the rollouts of these flows.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .returns("The rollouts.");

/// `GET /v1/rollouts/{key}`.
pub const GET_ROLLOUT: Typed<RolloutReportParameters, (), RolloutReport> = Route::get(
    "/v1/rollouts/{key}",
    "get_rollout",
    "Returns the evidence and timeline of a rollout.",
)
.describe("Any node gathers the evidence of all members, also without a leader.")
.area(Area::Changing)
.role(Role::Viewer)
.parameters()
.refuses(&[404])
.returns("The rollout.");

/// `GET /v1/history/rollouts`.
pub const ROLLOUT_HISTORY: Typed<(), (), RolloutHistory> = Route::get(
    "/v1/history/rollouts",
    "rollout_history",
    "Returns the ends of rollouts, with statistics.",
)
.area(Area::Changing)
.whole_scope(Role::Viewer)
.returns("The history.");
