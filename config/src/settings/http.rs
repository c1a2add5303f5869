//! Settings of the HTTP server and its API keys.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::Role;

/// HTTP server.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HttpSettings {
    /// Listen address. Any address except loopback needs `tls_certificate`, `tls_key` and `keys`.
    pub address: SocketAddr,
    /// PEM file of the certificate chain; empty for plain HTTP.
    pub tls_certificate: String,
    /// PEM file of the private key.
    pub tls_key: String,
    /// Whether an address other than loopback may serve plain HTTP, because a mesh or proxy ends TLS.
    pub plain: bool,
    /// Origins from which browsers may call the node. `*` lets any page evaluate flags by OFREP,
    /// with a key. All other routes accept only listed origins.
    pub cors_origins: Vec<String>,
    /// Additional host names that a node on loopback accepts in the Host header, for example the
    /// name that a proxy uses. Localhost and loopback addresses are always accepted.
    pub hosts: Vec<String>,
    /// Maximum size of a request body in bytes.
    pub body_bytes_max: usize,
    /// Maximum size of the body of a change in bytes.
    pub change_body_bytes_max: usize,
    /// Maximum size of a pushed model in bytes.
    pub model_body_bytes_max: usize,
    /// Timeout for the headers of a request.
    pub header_read_timeout_ms: u64,
    /// Maximum idle time of an HTTP/1 connection between two requests.
    pub idle_timeout_ms: u64,
    /// Timeout of a request.
    pub request_timeout_ms: u64,
    /// Maximum number of concurrent requests. Further requests get status 429.
    pub requests_max: usize,
    /// Maximum number of open connections.
    pub connections_max: usize,
    /// Maximum nesting of a JSON body.
    pub json_depth_max: usize,
    /// Maximum number of items in a batch.
    pub batch_items_max: usize,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            address: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7700),
            tls_certificate: String::new(),
            tls_key: String::new(),
            plain: false,
            cors_origins: vec!["*".to_owned()],
            hosts: Vec::new(),
            body_bytes_max: 2 << 20,
            change_body_bytes_max: 32 << 20,
            model_body_bytes_max: 1 << 30,
            header_read_timeout_ms: 5_000,
            idle_timeout_ms: 75_000,
            request_timeout_ms: 10_000,
            requests_max: 512,
            connections_max: 2_048,
            json_depth_max: 64,
            batch_items_max: 10_000,
        }
    }
}

/// An API key. Only its hash is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeySettings {
    /// Owner of the key, recorded as the author of its changes.
    pub name: String,
    /// SHA-256 of the key, 64 hex digits (`printf %s KEY | sha256sum`).
    #[serde(default)]
    pub sha256: String,
    /// In place of `sha256`: `file:PATH` for a file that holds the key, of at least 32 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<super::SecretText>,
    /// Role of the key.
    pub role: Role,
}
