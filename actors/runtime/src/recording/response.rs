//! The response to a decision request.

use std::sync::Arc;

use verdict_config::definition::Outcome;

use crate::observation::Durations;

/// The response to a decision request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecisionResponse {
    /// The decision's id.
    pub decision_id: Arc<str>,
    /// The revision that the decision used.
    pub revision: u64,
    /// The decision's outcome.
    pub outcome: Outcome,
    /// The response's JSON, as recorded.
    pub json: Vec<u8>,
    /// Whether this is the stored response to a repeated request.
    pub repeated: bool,
    /// The time of each stage. A stored response has none.
    pub durations: Durations,
}
