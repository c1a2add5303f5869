//! Drafts of change sets, their approvals and their publication.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::ChangeDraft;

use crate::{Area, Deadline, ObjectChange, ObjectReference, Role, Route, TextRequest, Typed};

/// A draft with its standing against the current catalogue.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DraftView {
    /// Its name.
    pub name: String,
    /// The revision of its last change. For a published draft, that of its publication.
    pub revision: u64,
    /// Its state.
    pub state: DraftState,
    /// The weakest role whose approval it needs; `null` if no guard covers it.
    pub needs: Option<Role>,
    /// The objects that have changed since it was saved.
    pub conflicts: Vec<ObjectReference>,
    /// The draft. In a list, the values of its changes are empty.
    pub draft: ChangeDraft,
}

/// The state of a draft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DraftState {
    /// It needs an approval.
    Waiting,
    /// It can be published.
    Ready,
    /// It is published at its set time.
    Scheduled,
    /// One of its objects has changed. Its approvals have ended: save it again.
    Outdated,
    /// It is published.
    Published,
}

/// The drafts in the scope of the key.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DraftList {
    /// The drafts, newest first.
    pub drafts: Vec<DraftView>,
}

/// The name of a draft.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DraftParameters {
    /// The draft.
    pub key: String,
}

/// The content of a draft.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SaveDraft {
    /// The reason of the change.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// The findings in spite of which the change goes ahead, such as `refuses_requests`. The history
    /// adds them to the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub accept: Vec<String>,
    /// The changes. One without `expected_revision` replaces the object as it is now.
    pub changes: Vec<ObjectChange>,
    /// The `content` of the draft from which the edit began, or an empty text for a new draft. The
    /// save fails if the draft has other content now. Without it, the save replaces any content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub base: Option<String>,
}

/// An approval.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveDraft {
    /// The `content` of the draft that the approver has read.
    pub content: String,
}

/// The order to publish.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishDraft {
    /// The `content` of the draft that the publisher has read.
    pub content: String,
    /// The time of the publication; at once if absent.
    #[serde(default)]
    pub at: Option<TimestampMs>,
    /// The reason to publish without an approval. It raises an alert.
    #[serde(default)]
    pub emergency: Option<String>,
    /// The findings in spite of which the draft is published at once, beside those that it accepts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub accept: Vec<String>,
    /// The reason to accept them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// Starts a rollout with the draft's name and changes, in place of serving them at once. It has
    /// `flow`, and may have `other_flows`, `steps`, `guardrails` and `watch_for`, as a rollout does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<serde_json::Map<String, serde_json::Value>>,
}

/// A finished backtest of a draft.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AttachBacktest {
    /// The id of a backtest that was started with `draft`.
    pub id: String,
}

const fn of_draft(route: Typed) -> Typed<DraftParameters, (), DraftView> {
    route
        .area(Area::Changing)
        .role(Role::Viewer)
        .counted_as("/v1/drafts")
        .parameters()
        .returns("The draft.")
        .refuses(&[404, 409, 422])
}

/// The drafts.
pub const LIST_DRAFTS: Typed<(), (), DraftList> =
    Route::get("/v1/drafts", "list_drafts", "Lists the drafts.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .returns("The drafts.");

/// One draft.
pub const GET_DRAFT: Typed<DraftParameters, (), DraftView> =
    of_draft(Route::get("/v1/drafts/{key}", "get_draft", "Returns a draft."));

/// The saving of a draft.
pub const SAVE_DRAFT: Typed<DraftParameters, SaveDraft, DraftView> =
    of_draft(Route::post("/v1/drafts/{key}", "save_draft", "Checks a draft and saves it."))
        .describe(
            "It needs the role editor or the scope `drafts`. To replace a draft needs the right to \
             discard it. New content ends all approvals.",
        )
        .deadline(Deadline::Activation)
        .body();

/// The end of a draft.
pub const DISCARD_DRAFT: Typed<DraftParameters, (), DraftView> =
    of_draft(Route::delete("/v1/drafts/{key}", "discard_draft", "Deletes an unpublished draft."));

/// A comment.
pub const COMMENT_DRAFT: Typed<DraftParameters, TextRequest, DraftView> =
    of_draft(Route::post("/v1/drafts/{key}/comments", "comment_draft", "Adds a comment.")).body();

/// The backtest of a draft.
pub const ATTACH_BACKTEST: Typed<DraftParameters, AttachBacktest, DraftView> =
    of_draft(Route::post(
        "/v1/drafts/{key}/backtest",
        "attach_backtest",
        "Stores the totals of a backtest in its draft.",
    ))
    .body();

/// An approval.
pub const APPROVE_DRAFT: Typed<DraftParameters, ApproveDraft, DraftView> =
    of_draft(Route::post("/v1/drafts/{key}/approve", "approve_draft", "Approves a draft."))
        .role(Role::Editor)
        .body();

/// A publication.
pub const PUBLISH_DRAFT: Typed<DraftParameters, PublishDraft, DraftView> = of_draft(Route::post(
    "/v1/drafts/{key}/publish",
    "publish_draft",
    "Publishes a draft, now or at a set time.",
))
.role(Role::Editor)
.deadline(Deadline::Activation)
.body();

/// The end of an order to publish at a set time.
pub const UNSCHEDULE_DRAFT: Typed<DraftParameters, (), DraftView> = of_draft(Route::delete(
    "/v1/drafts/{key}/publish",
    "unschedule_draft",
    "Cancels the publication at a set time.",
))
.role(Role::Editor);
