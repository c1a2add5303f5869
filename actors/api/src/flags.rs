//! The OpenFeature Remote Evaluation Protocol (OFREP).
//!
//! `verdict_config::flags::ofrep` writes the responses as text, without building these types: an
//! evaluation takes less time than the allocations would. Tests read each response back.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::{Area, Content, ErrorFormat, Response, Role, Route, Typed};

/// A request for the evaluation of one flag or of all flags.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct EvaluationRequest {
    /// `targetingKey` and the attributes that targeting uses; an empty context if absent or null.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub context: Option<Map<String, Json>>,
}

/// The evaluation of a flag.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FlagEvaluation {
    /// The flag's key.
    pub key: String,
    /// The reason for this value.
    pub reason: String,
    /// The variant; empty if there is none.
    pub variant: String,
    /// The value; absent if the client's own default applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Json")]
    pub value: Option<Json>,
    /// The flag's metadata.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Map<String, Json>")]
    pub metadata: Option<Map<String, Json>>,
}

/// An error of the protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EvaluationFailure {
    /// The flag's key; empty for a request for all flags.
    pub key: String,
    /// The protocol's error code.
    #[schemars(regex(pattern = "^[A-Z_]+$"))]
    pub error_code: String,
    /// Description of the error.
    pub error_details: String,
}

/// The evaluation of all flags.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BulkEvaluation {
    /// The flags, by key.
    pub flags: Vec<EvaluatedFlag>,
    /// Metadata of the flag files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Map<String, Json>")]
    pub metadata: Option<Map<String, Json>>,
    /// Event streams that report changes.
    pub event_streams: Vec<EventStream>,
}

/// A flag in a bulk evaluation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum EvaluatedFlag {
    /// The flag has a result.
    Evaluated(FlagEvaluation),
    /// The flag cannot be evaluated.
    Failed(EvaluationFailure),
}

/// A stream that reports changes of flags.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventStream {
    /// Always `sse`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its address.
    pub endpoint: EventStreamEndpoint,
    /// Seconds after which an inactive client may disconnect.
    #[serde(rename = "inactivityDelaySec")]
    pub inactivity_delay_s: u32,
}

/// An address on the origin that the client already uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EventStreamEndpoint {
    /// Path and query. The query contains a token that grants access and must not be stored.
    pub request_uri: String,
}

/// An event that tells a client to evaluate all flags again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FlagEvent {
    /// Always `refetchEvaluation`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Entity tag of the flag configuration.
    pub etag: String,
    /// Time of the change in seconds since 1970.
    pub last_modified: i64,
}

/// The flag of [`EVALUATE_FLAG`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlagParameters {
    /// The flag's key.
    #[schemars(length(min = 1, max = 256))]
    pub key: String,
}

/// Headers of [`EVALUATE_FLAG`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EvaluationHeaders {
    /// `true` records the evaluation as an exposure to the flag's experiment.
    #[serde(rename = "X-Verdict-Exposure")]
    pub exposure: Option<bool>,
}

/// Options of [`EVALUATE_FLAGS`]. Clients may add parameters of their own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct BulkEvaluationParameters {
    /// `etag` of an event.
    pub flag_config_etag: Option<String>,
    /// `lastModified` of an event.
    pub flag_config_last_modified: Option<String>,
}

/// Headers of [`EVALUATE_FLAGS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BulkEvaluationHeaders {
    /// `ETag` of the response that the client has.
    #[serde(rename = "If-None-Match")]
    pub if_none_match: Option<String>,
}

/// Options of [`FLAG_EVENTS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FlagEventParameters {
    /// Replaces the key in a header. `eventStreams` of a bulk evaluation contains it.
    pub token: Option<String>,
}

/// Headers of [`FLAG_EVENTS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FlagEventHeaders {
    /// The last event that the client has seen. A later change is reported at once.
    #[serde(rename = "Last-Event-ID")]
    pub last_event_id: Option<String>,
}

/// Evaluation of one flag.
pub const EVALUATE_FLAG: Typed<FlagParameters, EvaluationRequest, FlagEvaluation> =
    Route::post("/ofrep/v1/evaluate/flags/{key}", "evaluate_flag", "Evaluates one flag.")
        .area(Area::Flags)
        .role(Role::Decider)
        .public()
        .fails_as(ErrorFormat::EvaluationFailure)
        .parameters()
        .body()
        .headers::<EvaluationHeaders>()
        .responds(
            Response {
                headers: &[("X-Verdict-Exposure-Id", "Id of the exposure, if one was recorded.")],
                ..Response::new(200, "The flag's value.", &[Content::json::<FlagEvaluation>()])
            },
            &[],
        )
        .refuses(&[404]);

/// Evaluation of all flags.
pub const EVALUATE_FLAGS: Typed<BulkEvaluationParameters, EvaluationRequest, BulkEvaluation> =
    Route::post("/ofrep/v1/evaluate/flags", "evaluate_flags", "Evaluates every flag.")
        .alias("/ofrep/v1/evaluate/flags/")
        .area(Area::Flags)
        .role(Role::Decider)
        .public()
        .fails_as(ErrorFormat::EvaluationFailure)
        .parameters()
        .headers::<BulkEvaluationHeaders>()
        .body()
        .responds(
            Response {
                headers: &[("ETag", "Entity tag of the response; absent if flags read the time.")],
                ..Response::new(200, "The flags' values.", &[Content::json::<BulkEvaluation>()])
            },
            &[Response::new(304, "The response that the client has is still valid.", &[])],
        );

/// Stream of changes of flags.
pub const FLAG_EVENTS: Typed<FlagEventParameters, (), ()> = Route::get(
    "/ofrep/v1/events",
    "flag_events",
    "Reports changes of flags as server-sent events.",
)
.describe("Each event is `event: message` with `data: {\"type\":\"refetchEvaluation\",...}`.")
.area(Area::Flags)
.role(Role::Decider)
.public()
.accepts_token()
.stream()
.parameters()
.headers::<FlagEventHeaders>()
.responds(
    Response::new(
        200,
        "A stream of events that does not end.",
        &[Content::text("text/event-stream")],
    ),
    &[],
);
