//! Settings of one node. They differ between nodes and are never replicated through the log.
//!
//! The sources are the file, the environment and command-line flags; later sources override earlier
//! ones. [`Settings::validate`] then returns every fault at once. Unknown keys are rejected. Times
//! are milliseconds, sizes are bytes.

use serde::{Deserialize, Serialize};

mod engine;
mod http;

pub use engine::{
    COST_UNITS_MAX, FlagsSettings, InferenceSettings, JournalSettings, RulesSettings,
};
pub use http::{HttpSettings, KeySettings};

use crate::name::is_plain_name;
use crate::{Code, Fault, Faults};

mod admin;
mod alerts;
mod archive;
mod audit;
mod backup;
mod cluster;
mod experiments;
mod learning;
mod memory;
mod monitoring;
mod rollouts;
mod sign_on;
mod sources;
mod telemetry;
mod windows;

pub use admin::AdminSettings;
pub use alerts::*;
pub use archive::ArchiveSettings;
pub use audit::AuditSettings;
pub use backup::BackupSettings;
pub use cluster::{ClusterSettings, NetworkProfile, PEERS_MAX};
pub use experiments::ExperimentsSettings;
pub use learning::*;
pub use monitoring::*;
pub use rollouts::*;
pub use sign_on::*;
pub use sources::SourceSettings;
pub use telemetry::*;
pub use windows::WindowsSettings;

/// Roles of API keys, from weakest to strongest. Each role includes the previous ones, except that only
/// reviewers and operators work on cases, and that reviewers change nothing else.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Hash,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Requests decisions, evaluates flags, reports outcomes.
    Decider,
    /// Reads the catalogue, decisions and metrics. Sensitive fields are redacted.
    Viewer,
    /// Works on cases and sees their sensitive fields. Changes nothing else.
    Reviewer,
    /// Changes flags, lists, tables, rules and flows.
    Editor,
    /// Changes aliases and rollouts, and rolls back.
    Releaser,
    /// Manages members, keys and backups. Sees sensitive fields.
    Operator,
}

impl Role {
    /// All roles, weakest first.
    pub const ALL: [Role; 6] =
        [Self::Decider, Self::Viewer, Self::Reviewer, Self::Editor, Self::Releaser, Self::Operator];

    /// Returns the role as text.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Decider => "decider",
            Self::Viewer => "viewer",
            Self::Reviewer => "reviewer",
            Self::Editor => "editor",
            Self::Releaser => "releaser",
            Self::Operator => "operator",
        }
    }
}

impl std::fmt::Display for Role {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// All settings of a node.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {
    /// Identity and folders of the node.
    pub node: NodeSettings,
    /// HTTP server.
    pub http: HttpSettings,
    /// API keys.
    pub keys: Vec<KeySettings>,
    /// The sign-on of people by OpenID Connect.
    pub sign_on: SignOnSettings,
    /// Rule evaluation.
    pub rules: RulesSettings,
    /// Feature flags.
    pub flags: FlagsSettings,
    /// Inference.
    pub inference: InferenceSettings,
    /// Records, outcomes and windows.
    pub journal: JournalSettings,
    /// The store for closed segments, Parquet files and backups.
    pub archive: ArchiveSettings,
    /// Backups in that store.
    pub backup: BackupSettings,
    /// The exchange of velocity windows between nodes.
    pub windows: WindowsSettings,
    /// Rows of units and checkpoints of experiments.
    pub experiments: ExperimentsSettings,
    /// Monitoring of decisions, models and drift.
    pub monitoring: MonitoringSettings,
    /// This node's share in rollouts.
    pub rollouts: RolloutsSettings,
    /// This node's share in learning jobs.
    pub learning: LearningSettings,
    /// Retention of the audit, and the reach of a rollback.
    pub audit: AuditSettings,
    /// Targets of alerts.
    pub alerts: AlertsSettings,
    /// The services that flows may ask, by name.
    pub sources: std::collections::BTreeMap<String, SourceSettings>,
    /// Export of traces and metrics by OTLP.
    pub telemetry: TelemetrySettings,
    /// Connections to other nodes.
    pub cluster: ClusterSettings,
    /// Admin endpoint for operators.
    pub admin: AdminSettings,
    /// Log output of the process.
    pub log: LogSettings,
}

/// Identity and folders of the node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct NodeSettings {
    /// ID of the node in the cluster, 1 to 65535, never reused. It is part of every decision's ID.
    pub id: u16,
    /// Name by which a node with `cluster.peers` is known again after the loss of its state folder.
    /// If empty, its host in `cluster.peer_advertise` or `cluster.peers`, or the machine's name.
    pub name: String,
    /// Region, a plain name.
    pub region: String,
    /// Zone inside the region, a plain name.
    pub zone: String,
    /// The state folder.
    pub data_dir: String,
    /// A catalogue folder to serve and watch; none if empty.
    pub catalogue_dir: String,
    /// File with the API key for changes that are saved in the catalogue folder. Without a key they
    /// are rejected. The leader must know the key, so add it to the catalogue.
    pub catalogue_key_file: String,
    /// Time for which a node that is told to stop fails its readiness and goes on serving, so that
    /// load balancers can take it out before the drain.
    pub drain_delay_ms: u64,
    /// Maximum duration of a drain. After it the process ends anyway.
    pub drain_timeout_ms: u64,
    /// Whether the node may run learning jobs. `verdict dev` needs `--learning`.
    pub learning: bool,
    /// Memory that the default budgets follow; 0 for the limit of the cgroup, or else the machine's.
    pub memory_bytes: u64,
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self {
            id: 1,
            name: String::new(),
            region: "local".to_owned(),
            zone: "local".to_owned(),
            data_dir: "verdict-data".to_owned(),
            catalogue_dir: String::new(),
            catalogue_key_file: String::new(),
            drain_delay_ms: 0,
            drain_timeout_ms: 30_000,
            learning: true,
            memory_bytes: 0,
        }
    }
}

/// Format of log lines.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// Text for people.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Log output of the process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LogSettings {
    /// Text or JSON.
    pub format: LogFormat,
    /// Filter in the syntax of `tracing`: `info`, `warn,verdict_actors=debug`.
    pub level: String,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self { format: LogFormat::Text, level: "info".to_owned() }
    }
}

impl Settings {
    /// Returns every fault of the settings. If there is none, the node can start.
    #[must_use]
    pub fn validate(&self) -> Faults {
        let mut faults = Faults::new();
        let mut fault = |path: &str, message: String| {
            faults.push(Fault::new(Code::SettingsInvalid, path, message));
        };
        if self.node.id == 0 {
            fault("node.id", "a node's id runs from 1 to 65535".to_owned());
        }
        for (path, name) in [("node.region", &self.node.region), ("node.zone", &self.node.zone)] {
            if !is_plain_name(name) {
                fault(path, format!("{name:?}: {}", Code::InvalidName.advice()));
            }
        }
        if self.node.data_dir.is_empty() {
            fault("node.data_dir", "name a folder for the node's state".to_owned());
        }
        if (1..memory::MEMORY_BYTES_MIN).contains(&self.node.memory_bytes) {
            let message = format!("write 0, or at least {} bytes", memory::MEMORY_BYTES_MIN);
            fault("node.memory_bytes", message);
        }
        self.validate_http(&mut fault);
        self.validate_keys(&mut fault);
        self.validate_cluster(&mut fault);
        self.telemetry.validate(&mut fault);
        self.alerts.validate(&mut fault);
        for (name, source) in &self.sources {
            source.validate(name, &mut fault);
        }
        self.sign_on.validate(&mut fault);
        self.audit.validate(&mut fault);
        self.archive.validate(&mut fault);
        self.backup.validate(&self.archive, &mut fault);
        self.rollouts.validate(&mut fault);
        self.learning.validate(&mut fault);
        self.windows.validate(&mut fault);
        self.monitoring.validate(&mut fault);
        for (path, value, least, most) in self.ranges().into_iter().chain(self.experiments.ranges())
        {
            if !(least..=most).contains(&value) {
                fault(path, format!("{value} is not between {least} and {most}"));
            }
        }
        faults
    }

    fn validate_http(&self, fault: &mut impl FnMut(&str, String)) {
        let http = &self.http;
        if http.tls_certificate.is_empty() != http.tls_key.is_empty() {
            fault("http.tls_key", "give both tls_certificate and tls_key, or neither".to_owned());
        }
        if !http.address.ip().is_loopback() {
            if http.tls_certificate.is_empty() && !http.plain {
                let message = "an address other than loopback needs tls_certificate and tls_key, \
                    or http.plain behind a proxy that ends TLS";
                fault("http.address", message.to_owned());
            }
            if self.keys.is_empty() {
                fault("keys", "an address other than loopback needs at least one key".to_owned());
            }
        }
    }

    fn validate_keys(&self, fault: &mut impl FnMut(&str, String)) {
        for (position, key) in self.keys.iter().enumerate() {
            let path = format!("keys[{position}]");
            if !is_plain_name(&key.name) {
                fault(&format!("{path}.name"), Code::InvalidName.advice().to_owned());
            }
            if self.keys[..position].iter().any(|other| other.name == key.name) {
                fault(&format!("{path}.name"), format!("{:?} is used twice", key.name));
            }
            let is_hex = key.sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
            if key.key.is_some() {
                if !key.sha256.is_empty() {
                    fault(&format!("{path}.key"), "give key or sha256, not both".to_owned());
                }
            } else if key.sha256.len() != 64 || !is_hex {
                let message = "64 hex digits, as `printf %s KEY | sha256sum` prints them";
                fault(&format!("{path}.sha256"), message.to_owned());
            }
        }
    }

    /// Returns the numeric settings with their minimum and maximum values.
    fn ranges(&self) -> [(&'static str, u64, u64, u64); 41] {
        let (http, rules) = (&self.http, &self.rules);
        let (inference, journal) = (&self.inference, &self.journal);
        [
            ("node.drain_delay_ms", self.node.drain_delay_ms, 0, 600_000),
            ("node.drain_timeout_ms", self.node.drain_timeout_ms, 100, 600_000),
            ("http.body_bytes_max", http.body_bytes_max as u64, 1 << 10, 64 << 20),
            ("http.change_body_bytes_max", http.change_body_bytes_max as u64, 1 << 10, 256 << 20),
            ("http.model_body_bytes_max", http.model_body_bytes_max as u64, 1 << 10, 16 << 30),
            ("http.header_read_timeout_ms", http.header_read_timeout_ms, 100, 60_000),
            ("http.idle_timeout_ms", http.idle_timeout_ms, 100, 3_600_000),
            ("http.request_timeout_ms", http.request_timeout_ms, 10, 600_000),
            ("http.requests_max", http.requests_max as u64, 1, 65_536),
            ("http.connections_max", http.connections_max as u64, 1, 65_536),
            ("http.json_depth_max", http.json_depth_max as u64, 4, 120),
            ("http.batch_items_max", http.batch_items_max as u64, 1, 1_000_000),
            ("rules.workers", rules.workers as u64, 0, 1_024),
            ("rules.queue_max", rules.queue_max as u64, 1, 65_536),
            ("inference.threads", inference.threads as u64, 0, 1_024),
            ("inference.queue_max", inference.queue_max as u64, 1, 65_536),
            ("inference.batch_rows_max", inference.batch_rows_max as u64, 1, 4_096),
            ("inference.encoder_threads", inference.encoder_threads as u64, 0, 64),
            (
                "inference.encoder_queue_tokens_max",
                inference.encoder_queue_tokens_max,
                512,
                1 << 30,
            ),
            ("inference.encoder_batch_tokens_max", inference.encoder_batch_tokens_max, 16, 1 << 24),
            ("inference.gpu_threads", inference.gpu_threads as u64, 1, 64),
            ("inference.gpu_queue_tokens_max", inference.gpu_queue_tokens_max, 512, 1 << 30),
            ("inference.gpu_batch_tokens_max", inference.gpu_batch_tokens_max, 16, 1 << 24),
            ("inference.timeout_ms", inference.timeout_ms, 1, 600_000),
            ("journal.segment_bytes", journal.segment_bytes, 1 << 20, 1 << 30),
            ("journal.segment_seconds", journal.segment_seconds, 1, 2_592_000),
            (
                "journal.retention_bytes",
                journal.retention_bytes,
                (4 << 20) * u64::from(journal.retention_bytes > 0),
                1 << 44,
            ),
            ("journal.retention_days", u64::from(journal.retention_days), 1, 3_660),
            ("journal.sync_interval_ms", journal.sync_interval_ms, 1, 10_000),
            ("journal.window_bytes_max", journal.window_bytes_max, 1 << 20, 1 << 40),
            ("journal.window_keys_max", journal.window_keys_max as u64, 1_000, 100_000_000),
            ("cluster.stale_after_ms", self.cluster.stale_after_ms, 100, 3_600_000),
            ("cluster.round_trip_ms", self.cluster.round_trip_ms, 0, 2_000),
            ("cluster.snapshot_entries", self.cluster.snapshot_entries, 10, 10_000_000),
            ("cluster.entries_kept", self.cluster.entries_kept, 1, 10_000_000),
            ("cluster.clock_bound_s", self.cluster.clock_bound_s, 60, 3_153_600_000),
            ("cluster.clock_skew_s", self.cluster.clock_skew_s, 1, 3_153_600_000),
            ("cluster.disk_stall_s", self.cluster.disk_stall_s, 1, 86_400),
            ("cluster.blob_replicas", self.cluster.blob_replicas as u64, 1, 255),
            ("cluster.activation_wait_ms", self.cluster.activation_wait_ms, 100, 600_000),
            ("journal.request_id_hours", u64::from(journal.request_id_hours), 1, 24 * 30),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_faults_are_reported_together() {
        assert_eq!(Settings::default().validate(), []);
        let mut settings = Settings::default();
        settings.node.id = 0;
        settings.http.address = ([0, 0, 0, 0], 7700).into();
        settings.http.tls_key = "key.pem".to_owned();
        settings.journal.retention_days = 0;
        let paths: Vec<String> = settings.validate().into_iter().map(|fault| fault.path).collect();
        let expected =
            ["node.id", "http.tls_key", "http.address", "keys", "journal.retention_days"];
        assert_eq!(paths, expected);
    }

    #[test]
    fn routes_map_node_ids_to_addresses() {
        let mut settings = Settings::default();
        let routes = [("2", "10.0.0.2:7701"), ("0", "a:1"), ("02", "a:1"), ("3", "nowhere")];
        let owned = routes.map(|(id, to)| (id.to_owned(), to.to_owned()));
        settings.cluster.peer_routes = owned.into();
        let paths: Vec<String> = settings.validate().into_iter().map(|fault| fault.path).collect();
        let expected = ["cluster.peer_routes.0", "cluster.peer_routes.02", "cluster.peer_routes.3"];
        assert_eq!(paths, expected);
        assert_eq!(settings.cluster.routes()[&2], "10.0.0.2:7701");
    }

    #[test]
    fn unknown_keys_are_rejected() {
        let error = serde_json::from_str::<Settings>(r#"{"http":{"adress":"1"}}"#).unwrap_err();
        assert!(error.to_string().contains("unknown field `adress`"), "{error}");
    }
}
