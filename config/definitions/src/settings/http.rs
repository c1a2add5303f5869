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
    /// Addresses or networks of proxies, such as `10.0.0.0/8`. Only their headers `X-Forwarded-For`,
    /// `-Host`, `-Prefix` and `-Proto` count.
    #[schemars(with = "Vec<String>")]
    pub trusted_proxies: Vec<Network>,
    /// A key that reads only `/metrics`, as `file:PATH`, of at least 32 characters. With it, and on
    /// any address other than loopback, `/metrics` needs this key or the API key of a viewer.
    pub metrics_key: Option<super::SecretText>,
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
    /// Maximum number of concurrent requests. Further requests get status 429. Requests that need
    /// the leader are counted apart, and so are batches, each up to the same number.
    pub requests_max: usize,
    /// Requests a second that this node accepts with one API key, unless the key has its own
    /// `requests_per_s`. Further requests get status 429. 0 means no limit.
    pub key_requests_per_s: u32,
    /// Maximum number of open connections. At the limit the node closes the longest idle one.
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
            trusted_proxies: Vec::new(),
            metrics_key: None,
            cors_origins: vec!["*".to_owned()],
            hosts: Vec::new(),
            body_bytes_max: 2 << 20,
            change_body_bytes_max: 128 << 20,
            model_body_bytes_max: 1 << 30,
            header_read_timeout_ms: 5_000,
            idle_timeout_ms: 75_000,
            request_timeout_ms: 10_000,
            requests_max: 512,
            key_requests_per_s: 0,
            connections_max: 2_048,
            json_depth_max: 64,
            batch_items_max: 10_000,
        }
    }
}

impl HttpSettings {
    /// Returns whether an address is one of `trusted_proxies`.
    #[must_use]
    pub fn is_trusted_proxy(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|network| network.contains(address.to_canonical()))
    }
}

/// An IP network, or a single address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Network {
    address: IpAddr,
    prefix_bits: u32,
}

impl Network {
    fn contains(self, other: IpAddr) -> bool {
        let equal_bits = match (self.address, other) {
            (IpAddr::V4(own), IpAddr::V4(it)) => (own.to_bits() ^ it.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(it)) => (own.to_bits() ^ it.to_bits()).leading_zeros(),
            _ => return false,
        };
        equal_bits >= self.prefix_bits
    }
}

impl TryFrom<String> for Network {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let parse = || {
            let (address, bits) = text.split_once('/').unzip();
            let address: IpAddr = address.unwrap_or(&text).parse().ok()?;
            let bits_max = if address.is_ipv4() { 32 } else { 128 };
            let prefix_bits = bits.map_or(Some(bits_max), |bits| bits.parse().ok())?;
            (prefix_bits <= bits_max).then_some(Self { address, prefix_bits })
        };
        parse().ok_or_else(|| format!("{text:?}: write an address, or a network as 10.0.0.0/8"))
    }
}

impl From<Network> for String {
    fn from(network: Network) -> Self {
        format!("{}/{}", network.address, network.prefix_bits)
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
    /// Whether the key may report outcomes that models learn from. If absent, only an operator's may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<bool>,
}
