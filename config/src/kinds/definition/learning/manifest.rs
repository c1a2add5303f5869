//! What remains of a training set.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use super::{DataPlan, FlowTraining, Quarantine};
use crate::TimestampMs;
use crate::model::ModelColumn;

/// Everything beside the journals that determines a set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetQuery {
    /// The flow.
    pub flow: String,
    /// Nothing that arrived later counts.
    pub as_of: TimestampMs,
    /// The inputs of the model.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<ModelColumn>,
    /// The choice of rows.
    pub data: DataPlan,
    /// What the flow allowed.
    pub training: FlowTraining,
    /// The labels that are left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quarantines: Vec<Quarantine>,
}

/// The description of a set, from which it can be built again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetManifest {
    /// The query.
    pub query: SetQuery,
    /// SHA-256 of the rows in their order.
    pub content_hash: String,
    /// The number of rows.
    pub rows: u64,
    /// Rows by label.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub labels: IndexMap<String, u64>,
    /// Decisions without a row, by reason, such as `erased` and `immature`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub left_out: IndexMap<String, u64>,
    /// The journals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<SetSource>,
}

/// One node's share in a set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSource {
    /// The node.
    pub node: u16,
    /// Its rows.
    pub rows: u64,
}
