//! The kinds of catalogue objects, for editors that keep no list of them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::ObjectKind;

use crate::{Area, Role, Route, Typed};

/// The format in which people write an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum KindFormat {
    /// A text in YAML, as `/v1/files` has it.
    Yaml,
    /// A value in JSON, as `/v1/objects` has it.
    Json,
}

/// The facts about a kind that an editor needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KindDescription {
    /// The kind.
    pub kind: ObjectKind,
    /// The heading above a list of its objects.
    pub title: String,
    /// The format of `first_text`, and of edits.
    pub format: KindFormat,
    /// The text with which a new object begins; `null` if the console's editor does not open the
    /// kind. Replace `$NAME` by the object's name, and `$FLOW` by a flow.
    pub first_text: Option<String>,
    /// The position among the tabs of the console's page of rules; `null` without a tab.
    pub tab: Option<u8>,
    /// Whether a change of an object can alter the outcome of a decision.
    pub alters_decisions: bool,
    /// Whether a rollback may name objects of the kind.
    pub can_be_restored: bool,
}

/// The kinds of a node's program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KindList {
    /// Every kind.
    pub kinds: Vec<KindDescription>,
}

/// The list of kinds.
pub const LIST_KINDS: Typed<(), (), KindList> =
    Route::get("/v1/kinds", "list_kinds", "Lists the kinds of objects.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .returns("The kinds.");
