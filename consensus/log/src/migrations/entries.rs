//! The rules by which stored log entries apply.
//!
//! A log keeps thousands of entries after its snapshot. Each must have the effect that it had under
//! the program that appended it, or nodes that replay different parts of the log would diverge.

/// The version of the replicated state that this program writes.
pub const CLUSTER_VERSION: u16 = 14;

/// The author of a migration in the history.
pub(super) const MIGRATION_AUTHOR: &str = "duty:migration";

/// The most history entries, and the most request ids, that one change drops because of their age.
const TRIMMED_BY_AGE_MAX: usize = 64;

/// The parts of the state machine that differ between cluster versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EntryRules {
    /// The most history entries and request ids that one change drops because of their age.
    pub trims_at_once: usize,
    /// Whether a time reset lowers the time of the log. Otherwise it only stores its object.
    pub resets_time: bool,
    /// Whether node ids that can no longer join make room for new ones.
    pub drops_unusable_node_ids: bool,
    /// Whether the history keeps the import of a list as a diff.
    pub records_imports: bool,
    /// Whether long tables, and the deletions of long lists, count as imports too.
    pub records_tables: bool,
    /// Whether a change set can be an import by its reason alone.
    pub has_unmarked_imports: bool,
    /// Whether a patch changes the rows of a list. Otherwise it changes the list's value.
    pub patches_rows: bool,
}

impl EntryRules {
    /// Returns the rules of a cluster version.
    pub(crate) const fn of(version: u16) -> Self {
        Self {
            trims_at_once: if version < 3 { usize::MAX } else { TRIMMED_BY_AGE_MAX },
            resets_time: version >= 3,
            drops_unusable_node_ids: version >= 3,
            records_imports: version >= 13,
            records_tables: version >= 14,
            has_unmarked_imports: version < 14,
            patches_rows: version >= 14,
        }
    }
}

/// Returns whether a reason is the only sign that earlier command-line programs gave of an import.
pub(crate) fn is_unmarked_import(why: &str) -> bool {
    why == "verdict import sanctions"
}
