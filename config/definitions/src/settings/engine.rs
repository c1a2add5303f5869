//! Settings of the decision engine: flags, rules, inference and the journal.

use serde::{Deserialize, Serialize};

use crate::model::DeviceChoice;

/// Feature flags.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct FlagsSettings {
    /// Whether flags must follow flagd's schema. With `false`, the node accepts flags that flagd
    /// serves with a warning, from its catalogue folder and from changes sent to it. They get
    /// `"strict": false` and a finding.
    pub strict: bool,
}

impl Default for FlagsSettings {
    fn default() -> Self {
        Self { strict: true }
    }
}

/// Default limit for the worst-case cost of a rule set. Checks of a catalogue without a node use
/// the same limit, so that they reject what a node would reject.
pub const COST_UNITS_MAX: u64 = 10_000_000;

/// Rule evaluation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RulesSettings {
    /// Number of workers; 0 for one per core.
    pub workers: usize,
    /// Maximum number of requests that wait for a worker. Further requests are shed.
    pub queue_max: usize,
    /// Maximum worst-case cost of a rule set that has no limit of its own.
    pub cost_units_max: u64,
}

impl Default for RulesSettings {
    fn default() -> Self {
        Self { workers: 0, queue_max: 1_024, cost_units_max: COST_UNITS_MAX }
    }
}

/// Inference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct InferenceSettings {
    /// Device of encoders: `auto`, `cpu`, `ndarray` or `gpu:N`.
    #[schemars(with = "String")]
    pub device: DeviceChoice,
    /// Number of compute threads for small models; 0 for one per core.
    pub threads: usize,
    /// Maximum number of rows that wait for one small model. Further rows are shed. A long text
    /// counts as several rows.
    pub queue_max: usize,
    /// Maximum number of rows in a batch of a small model.
    pub batch_rows_max: usize,
    /// Number of compute threads for encoders on the CPU; 0 for one per two cores.
    pub encoder_threads: usize,
    /// Maximum number of padded tokens that wait for one encoder. Further rows are shed.
    pub encoder_queue_tokens_max: u64,
    /// Maximum number of padded tokens in a batch of an encoder.
    pub encoder_batch_tokens_max: u64,
    /// Number of threads that feed models on a GPU.
    pub gpu_threads: usize,
    /// Maximum number of padded tokens that wait for one model on a GPU. Further rows are shed.
    pub gpu_queue_tokens_max: u64,
    /// Maximum number of padded tokens in a batch of a model on a GPU.
    pub gpu_batch_tokens_max: u64,
    /// Maximum number of cached results.
    pub cache_entries_max: u64,
    /// Maximum memory of loaded models, in bytes.
    pub models_bytes_max: u64,
    /// Timeout of a model call. A slower call counts as failed.
    pub timeout_ms: u64,
    /// Whether an overloaded model refuses its excess at once. Otherwise decisions wait up to the timeout.
    pub refuse_overload: bool,
    /// Number of consecutive failures that open a model's circuit breaker.
    pub breaker_failures: u32,
    /// Time that an open breaker waits before the next attempt.
    pub breaker_pause_ms: u64,
}

impl Default for InferenceSettings {
    fn default() -> Self {
        Self {
            device: DeviceChoice::Auto,
            threads: 0,
            queue_max: 1_024,
            batch_rows_max: 32,
            encoder_threads: 0,
            encoder_queue_tokens_max: 65_536,
            encoder_batch_tokens_max: 4_096,
            gpu_threads: 1,
            gpu_queue_tokens_max: 262_144,
            gpu_batch_tokens_max: 32_768,
            cache_entries_max: 32_768,
            models_bytes_max: 2 << 30,
            timeout_ms: 1_000,
            refuse_overload: true,
            breaker_failures: 5,
            breaker_pause_ms: 5_000,
        }
    }
}

/// Records, outcomes and windows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct JournalSettings {
    /// Size of a segment file in bytes.
    pub segment_bytes: u64,
    /// Seconds after which a segment is closed and compacted although it is not full.
    pub segment_seconds: u64,
    /// Maximum size of the journal in bytes; 0 takes a third of the disk. The oldest segment goes first.
    pub retention_bytes: u64,
    /// Maximum age of a record in days, unless its flow has `record.keep_days` or a label that needs more.
    pub retention_days: u32,
    /// Maximum time that an `async` record waits for its sync.
    pub sync_interval_ms: u64,
    /// Maximum number of keys in velocity windows, for the keys of all members together. The key
    /// that has been idle longest is dropped first.
    pub window_keys_max: usize,
    /// Maximum memory of these keys in bytes.
    pub window_bytes_max: u64,
    /// Retention of a `request_id` in hours.
    pub request_id_hours: u32,
    /// Whether this node copies its records to another member.
    pub copy: bool,
    /// Whether the response of a `durable` flow waits until the replica has its record.
    pub wait_for_copy: bool,
}

impl Default for JournalSettings {
    fn default() -> Self {
        Self {
            segment_bytes: 32 << 20,
            segment_seconds: 21_600,
            retention_bytes: 0,
            retention_days: 90,
            sync_interval_ms: 100,
            window_keys_max: 4_000_000,
            window_bytes_max: 2 << 30,
            request_id_hours: 24,
            copy: true,
            wait_for_copy: true,
        }
    }
}
