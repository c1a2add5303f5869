//! Reported outcomes of decisions, and erasures of units.

use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use verdict_config::TimestampMs;

use crate::{Area, Content, Response, Role, Route, Typed};

/// The Unix seconds that a time may have: from 1973 on. A smaller number is rather a date or a
/// placeholder, and a larger one has milliseconds.
const UNIX_SECONDS: std::ops::Range<f64> = 1e8..1e11;

/// Options of [`REPORT_OUTCOMES`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomesParameters {
    /// Whether to record the valid outcomes and list the others in `refused`. Without it, one
    /// invalid outcome makes the request fail.
    pub partial: Option<bool>,
}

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
    /// Time of the observation as a text or in Unix seconds, at most a day ahead; the time of
    /// receipt if absent.
    #[serde(default, deserialize_with = "read_time", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ObservedTime")]
    pub at: Option<TimestampMs>,
    /// The system or team that observed it. An operator can take the labels of one source out of
    /// the training sets. It is stored unencrypted, so it must not name a person. `random_sample`
    /// says that the decision was chosen at random for this label of its class.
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

/// A text or Unix seconds, for the schema of the time of an observation.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
#[expect(dead_code, reason = "it only describes a JSON value")]
enum ObservedTime {
    Text(TimestampMs),
    Seconds(#[schemars(range(min = 100_000_000.0, max = 99_999_999_999.0))] f64),
}

fn read_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<TimestampMs>, D::Error> {
    let seconds = match Json::deserialize(deserializer)? {
        Json::Null => return Ok(None),
        Json::String(text) => match text.parse::<f64>() {
            Ok(seconds) => Some(seconds),
            Err(_) => return TimestampMs::parse(&text).map(Some).map_err(D::Error::custom),
        },
        other => other.as_f64(),
    };
    match seconds.filter(|seconds| UNIX_SECONDS.contains(seconds)) {
        Some(seconds) => Ok(Some(TimestampMs((seconds * 1e3).round() as i64))),
        None => Err(D::Error::custom(
            "that is no time; write it like 2026-01-31T12:00:00Z, or in Unix seconds like 1769860800",
        )),
    }
}

/// Results for the reported outcomes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomesResponse {
    /// One entry per outcome that is not refused, in the order of the request.
    pub outcomes: Vec<OutcomeResult>,
    /// The values of `metric` that no metric or label reads. Such outcomes are stored, but count in
    /// no experiment. Send them again once their metric exists.
    #[serde(default)]
    pub unread: Vec<String>,
    /// The outcomes that the node has not taken. Only a request with `partial=true` has the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<RefusedOutcome>")]
    pub refused: Option<Vec<RefusedOutcome>>,
}

/// An outcome that the node has not taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RefusedOutcome {
    /// Its position in the request, from 0.
    pub index: u32,
    /// The stable code.
    #[schemars(regex(pattern = "^VD[0-9]{4}$"))]
    pub code: String,
    /// The reason, after the name of the field if it concerns one.
    pub message: String,
    /// Whether the node may take the same outcome later, because a member is only away.
    #[serde(default)]
    pub retryable: bool,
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
    /// Whether a node that responded had a key or a decision of the unit. Rows of tables do not count.
    pub found: bool,
    /// Nodes that are away. Each erases the unit as soon as it reaches the others again.
    pub pending: Vec<u64>,
    /// A message for each flow whose long windows, or windows in Valkey, an erasure may not reach.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The unit of [`ERASE_UNIT`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnitParameters {
    /// The unit.
    #[schemars(length(min = 1, max = 256))]
    pub key: String,
}

/// Reports of outcomes.
pub const REPORT_OUTCOMES: Typed<OutcomesParameters, OutcomesRequest, OutcomesResponse> =
    Route::post("/v1/outcomes", "report_outcomes", "Records reported outcomes durably.")
        .area(Area::Deciding)
        .role(Role::Decider)
        .parameters()
        .body()
        .returns("The outcomes are durable, except those in `refused`.")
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_time_is_a_text_or_unix_seconds() {
        let read = |at: Json| {
            let outcome = json!({ "id": "a", "unit": "u", "metric": "m", "value": 1, "at": at });
            serde_json::from_value::<ReportedOutcome>(outcome).ok().map(|outcome| outcome.at)
        };
        let noon = 1_769_860_800_000_i64;
        for at in [json!("2026-01-31T12:00:00Z"), json!(1_769_860_800), json!("1769860800")] {
            assert_eq!(read(at), Some(Some(TimestampMs(noon))));
        }
        assert_eq!(read(json!(1_769_860_800.25)), Some(Some(TimestampMs(noon + 250))));
        assert_eq!(read(Json::Null), Some(None));
        for at in [json!(noon), json!(0), json!(20_260_131), json!("NaN"), json!(true)] {
            assert_eq!(read(at), None);
        }
    }
}
