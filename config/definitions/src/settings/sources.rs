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
    /// The most calls of this node at a time. A decision beyond them gets `source_failed`.
    #[serde(default = "calls_default")]
    pub calls_max: usize,
    /// A file with the authorities of its certificate.
    #[serde(default)]
    pub ca_file: Option<String>,
    /// A PEM file with the certificate that the node presents, for mutual TLS.
    #[serde(default)]
    pub cert_file: Option<String>,
    /// A PEM file with the key of that certificate.
    #[serde(default)]
    pub key_file: Option<String>,
    /// The address of a proxy.
    #[serde(default)]
    pub proxy: Option<SecretText>,
}

impl SourceSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, name: &str, fault: &mut impl FnMut(&str, String)) {
        if !(10..=60_000).contains(&self.timeout_ms) {
            fault(&format!("sources.{name}.timeout_ms"), "write 10 to 60000".to_owned());
        }
        if !(1..=1_024).contains(&self.calls_max) {
            fault(&format!("sources.{name}.calls_max"), "write 1 to 1024".to_owned());
        }
    }
}

const fn calls_default() -> usize {
    32
}

const fn timeout_default() -> u64 {
    1_000
}
