//! Settings of this node's share in experiments. The catalogue has the limits of the whole cluster.

use serde::{Deserialize, Serialize};

const DAY_MS: u64 = crate::time::DAY_MS as u64;

/// Rows of units and checkpoints of experiments.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ExperimentsSettings {
    /// Maximum rows of units on this node.
    pub rows_max: u64,
    /// Maximum memory of these rows and their summaries.
    pub rows_bytes_max: u64,
    /// Time for which a node keeps outcomes of units without an exposure, beyond the longest window
    /// of a covariate. It also keeps exposures of an unknown experiment for this time.
    pub rows_grace_ms: u64,
    /// Maximum outcomes in the row of one unit. The same limit applies to its exposures to one
    /// experiment. The value should be the same on every node.
    pub unit_events_max: u32,
    /// Interval at which the leader writes checkpoints of results to the log.
    pub checkpoint_interval_ms: u64,
}

impl Default for ExperimentsSettings {
    fn default() -> Self {
        Self {
            rows_max: 10_000_000,
            rows_bytes_max: 4 << 30,
            rows_grace_ms: 7 * DAY_MS,
            unit_events_max: 10_000,
            checkpoint_interval_ms: 60_000,
        }
    }
}

impl ExperimentsSettings {
    /// Returns the settings with their minimum and maximum values.
    pub(super) fn ranges(&self) -> [(&'static str, u64, u64, u64); 5] {
        [
            ("experiments.rows_max", self.rows_max, 1, 1_000_000_000),
            ("experiments.rows_bytes_max", self.rows_bytes_max, 1 << 20, 1 << 38),
            ("experiments.rows_grace_ms", self.rows_grace_ms, 1_000, 366 * DAY_MS),
            ("experiments.unit_events_max", u64::from(self.unit_events_max), 1, 100_000),
            ("experiments.checkpoint_interval_ms", self.checkpoint_interval_ms, 100, DAY_MS),
        ]
    }
}
