//! Alerts, and the notifications about them.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::settings::AlertSeverity;

/// With these limits, name, subject and summary together fit the summary of PagerDuty.
const NAME_BYTES_MAX: usize = 64;
const SUBJECT_BYTES_MAX: usize = 200;
const SUMMARY_BYTES_MAX: usize = 700;

/// A condition that needs a person. Name and subject identify it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// The condition, such as `rollout_failed`.
    pub name: String,
    /// The affected object, such as `rollout/fraud-v2`.
    pub subject: String,
    /// The urgency.
    pub severity: AlertSeverity,
    /// What happened. It leaves the cluster, so it must hold no input of a decision.
    pub summary: String,
    /// The flow whose keys may read the alert.
    pub flow: Option<String>,
}

impl Alert {
    /// Creates an alert. It cuts the texts at 64, 200 and 700 bytes.
    pub fn new(
        name: impl Into<String>,
        subject: impl Into<String>,
        severity: AlertSeverity,
        summary: impl Into<String>,
    ) -> Self {
        Self {
            name: shorten(name.into(), NAME_BYTES_MAX),
            subject: shorten(subject.into(), SUBJECT_BYTES_MAX),
            severity,
            summary: shorten(summary.into(), SUMMARY_BYTES_MAX),
            flow: None,
        }
    }

    /// Sets the flow.
    #[must_use]
    pub fn in_flow(self, flow: Option<String>) -> Self {
        Self { flow, ..self }
    }

    /// Returns the section of the manual that says what to do.
    #[must_use]
    pub fn runbook(&self) -> String {
        format!("docs/runbook.md#{}", self.name)
    }

    /// Returns whether both have the same name and subject.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.name == other.name && self.subject == other.subject
    }
}

fn shorten(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max - 3));
        text.push_str("...");
    }
    text
}

/// The beginning or the end of an alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertStatus {
    /// The condition holds.
    Firing,
    /// It no longer holds.
    Resolved,
}

impl AlertStatus {
    /// Returns the name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Firing => "firing",
            Self::Resolved => "resolved",
        }
    }
}

/// The cluster that sends a notification.
#[derive(Debug, Clone, Copy)]
pub struct Sender<'a> {
    /// Its id.
    pub cluster_id: &'a str,
    /// Its id before any restore.
    pub origin: &'a str,
}

/// One message for the targets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The position among all notifications of the cluster, from 1; 0 for a test.
    pub sequence: u64,
    /// Whether the alert begins or ends.
    pub status: AlertStatus,
    /// The alert.
    pub alert: Alert,
    /// The time at which the alert began.
    pub since: TimestampMs,
    /// The time of the notification.
    pub at: TimestampMs,
    /// Whether the alert has the label `page`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub page: bool,
}

impl Notification {
    /// Returns the id, which is the same in every attempt and under every leader.
    #[must_use]
    pub fn id(&self, cluster_id: &str) -> String {
        format!("{cluster_id}-{}-{}-{}", self.at.0, self.sequence, self.status.as_str())
    }
}
