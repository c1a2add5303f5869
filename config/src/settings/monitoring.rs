//! Monitoring of decisions, models and drift.

use serde::{Deserialize, Serialize};

/// Monitoring of decisions, models and drift.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MonitoringSettings {}

impl MonitoringSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, _fault: &mut impl FnMut(&str, String)) {}
}
