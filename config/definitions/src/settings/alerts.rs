//! Settings of webhooks. They are not in the catalogue, so no API key can make a node call an
//! address or read a secret.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::name::is_plain_name;

const TARGETS_MAX: usize = 16;

/// Targets of alerts. The leader sends, so every voter needs the same values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AlertsSettings {
    /// The receivers, at most 16.
    pub targets: Vec<AlertTarget>,
    /// The only hosts that the URL of a target may name.
    pub allow_hosts: Vec<String>,
    /// Networks that are not public and may still be called, such as `10.2.0.0/16`.
    pub allow_networks: Vec<String>,
    /// Timeout of one delivery.
    pub timeout_ms: u64,
    /// Pause before the first retry. It doubles up to 64 times this value.
    pub retry_ms: u64,
    /// Time for which the leader does not reach a voter before `voter_down` fires.
    pub voter_down_ms: u64,
}

impl Default for AlertsSettings {
    fn default() -> Self {
        Self {
            targets: Vec::new(),
            allow_hosts: Vec::new(),
            allow_networks: Vec::new(),
            timeout_ms: 5_000,
            retry_ms: 1_000,
            voter_down_ms: 60_000,
        }
    }
}

/// A receiver of alerts or of events.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AlertTarget {
    /// Name in logs, metrics and reports.
    pub name: String,
    /// The URL.
    pub url: SecretText,
    /// The form of the body.
    #[serde(default)]
    pub format: AlertFormat,
    /// The signing key: `whsec_` and 24 to 64 bytes in base64. The format `json` needs it.
    /// During a rotation it holds several keys, separated by spaces or lines.
    #[serde(default)]
    pub secret: Option<SecretText>,
    /// The integration key for the format `pagerduty`.
    #[serde(default)]
    pub routing_key: Option<SecretText>,
    /// The events that the target gets in place of alerts.
    #[serde(default)]
    pub events: BTreeSet<WebhookEvent>,
    /// The only queues whose cases the target gets. Without `events` it gets their resolutions in
    /// place of alerts.
    #[serde(default)]
    pub queues: Vec<String>,
    /// The only flows whose cases and declines the target gets. It needs `events`.
    #[serde(default)]
    pub flows: Vec<String>,
    /// The lowest severity that the target gets.
    #[serde(default)]
    pub severity_min: AlertSeverity,
    /// Whether the target gets only the alerts with the label `page`.
    #[serde(default)]
    pub page_only: bool,
    /// A PEM file with the certificate authority of the receiver, in place of the public ones.
    #[serde(default)]
    pub ca_file: Option<String>,
    /// A PEM file with the certificate that the node presents, for mutual TLS.
    #[serde(default)]
    pub cert_file: Option<String>,
    /// A PEM file with the key of that certificate.
    #[serde(default)]
    pub key_file: Option<String>,
    /// The URL of an HTTP proxy for this target, such as `http://proxy.internal:3128`.
    #[serde(default)]
    pub proxy: Option<SecretText>,
}

/// The type of an event.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema,
)]
pub enum WebhookEvent {
    /// A case has opened.
    #[serde(rename = "case.opened")]
    CaseOpened,
    /// A case has its resolution.
    #[serde(rename = "case.resolved")]
    CaseResolved,
    /// A decision has the outcome `decline` or `block`.
    #[serde(rename = "decision.declined")]
    DecisionDeclined,
    /// A draft needs an approval.
    #[serde(rename = "draft.waiting")]
    DraftWaiting,
}

impl WebhookEvent {
    /// Returns the name in settings and bodies.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::CaseOpened => "case.opened",
            Self::CaseResolved => "case.resolved",
            Self::DecisionDeclined => "decision.declined",
            Self::DraftWaiting => "draft.waiting",
        }
    }
}

/// A secret, or `file:PATH` for the file that holds it. It is never printed or serialised.
#[derive(Clone, PartialEq, Eq, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct SecretText(String);

impl SecretText {
    /// Returns the text as it was written.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Debug for SecretText {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("(redacted)")
    }
}

impl Serialize for SecretText {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("(redacted)")
    }
}

/// The form of a webhook's body.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum AlertFormat {
    /// Verdict's own JSON.
    #[default]
    Json,
    /// A message for an incoming webhook of Slack.
    Slack,
    /// An event of PagerDuty's Events API, version 2.
    PagerDuty,
}

/// The urgency of an alert.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Default,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum AlertSeverity {
    /// No action is urgent.
    #[default]
    Info,
    /// A person should look at it today.
    Warning,
    /// Decisions are being harmed now.
    Critical,
}

impl AlertsSettings {
    /// Reports each invalid setting with its path. The node checks URLs, networks and secrets when
    /// it reads their files.
    pub(super) fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        let times = [("alerts.timeout_ms", self.timeout_ms), ("alerts.retry_ms", self.retry_ms)];
        for (path, value) in times.into_iter().filter(|(_, value)| !(10..=60_000).contains(value)) {
            fault(path, format!("{value} is not between 10 and 60000"));
        }
        if !(100..=86_400_000).contains(&self.voter_down_ms) {
            let message = format!("{} is not between 100 and 86400000", self.voter_down_ms);
            fault("alerts.voter_down_ms", message);
        }
        if self.targets.len() > TARGETS_MAX {
            fault("alerts.targets", format!("name at most {TARGETS_MAX} targets"));
        }
        for (position, target) in self.targets.iter().enumerate() {
            let mut report = |key: &str, message: &str| {
                fault(&format!("alerts.targets[{position}].{key}"), message.to_owned());
            };
            let is_taken = self.targets[..position].iter().any(|other| other.name == target.name);
            if is_taken || !is_plain_name(&target.name) {
                report("name", "give each target its own name of lower-case letters and digits");
            }
            if target.format == AlertFormat::Json && target.secret.is_none() {
                report("secret", "give a signing key: whsec_ and 32 random bytes in base64");
            }
            if !target.queues.is_empty() && target.format != AlertFormat::Json {
                report("queues", "resolutions need the format json");
            }
            if !target.events.is_empty() && target.format != AlertFormat::Json {
                report("events", "events need the format json");
            }
            let gets_events = !target.events.is_empty() || !target.queues.is_empty();
            if target.page_only && gets_events {
                report("page_only", "it selects alerts: leave out events and queues");
            }
            if target.page_only && target.severity_min == AlertSeverity::Critical {
                report("page_only", "some warnings page too: leave out severity_min");
            }
            let has_cases = target.events.contains(&WebhookEvent::CaseOpened)
                || target.events.contains(&WebhookEvent::CaseResolved);
            if !(target.queues.is_empty() || target.events.is_empty() || has_cases) {
                report("queues", "it selects cases: add case.opened or case.resolved to events");
            }
            let has_flows = has_cases || target.events.contains(&WebhookEvent::DecisionDeclined);
            if !target.flows.is_empty() && !has_flows {
                report("flows", "it selects cases and declines: add one of their types to events");
            }
            if (target.format == AlertFormat::PagerDuty) != target.routing_key.is_some() {
                report("routing_key", "give it for the format pagerduty, and for no other");
            }
        }
    }
}
