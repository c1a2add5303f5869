//! Settings of the audit and of the history from which a rollback restores.

use serde::{Deserialize, Serialize};

/// The retention of the audit and of the history.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AuditSettings {
    /// Days for which the audit keeps an entry at least. The largest value of all members counts.
    pub keep_days: u64,
    /// Days that a rollback reaches back. The leader's value counts.
    pub rollback_days: u64,
    /// Changes of objects that a rollback reaches back. The leader's value counts.
    pub rollback_entries: u64,
    /// Bytes of replaced values that a rollback can restore. The leader's value counts.
    pub rollback_bytes: u64,
}

impl Default for AuditSettings {
    fn default() -> Self {
        Self {
            keep_days: 2_557,
            rollback_days: 90,
            rollback_entries: 20_000,
            rollback_bytes: 32 << 20,
        }
    }
}

impl AuditSettings {
    /// Reports each invalid setting with its path. The history must fit into a snapshot.
    pub(super) fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        for (path, value, least, most) in [
            ("audit.keep_days", self.keep_days, 1, 36_525),
            ("audit.rollback_days", self.rollback_days, 1, 36_525),
            ("audit.rollback_entries", self.rollback_entries, 10, 200_000),
            ("audit.rollback_bytes", self.rollback_bytes, 1 << 20, 256 << 20),
        ] {
            if !(least..=most).contains(&value) {
                fault(path, format!("{value} is not between {least} and {most}"));
            }
        }
    }
}
