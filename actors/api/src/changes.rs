//! Changes of the catalogue and their history.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use verdict_config::{ObjectKind, TimestampMs};

use crate::{
    Area, Content, Deadline, ObjectReference, ObjectVersion, Response, Role, Route, Typed, is_false,
};

/// The beginning of the request id of a dry run for a draft. An approval policy does not refuse it.
pub const DRAFT_TRIAL_PREFIX: &str = "for-draft-";

/// The operation of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Creates or replaces the object.
    Put,
    /// Deletes the object.
    Delete,
    /// Adds entries to a list, and removes entries from it. Results and the history report a `put`.
    Patch,
}

/// A change set: changes that are applied together or not at all.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// The findings in spite of which the change goes ahead, such as `refuses_requests`. The history
    /// adds them to the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub accept: Vec<String>,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// The changes.
    #[schemars(length(min = 1, max = 1000))]
    pub changes: Vec<ObjectChange>,
}

/// A change of one object.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ObjectChange {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    #[schemars(length(min = 1, max = 256))]
    pub name: String,
    /// The operation.
    pub op: Operation,
    /// Revision of the object's last change known to the author; 0 means that the object must not
    /// exist. If absent, it is not checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub expected_revision: Option<u64>,
    /// With `put`, the object's value, whose text is kept as it is. With `patch`, the entries to `add`
    /// and the values to `remove`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    pub body: Option<Box<RawValue>>,
}

/// A rollback: the restoration of an older state in a new revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollbackRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// The revision to restore.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub to_revision: u64,
    /// The objects to restore; all, if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    pub objects: Vec<ObjectReference>,
    /// Whether these objects too keep their retention, marks of personal data, monitoring and kill
    /// switch. Set it unless a person has named them.
    #[serde(default, skip_serializing_if = "is_false")]
    pub keep_protections: bool,
}

/// The result of a change set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Applied {
    /// The new revision.
    pub revision: u64,
    /// The changes, in the order of the change set.
    pub applied: Vec<AppliedChange>,
    /// The accepted findings, and warnings about the effects of the change; absent if there are none.
    /// A dry run lists the other kinds of findings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<ObjectFinding>,
}

/// A change that was applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppliedChange {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// The operation.
    pub op: Operation,
}

/// The effect that a change set would have.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DryRun {
    /// Always true: nothing was applied.
    pub dry_run: bool,
    /// The revision that the change set would make.
    pub revision: u64,
    /// The changes that would be applied.
    pub applied: Vec<AppliedChange>,
    /// Each object before and after the change.
    pub differences: Vec<ObjectDifference>,
    /// Suspicious properties of the objects, and effects of the change; at most 200.
    pub findings: Vec<ObjectFinding>,
}

/// The response to a change set: its result or, with `dry_run`, its effect.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum ChangeResponse {
    /// The change set was not applied.
    DryRun(DryRun),
    /// The change set was applied.
    Applied(Applied),
}

/// An object before and after a change. For a `patch`, the values have only the entries that change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectDifference {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// The operation.
    pub op: Operation,
    /// The previous version; `null` if the object did not exist.
    pub before: Option<ObjectVersion>,
    /// The new version; `null` if the object is deleted.
    pub after: Option<ObjectVersion>,
    /// The patch, if the operation is one. The values then have only the entries that it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patch: Option<serde_json::Value>,
}

/// A suspicious property of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectFinding {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// Kind of the finding, for example `shadowed` or `table_gap`.
    pub finding: String,
    /// Path within the object.
    pub path: String,
    /// Description of the finding and of the expected value.
    pub message: String,
}

/// A page of history, newest first.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryPage {
    /// The entries.
    pub entries: Vec<HistoryEntry>,
    /// Cursor of the next page; `null` on the last page.
    pub next: Option<String>,
}

/// A change of one object in the history.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryEntry {
    /// The revision created by the change.
    pub revision: u64,
    /// Index in the log.
    pub log_index: u64,
    /// Request id of the change set.
    pub request_id: String,
    /// Time of the change.
    pub at: TimestampMs,
    /// Name of the author's key.
    pub author: String,
    /// Remote address of the author's connection, which may be a proxy; `null` if the node itself
    /// made the change.
    pub address: Option<String>,
    /// Reason for the change.
    pub why: String,
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// The operation.
    pub op: Operation,
    /// The previous version; `null` if the object did not exist.
    pub before: Option<ObjectVersion>,
    /// The new version; `null` if the object was deleted.
    pub after: Option<ObjectVersion>,
    /// The patch that made the change. The versions of a long list then have no values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patch: Option<serde_json::Value>,
    /// The nodes that had loaded the models activated by the change set.
    pub evidence: Vec<ReadinessEvidence>,
    /// The revision that a rollback restored; `null` for other changes.
    pub restores: Option<u64>,
    /// Whether the change is the work of a list's publisher or reviewers, which rollbacks leave alone.
    #[serde(default, skip_serializing_if = "is_false")]
    pub is_fact: bool,
}

/// Evidence that a node has fetched, verified, loaded and warmed a model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReadinessEvidence {
    /// Id of the node.
    pub node_id: u64,
    /// Content hash of the model's folder.
    pub model: String,
    /// Time, by the node's clock.
    pub at: TimestampMs,
}

/// A change set without values, as watchers receive it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeSummary {
    /// The revision created by the change set.
    pub revision: u64,
    /// Time of the change.
    pub at: TimestampMs,
    /// Name of the author's key.
    pub author: String,
    /// Reason for the change.
    pub why: String,
    /// The changed objects.
    pub changes: Vec<AppliedChange>,
}

/// The response to a long poll for changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolledChanges {
    /// The changes, oldest first; empty if there was none in time.
    pub changes: Vec<ChangeSummary>,
    /// Value of `from` for the next poll.
    pub next: u64,
}

/// Filters of [`HISTORY`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HistoryFilter {
    /// Only this kind.
    pub kind: Option<ObjectKind>,
    /// Only this name.
    pub name: Option<String>,
    /// Maximum number of entries of the page; 100 if absent.
    #[schemars(range(min = 1, max = 1000))]
    pub limit: Option<u64>,
    /// `next` of the previous page.
    pub cursor: Option<String>,
    /// Whether the entries have their values; true if absent.
    pub bodies: Option<bool>,
}

/// Options of [`WATCH`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct WatchParameters {
    /// Only changes after this revision; `Last-Event-ID` takes precedence. From now on if absent.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub from: Option<u64>,
    /// Requests a long poll instead of a stream: the available changes, or the first ones within
    /// this time in milliseconds. The node waits for at most half of its request timeout.
    #[schemars(range(min = 0, max = 60_000))]
    pub poll_ms: Option<u64>,
}

/// Headers of [`WATCH`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct WatchHeaders {
    /// The last revision that the client has seen. Clients send it when they resume a stream.
    #[serde(rename = "Last-Event-ID")]
    pub last_event_id: Option<u64>,
}

/// Changes of the catalogue.
pub const CHANGE: Typed<(), ChangeRequest, ChangeResponse> = Route::post(
    "/v1/changes",
    "change",
    "Applies a change set. With `dry_run`, it only reports the effect.",
)
.area(Area::Changing)
.role(Role::Editor)
.deadline(Deadline::Activation)
.body()
.returns("The result; or, with `dry_run`, the effect.")
.refuses(&[409, 422]);

/// Rollbacks of the catalogue.
pub const ROLLBACK: Typed<(), RollbackRequest, ChangeResponse> =
    Route::post("/v1/rollback", "rollback", "Restores an older state with a new revision.")
        .area(Area::Changing)
        .role(Role::Releaser)
        .deadline(Deadline::Activation)
        .body()
        .returns("The result; or, with `dry_run`, the effect.")
        .refuses(&[409, 422]);

/// History of the catalogue.
pub const HISTORY: Typed<HistoryFilter, (), HistoryPage> =
    Route::get("/v1/history", "history", "Lists the history of changes in pages, newest first.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .parameters()
        .returns("A page.");

/// Stream of changes.
pub const WATCH: Typed<WatchParameters, (), PolledChanges> =
    Route::get("/v1/watch", "watch", "Streams changes of the catalogue as server-sent events.")
        .describe("Each event has `id: N`, `event: change`, and a change set as `data`.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .stream()
        .parameters()
        .headers::<WatchHeaders>()
        .responds(
            Response::new(
                200,
                "A stream of changes that does not end, or the changes of a long poll.",
                &[Content::text("text/event-stream"), Content::json::<PolledChanges>()],
            ),
            &[],
        );
