//! Settings of this node's share in rollouts. Steps and guardrails are in the catalogue.

use serde::{Deserialize, Serialize};

/// This node's share in rollouts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RolloutsSettings {
    /// Interval at which the leader gathers and judges the evidence of each rollout.
    pub interval_ms: u64,
}

impl Default for RolloutsSettings {
    fn default() -> Self {
        Self { interval_ms: 1_000 }
    }
}

impl RolloutsSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        if !(20..=60_000).contains(&self.interval_ms) {
            let message = format!("{} is not between 20 and 60000", self.interval_ms);
            fault("rollouts.interval_ms", message);
        }
    }
}
