//! The bodies of the webhooks that the leader sends.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_config::settings::AlertSeverity;

use crate::{Case, ObjectReference, Role};

/// The body of a webhook, in the layout of Standard Webhooks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}Body")]
pub struct WebhookBody<T> {
    /// The type of the event, such as `case.resolved`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The time of the event.
    pub timestamp: TimestampMs,
    /// The event.
    pub data: T,
}

/// The data of `case.opened` and `case.resolved`: the case as it is when the webhook is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CaseEvent {
    /// The case.
    #[serde(flatten)]
    pub case: Case,
    /// The `request_id` of each of its decisions that has one, in their order and without repeats.
    #[serde(default)]
    pub request_ids: Vec<String>,
    /// The decisions whose records the leader could not read, so that their `request_id` is missing.
    #[serde(default)]
    pub unread_decisions: Vec<String>,
}

/// The data of `decision.declined`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeclineEvent {
    /// Id of the decision.
    pub decision_id: String,
    /// The client's id of the request; `null` if it sent none.
    pub request_id: Option<String>,
    /// The flow.
    pub flow: String,
    /// `decline` or `block`.
    pub outcome: Outcome,
    /// The codes of the reasons.
    pub reasons: Vec<String>,
    /// The revision that decided.
    pub revision: u64,
}

/// The data of `draft.waiting`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DraftEvent {
    /// Name of the draft.
    pub name: String,
    /// The hash of its reason and its changes, which an approval names.
    pub content: String,
    /// Those who have saved it. None of them may approve it.
    pub authors: Vec<String>,
    /// The weakest role that may approve it.
    pub needs: Role,
    /// The objects that it changes.
    pub objects: Vec<ObjectReference>,
}

/// The data of `alert.firing` and `alert.resolved`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertEvent {
    /// Id of the cluster.
    pub cluster: String,
    /// The position among the cluster's notifications, from 1; 0 for a test.
    pub sequence: u64,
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
    /// The beginning of the alert.
    pub since: TimestampMs,
    /// The section of the manual that says what to do.
    pub runbook: String,
    /// The label `page`: a person must act now. Absent on other alerts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub page: bool,
    /// What the paged person does. Absent without `page`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
}
