//! Settings of sources. They are not in the catalogue, so no API key can make a node call an address.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::SecretText;

/// A service that flows may ask.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SourceSettings {
    /// The address, to which a flow adds its `path`.
    pub url: SecretText,
    /// Headers of each call, such as `authorization`.
    #[serde(default)]
    pub headers: BTreeMap<String, SecretText>,
    /// The sensitive fields that the service may get.
    #[serde(default)]
    pub sensitive_fields: BTreeSet<String>,
    /// The deadline of a call in milliseconds.
    #[serde(default = "timeout_default")]
    pub timeout_ms: u64,
    /// A file with the authorities of its certificate.
    #[serde(default)]
    pub ca_file: Option<String>,
    /// The address of a proxy.
    #[serde(default)]
    pub proxy: Option<SecretText>,
}

const fn timeout_default() -> u64 {
    1_000
}
