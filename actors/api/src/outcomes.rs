//! Reported outcomes of decisions, and erasures of units.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::TimestampMs;

use crate::{Area, Content, Response, Role, Route, Typed};

/// Outcomes that a client reports.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OutcomesRequest {
    /// The reported outcomes. The response is sent when they are durable.
    #[schemars(length(max = 10_000))]
    pub outcomes: Vec<ReportedOutcome>,
}

/// What became of a decision or of a unit. It has a `decision_id`, a `request_id` or a `unit`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("oneOf" = [
    { "required": ["decision_id"] }, { "required": ["unit"] }, { "required": ["request_id"] }
]))]
pub struct ReportedOutcome {
    /// The client's id. Each id counts once.
    #[schemars(length(min = 1, max = 128))]
    pub id: String,
    /// Id of the decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", regex(pattern = "^[0-7][0-9A-HJKMNP-TV-Z]{25}$"))]
    pub decision_id: Option<String>,
    /// The `request_id` of the decision, or the id of an imported event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 128))]
    pub request_id: Option<String>,
    /// The flow of the `request_id`. It may be absent if only one flow has that id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 128))]
    pub flow: Option<String>,
    /// The unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 256))]
    pub unit: Option<String>,
    /// The observed metric, for example `chargeback` or `label`.
    #[schemars(length(min = 1, max = 64))]
    pub metric: String,
    /// The observed value: a number, a boolean or a short text.
    #[schemars(with = "ObservedValue")]
    pub value: Json,
    /// Time of the observation, at most a day ahead; the time of receipt if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "TimestampMs")]
    pub at: Option<TimestampMs>,
    /// The system or team that observed it. An operator can take the labels of one source out of
    /// the training sets. It is stored unencrypted, so it must not name a person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 64))]
    pub source: Option<String>,
}

/// A number, a boolean or a text, for the schema of an observed value.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
#[expect(dead_code, reason = "it only describes a JSON value")]
enum ObservedValue {
    Number(f64),
    Truth(bool),
    Text(String),
}

/// Results for the reported outcomes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomesResponse {
    /// One entry per reported outcome, in the order of the request.
    pub outcomes: Vec<OutcomeResult>,
    /// The values of `metric` that no metric or label reads. Such outcomes are stored, but count in
    /// no experiment. Send them again once their metric exists.
    #[serde(default)]
    pub unread: Vec<String>,
}

/// Result for one reported outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomeResult {
    /// The client's id.
    pub id: String,
    /// The state of the outcome.
    pub state: OutcomeState,
}

/// State of a reported outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OutcomeState {
    /// Stored durably.
    Recorded,
    /// Already stored.
    Repeated,
    /// The id was used for another outcome.
    Conflict,
    /// Stored durably on this node, and delivered when the node that made the decision is back.
    Pending,
}

/// Result of an erasure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErasedUnit {
    /// The erased unit.
    pub unit: String,
    /// Whether the unit's data is unreadable on every node.
    pub erased: bool,
    /// Whether any data of the unit existed.
    pub found: bool,
    /// Nodes that are away. Each erases the unit before it serves requests again.
    pub pending: Vec<u64>,
}

/// The unit of [`ERASE_UNIT`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnitParameters {
    /// The unit.
    #[schemars(length(min = 1, max = 256))]
    pub key: String,
}

/// Reports of outcomes.
pub const REPORT_OUTCOMES: Typed<(), OutcomesRequest, OutcomesResponse> =
    Route::post("/v1/outcomes", "report_outcomes", "Records reported outcomes durably.")
        .area(Area::Deciding)
        .role(Role::Decider)
        .body()
        .returns("The outcomes are durable.")
        .refuses(&[404]);

/// Erasure of a unit.
pub const ERASE_UNIT: Typed<UnitParameters, (), ErasedUnit> = Route::delete(
    "/v1/units/{key}",
    "erase_unit",
    "Erases a unit by destroying its key, which makes its encrypted data unreadable.",
)
.area(Area::Deciding)
.whole_scope(Role::Operator)
.parameters()
.responds(
    Response::new(200, "The data is unreadable everywhere.", &[Content::json::<ErasedUnit>()]),
    &[Response::new(
        202,
        "Some nodes are away. A majority of the members makes sure that they erase the unit too.",
        &[Content::json::<ErasedUnit>()],
    )],
)
.refuses(&[404, 409]);
