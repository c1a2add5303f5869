//! The origin of a model version, and its validation.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::settings::Role;

/// The origin of a version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Lineage {}

impl Kind for Lineage {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        ..Properties::PLAIN
    };
}

/// The validation of a version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ValidationEntry {}

impl Kind for ValidationEntry {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        ..Properties::PLAIN
    };
}
