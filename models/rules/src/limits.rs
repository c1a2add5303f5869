//! Bounds of one rule set (on its text, its trees and its worst-case cost), and the version of
//! evaluation.

use serde::{Deserialize, Serialize};
use verdict_config::EvaluationVersion;
use verdict_config::definition::ListKey;
use verdict_config::settings::COST_UNITS_MAX;

/// Limits of a rule set. A set beyond a limit is rejected when it is published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RuleLimits {
    /// Maximum number of rules of a set.
    pub rules_max: u32,
    /// Maximum length of an expression in bytes.
    pub expression_bytes_max: u32,
    /// Maximum nesting of an expression: brackets, operators and calls inside each other.
    pub depth_max: u32,
    /// Maximum number of literals, names, operators and calls of an expression.
    pub nodes_max: u32,
    /// Maximum memory of a compiled `matches` pattern in bytes.
    pub pattern_bytes_max: u32,
    /// Maximum worst-case cost of a set without a `cost_units_max` of its own. A unit is about a
    /// nanosecond: one comparison, one word of a bitset, eight bytes of text.
    pub cost_units_max: u64,
    /// Version of evaluation. Only stored records have an earlier one, so it is no setting.
    #[serde(skip)]
    pub evaluation: EvaluationVersion,
    /// The cluster's key for hashed entries of lists. It is no setting either.
    #[serde(skip)]
    pub list_key: ListKey,
}

impl Default for RuleLimits {
    fn default() -> Self {
        Self {
            rules_max: 20_000,
            expression_bytes_max: 16_384,
            depth_max: 48,
            nodes_max: 2_048,
            pattern_bytes_max: 1 << 20,
            cost_units_max: COST_UNITS_MAX,
            evaluation: EvaluationVersion::CURRENT,
            list_key: ListKey::default(),
        }
    }
}
