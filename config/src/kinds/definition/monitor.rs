//! What the nodes watch in the flow of the same name.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::settings::Role;

/// What the nodes watch in the flow of the same name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MonitorDefinition {}

impl Kind for MonitorDefinition {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        ..Properties::PLAIN
    };
}
