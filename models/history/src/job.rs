//! A backtest on the records of a cluster: its state, and what blame and recall find.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;

use crate::backtest::BacktestReport;

/// The state of a backtest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BacktestState {
    /// It waits for another backtest of its node.
    Queued,
    /// It reads records, or decides them.
    Running,
    /// It has its result.
    Done,
    /// It has an error.
    Failed,
    /// Somebody cancelled it.
    Cancelled,
}

impl BacktestState {
    /// Returns whether the state is final.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Queued | Self::Running)
    }
}

/// A backtest with its progress. When it is done, it has one of `report`, `blame` and `recall`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct BacktestJob {
    /// The id. It names the node that runs the job, and every node responds for it.
    pub id: String,
    /// The flow.
    pub flow: String,
    /// The catalogue's revision at the start.
    pub revision: u64,
    /// The state.
    pub state: BacktestState,
    /// The progress.
    pub progress: BacktestProgress,
    /// The comparison of the draft with the base.
    pub report: Option<BacktestReport>,
    /// The origin of a decision's outcome.
    pub blame: Option<Blame>,
    /// The effect of a revision.
    pub recall: Option<Recall>,
    /// The code and the cause of a failure.
    pub error: Option<String>,
    /// The `content` of the saved draft that it tests.
    pub draft: Option<String>,
}

/// The progress of a backtest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestProgress {
    /// The records that it has gathered.
    pub records: u64,
    /// The decisions that it has computed again, or for blame the revisions.
    pub done: u64,
    /// The end of `done`; 0 while it gathers.
    pub total: u64,
}

/// A revision of the catalogue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PastRevision {
    /// Its number.
    pub revision: u64,
    /// Its time.
    pub at: TimestampMs,
    /// Its author.
    pub author: String,
    /// The author's reason.
    pub why: String,
    /// The first objects that it changed.
    pub objects: Vec<String>,
}

/// The revision from which a decision came out as it did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Blame {
    /// The decision.
    pub decision_id: String,
    /// The revision that decided it.
    pub decided_at_revision: u64,
    /// Its outcome.
    pub outcome: Outcome,
    /// The revision that brought this outcome; `null` if the search ended without one.
    pub cause: Option<PastRevision>,
    /// The outcome before that revision; `null` if the flow did not exist or rejected the request.
    pub outcome_before: Option<Outcome>,
    /// What the search could not know.
    pub notes: Vec<String>,
}

/// The decisions that a revision altered. The job's rows list them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Recall {
    /// The revision.
    pub cause: PastRevision,
    /// The decisions at or after it that were compared.
    pub decisions: u64,
    /// Those that would have had another outcome without it.
    pub changed: u64,
    /// The sum in `money`; `null` if that has several currencies, or the flow has no field for money.
    pub amount: Option<f64>,
    /// That money by currency, converted by the flow's rates. An unknown currency has the empty name.
    #[serde(default)]
    pub money: BTreeMap<String, f64>,
    /// What the search could not know.
    pub notes: Vec<String>,
}

impl Recall {
    /// Returns the sum of the only currency; `None` if there are several.
    #[must_use]
    pub fn only_sum(money: &std::collections::BTreeMap<String, f64>) -> Option<f64> {
        (money.len() <= 1).then(|| money.values().next().copied().unwrap_or(0.0))
    }
}

/// A page of a backtest's rows, in the order of `as_of`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BacktestRows {
    /// The columns of all rows.
    pub columns: Vec<String>,
    /// The rows. None has a sensitive field.
    pub rows: Vec<Map<String, Json>>,
    /// The `offset` of the next page; `null` at the end.
    pub next: Option<u64>,
}
