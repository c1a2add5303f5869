//! The machine of a node, as `verdict doctor` checks it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

/// The clock, limits, disk and certificates of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Machine {
    /// The time that its clock shows.
    pub now: TimestampMs,
    /// The hard limit of open files; `null` if there is none.
    pub open_files_max: Option<u64>,
    /// The setting `http.connections_max`.
    pub connections_max: u64,
    /// The memory; `null` if the platform does not report it.
    pub memory: Option<Memory>,
    /// The disk of the state folder; `null` if it reports no size.
    pub disk: Option<Disk>,
    /// The certificates in use.
    pub certificates: Vec<CertificateValidity>,
    /// Whether the setting `cluster.id` keeps this node from founding a cluster.
    #[serde(default)]
    pub has_cluster_id: bool,
    /// The limits that growth reaches, as far as this node measures them.
    #[serde(default)]
    pub limits: Vec<GrowthLimit>,
    /// The operator keys that a new secret in `admin.first_key` has replaced, until their revocation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced_keys: Vec<String>,
    /// Whether this node's `admin.first_key` is new, and its operator key is not enrolled yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub first_key_waits: bool,
}

/// A limit that growth reaches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GrowthLimit {
    /// Its name.
    pub name: String,
    /// The used amount.
    pub used: u64,
    /// The whole amount.
    pub max: u64,
    /// What an operator should do; `null` below 80 %.
    pub remedy: Option<String>,
}

/// The memory of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Memory {
    /// The bytes of `node.memory_bytes`, the cgroup or the machine.
    pub limit_bytes: u64,
    /// The bytes in use.
    pub resident_bytes: u64,
}

/// The space on a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Disk {
    /// Its size in bytes.
    pub total_bytes: u64,
    /// The bytes that the node may still write.
    pub free_bytes: u64,
    /// The bytes by which the journal grows until it reaches its bound.
    pub journal_growth_bytes: u64,
}

/// The time in which a certificate is valid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateValidity {
    /// `http` for the HTTP port, `node` for the other ports, or `authority` for the signer of `node`.
    /// Client certificates are `valkey`, `source:NAME` and `webhook:NAME`.
    pub name: String,
    /// The beginning.
    pub from: TimestampMs,
    /// The end.
    pub until: TimestampMs,
}
