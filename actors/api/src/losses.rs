//! Records that are lost, and whether a member can stop without a loss.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::{Role, Route, Typed};

/// Records that the cluster no longer has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LossReport {
    /// Id of the loss.
    pub id: String,
    /// The node that made the decisions. Searches name it in `missing`.
    pub node_id: u64,
    /// Their journal, if it is known.
    pub journal: Option<String>,
    /// What is lost.
    pub part: String,
    /// Whether the records are known to have existed. A node that was cut off may have made none.
    pub certain: bool,
    /// The earliest time of the records, if it is known.
    pub since: Option<TimestampMs>,
    /// Their latest time, if it is known.
    pub until: Option<TimestampMs>,
    /// What happened.
    pub cause: String,
    /// When the cluster detected it.
    pub found_at: TimestampMs,
    /// The operator who accepted it. Searches and alerts then no longer name it.
    pub accepted_by: Option<String>,
}

/// The losses of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LossList {
    /// The open losses and the recently accepted ones, oldest first.
    pub losses: Vec<LossReport>,
}

/// A request to accept losses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LossAcceptance {
    /// The ids of the losses.
    #[schemars(length(min = 1, max = 1024))]
    pub ids: Vec<String>,
    /// The reason, for the audit.
    #[serde(default)]
    pub why: Option<String>,
}

/// The parameters of [`SAFE_TO_STOP`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StopParameters {
    /// The id, name or peer address of a member; the responding node if absent.
    pub node: Option<String>,
}

/// What depends on one member alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StopSafety {
    /// The member.
    pub node_id: u64,
    /// Whether no record, vote or window depends on it alone.
    pub safe: bool,
    /// What depends on it.
    pub reasons: Vec<String>,
    /// How its stop can degrade decisions, although nothing is lost. These do not change `safe`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// `GET /v1/admin/losses`.
pub const LOSSES: Typed<(), (), LossList> =
    Route::get("/v1/admin/losses", "losses", "Lists the records that the cluster has lost.")
        .whole_scope(Role::Operator)
        .counted_as("/v1/admin")
        .returns("The losses.")
        .refuses(&[404]);

/// `POST /v1/admin/losses/accept`.
pub const ACCEPT_LOSSES: Typed<(), LossAcceptance, LossList> = Route::post(
    "/v1/admin/losses/accept",
    "accept_losses",
    "Accepts losses, so that searches and alerts no longer name them.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.body()
.returns("The losses after the change.")
.refuses(&[404]);

/// `GET /v1/admin/safe-to-stop`.
pub const SAFE_TO_STOP: Typed<StopParameters, (), StopSafety> = Route::get(
    "/v1/admin/safe-to-stop",
    "safe_to_stop",
    "Checks that no record, vote or window depends on one member alone.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.parameters()
.returns("The result.")
.refuses(&[404]);
