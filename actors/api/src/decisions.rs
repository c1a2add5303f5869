//! Decisions: requests, and stored decisions with their explanation.
//!
//! The decision itself is [`verdict_decisions::Decision`], which the node writes directly.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
pub use verdict_config::model::Contribution;
pub use verdict_decisions::decision::Detail;
pub use verdict_decisions::{Decision, Explanation, Replayed};

use crate::search::{FIELD_FILTERS, FIELD_PREFIX, FoundLabel, PageEnd, SearchParameters};
use crate::{Area, Content, Problem, ReportedOutcome, Response, Role, Route, Typed, is_false};

/// A request for one decision.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DecisionRequest {
    /// Values of the flow's fields, by name.
    pub input: Map<String, Json>,
    /// Request id. A retry within 24 h returns the first decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub request_id: Option<String>,
    /// The unit for flags and erasure; the flow's unit field if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub unit: Option<String>,
    /// Reference time of the decision; now if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<TimestampMs>,
    /// Marks a test request, which does not count.
    #[serde(default, skip_serializing_if = "is_false")]
    pub test: bool,
}

/// A request for many decisions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BatchRequest {
    /// The requests. The response has the same order.
    #[schemars(length(max = 10_000))]
    pub items: Vec<DecisionRequest>,
}

/// Decisions in the order of the request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BatchResponse {
    /// One decision or problem per item.
    pub items: Vec<BatchItem>,
}

/// A decision, or the problem that prevented it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum BatchItem {
    /// A decision.
    Decision(Box<Decision>),
    /// A problem.
    Problem(Problem),
}

/// A decision recomputed from its record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReplayedDecision {
    /// The revision used for the replay.
    pub revision: u64,
    /// The recomputed decision, and its differences from the recorded one.
    #[serde(flatten)]
    pub replayed: Replayed,
}

/// A stored decision with its explanation and its reported outcomes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExplainedDecision {
    /// The decision as it was sent, also by an older version of the program.
    pub decision: Map<String, Json>,
    /// The explanation by stage and rule.
    #[serde(flatten)]
    pub explanation: Explanation,
    /// Contributions to the result of each model that responded.
    pub models: Vec<ModelContributions>,
    /// Outcomes that were reported for the decision, oldest first.
    pub observed: Vec<ReportedOutcome>,
    /// The decision that counts in place of this one, because another node decided the request first.
    /// It has all outcomes of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub double_of: Option<String>,
    /// The alias of a sensitive unit. Searches and the routes of units take it in place of the unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_alias: Option<String>,
    /// The aliases of the sensitive fields that are indexed. Searches take them in place of the values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aliases: BTreeMap<String, String>,
}

/// Parts of a row that contributed to a model's result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ModelContributions {
    /// The model's name.
    pub model: String,
    /// `classify`, or `scores.KEY`.
    pub stage: String,
    /// The engine that computed the recorded scores; `null` from a node of an older program.
    pub engine: Option<String>,
    /// The explained class; `null` for anomaly models.
    pub label: Option<String>,
    /// Parts of the row, the strongest first; at most 10.
    pub contributions: Vec<Contribution>,
    /// Reason if there are none.
    pub unavailable: Option<String>,
}

/// A page of decisions, newest first.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DecisionPage {
    /// The decisions. A page can have fewer than the limit although another page follows.
    pub decisions: Vec<FoundDecision>,
    /// The cursor, and what the search did not cover.
    #[serde(flatten)]
    pub end: PageEnd,
}

/// A decision in the search results.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FoundDecision {
    /// Id of the decision.
    pub decision_id: String,
    /// Time when the request arrived.
    pub at: TimestampMs,
    /// Name of the flow.
    pub flow: String,
    /// The outcome.
    pub outcome: Outcome,
    /// Reason codes, the deciding one first.
    pub reasons: Vec<String>,
    /// Whether it was a test request.
    pub test: bool,
    /// The unit, which is treated like its field. This and the later fields need `input=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The client's id of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// The risk score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<i32>,
    /// The revision of the catalogue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<FoundLabel>,
    /// What became of the decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fate: Option<verdict_labels::fate::Fate>,
    /// The outcome that the flow would have given, if it did not enforce it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow_outcome: Option<Outcome>,
    /// Whether it is from an imported history; absent if not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub imported: Option<bool>,
    /// Whether the unit was erased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erased: Option<bool>,
    /// The input. Sensitive fields are redacted without the scope `sensitive`, and absent if `erased`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<Map<String, Json>>,
    /// The alias of a sensitive unit. Searches and the routes of units take it in place of the unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_alias: Option<String>,
    /// The aliases of the sensitive fields that are indexed. Searches take them in place of the values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aliases: BTreeMap<String, String>,
    /// The description of the rule behind the first reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// The reason why the record cannot be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
}

/// A page of records, newest first.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RecordPage {
    /// The records. A page can have fewer than the limit although another page follows.
    pub records: Vec<ExportedDecision>,
    /// The records of this page that the node cannot read.
    pub unreadable: Vec<UnreadableRecord>,
    /// The cursor, and what the search did not cover.
    #[serde(flatten)]
    pub end: PageEnd,
}

/// The record of a decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExportedDecision {
    /// Time when the request arrived.
    pub at: TimestampMs,
    /// The decision as it was sent, also by an older version of the program.
    pub decision: Map<String, Json>,
    /// SHA-256 of the flow with everything that it was compiled against.
    pub flow_hash: String,
    /// The input. Sensitive fields are redacted without the scope `sensitive`, and absent if `erased`.
    pub input: Map<String, Json>,
    /// The flow's named windows; `null` is unknown. Sensitive ones are treated like such fields. A window
    /// with the name of a field is `windows.NAME`. Absent if the flow has none, or its version is gone.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub windows: Map<String, Json>,
    /// The flow's features, likewise.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub features: Map<String, Json>,
    /// A hash of the name and the definition of each window. Commands that read an export as a history
    /// take a recorded value only for the same window.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub window_ids: Vec<String>,
    /// The results that people's entries of lists have changed, by a hash of each look-up. A backtest of
    /// the export takes them. Absent if the input hides a value.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub list_results: Map<String, Json>,
    /// A hash of each list that people have edited, and of each call on it that these results cover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub list_ids: Vec<String>,
    /// The types that JSON does not show, by name: `decimal`, `time`, and `int` or `float` of a field.
    /// Absent if the flow's version is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub types: Option<std::collections::BTreeMap<String, String>>,
    /// The unit, which is treated like its field.
    pub unit: Option<String>,
    /// Whether the unit was erased.
    pub erased: bool,
    /// Outcomes that were reported for the decision, oldest first.
    pub observed: Vec<ReportedOutcome>,
    /// The decision that counts in place of this one, because another node decided the request first.
    /// It has all outcomes of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub double_of: Option<String>,
}

/// A record that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnreadableRecord {
    /// Id of the decision.
    pub decision_id: String,
    /// Code of the error.
    pub code: String,
    /// Description of the error.
    pub detail: String,
}

/// The decision of [`GET_DECISION`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DecisionParameters {
    /// The decision's id.
    #[schemars(length(min = 1, max = 64))]
    pub key: String,
    /// `full` lists all unknown rules. Without it, the decision is as originally returned.
    #[serde(default)]
    pub detail: Option<Detail>,
}

/// The target of [`DECIDE`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DecideParameters {
    /// A flow, a flow and `:batch`, or a decision's id and `:replay`.
    #[schemars(regex(pattern = "^[A-Za-z0-9._-]{1,64}(:batch|:replay)?$"))]
    pub key: String,
    /// `full` lists all unknown rules. Not for `:replay`.
    #[serde(default)]
    pub detail: Option<Detail>,
    /// Only for `:batch`: the sender can wait. An item is refused while its windows are unavailable.
    #[serde(default)]
    pub require_windows: Option<bool>,
    /// Only for `:batch`: after a refusal that can pass, the items that have not begun are refused too.
    #[serde(default)]
    pub ordered: Option<bool>,
    /// Only for `:batch`: earlier requests may be undecided, so windows say `windows_partial`.
    #[serde(default)]
    pub out_of_order: Option<bool>,
    /// Only for `:batch`: earlier outcomes may be unreported, so windows over labels say `windows_partial`.
    #[serde(default)]
    pub outcomes_pending: Option<bool>,
    /// Only for `:batch`: a repeated item gets its first decision for as long as that record is kept.
    #[serde(default)]
    pub redelivered: Option<bool>,
}

/// Headers of [`DECIDE`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DecideHeaders {
    /// The `request_id`, unless the body has one. An item of a batch gets `KEY:POSITION`.
    #[serde(rename = "Idempotency-Key")]
    pub idempotency_key: Option<String>,
}

/// The body of [`DECIDE`]: one request, a batch (`:batch`), or nothing (`:replay`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum DecideRequest {
    /// `POST /v1/decisions/{flow}`
    One(DecisionRequest),
    /// `POST /v1/decisions/{flow}:batch`
    Batch(BatchRequest),
}

/// The response of [`DECIDE`] for each kind of request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum DecideResponse {
    /// `POST /v1/decisions/{flow}`
    One(Box<Decision>),
    /// `POST /v1/decisions/{flow}:batch`
    Batch(BatchResponse),
    /// `POST /v1/decisions/{id}:replay`
    Replay(Box<ReplayedDecision>),
}

/// Search of decisions.
pub const SEARCH_DECISIONS: Typed<SearchParameters, (), DecisionPage> = Route::get(
    "/v1/decisions",
    "search_decisions",
    "Lists the decisions of the cluster that match some filters, newest first.",
)
.area(Area::Deciding)
.role(Role::Viewer)
.describe(FIELD_FILTERS)
.parameters()
.open_prefix(FIELD_PREFIX)
.returns("A page.")
.refuses(&[421, 422]);

/// Export of decisions.
pub const EXPORT_DECISIONS: Typed<SearchParameters, (), RecordPage> = Route::get(
    "/v1/records",
    "export_decisions",
    "Returns the decisions of a search with their input and outcomes, newest first. It fails if \
     records are missing, unless the request names its `scope`.",
)
.area(Area::Deciding)
.role(Role::Viewer)
.describe(FIELD_FILTERS)
.parameters()
.open_prefix(FIELD_PREFIX)
.returns("A page.")
.refuses(&[421, 422]);

/// Explanation of a decision.
pub const GET_DECISION: Typed<DecisionParameters, (), ExplainedDecision> = Route::get(
    "/v1/decisions/{key}",
    "get_decision",
    "Returns a stored decision with its explanation and reported outcomes.",
)
.area(Area::Deciding)
.role(Role::Viewer)
.parameters()
.returns("The decision.")
.refuses(&[404]);

/// Decisions.
pub const DECIDE: Typed<DecideParameters, DecideRequest, DecideResponse> = Route::post(
    "/v1/decisions/{key}",
    "decide",
    "Makes one decision, a batch, or a replay.",
)
.describe("The key is `{flow}`, `{flow}:batch`, or `{id}:replay` (without a body).")
.area(Area::Deciding)
.role(Role::Decider)
.names_flow()
.parameters()
.contents(&[Content::json::<DecideRequest>(), Content::text("application/x-ndjson")])
.headers::<DecideHeaders>()
.responds(
    Response {
        headers: &[
            ("Idempotent-Replayed", "`true` if the response repeats an earlier one."),
            ("X-Verdict-Warning", "The reason why `Idempotency-Key` was ignored."),
        ],
        ..Response::new(
            200,
            "The decision; decisions in the order of the request, as one object or one per line; \
             or the recomputed decision.",
            &[Content::json::<DecideResponse>(), Content::text("application/x-ndjson")],
        )
    },
    &[],
)
.refuses(&[404, 409, 422]);

/// The parameters of [`REPLAY`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplayParameters {
    /// The id of the decision.
    pub key: String,
    /// Whether models compute their outputs again.
    pub recompute: Option<bool>,
}

/// The verb `:replay` of [`DECIDE`], which has other parameters. [`DECIDE`] serves and describes it.
pub const REPLAY: Typed<ReplayParameters, (), ReplayedDecision> =
    Route::post("/v1/decisions/{key}:replay", "replay", "Replays a decision.")
        .parameters()
        .returns("The replay.");
