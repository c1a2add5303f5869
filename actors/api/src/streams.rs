//! Streams: resolutions, decisions and outcomes, oldest first from a cursor.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::{Area, Role, Route, Typed};

/// The parameters of a stream.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct StreamParameters {
    /// `cursor` of the previous page, or `now`. Without one, the stream begins with its oldest item.
    pub cursor: Option<String>,
    /// Only the items of this flow.
    pub flow: Option<String>,
    /// About the most items of a page; 100 if absent.
    #[schemars(range(min = 1, max = 1000))]
    pub limit: Option<u64>,
    /// Whether the stream of resolutions also has each reopening, as an item with `reopening` and
    /// `decisions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reopenings: Option<bool>,
}

/// A page of a stream. After a failure in the cluster an item can come again.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct StreamPage {
    /// Resolved cases, records as an export has them, or reported outcomes.
    #[schemars(with = "Vec<serde_json::Value>")]
    pub items: Vec<Box<RawValue>>,
    /// The cursor of the next page. Store it after you have handled the items.
    pub cursor: String,
    /// Whether the next page can follow at once.
    pub more: bool,
    /// Whether items after the given cursor have expired, or may be among records that are lost.
    pub has_gap: bool,
    /// The members whose items come later, because they did not respond.
    pub silent: Vec<u64>,
    /// The flows whose items this node may not pass on, each with the reason.
    pub flows_left_out: BTreeMap<String, String>,
}

const fn stream(
    path: &'static str,
    operation: &'static str,
    summary: &'static str,
) -> Typed<StreamParameters, (), StreamPage> {
    Route::get(path, operation, summary)
        .area(Area::Reviewing)
        .role(Role::Viewer)
        .counted_as("/v1/streams")
        .parameters()
        .returns("A page.")
        .refuses(&[404, 421])
}

/// The resolved cases. The application that asks for decisions may read them.
pub const STREAM_RESOLUTIONS: Typed<StreamParameters, (), StreamPage> =
    stream("/v1/streams/resolutions", "stream_resolutions", "Reads resolved cases from a cursor.")
        .role(Role::Decider);

/// The decisions of all nodes.
pub const STREAM_DECISIONS: Typed<StreamParameters, (), StreamPage> =
    stream("/v1/streams/decisions", "stream_decisions", "Reads decisions from a cursor.");

/// The outcomes of all nodes.
pub const STREAM_OUTCOMES: Typed<StreamParameters, (), StreamPage> =
    stream("/v1/streams/outcomes", "stream_outcomes", "Reads reported outcomes from a cursor.");
