//! The reference profile of a model version.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::settings::Role;

/// The reference profile of a model version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProfileValue {}

impl Kind for ProfileValue {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        ..Properties::PLAIN
    };
}
