//! The exchange of velocity windows between nodes.

use serde::{Deserialize, Serialize};

use super::SecretText;

/// The exchange of velocity windows between nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct WindowsSettings {
    /// Lag behind a member that serves a flow, from which the flow's responses say
    /// `windows_partial`.
    pub partial_after_ms: u64,
    /// Deadline of the round trip to the home of an exact window. After it the decision uses the
    /// exchanged value and says `windows_inexact`.
    pub exact_timeout_ms: u64,
    /// Longest time that a change waits until its new windows are filled. 0 never waits.
    pub fill_wait_ms: u64,
    /// Least time between two batches for a member in this node's region.
    pub batch_interval_ms: u64,
    /// Least time between two batches for a member in another region.
    pub remote_batch_interval_ms: u64,
    /// Most bytes a second that this node sends to one member, also during a catch-up.
    pub bytes_per_second_max: u64,
    /// Longest time that a retry waits for the first decision from the node that made it.
    pub retry_timeout_ms: u64,
    /// Most `request_id`s of other members that this node remembers. The oldest is dropped first.
    pub request_ids_max: usize,
    /// Addresses of Valkey or Redis, for flows with `window_store: valkey`: `redis://HOST:PORT`, or
    /// `rediss://` for TLS. They may be those of Sentinels.
    pub valkey: Vec<SecretText>,
    /// The password of these servers.
    pub valkey_password: Option<SecretText>,
    /// The certificate authorities of these servers, in place of the system's.
    pub valkey_ca_file: Option<String>,
    /// The client certificate in PEM, for servers that ask for one.
    pub valkey_cert_file: Option<String>,
    /// The key of that certificate in PEM.
    pub valkey_key_file: Option<String>,
    /// The name of the primary, if the Sentinels watch several.
    pub valkey_sentinel_primary: Option<String>,
    /// The password of the Sentinels, if they have their own.
    pub valkey_sentinel_password: Option<SecretText>,
    /// Whether a server that hides its `maxmemory-policy` counts as one that never evicts.
    pub valkey_assume_noeviction: bool,
    /// Deadline of a decision's round trip to Valkey. After it the windows are unknown.
    pub valkey_timeout_ms: u64,
}

impl Default for WindowsSettings {
    fn default() -> Self {
        Self {
            partial_after_ms: 2_000,
            exact_timeout_ms: 100,
            fill_wait_ms: 5_000,
            batch_interval_ms: 25,
            remote_batch_interval_ms: 250,
            bytes_per_second_max: 8 << 20,
            retry_timeout_ms: 1_000,
            request_ids_max: 2_000_000,
            valkey: Vec::new(),
            valkey_password: None,
            valkey_ca_file: None,
            valkey_cert_file: None,
            valkey_key_file: None,
            valkey_sentinel_primary: None,
            valkey_sentinel_password: None,
            valkey_assume_noeviction: false,
            valkey_timeout_ms: 100,
        }
    }
}

impl WindowsSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        for (path, value, least, most) in [
            ("windows.partial_after_ms", self.partial_after_ms, 100, 3_600_000),
            ("windows.exact_timeout_ms", self.exact_timeout_ms, 1, 10_000),
            ("windows.valkey_timeout_ms", self.valkey_timeout_ms, 1, 10_000),
            ("windows.fill_wait_ms", self.fill_wait_ms, 0, 600_000),
            ("windows.batch_interval_ms", self.batch_interval_ms, 5, 60_000),
            ("windows.remote_batch_interval_ms", self.remote_batch_interval_ms, 5, 60_000),
            ("windows.bytes_per_second_max", self.bytes_per_second_max, 64 << 10, 1 << 34),
            ("windows.retry_timeout_ms", self.retry_timeout_ms, 10, 60_000),
            ("windows.request_ids_max", self.request_ids_max as u64, 1_000, 1_000_000_000),
        ] {
            if !(least..=most).contains(&value) {
                fault(path, format!("{value} is not between {least} and {most}"));
            }
        }
        let has_scheme = |url: &SecretText| {
            ["redis://", "rediss://", "file:"].iter().any(|it| url.expose().starts_with(it))
        };
        if !self.valkey.iter().all(has_scheme) {
            fault(
                "windows.valkey",
                "write redis://HOST:PORT, or rediss://HOST:PORT for TLS".into(),
            );
        }
        if self.valkey_cert_file.is_some() != self.valkey_key_file.is_some() {
            fault(
                "windows.valkey_cert_file",
                "set it together with windows.valkey_key_file".into(),
            );
        }
        let interval = self.batch_interval_ms.max(self.remote_batch_interval_ms);
        if self.partial_after_ms < interval.saturating_mul(2) {
            let message = format!(
                "{} would mark healthy members as silent: give at least twice the longer batch \
                 interval of {interval}",
                self.partial_after_ms
            );
            fault("windows.partial_after_ms", message);
        }
    }
}
