//! Export of traces and metrics by OTLP.

use serde::{Deserialize, Serialize};

/// Export of traces and metrics by OTLP.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TelemetrySettings {}

impl TelemetrySettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, _fault: &mut impl FnMut(&str, String)) {}
}
