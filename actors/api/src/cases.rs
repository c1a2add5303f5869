//! Cases: decisions that wait for a person, and what the person made of them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{QueueDefinition, ReviewLabel};
use verdict_config::time::DurationMs;
use verdict_decisions::accuracy::FlowAccuracy;

use crate::{Area, ExplainedDecision, Role, Route, Typed, UnitView};

/// A case. It has only ids and hashes, so every node may hold it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Case {
    /// Its number.
    pub id: u64,
    /// The queue.
    pub queue: String,
    /// The queue in which it opened.
    pub opened_in: String,
    /// The flow of its decisions.
    pub flow: String,
    /// The keyed hash of their unit; `null` if they have none.
    pub unit_hash: Option<String>,
    /// The ids of the decisions, in the order in which they joined.
    pub decisions: Vec<String>,
    /// A hash of the request of each decision that has a `request_id`; absent if none has.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub request_hashes: BTreeMap<String, String>,
    /// The sum of amount times risk over the decisions, each rounded to two digits.
    pub expected_loss: u64,
    /// A hash of its decisions' reason codes. If they differ, `+` joins their hashes.
    pub pattern: String,
    /// The time of its opening.
    pub opened_at: TimestampMs,
    /// The time from which it is overdue.
    pub due_at: TimestampMs,
    /// The person who opened it; `null` if its flow did.
    pub opened_by: Option<String>,
    /// Its link to a terminated unit, in a sentence; absent if none was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// Its state.
    pub state: CaseState,
    /// The reviewer who escalated it last.
    pub escalated_by: Option<String>,
    /// The reviewers who escalated it before that one; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub escalated_before: Vec<String>,
    /// The reviewer for whom it waits until it is due; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignee: Option<String>,
    /// The newest lease, which may have ended.
    pub lease: Option<Lease>,
    /// The reviews. The last one of a resolved case is its resolution. The first one is hidden
    /// while the second is due.
    pub reviews: Vec<Review>,
    /// The place of its resolution in the stream. It only grows.
    pub sequence: Option<u64>,
    /// Whether it is in a random sample, so that a review needs a `code`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sampled: bool,
    /// Whether it is an audit: a random check of a confident answer, for which nobody waits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub audit: bool,
    /// The run of the rollout that waits for its `code`, because the challenger gives another class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout_run: Option<u64>,
    /// Whether a sanctions rule or the screening of a name is among the reasons of its decisions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sanctions_hit: bool,
    /// The reopening that took its resolution back; absent if the resolution holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reopened: Option<Box<Reopening>>,
    /// The reopening that made this case; absent if it continues no earlier case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reopens: Option<Box<Reopening>>,
}

/// The withdrawal of a resolution. The resolved case stays as a record, and a new case continues it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reopening {
    /// The case whose resolution no longer holds.
    pub case: u64,
    /// The new case with its decisions.
    pub new_case: u64,
    /// The reviewer who reopened it.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
    /// The reviewer's reason.
    pub reason: String,
    /// Its position in the stream of resolutions.
    pub sequence: u64,
}

/// The request to reopen a resolved case.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReopenRequest {
    /// Why the resolution is wrong. Applications can read it, so leave personal data out.
    #[schemars(length(min = 1, max = 200))]
    pub reason: String,
}

/// The result of a reopening.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReopenedCase {
    /// The new case.
    pub case: Case,
    /// The effects of the resolution that remain, each in a sentence.
    pub not_undone: Vec<String>,
}

/// The state of a case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CaseState {
    /// It has no review.
    #[default]
    Open,
    /// It waits for a second reviewer.
    SecondReview,
    /// Two reviewers disagree. The next review is final.
    Disputed,
    /// It has its resolution.
    Resolved,
}

/// The right of one reviewer to a case.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lease {
    /// Its id.
    pub id: String,
    /// The reviewer.
    pub reviewer: String,
    /// Its start.
    pub since: TimestampMs,
    /// The time from which another reviewer can take the case.
    pub until: TimestampMs,
    /// The number of decisions in the case when the reviewer last took it.
    pub decisions: u32,
}

/// One reviewer's judgement of a case.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Review {
    /// The lease under which it was made, with the reviewer.
    pub lease: Lease,
    /// The reason, one of the queue's.
    pub reason: String,
    /// The label that the reason gives.
    pub label: ReviewLabel,
    /// The list to which it adds the unit.
    pub list: Option<Listing>,
    /// The number of hits that it dismisses; absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dismissed: Option<u32>,
    /// The right class of the decisions; absent if the reviewer gave none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The time.
    pub at: TimestampMs,
}

/// An entry for a case's unit in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Listing {
    /// The list, one of the queue's.
    pub name: String,
    /// The time for which the entry counts, such as `30d`.
    #[serde(rename = "for")]
    pub duration: DurationMs,
    /// The fields whose values are listed instead of the unit, such as an IBAN.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
}

/// Cases in the order of their queue, or the newest resolved ones.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CaseList {
    /// The cases.
    pub cases: Vec<Case>,
    /// Cursor of the next page; `null` on the last page.
    #[serde(default)]
    pub next: Option<String>,
    /// With `summaries=true`, the newest decision of each case, if this node can read it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub summaries: Vec<crate::FoundDecision>,
}

/// A case with all that a reviewer needs.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct CaseContext {
    /// The case.
    pub case: Case,
    /// The rules of its queue.
    pub queue: QueueDefinition,
    /// Its newest decision that can be read, with the sensitive fields.
    pub decision: Option<ExplainedDecision>,
    /// The hits for which monitoring has noted this case. Its decision may lack them.
    #[serde(default)]
    pub hits: Vec<crate::FileHit>,
    /// The hits of the decision and on file that a reason with a negative label must dismiss.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_hits: Vec<crate::UnitHit>,
    /// The newest records of its unit in its flow.
    pub history: Option<UnitView>,
    /// The notes, oldest first.
    pub notes: Vec<CaseNote>,
    /// Resolved cases of the unit, then of units that share a value with it, then with its pattern.
    pub similar: Vec<Case>,
    /// What could not be read, each in a sentence.
    pub missing: Vec<String>,
    /// The allow rules that hit the decision. While one hits, it overrides a list rule that declines.
    #[serde(default)]
    pub allowed_by: Vec<String>,
    /// For each list of the queue, the fields that the flow looks up in it.
    #[serde(default)]
    pub lookups: BTreeMap<String, Vec<String>>,
}

/// A note on a case.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CaseNote {
    /// The writer.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
    /// The text.
    pub text: String,
}

/// The queues.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct QueueList {
    /// The queues, by name.
    pub queues: Vec<Backlog>,
}

/// The unresolved cases of a queue, in the flows of the key.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct Backlog {
    /// The rules of the queue.
    pub definition: QueueDefinition,
    /// The number of cases.
    pub open: u64,
    /// Those that a reviewer holds.
    pub leased: u64,
    /// Those that are overdue.
    pub overdue: u64,
    /// The earliest due time.
    pub first_due_at: Option<TimestampMs>,
    /// The used part of the queue's share of memory, in percent. From 100, decisions wait for their cases.
    pub share_used_percent: u64,
}

/// The backlog of a queue, and its work in a period.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct QueueReport {
    /// The backlog.
    pub backlog: Backlog,
    /// The resolutions that the other fields count: the newest 10,000 of the period.
    pub resolved: u64,
    /// Those after the due time.
    pub late: u64,
    /// The median and the 90th percentile of the time from opening to resolution.
    pub waited_ms: Option<[i64; 2]>,
    /// The median and the 90th percentile of the time from a lease to its review.
    pub handled_ms: Option<[i64; 2]>,
    /// The reviewers, by name.
    pub reviewers: Vec<ReviewerReport>,
    /// The members whose outcomes could not be read.
    pub silent: Vec<u64>,
    /// The oldest 1,000 decisions that should have a case in the queue, and were skipped.
    #[serde(default)]
    pub skipped: Vec<String>,
    /// The queue's flows that have a target accuracy; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accuracy: Vec<FlowAccuracy>,
}

/// The work of one reviewer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReviewerReport {
    /// The name.
    pub reviewer: String,
    /// The number of reviews.
    pub reviews: u64,
    /// Equal labels, and comparisons, where two people reviewed a case blind.
    pub with_others: [u64; 2],
    /// Equal labels, and comparisons, where a reported outcome labels the case's first decision.
    /// At most 1,000 cases are compared, spread evenly over the period.
    pub with_outcomes: [u64; 2],
}

/// The name of a queue, with what to read of it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct QueueParameters {
    /// The queue.
    pub key: String,
}

/// The parameters of [`GET_QUEUE`].
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReportParameters {
    /// The queue.
    pub key: String,
    /// The start of the period.
    pub since: Option<TimestampMs>,
    /// Its end.
    pub until: Option<TimestampMs>,
}

/// The parameters of [`LIST_CASES`].
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct CaseListParameters {
    /// The queue; all, by name, if absent.
    pub queue: Option<String>,
    /// The cases to list; `open` if absent.
    pub state: Option<ListedState>,
    /// The most cases; 50 if absent.
    #[schemars(range(min = 1, max = 1000))]
    pub limit: Option<u64>,
    /// `next` of the previous page.
    pub cursor: Option<String>,
    /// A filter of the open cases.
    pub only: Option<CaseFilter>,
    /// Ids of decisions, with commas between them. The list then has their cases in any queue and state.
    #[schemars(length(max = 2700))]
    pub decisions: Option<String>,
    /// Whether to add the newest decision of each case. A page then has at most 50.
    pub summaries: Option<bool>,
    /// Whether `summaries` also has the earlier decisions of the cases, up to 500 in all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_decision: Option<bool>,
}

/// A part of the open cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CaseFilter {
    /// The caller holds them, or is their assignee.
    Mine,
    /// They have neither a holder nor an assignee.
    Free,
    /// They are overdue, the oldest first.
    Overdue,
    /// They are escalated, or wait for a further review.
    Escalated,
}

/// The choice of a reviewer for a case.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AssignRequest {
    /// The reviewer's name; `null` ends the assignment.
    #[serde(default)]
    #[schemars(length(min = 1, max = 64))]
    pub to: Option<String>,
}

/// The cases of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ListedState {
    /// Those without a resolution, also if they wait for a further review.
    Open,
    /// The newest resolved ones.
    Resolved,
}

/// The number of a case.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct CaseParameters {
    /// The case.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub key: u64,
}

/// Decisions for which to open cases.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpenCases {
    /// The ids of the decisions.
    #[schemars(length(min = 1, max = 1000))]
    pub decision_ids: Vec<String>,
    /// Whether a decision whose case is resolved gets another one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
}

/// What became of decisions for which cases were opened.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenedCases {
    /// The cases that are new, or that a decision has joined.
    pub cases: Vec<u64>,
    /// The decisions that were in a case already.
    pub known: Vec<String>,
    /// The decisions that are absent, erased, tests, or of a flow outside the key.
    pub not_found: Vec<String>,
}

/// The request to close a queue's cases without a label. A case must pass every given filter.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CloseCases {
    /// The least time since the case's opening and its newest decision, such as `14d`.
    pub older_than: Option<DurationMs>,
    /// The time from which all its decisions were made.
    pub since: Option<TimestampMs>,
    /// The time before which all its decisions were made.
    pub until: Option<TimestampMs>,
    /// Its flow.
    pub flow: Option<String>,
    /// Its `pattern`, which cases with the same reason codes share.
    pub pattern: Option<String>,
    /// Its highest expected loss.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub expected_loss_max: Option<u64>,
    /// The reason, for the audit. Only a dry run needs none. Leave personal data out.
    #[schemars(length(max = 200))]
    pub why: String,
    /// Whether to count the cases, and close none.
    pub dry_run: bool,
    /// `next` of the previous response.
    pub cursor: Option<String>,
}

/// The cases of one page that passed the filters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClosedCases {
    /// Those that are closed, or that a dry run would close.
    pub closed: u64,
    /// Those that stay open for a sanctions hit, or a link to a terminated unit.
    pub kept_with_hit: u64,
    /// Those that stay open because somebody holds them, or has assigned, escalated, reviewed or
    /// reopened them.
    pub kept_in_review: u64,
    /// Those that stay open because a random sample or a rollout needs their `code`.
    pub kept_sampled: u64,
    /// The `cursor` with which to repeat the request; `null` after the last page.
    pub next: Option<String>,
}

/// The request for a lease.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TakeRequest {
    /// An id with which a retry gets the same case.
    #[serde(default)]
    #[schemars(length(max = 128))]
    pub request_id: Option<String>,
}

/// The request for the next case.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NextRequest {
    /// The queue. It may be absent if there is only one.
    #[serde(default)]
    pub queue: Option<String>,
    /// An id with which a retry gets the same case.
    #[serde(default)]
    #[schemars(length(max = 128))]
    pub request_id: Option<String>,
    /// Whether a case of the queue that the reviewer holds comes before a new one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resume: bool,
}

/// The case that a reviewer has taken.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NextCase {
    /// The case; `null` if none waits for this reviewer.
    pub case: Option<Case>,
}

/// The end of a lease without a review.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaveRequest {
    /// The id of the lease. Without it, any lease under the caller's name counts.
    #[serde(default)]
    pub lease: Option<String>,
}

/// A review.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ResolveRequest {
    /// One of the queue's reasons.
    pub reason: String,
    /// The id of the lease. Without it, any lease under the caller's name counts.
    #[serde(default)]
    pub lease: Option<String>,
    /// The number of decisions that the reviewer saw; by default that of the lease. The review fails if
    /// more have joined.
    #[serde(default)]
    pub decisions_seen: Option<u32>,
    /// A list to which the resolution adds the unit.
    #[serde(default)]
    pub list: Option<Listing>,
    /// The false hits of the case. A reason with a negative label must dismiss every open hit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dismiss: Vec<crate::HitChoice>,
    /// The right class, such as an industry's code. Retraining learns from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
}

/// A note or a comment.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TextRequest {
    /// The text.
    #[schemars(length(min = 1, max = 2000))]
    pub text: String,
}

const fn of_cases(route: Typed, role: Role) -> Typed {
    route.area(Area::Reviewing).role(role).counted_as("/v1/cases").refuses(&[404, 409, 421, 422])
}

const fn verb(
    path: &'static str,
    operation: &'static str,
    summary: &'static str,
) -> Typed<CaseParameters, (), Case> {
    of_cases(Route::post(path, operation, summary), Role::Reviewer)
        .parameters()
        .returns("The case.")
}

/// The queues.
pub const LIST_QUEUES: Typed<(), (), QueueList> =
    of_cases(Route::get("/v1/queues", "list_queues", "Lists the queues."), Role::Viewer)
        .returns("The queues with their backlogs.");

/// The report of a queue.
pub const GET_QUEUE: Typed<ReportParameters, (), QueueReport> = of_cases(
    Route::get("/v1/queues/{key}", "get_queue", "Returns a queue's backlog, times and reviewers."),
    Role::Viewer,
)
.parameters()
.returns("The report.");

/// The cases of a queue.
pub const LIST_CASES: Typed<CaseListParameters, (), CaseList> = of_cases(
    Route::get("/v1/cases", "list_cases", "Lists cases in the order of their queue."),
    Role::Viewer,
)
.parameters()
.returns("The cases.");

/// The opening of cases by a person.
pub const OPEN_CASES: Typed<QueueParameters, OpenCases, OpenedCases> = of_cases(
    Route::post("/v1/queues/{key}/cases", "open_cases", "Opens cases for recorded decisions."),
    Role::Editor,
)
.parameters()
.body()
.returns("What became of the decisions.");

/// The closing of cases in bulk.
pub const CLOSE_CASES: Typed<QueueParameters, CloseCases, ClosedCases> = of_cases(
    Route::post(
        "/v1/queues/{key}/close",
        "close_cases",
        "Closes a page of the cases that pass a filter, without a label.",
    ),
    Role::Editor,
)
.parameters()
.body()
.returns("The numbers of closed and kept cases, and the cursor of the next page.");

/// The next case.
pub const NEXT_CASE: Typed<(), NextRequest, NextCase> = of_cases(
    Route::post("/v1/cases:next", "next_case", "Takes the next case with a lease."),
    Role::Reviewer,
)
.optional_body()
.returns("The case.");

/// One case.
pub const GET_CASE: Typed<CaseParameters, (), Case> =
    of_cases(Route::get("/v1/cases/{key}", "get_case", "Returns a case."), Role::Viewer)
        .parameters()
        .returns("The case.");

/// What a reviewer sees.
pub const CASE_CONTEXT: Typed<CaseParameters, (), CaseContext> = of_cases(
    Route::get(
        "/v1/cases/{key}/context",
        "case_context",
        "Returns a case with its decision, history, notes and similar cases.",
    ),
    Role::Reviewer,
)
.parameters()
.returns("The case and its context.");

/// A lease on one case.
pub const TAKE_CASE: Typed<CaseParameters, TakeRequest, Case> =
    verb("/v1/cases/{key}:take", "take_case", "Takes a case, or extends the caller's lease.")
        .optional_body();

/// The return of a case.
pub const RELEASE_CASE: Typed<CaseParameters, LeaveRequest, Case> =
    verb("/v1/cases/{key}:release", "release_case", "Returns a case to its queue.").optional_body();

/// The escalation of a case.
pub const ESCALATE_CASE: Typed<CaseParameters, LeaveRequest, Case> = verb(
    "/v1/cases/{key}:escalate",
    "escalate_case",
    "Passes a case to another queue or reviewer.",
)
.optional_body();

/// The assignment of a case.
pub const ASSIGN_CASE: Typed<CaseParameters, AssignRequest, Case> =
    verb("/v1/cases/{key}:assign", "assign_case", "Assigns a case to a reviewer.").body();

/// The review of a case.
pub const RESOLVE_CASE: Typed<CaseParameters, ResolveRequest, Case> =
    verb("/v1/cases/{key}:resolve", "resolve_case", "Reviews a case with a reason.").body();

/// The reopening of a resolved case.
pub const REOPEN_CASE: Typed<CaseParameters, ReopenRequest, ReopenedCase> = verb(
    "/v1/cases/{key}:reopen",
    "reopen_case",
    "Takes a resolution back, and opens a new case with its decisions.",
)
.body()
.returns("The new case, and the effects that remain.");

/// A new note.
pub const ADD_NOTE: Typed<CaseParameters, TextRequest, CaseNote> =
    verb("/v1/cases/{key}/notes", "add_note", "Adds a note to a case.").body().returns("The note.");
