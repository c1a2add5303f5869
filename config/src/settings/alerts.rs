//! Targets of alerts.

use serde::{Deserialize, Serialize};

/// Targets of alerts.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AlertsSettings {}

impl AlertsSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, _fault: &mut impl FnMut(&str, String)) {}
}
