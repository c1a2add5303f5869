//! Backtests on the records of all nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_history::backtest::BacktestOptions;
use verdict_history::{BacktestJob, BacktestRows};

use crate::{Area, Deadline, ObjectChange, Role, Route, Typed, is_false};

/// The start of a backtest. With only `flow`, it replays the unchanged revision.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(example = serde_json::json!({ "flow": "payment", "since": "2026-03-01T00:00:00Z" }))]
pub struct BacktestRequest {
    /// The flow. Only `blame` needs none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<String>,
    /// The earliest `as_of`. Earlier decisions only warm the windows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<TimestampMs>,
    /// The end of the period, exclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<TimestampMs>,
    /// The draft, as changes of the current catalogue. Send a new model to `POST /v1/models` first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<ObjectChange>,
    /// In place of `changes`: the name of a saved draft.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draft: Option<String>,
    /// The base, as changes of the current catalogue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub base: Vec<ObjectChange>,
    /// What the report measures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub options: Option<BacktestOptions>,
    /// Whether the node keeps a row for each decision.
    #[serde(default, skip_serializing_if = "is_false")]
    pub rows: bool,
    /// In place of a draft: finds the revision from which this decision came out as it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blame: Option<String>,
    /// In place of a draft: lists the decisions that this revision altered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub recall: Option<u64>,
}

/// The parameters that name a backtest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestParameters {
    /// The backtest's id. To cancel it, append `:cancel`.
    pub key: String,
}

/// The parameters of a page of rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestRowParameters {
    /// The backtest's id.
    pub key: String,
    /// The number of rows before the page.
    #[schemars(range(min = 0, max = 4_294_967_295_u64))]
    pub offset: Option<u64>,
}

/// `POST /v1/backtests`.
pub const START_BACKTEST: Typed<(), BacktestRequest, BacktestJob> =
    Route::post("/v1/backtests", "start_backtest", "Starts a backtest.")
        .describe(
            "It decides the records of all nodes again, and changes nothing. A draft that reads a \
         sensitive value needs the scope `sensitive`.",
        )
        .area(Area::Deciding)
        .role(Role::Viewer)
        .deadline(Deadline::Activation)
        .body()
        .returns("The job.")
        .refuses(&[404, 409, 421, 422]);

/// `GET /v1/backtests/{id}`.
pub const GET_BACKTEST: Typed<BacktestParameters, (), BacktestJob> = Route::get(
    "/v1/backtests/{key}",
    "get_backtest",
    "Returns a backtest with its progress and result.",
)
.area(Area::Deciding)
.role(Role::Viewer)
.parameters()
.returns("The job.")
.refuses(&[404, 409, 421]);

/// `POST /v1/backtests/{id}:cancel`.
pub const CANCEL_BACKTEST: Typed<BacktestParameters, (), BacktestJob> =
    Route::post("/v1/backtests/{key}", "cancel_backtest", "Cancels a backtest.")
        .describe(
            "Only the key that started it and operators may. A job that has ended stays as it is.",
        )
        .area(Area::Deciding)
        .role(Role::Viewer)
        .parameters()
        .returns("The job.")
        .refuses(&[404, 409, 421]);

/// `GET /v1/backtests/{id}/rows`.
pub const BACKTEST_ROWS: Typed<BacktestRowParameters, (), BacktestRows> = Route::get(
    "/v1/backtests/{key}/rows",
    "backtest_rows",
    "Returns a page of a backtest's rows.",
)
.describe(
    "A backtest with `rows` has one for each decision, and a recall one for each altered decision.",
)
.area(Area::Deciding)
.role(Role::Viewer)
.counted_as("/v1/backtests/{key}")
.parameters()
.returns("The page.")
.refuses(&[404, 409, 421]);
