//! Sessions of browsers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Role, Route, Typed};

/// The proof that begins a session: `key` or `token`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignInRequest {
    /// An API key with the role `viewer` or a stronger one.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub key: Option<String>,
    /// The one-time token that `verdict dev` prints.
    #[serde(default)]
    pub token: Option<String>,
    /// The path below which the browser reaches the node, for the cookie; `/` if absent.
    #[serde(default)]
    #[schemars(regex(pattern = "^/[!-:<-~]{0,255}$"))]
    pub path: Option<String>,
}

/// The caller of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Session {
    /// The name of the key.
    pub name: String,
    /// Its role.
    pub role: Role,
    /// The flows to which it is limited; `null` for all.
    pub flows: Option<Vec<String>>,
    /// Whether it is limited to flows or to regions.
    pub is_limited: bool,
    /// Whether the caller may work on cases.
    pub reviews: bool,
    /// Whether the caller may write drafts.
    pub drafts: bool,
    /// Whether the caller sees sensitive fields.
    #[serde(default)]
    pub sensitive: bool,
    /// For an operator, the groups in this node's settings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<verdict_config::settings::GroupRights>,
    /// The value of `X-CSRF-Token` for each request with the cookie but `GET`; `null` without a cookie.
    pub csrf_token: Option<String>,
    /// The percentage of its history that `verdict dev --live` has generated; `null` on other nodes.
    pub generated_percent: Option<u8>,
    /// After the end of a sign-on, the address at which a browser ends the provider's session too. Add
    /// the sign-on's `id_token` to its query as `id_token_hint`. It is absent if the provider names none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_out_url: Option<String>,
}

/// The start of a session.
pub const SIGN_IN: Typed<(), SignInRequest, Session> =
    Route::post("/sign-in", "sign_in", "Sets a cookie that stands for an API key on every node.")
        .describe("The session lasts twelve hours, and ends with its key.")
        .counted_as("/v1/session")
        .body()
        .returns("The session.")
        .refuses(&[400, 401, 403, 413, 415, 422, 503]);

/// The caller.
pub const GET_SESSION: Typed<(), (), Session> =
    Route::get("/v1/session", "get_session", "Returns the name and the role of the caller.")
        .role(Role::Viewer)
        .returns("The caller.");

/// The end of a session.
pub const SIGN_OUT: Typed<(), (), Session> = Route::delete(
    "/v1/session",
    "sign_out",
    "Removes the cookie, and ends the session of a sign-on.",
)
.role(Role::Viewer)
.returns("The session that has ended.");
