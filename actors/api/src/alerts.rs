//! Alerts, their silences and their targets.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::settings::AlertSeverity;

use crate::{Area, Role, Route, Typed};

/// The alerts of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertList {
    /// The alerts that fire, oldest first.
    pub alerts: Vec<AlertReport>,
    /// Recent alerts that were sent and have ended, newest first.
    pub resolved: Vec<AlertReport>,
    /// The silences that have not ended.
    pub silences: Vec<SilenceReport>,
    /// The progress of each target.
    pub targets: Vec<AlertTargetReport>,
}

/// One alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertReport {
    /// The condition, such as `rollout_failed`.
    pub name: String,
    /// The affected object.
    pub subject: String,
    /// The affected flow.
    pub flow: Option<String>,
    /// The urgency.
    pub severity: AlertSeverity,
    /// What happened.
    pub summary: String,
    /// The beginning.
    pub since: TimestampMs,
    /// The end.
    pub resolved_at: Option<TimestampMs>,
    /// The name of a silence that covers the alert.
    pub silenced_by: Option<String>,
    /// The label `page`: a person must act now. Absent on other alerts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub page: bool,
    /// What the paged person does. Absent without `page`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
}

/// One silence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SilenceReport {
    /// Name of the object.
    pub name: String,
    /// The name of the alerts; null for all.
    pub alert: Option<String>,
    /// Their subject; null for all.
    pub subject: Option<String>,
    /// The end.
    pub until: TimestampMs,
    /// The reason.
    pub comment: String,
}

/// The progress of one target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertTargetReport {
    /// Name in the settings.
    pub name: String,
    /// Notifications that wait.
    pub pending: u64,
    /// Notifications that the target rejected, or that a full queue dropped.
    pub dropped: u64,
    /// The error of the last attempt.
    pub error: Option<String>,
}

/// The result of a test of one node's targets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertTest {
    /// The node that sent the test.
    pub node_id: u64,
    /// Its targets.
    pub targets: Vec<TestedTarget>,
}

/// The result of a test of one target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestedTarget {
    /// Name in the settings.
    pub name: String,
    /// The error; null if the target accepted the test.
    pub error: Option<String>,
}

/// `GET /v1/alerts`.
pub const ALERTS: Typed<(), (), AlertList> =
    Route::get("/v1/alerts", "alerts", "Lists alerts, silences and targets.")
        .describe("A key that is limited to flows gets only the alerts of these flows.")
        .area(Area::Operating)
        .role(Role::Viewer)
        .returns("The alerts.");

/// `POST /v1/admin/alerts/test`.
pub const TEST_ALERTS: Typed<(), (), AlertTest> = Route::post(
    "/v1/admin/alerts/test",
    "test_alerts",
    "Sends a test alert and its end from this node to each of its targets.",
)
.area(Area::Operating)
.whole_scope(Role::Operator)
.returns("The result for each target.");
