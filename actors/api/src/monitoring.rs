//! The monitoring of models, flows, rules and flags.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::definition::ProfileValue;
use verdict_config::time::DurationMs;
use verdict_monitoring::report::{FlowMonitoring, ModelMonitoring, MonitoringOverview};

use crate::{Area, Role, Route, Typed};

/// The parameters of a model's monitoring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModelMonitoringParameters {
    /// Name of a model or an alias.
    #[schemars(length(min = 1, max = 256))]
    pub name: String,
    /// Only the decisions of this flow.
    pub flow: Option<String>,
    /// Only the windows that overlap this last span of time, such as `6h`.
    pub last: Option<DurationMs>,
}

/// The parameters of a flow's monitoring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlowMonitoringParameters {
    /// Name of the flow.
    #[schemars(length(min = 1, max = 256))]
    pub name: String,
    /// Only the windows that overlap this last span of time, such as `6h`.
    pub last: Option<DurationMs>,
}

/// The parameters of the overview.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MonitoringParameters {
    /// Only the windows that overlap this last span of time, such as `6h`.
    pub last: Option<DurationMs>,
    /// The time after which a rule or a flag counts as unused; the node's setting if absent.
    pub unused_after: Option<DurationMs>,
}

/// A live window as an object of the kind `profile`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LiveProfile {
    /// Name of the object: the content hash of the model.
    pub name: String,
    /// Value of the object.
    pub body: ProfileValue,
}

const fn report(path: &'static str, operation: &'static str, summary: &'static str) -> Typed {
    Route::get(path, operation, summary).area(Area::Deciding).role(Role::Viewer).describe(
        "Any node gathers the windows of all members, with the open one, and names the missing \
         members. A key that is limited to flows or regions gets the data of these only.",
    )
}

/// `GET /v1/models/{name}/monitoring`.
pub const MODEL_MONITORING: Typed<ModelMonitoringParameters, (), ModelMonitoring> = report(
    "/v1/models/{name}/monitoring",
    "model_monitoring",
    "Returns the traffic, performance and drift of a model.",
)
.parameters()
.refuses(&[404])
.returns("The report.");

/// `GET /v1/models/{name}/live-profile`.
pub const LIVE_PROFILE: Typed<ModelMonitoringParameters, (), LiveProfile> = report(
    "/v1/models/{name}/live-profile",
    "live_profile",
    "Returns the live window of a model as a reference profile.",
)
.describe("The request changes nothing. A change set that puts the object freezes the window.")
.role(Role::Releaser)
.parameters()
.refuses(&[404, 422])
.returns("The object.");

/// `GET /v1/flows/{name}/monitoring`.
pub const FLOW_MONITORING: Typed<FlowMonitoringParameters, (), FlowMonitoring> = report(
    "/v1/flows/{name}/monitoring",
    "flow_monitoring",
    "Returns the traffic and performance of a flow and of its rules.",
)
.parameters()
.refuses(&[404])
.returns("The report.");

/// `GET /v1/monitoring`.
pub const MONITORING: Typed<MonitoringParameters, (), MonitoringOverview> = report(
    "/v1/monitoring",
    "monitoring",
    "Returns the main figures of all models, flows and flags, and what is unused.",
)
.parameters()
.returns("The report.");
