//! The recount of a rollout's evidence from the journal of one node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_rollouts::evidence::Sum;

use crate::{Role, Route, Typed};

/// A request for one page of a recount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecountRequest {
    /// The node that counts.
    pub node_id: u64,
    /// `last.evidence` of a `rollout_state`.
    pub evidence: Json,
    /// `next` of the previous page.
    #[serde(default)]
    pub cursor: Option<u64>,
}

/// One page of a recount. The sums of all pages are the node's result.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecountPage {
    /// Count and sum of the canary.
    pub canary: Sum,
    /// Count and sum of the control.
    pub control: Sum,
    /// Requests of the run that this page found whole, with their outcomes.
    pub samples: u64,
    /// The requests that all pages find if nothing is dropped, corrupted or erased.
    pub samples_expected: u64,
    /// Cursor of the next page; `null` on the last page.
    pub next: Option<u64>,
    /// The reason if the node cannot count.
    pub unavailable: Option<String>,
}

/// `POST /v1/admin/recount`.
pub const RECOUNT: Typed<(), RecountRequest, RecountPage> = Route::post(
    "/v1/admin/recount",
    "recount",
    "Counts a node's part of a rollout's evidence again.",
)
.describe("It changes nothing. A page has about half a second of work.")
.whole_scope(Role::Viewer)
.counted_as("/v1/admin")
.body()
.returns("A page.")
.refuses(&[404]);
