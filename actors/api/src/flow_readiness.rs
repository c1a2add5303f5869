//! The report on whether a flow can go live.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{FlowMode, Outcome};
use verdict_monitoring::readiness::{InputComparison, ReadinessCheck};

use crate::fates::PaymentsByTruth;
use crate::monitoring::FlowMonitoringParameters;
use crate::{Area, Role, Route, Typed};

/// The report on whether a flow can go live. Tests and imported payments do not count.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FlowReadiness {
    /// The flow.
    pub flow: String,
    /// Its present mode.
    pub mode: FlowMode,
    /// Whether no check has failed.
    pub ready: bool,
    /// The checks, the failed ones first.
    pub checks: Vec<ReadinessCheck>,
    /// The time from which `outcomes` counts.
    pub since: TimestampMs,
    /// The decisions in shadow mode, by the outcome that they would have had live.
    pub outcomes: Vec<ShadowOutcome>,
    /// The time from which inputs are compared. Monitoring keeps 48 hours by default.
    pub inputs_since: TimestampMs,
    /// The columns of each model that has enough live rows, the worst first.
    pub inputs: Vec<InputComparison>,
}

/// The decisions in shadow mode that would have had one outcome.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ShadowOutcome {
    /// The outcome.
    pub outcome: Outcome,
    /// Their share of all decisions in shadow mode.
    pub share: f64,
    /// What became of them.
    pub payments: PaymentsByTruth,
}

/// `GET /v1/flows/{name}/readiness`.
pub const FLOW_READINESS: Typed<FlowMonitoringParameters, (), FlowReadiness> = Route::get(
    "/v1/flows/{name}/readiness",
    "flow_readiness",
    "Says whether a flow can go live, and what is missing.",
)
.area(Area::Deciding)
.role(Role::Viewer)
.describe("It reads the records and the monitoring of all members, by default of the last 30 days.")
.parameters()
.refuses(&[404])
.returns("The report.");
