//! Operations on one node: health, actors, rejected requests, clock, log level and drain.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::{ClockDoubt, Content, DryRunParameters, Response, Role, Route, Typed, is_false};

/// Health of the process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Health {
    /// `ok`, or the reason for another state.
    pub status: String,
    /// Faults that do not prevent the node from serving, for example changes that do not reach the
    /// leader; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
}

/// A member of the supervision tree and all members below it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Actor {
    /// Its name, unique among its siblings.
    pub name: String,
    /// `supervisor`, `worker`, `compute`, `service` or `duty`.
    pub kind: String,
    /// Its state.
    pub state: ActorState,
    /// Restarts since the process started.
    pub restarts: u64,
    /// Text of its last panic or failure.
    pub last_panic: Option<String>,
    /// Jobs in its queue, if it has one.
    pub queue_depth: Option<u64>,
    /// Maximum number of jobs in its queue.
    pub queue_limit: Option<u64>,
    /// Its health, if it is a duty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duty: Option<DutyStatus>,
    /// Members below it, in order of start.
    pub children: Vec<Actor>,
}

/// Health of a duty, which is work that a node repeats in the background.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DutyStatus {
    /// Whether further runs are due on this node. That is false for a duty of the leader on a
    /// follower, and for a duty whose run has no time limit.
    pub scheduled: bool,
    /// Start of the last run that succeeded.
    pub last_success_at: Option<TimestampMs>,
    /// The last error, also after a recovery.
    pub last_error: Option<DutyError>,
    /// The reason that the duty needs a person, if it does.
    pub problem: Option<DutyProblem>,
}

/// Error of one run of a duty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DutyError {
    /// Time of the error.
    pub at: TimestampMs,
    /// The stable code.
    pub code: String,
    /// Description of the error.
    pub detail: String,
}

/// Reason that a duty needs a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DutyProblem {
    /// Its runs have failed for a minute.
    Failing,
    /// Its present run has exceeded its time limit.
    Hanging,
}

/// State of a member of the supervision tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ActorState {
    /// Not yet running.
    Starting,
    /// Running.
    Running,
    /// Failed and waiting for its restart.
    BackingOff,
    /// Ended on purpose.
    Stopped,
}

/// The admin requests that a node rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RejectionReport {
    /// Number of rejections since the start.
    pub total: u64,
    /// The latest rejections, newest first; at most 256.
    pub refusals: Vec<RejectedRequest>,
}

/// A rejected admin request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RejectedRequest {
    /// Time of the rejection.
    pub at: TimestampMs,
    /// The known key named in the request. The sender need not be its owner.
    pub key: Option<String>,
    /// The stable code.
    pub code: String,
    /// The reason.
    pub detail: String,
}

/// A node's clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClockStatus {
    /// The time that the clock shows.
    pub now: TimestampMs,
    /// Whether the clock was in doubt before the request.
    pub doubted: bool,
    /// The doubt, if so.
    pub doubt: Option<ClockDoubt>,
    /// Whether the request only reported the clock.
    pub dry_run: bool,
}

/// A request to reset the log's time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TimeResetRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read.
    #[schemars(length(min = 1, max = 512))]
    pub why: String,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
}

/// The result of a reset of the log's time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TimeResetResponse {
    /// The newest time of the log before the reset.
    pub newest: TimestampMs,
    /// The time that this node's clock shows.
    pub now: TimestampMs,
    /// Whether the log was ahead of the clock.
    pub ahead: bool,
    /// Whether the request only reported the times.
    pub dry_run: bool,
    /// The revision that reset the time; absent if nothing was changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u64")]
    pub revision: Option<u64>,
}

/// A request to change the log level.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LogLevelRequest {
    /// Directives, for example `info,verdict_consensus=debug`; those of the settings if absent.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub directives: Option<String>,
    /// Seconds until the directives of the settings apply again; 900 if absent.
    #[serde(default)]
    #[schemars(range(min = 1, max = 86_400))]
    pub for_s: Option<u64>,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
}

/// The response to a change of the log level: its result or, with `dry_run`, its effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum LogLevelResponse {
    /// The log level was not changed.
    DryRun(LogLevelDryRun),
    /// The log level was changed.
    Set(LogLevel),
}

/// The effect that a change of the log level would have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLevelDryRun {
    /// Always true: the log level was not changed.
    pub dry_run: bool,
    /// The directives now.
    pub before: String,
    /// The directives after the change.
    pub after: String,
    /// Seconds until the directives of the settings apply again; `null` if they apply at once.
    pub for_s: Option<u64>,
    /// The directives of the settings.
    pub then: String,
}

/// A log level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLevel {
    /// The directives; `null` for those of the settings.
    pub directives: Option<String>,
    /// Seconds until the directives of the settings apply again; `null` if they apply now.
    pub for_s: Option<u64>,
}

/// Options of a drain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DrainRequest {
    /// Only report what would happen.
    #[serde(skip_serializing_if = "is_false")]
    pub dry_run: bool,
}

/// The response to a drain: its beginning or, with `dry_run`, its effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum DrainResponse {
    /// The node does not drain.
    DryRun(DrainDryRun),
    /// The node drains.
    Draining(Draining),
}

/// The effect that a drain would have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrainDryRun {
    /// Always true: the node does not drain.
    pub dry_run: bool,
    /// Id of the node; `null` without a cluster.
    pub node_id: Option<u64>,
    /// Whether the node leads the cluster.
    pub leads: bool,
    /// The voter that would lead next.
    pub lead_goes_to: Option<u64>,
    /// Number of other voters.
    pub other_voters: u64,
    /// Always true: running requests are completed.
    pub finishes_what_runs: bool,
    /// Always true: the node stays a member.
    pub stays_member: bool,
}

/// A drain that has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Draining {
    /// Always true.
    pub draining: bool,
}

/// Health of the process.
pub const HEALTH: Typed<(), (), Health> =
    Route::get("/healthz", "healthz", "Returns whether the process works without a restart.")
        .responds(
            Response::new(200, "It does.", &[Content::json::<Health>()]),
            &[Response::new(
                503,
                "The disk failed: the node accepts no more writes until it is started again.",
                &[Content::json::<Health>()],
            )],
        );

/// Readiness of the node.
pub const READINESS: Typed<(), (), Health> =
    Route::get("/readyz", "readyz", "Returns whether the node accepts requests.")
        .counted_as("/healthz")
        .responds(
            Response::new(200, "It does.", &[Content::json::<Health>()]),
            &[Response::new(
                503,
                "The node starts, drains or cannot serve.",
                &[Content::json::<Health>()],
            )],
        );

/// Metrics of the process.
pub const METRICS: Typed =
    Route::get("/metrics", "metrics", "Returns all metrics in Prometheus' text format.")
        .responds(Response::new(200, "Every metric.", &[Content::text("text/plain")]), &[]);

/// Description of the interface.
pub const OPENAPI: Typed<(), (), serde_json::Map<String, serde_json::Value>> =
    Route::get("/openapi.json", "openapi", "Returns the API's OpenAPI description.")
        .returns("OpenAPI 3.1.");

/// Supervision tree.
pub const ACTORS: Typed<(), (), Actor> = Route::get(
    "/v1/admin/actors",
    "actors",
    "Returns the supervision tree: states, restarts, last panics and queues.",
)
.role(Role::Viewer)
.counted_as("/v1/admin")
.returns("The root of the tree.")
.refuses(&[404]);

/// Rejected admin requests.
pub const REFUSALS: Typed<(), (), RejectionReport> = Route::get(
    "/v1/admin/refusals",
    "refusals",
    "Lists the admin requests that this node rejected, newest first.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.returns("The rejections.")
.refuses(&[404]);

/// Confirmation of a clock.
pub const CONFIRM_CLOCK: Typed<DryRunParameters, (), ClockStatus> = Route::post(
    "/v1/admin/clock",
    "confirm_clock",
    "Confirms that this node's clock is right, if the clock is in doubt.",
)
.describe("Until then the node does not lead, writes no timestamps and lets nothing expire.")
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.parameters()
.returns("The clock, and whether it was in doubt.")
.refuses(&[404]);

/// Reset of the log's time.
pub const RESET_TIME: Typed<DryRunParameters, TimeResetRequest, TimeResetResponse> = Route::post(
    "/v1/admin/time",
    "reset_time",
    "Resets the log's time after a wrong clock has written timestamps in the future.",
)
.describe(
    "Nothing is deleted: the history keeps its timestamps, and request ids with future timestamps \
     count as new. The leader compares this node's time with its own clock.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.parameters()
.body()
.returns("The times of log and clock, and the revision of the reset.")
.refuses(&[404, 409, 422]);

/// Log level of the node.
pub const SET_LOG_LEVEL: Typed<DryRunParameters, LogLevelRequest, LogLevelResponse> = Route::post(
    "/v1/admin/loglevel",
    "set_log_level",
    "Changes this node's log directives for a limited time.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.parameters()
.body()
.returns("The log level; or, with `dry_run`, the one before and after.")
.refuses(&[404]);

/// Drain of the node.
pub const DRAIN: Typed<DryRunParameters, DrainRequest, DrainResponse> =
    Route::post("/v1/admin/drain", "drain", "Drains and stops this node.")
        .describe(
            "The node transfers its leadership, completes running requests and stops. It stays a \
         member. The body is optional.",
        )
        .whole_scope(Role::Operator)
        .counted_as("/v1/admin")
        .parameters()
        .optional_body()
        .returns("The drain has begun; or, with `dry_run`, its effect.")
        .refuses(&[404]);

/// Backup of the cluster.
pub const BACKUP: Typed = Route::get(
    "/v1/admin/backup",
    "backup",
    "Returns a backup of the cluster's state and models as a tar stream.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.responds(Response::new(200, "The backup.", &[Content::bytes("application/x-tar")]), &[])
.refuses(&[404]);
