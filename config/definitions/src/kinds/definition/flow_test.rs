//! Tests of whole flows in their written form.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{Level, Outcome};
use crate::TimestampMs;

/// Maximum number of tests in one flow.
pub const FLOW_TESTS_MAX: usize = 200;
/// Maximum size of the tests of one flow as JSON, in bytes.
pub const FLOW_TESTS_BYTES_MAX: usize = 256 << 10;

/// A test of a whole flow: one request and the expected decision. A flow with a failed test is not
/// published.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowTest {
    /// Purpose of the test, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The request's input, by field.
    pub input: IndexMap<String, Json>,
    /// The request's unit, if the flow's unit field does not supply it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The time of the decision; 2026-01-01 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<TimestampMs>,
    /// Window values by the text of the call, for example `window_count("24h", card_id): 7`; `null`
    /// is unknown. A window that is not listed is empty.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub windows: IndexMap<String, Json>,
    /// Model outputs by the name of the model: the probability of the label that the score reads, a
    /// probability for each label, or a failure (`absent`, `overloaded`, `timed_out`, `failed`). A
    /// model that is not listed runs.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub models: IndexMap<String, Json>,
    /// The answers of sources by name: their fields, or `failed`. A source without one has failed.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub sources: IndexMap<String, Json>,
    /// Flag variants by key. A flag that is not listed is evaluated for the request.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub flags: IndexMap<String, String>,
    /// The expected decision.
    pub expect: FlowExpectation,
}

/// Expected decision of a flow test. Absent members are not compared. The exception is `degraded`:
/// if it is absent, nothing may be degraded.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowExpectation {
    /// The outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// The level of the score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
    /// The score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<i32>,
    /// The label of the classification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Complete set of reason codes, in any order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reasons: Option<Vec<String>>,
    /// Complete set of reasons for an abstention, in any order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abstained: Option<Vec<String>>,
    /// Complete set of degradations, in any order; empty if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub degraded: Option<Vec<String>>,
}
