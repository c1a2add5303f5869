//! Drafts: named change sets that wait for an approval or for their time.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use super::ChangeImpact;
use crate::kinds::{Kind, OwnershipPlace, Properties, Restoration};
use crate::settings::Role;
use crate::{ObjectKind, TimestampMs};

/// A change set with all that people have said about it. Only the leader writes it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangeDraft {
    /// The reason of the change.
    pub why: String,
    /// Everybody who has saved the draft. None of them may approve it.
    pub authors: Vec<String>,
    /// The changes.
    pub changes: Vec<DraftedChange>,
    /// The SHA-256 of the reason and the changes, which an approval names.
    pub content: String,
    /// The number of tests of rules and flows that passed when the draft was saved.
    pub tests_passed: u64,
    /// The backtest of this content.
    pub backtest: Option<DraftBacktest>,
    /// The comments, oldest first.
    pub comments: Vec<DraftComment>,
    /// The approvals of this content.
    pub approvals: Vec<DraftApproval>,
    /// The order to publish at a set time.
    pub schedule: Option<Publication>,
    /// The reason why the last publication at a set time failed.
    pub failure: Option<String>,
    /// The publication. After it the draft no longer changes.
    pub published: Option<Publication>,
}

impl ChangeDraft {
    /// Returns the draft that starts a rollout of this one's changes.
    #[must_use]
    pub fn as_rollout(&self, name: &str, pace: &Map<String, Json>) -> Self {
        let mut draft = self.clone();
        // The texts are stored now, and apply when the promotion gives their objects this meaning.
        let values = draft.changes.extract_if(.., |change| change.kind != ObjectKind::Source);
        let mut body = Json::Object(pace.clone());
        body["changes"] =
            values.map(|it| json!({ "kind": it.kind, "name": it.name, "body": it.body })).collect();
        body["rollout"] = name.into();
        body["description"] = self.why.as_str().into();
        let name = name.to_owned();
        draft.changes.insert(
            0,
            DraftedChange {
                kind: ObjectKind::Rollout,
                name,
                expected_revision: 0,
                body,
                patch: false,
            },
        );
        draft
    }
}

/// A change of one object in a draft.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DraftedChange {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// The revision of the object that the draft replaces; 0 for a new object, and for a patch that
    /// fits any revision.
    pub expected_revision: u64,
    /// The new value; `null` deletes the object.
    #[serde(default)]
    pub body: Json,
    /// Whether `body` is a patch of a list: entries to `add`, and values to `remove`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub patch: bool,
}

impl DraftedChange {
    /// Returns the revision that the object must have at the publication, if any.
    #[must_use]
    pub fn expectation(&self) -> Option<u64> {
        (!self.patch || self.expected_revision > 0).then_some(self.expected_revision)
    }
}

/// The totals of a backtest. They name no decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DraftBacktest {
    /// Id of the backtest.
    pub id: String,
    /// The flow.
    pub flow: String,
    /// The times of the first and the last decision.
    pub period: Option<[TimestampMs; 2]>,
    /// The number of decisions.
    pub decisions: u64,
    /// The decisions whose outcome the draft changes.
    pub changed: u64,
    /// The positives that are not approved, without the draft and with it.
    pub caught: [u64; 2],
    /// The negatives that are not approved, without the draft and with it.
    pub false_alarms: [u64; 2],
    /// Each outcome before and after, with its money. Backtests of older releases lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impact: Option<Box<ChangeImpact>>,
}

/// A comment on a draft.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DraftComment {
    /// The writer.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
    /// The text.
    pub text: String,
}

/// The consent of a second person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DraftApproval {
    /// The approver.
    pub by: String,
    /// The approver's role.
    pub role: Role,
    /// The time.
    pub at: TimestampMs,
    /// The approved content.
    pub content: String,
}

/// A publication, or the order for one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Publication {
    /// The publisher.
    pub by: String,
    /// The publisher's role.
    pub role: Role,
    /// The time.
    pub at: TimestampMs,
    /// The reason why it did not wait for an approval.
    pub emergency: Option<String>,
    /// The flow and the pace of the rollout that it started, which has the draft's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Map<String, Json>>,
}

impl Kind for ChangeDraft {
    const PROPERTIES: Properties = Properties {
        title: "Drafts",
        changed_only_by: Some("a draft changes by the routes /v1/drafts, or `verdict drafts`"),
        restoration: Restoration::Never("is changed by `verdict drafts` alone"),
        ownership: OwnershipPlace::Nowhere,
        example: ("stricter", r#"{"why":"more fraud"}"#),
        ..Properties::PLAIN
    };
}
