//! The rows of a training set.

use serde::{Deserialize, Serialize};

use verdict_config::TimestampMs;
use verdict_config::kinds::definition::SetManifest;
use verdict_config::model::ModelRow;

/// One labelled decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SetRow {
    /// The id of the decision.
    pub decision: u128,
    /// The keyed hash of the unit, equal on all nodes.
    pub unit: Option<u128>,
    /// The time of the decision.
    pub at: TimestampMs,
    /// One cell for each column of the query.
    pub cells: ModelRow,
    /// The true label, as the model names it.
    pub label: String,
    /// The arrival of the outcome that decided the label, else the maturity.
    pub labelled_at: TimestampMs,
    /// The key that sent this outcome.
    pub key: Option<String>,
    /// The source that this outcome names.
    pub source: Option<String>,
    /// How many decisions the row stands for; above 1 in a control group.
    pub weight: f64,
    /// Whether the flow declined, or would have without the control group.
    pub declined: bool,
    /// Whether a window, or a field that the flow got later, was filled in afterwards.
    pub backfilled: bool,
}

/// A training set in memory.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TrainingSet {
    /// The description.
    pub manifest: SetManifest,
    /// The rows, by time and id.
    pub rows: Vec<SetRow>,
}
