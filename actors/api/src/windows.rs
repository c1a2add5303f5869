//! The windows of one key, by node.

pub(crate) mod history;
pub(crate) mod imports;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::TimestampMs;

use crate::{Role, Route, Typed};

/// A request for the windows of a key. The key is in the body, because proxies log paths.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WindowsRequest {
    /// The flow that reads the windows.
    pub flow: String,
    /// The value of the key field, such as a card's id. A number is given as text.
    pub key: String,
    /// Limits the response to the windows whose key is this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

/// The windows of a key as the responding node has them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyWindows {
    /// The flow.
    pub flow: String,
    /// The responding node.
    pub node_id: u64,
    /// The time at which the windows end.
    pub as_of: TimestampMs,
    /// The windows whose key field can hold the key, in the order of the flow.
    pub windows: Vec<KeyWindow>,
}

/// One window of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyWindow {
    /// The window as rules write it.
    pub window: String,
    /// Its key field.
    pub field: String,
    /// The value over all nodes; `null` if it is unknown, such as the maximum of no events.
    pub value: Json,
    /// Whether a decision would say `windows_partial`.
    pub partial: bool,
    /// The key's home in the responding node's region; `null` unless the window is exact.
    pub home: Option<u64>,
    /// The parts: of each member that serves the flow, and of each removed one that has events.
    pub nodes: Vec<NodeWindow>,
}

/// The events of a window that one node has recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeWindow {
    /// The node.
    pub node_id: u64,
    /// Its region; `null` if it is no longer a member.
    pub region: Option<String>,
    /// The window's value over these events alone.
    pub value: Json,
    /// Age of this part on the responding node, in milliseconds. It is `null` for a removed node,
    /// and for a member with which the responding node has not caught up since its start.
    pub lag_ms: Option<u64>,
}

/// `POST /v1/admin/windows`.
pub const KEY_WINDOWS: Typed<(), WindowsRequest, KeyWindows> =
    Route::post("/v1/admin/windows", "key_windows", "Shows a flow's windows for a key, by node.")
        .describe(
            "It changes nothing and counts nothing. The node neither logs nor stores the key.",
        )
        .whole_scope(Role::Operator)
        .counted_as("/v1/admin")
        .body()
        .returns("The windows.")
        .refuses(&[404]);
