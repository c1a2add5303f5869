//! This node's share in learning jobs.

use serde::{Deserialize, Serialize};

/// This node's share in learning jobs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LearningSettings {
    /// Interval at which the leader and the training node look at each job.
    pub interval_ms: u64,
    /// Silence of a node after which the leader moves its job, and a set goes without its journal.
    pub move_after_ms: u64,
}

impl Default for LearningSettings {
    fn default() -> Self {
        Self { interval_ms: 1_000, move_after_ms: 60_000 }
    }
}

impl LearningSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        for (path, value, least, most) in [
            ("learning.interval_ms", self.interval_ms, 20, 60_000),
            ("learning.move_after_ms", self.move_after_ms, 500, 86_400_000),
        ] {
            if !(least..=most).contains(&value) {
                fault(path, format!("{value} is not between {least} and {most}"));
            }
        }
    }
}
