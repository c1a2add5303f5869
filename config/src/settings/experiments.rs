//! Settings of this node's share in experiments. The catalogue has the limits of the whole cluster.

use serde::{Deserialize, Serialize};

/// Rows of units and checkpoints of experiments.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ExperimentsSettings {
    /// Maximum rows of units on this node.
    pub rows_max: u64,
    /// Maximum outcomes in the row of one unit. The same limit applies to its decisions.
    pub unit_events_max: u32,
    /// Interval at which the leader writes checkpoints of results to the log.
    pub checkpoint_interval_ms: u64,
}

impl Default for ExperimentsSettings {
    fn default() -> Self {
        Self { rows_max: 10_000_000, unit_events_max: 10_000, checkpoint_interval_ms: 60_000 }
    }
}
