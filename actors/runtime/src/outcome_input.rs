//! A reported outcome before it is stored, in a request or in an outbox.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_journal::DecisionId;

/// An outcome as a client sends it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewOutcomeInput {
    /// The client's id, 1 to 128 characters. A repeated id counts once.
    pub id: String,
    /// The decision that the outcome belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decision_id: Option<String>,
    /// The unit that the outcome belongs to, if it names no decision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The observed metric, such as `label`, `chargeback` or `loss`.
    pub metric: String,
    /// The observed value: a number, a boolean or a short text.
    pub value: serde_json::Value,
    /// Time of the observation; the time of receipt if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<TimestampMs>,
    /// The system or team that observed it, 1 to 64 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The name of the key that sent it. The node sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Whether a node has sent it on from a double to the first decision. Experiments have counted it
    /// with the double.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_forwarded: bool,
}

impl NewOutcomeInput {
    /// Returns the decision, if the outcome names a valid id.
    #[must_use]
    pub fn decision(&self) -> Option<DecisionId> {
        self.decision_id.as_deref()?.parse().ok()
    }
}
