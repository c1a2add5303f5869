//! The complete status of a node.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::PendingRotation;

use crate::{Actor, ClusterStatus, Fault, ObjectReference, Role, Route, Typed};

/// A node's served objects and its state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatus {
    /// Version of the program.
    pub version: String,
    /// The served revision.
    pub revision: u64,
    /// Whether the node drains.
    pub draining: bool,
    /// Names of the served flows.
    pub flows: Vec<String>,
    /// Names of the loaded models.
    pub models: Vec<String>,
    /// Number of served flags.
    pub flags: u64,
    /// Whether the node has lost contact with its cluster.
    pub stale: bool,
    /// Whether all automatic actions are stopped. A warning says who did that, when and why.
    #[serde(default)]
    pub frozen: bool,
    /// Hash of the whole agreed state; `null` if it was not requested.
    pub state: Option<StateHash>,
    /// The cluster as this node sees it; `null` without a cluster.
    pub cluster: Option<ClusterStatus>,
    /// The rotation that replaces the key of a removed voter, until it is complete.
    pub rotation: Option<PendingRotation>,
    /// Outcomes and erasures that wait for other nodes; `null` without a cluster.
    pub outbox: Option<OutboxStatus>,
    /// The parts of the node.
    pub runtime: RuntimeStatus,
}

/// Hash of the agreed state. It is equal wherever the revision is equal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StateHash {
    /// The revision.
    pub revision: u64,
    /// The hash in hexadecimal digits.
    pub hash: String,
}

/// Outcomes and erasures that wait for other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutboxStatus {
    /// Number of waiting entries.
    pub entries: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// Arrival time of the oldest entry.
    pub oldest: Option<TimestampMs>,
    /// Number of nodes with waiting entries.
    pub nodes: u64,
}

/// The parts of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RuntimeStatus {
    /// Readiness for requests.
    pub readiness: Readiness,
    /// Problems that an operator should correct, each in a sentence. The node serves nevertheless.
    pub warnings: Vec<String>,
    /// Number of running requests.
    pub requests_running: u64,
    /// Status of the publisher, which compiles the catalogue.
    pub publisher: PublisherStatus,
    /// Status of the log of change sets.
    pub log: LogStatus,
    /// Status of the journal, which stores decisions.
    pub journal: JournalStatus,
    /// Counts of fetched and corrupted blobs.
    pub blobs: BlobCounts,
    /// Status of inference.
    pub inference: InferenceStatus,
    /// Decisions of the last hour, by flow.
    pub flows: BTreeMap<String, FlowCounts>,
    /// Processor time of each duty and background service since the process started, in seconds.
    #[serde(default)]
    pub duty_cpu_seconds: BTreeMap<String, f64>,
    /// The supervision tree.
    pub tree: Actor,
}

/// Readiness of a node for requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Readiness {
    /// Whether the node is ready.
    pub ready: bool,
    /// Reasons against it, each in a sentence.
    pub reasons: Vec<String>,
    /// Faults that do not stop the node from serving, each in a sentence.
    pub details: Vec<String>,
}

/// Status of the publisher.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PublisherStatus {
    /// The served revision.
    pub serving_revision: u64,
    /// The newest revision of the catalogue.
    pub catalogue_revision: u64,
    /// Faults that prevent the newest revision from being served; empty if it is served.
    pub faults: Vec<FaultOfObject>,
    /// Models of the served revision that cannot be loaded, each with the reason.
    pub models_unavailable: BTreeMap<String, String>,
    /// Findings that block the next change of served objects; at most 100. An older program
    /// accepted these objects. At most 100 keys that do not state the scope `labels` follow,
    /// and then the findings about the regions of the voters, flows and experiments.
    pub findings: Vec<FindingOfObject>,
    /// Duration of the last compilation in microseconds.
    pub compile_us_last: u64,
    /// Number of states that were swapped in since the start.
    pub swaps: u64,
}

/// A fault of an object of the catalogue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FaultOfObject {
    /// The object.
    pub object: ObjectReference,
    /// The fault, with its path in the object.
    pub fault: Fault,
}

/// A suspicious property of an object of the catalogue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FindingOfObject {
    /// The object.
    pub object: ObjectReference,
    /// Kind of the finding, for example `shadowed` or `table_gap`.
    pub kind: String,
    /// Path in the object.
    pub path: String,
    /// Description of the finding and its correction, in a sentence.
    pub message: String,
    /// The rejection of the next change; absent if the finding blocks no change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ChangeRejection")]
    pub refusal: Option<ChangeRejection>,
}

/// The rejection that a finding causes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeRejection {
    /// The error code of a rejected change.
    pub code: String,
    /// The objects whose changes are rejected; if empty, the object of the finding.
    pub objects: Vec<ObjectReference>,
}

/// Status of the log of change sets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogStatus {
    /// Index of the last durable entry.
    pub last_index: u64,
    /// The revision of the catalogue.
    pub revision: u64,
    /// The last index in the newest snapshot.
    pub snapshot_index: u64,
    /// The last index that was purged from the log.
    pub purged_index: u64,
    /// Size of the entries after the snapshot in bytes.
    pub log_bytes: u64,
    /// Number of queued proposals.
    pub waiting: u64,
    /// Number of proposals that made a new revision, since the start.
    pub applied: u64,
    /// Number of rejected proposals, since the start.
    pub refused: u64,
    /// Duration of the last sync in microseconds.
    pub sync_us_last: u64,
    /// The missing data without which this node cannot apply committed entries.
    pub waits_for: Option<String>,
    /// Whether this node was removed from the cluster.
    pub removed: bool,
    /// Whether the removal is only inferred, because the voters do not share this node's
    /// certificate authority.
    pub distrusted: bool,
    /// Id of a leader that this node does not follow, because the known voters do not confirm it.
    pub unknown_leader: Option<u64>,
    /// The failure of the requests that this node forwards to the leader, if the last one failed.
    pub forwarding: Option<String>,
    /// The reason why the log accepts no more changes until the next start.
    pub failed: Option<String>,
}

/// Status of the journal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JournalStatus {
    /// Number of segments.
    pub segments: u64,
    /// Size of all segments in bytes.
    pub bytes: u64,
    /// Days of records that fit into the size limit at the rate of the last day, at most
    /// `retention_days`; `null` until a minute is measured.
    pub days_held: Option<f64>,
    /// The second copy of the node's records; absent if none is wanted, as on a single node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<JournalCopy>,
    /// Configured retention in days.
    pub retention_days: u32,
    /// Number of records written since the start.
    pub records: u64,
    /// Number of reported outcomes written since the start.
    pub outcomes: u64,
    /// Bytes written but not yet synced.
    pub unsynced_bytes: u64,
    /// Age of the oldest record that is not yet synced, in milliseconds.
    pub sync_lag_ms: u64,
    /// Number of syncs since the start.
    pub syncs: u64,
    /// Duration of the last sync in microseconds.
    pub sync_us_last: u64,
    /// Number of window series in memory.
    pub window_series: u64,
    /// Number of series that were dropped before their window ended, to make room for others.
    pub window_series_evicted: u64,
    /// Number of events that windows ignored because their time was too far ahead.
    pub window_events_refused: u64,
    /// Number of units with a key.
    pub units: u64,
    /// Number of segments dropped by retention since the start.
    pub segments_dropped: u64,
    /// The reason why the journal accepts no more records until the next start.
    pub failed: Option<String>,
}

/// The second copy of a node's records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JournalCopy {
    /// The member that has it; `null` while none takes it.
    pub holder: Option<u64>,
    /// Milliseconds since a holder had all new records.
    pub lag_ms: u64,
    /// Whether the holder also has all older records.
    pub complete: bool,
}

/// Counts of fetched and corrupted blobs since the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BlobCounts {
    /// Fetched model folders and objects.
    #[serde(rename = "brought")]
    pub fetched: u64,
    /// Bytes received over the network.
    pub bytes: u64,
    /// Bytes of earlier attempts that were reused.
    pub bytes_resumed: u64,
    /// Invalid responses from other nodes.
    #[serde(rename = "lies")]
    pub invalid_responses: u64,
    /// Transfers that ended early.
    pub cut_short: u64,
    /// Fetches that failed after all rounds.
    #[serde(rename = "given_up")]
    pub failed: u64,
    /// Corrupted blobs found on this disk.
    #[serde(rename = "damaged")]
    pub corrupted: u64,
    /// Corrupted blobs that were replaced by an intact copy.
    pub repaired: u64,
}

/// Status of inference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InferenceStatus {
    /// Number of models with a queue.
    pub models: u64,
    /// Number of loaded models.
    pub models_loaded: u64,
    /// Memory of the loaded models in bytes.
    pub resident_bytes: u64,
    /// Number of cached results.
    pub cached_results: u64,
    /// Content hashes of models whose circuit is open.
    pub circuits_open: Vec<String>,
}

/// Counts of one flow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlowCounts {
    /// Decisions.
    pub decisions: u64,
    /// Decisions by outcome.
    pub outcomes: BTreeMap<String, u64>,
    /// Decisions that abstained.
    pub abstained: u64,
    /// Decisions in which something deviated from the flow's definition.
    pub degraded: u64,
    /// The same by cause, such as `windows_lag`. A decision may have several.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub degraded_by_cause: BTreeMap<String, u64>,
    /// Requests that got an error instead of a decision.
    pub errors: u64,
    /// Mean duration of a decision in microseconds.
    pub took_us_mean: u64,
    /// Longest duration of a decision in microseconds.
    pub took_us_max: u64,
}

/// Options of [`STATUS`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StatusParameters {
    /// Whether to return a hash of the whole agreed state.
    pub state_hash: Option<bool>,
}

/// Status of the node.
pub const STATUS: Typed<StatusParameters, (), NodeStatus> =
    Route::get("/v1/status", "status", "Returns the node's served objects and its state.")
        .role(Role::Viewer)
        .parameters()
        .returns("The node.");
