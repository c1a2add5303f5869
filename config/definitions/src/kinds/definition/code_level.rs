//! Levels in a hierarchy of codes, such as the sectors and industries of NAICS.

use serde::{Deserialize, Serialize};

/// One level in a hierarchy of codes. A `prefix` or a `table` gives the code of a label at this
/// level. The level of the labels themselves has neither.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CodeLevel {
    /// Name of the level in responses.
    pub name: String,
    /// Number of leading characters of a label that are its code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<u8>,
    /// The table that maps labels to their codes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// The table's column with the labels, or with their beginnings. The longest match applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The table's column with the codes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    /// Minimum confidence of a response at this level; that of `classify` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_confidence: Option<f64>,
}
