//! Rollouts. The program stores them, and nothing interprets them yet.

mod plan;
mod state;

pub use plan::*;
pub use state::*;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::settings::Role;

/// A rollout: any JSON object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct RolloutValue(pub Map<String, Json>);

impl Kind for RolloutValue {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        has_regions: true,
        creation_order: 5,
        ownership: OwnershipPlace::FreeKeys,
        example: ("risk-2", r#"{"alias":"champion"}"#),
        ..Properties::PLAIN
    };
}
