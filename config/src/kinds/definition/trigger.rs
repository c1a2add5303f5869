//! The conditions under which a model needs retraining.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::settings::Role;

/// The conditions under which a model needs retraining.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TriggerDefinition {}

impl Kind for TriggerDefinition {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        ..Properties::PLAIN
    };
}
