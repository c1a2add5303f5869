//! This node's share in rollouts.

use serde::{Deserialize, Serialize};

/// This node's share in rollouts.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RolloutsSettings {}

impl RolloutsSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, _fault: &mut impl FnMut(&str, String)) {}
}
