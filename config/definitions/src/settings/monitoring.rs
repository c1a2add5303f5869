//! Monitoring of decisions, models and drift.

use serde::{Deserialize, Serialize};

const DAY_MS: u64 = crate::time::DAY_MS as u64;

/// Monitoring of decisions, models and drift.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MonitoringSettings {
    /// Whether this node monitors its decisions. Rollouts do not depend on it.
    pub enabled: bool,
    /// Length of a tumbling window. The value should be the same on every node.
    pub window_ms: u64,
    /// Windows that the node keeps, with the open one.
    pub windows: u32,
    /// Decisions a second that the node examines in detail. Above this rate it takes a sample.
    pub samples_per_second: u32,
    /// Maximum pairs of a model version and a flow in one window.
    pub models_max: u32,
    /// Time without use after which `verdict check` names a rule or a flag.
    pub unused_after_ms: u64,
    /// The least expected time between two false alarms of drift for one model.
    pub false_alarm_interval_ms: u64,
}

impl Default for MonitoringSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            window_ms: 3_600_000,
            windows: 48,
            samples_per_second: 200,
            models_max: 64,
            unused_after_ms: 7 * DAY_MS,
            false_alarm_interval_ms: 365 * DAY_MS,
        }
    }
}

impl MonitoringSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        for (path, value, least, most) in [
            ("monitoring.window_ms", self.window_ms, 100, 7 * DAY_MS),
            ("monitoring.windows", self.windows.into(), 4, 1_000),
            ("monitoring.samples_per_second", self.samples_per_second.into(), 1, 1_000_000),
            ("monitoring.models_max", self.models_max.into(), 1, 1_024),
            ("monitoring.unused_after_ms", self.unused_after_ms, 1, 3_650 * DAY_MS),
            (
                "monitoring.false_alarm_interval_ms",
                self.false_alarm_interval_ms,
                1,
                36_500 * DAY_MS,
            ),
        ] {
            if !(least..=most).contains(&value) {
                fault(path, format!("{value} is not between {least} and {most}"));
            }
        }
    }
}
