//! Silences: alerts that no webhook gets until a given time.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, OwnershipPlace, Properties, Restoration};
use crate::settings::Role;
use crate::{Code, Fault, Faults, TimestampMs};

const TEXT_CHARS_MAX: usize = 512;

/// Alerts that no webhook gets until a given time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SilenceDefinition {
    /// The name of the alerts, such as `rollout_failed`; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<String>,
    /// Their subject, such as `rollout/fraud-v2`; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The end. An alert that still fires then is sent.
    pub until: TimestampMs,
    /// Reason for the silence.
    pub comment: String,
}

impl SilenceDefinition {
    /// Returns whether the silence applies to an alert at a time.
    #[must_use]
    pub fn covers(&self, alert: &str, subject: &str, now: TimestampMs) -> bool {
        now < self.until
            && self.alert.as_deref().is_none_or(|named| named == alert)
            && self.subject.as_deref().is_none_or(|named| named == subject)
    }
}

impl Kind for SilenceDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Silences",
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        // A rollback in an incident must neither end its silences nor bring old ones back.
        restoration: Restoration::ByName,
        example: ("sale", r#"{"alert":"drift","until":"2030-01-01T00:00:00Z","comment":"sale"}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        let texts = [
            ("alert", self.alert.as_ref()),
            ("subject", self.subject.as_ref()),
            ("comment", Some(&self.comment)),
        ];
        let is_invalid =
            |text: &String| text.trim().is_empty() || text.chars().count() > TEXT_CHARS_MAX;
        let message = format!("write 1 to {TEXT_CHARS_MAX} characters");
        let invalid = texts.into_iter().filter(|(_, text)| text.is_some_and(is_invalid));
        invalid.map(|(path, _)| Fault::new(Code::InvalidValue, path, message.as_str())).collect()
    }
}
