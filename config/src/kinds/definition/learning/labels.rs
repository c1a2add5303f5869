//! Limits for suspect labels, and their quarantine.

use serde::{Deserialize, Serialize};

use crate::TimestampMs;
use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::settings::Role;

/// The limits beyond which labels stop a job.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelLimits {
    /// The lowest share of positive labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_min: Option<f64>,
    /// The highest share of positive labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_max: Option<f64>,
}

/// Labels that no set may use.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Quarantine {
    /// The key that sent them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The source that they name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The earliest time of their arrival.
    pub since: TimestampMs,
    /// The end of that time; none if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<TimestampMs>,
}

impl Kind for Quarantine {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        ..Properties::PLAIN
    };
}
