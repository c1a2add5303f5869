//! Counts and examples of the rows that a history cannot use as they are.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::Fault;

/// Maximum examples of one kind.
const EXAMPLES_MAX: usize = 5;

/// What is wrong with a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// A decision has no valid time, or its flow rejects it.
    InvalidRow,
    /// A decision is older than the one before it.
    OutOfOrder,
    /// A later row has the id of this one.
    RepeatedId,
    /// So many rows share ids that these name something else.
    SharedId,
    /// A row without an id has the same cells as a later one.
    EqualRow,
    /// A label is empty, while others say that their rows are negative.
    EmptyLabel,
    /// A time is far from all others.
    WildTime,
    /// A local time occurs twice, because the clocks went back.
    RepeatedHour,
    /// An outcome or a label cannot be read.
    InvalidOutcome,
    /// No decision has the id of an outcome.
    UnknownId,
    /// Several decisions have the id of an outcome.
    AmbiguousId,
    /// An outcome is older than its decision.
    OutcomeBeforeDecision,
    /// An outcome has the time of its decision.
    OutcomeWithDecision,
    /// The label reads no such outcome.
    UnreadOutcome,
    /// A model could not run.
    ModelFailed,
    /// A row is an item of an earlier one with its id.
    LineItem,
}

impl ProblemKind {
    /// Describes the rows, and what became of them.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::InvalidRow => "Invalid rows, which have no values and count in no window",
            Self::OutOfOrder => "Rows that are older than the row before, so the file was sorted",
            Self::RepeatedId => {
                "Rows that count nowhere, because a later row with their id replaces them"
            }
            Self::SharedId => {
                "Rows that repeat an id. Too many have another time to be corrections, so all count: \
                 --id names another column"
            }
            Self::EqualRow => {
                "Rows that equal a later one. Without --id each counts, and copies can make figures too good"
            }
            Self::EmptyLabel => {
                "Empty labels beside labels 0. They count as good, unless the label's file has \
                 `silence: unknown`"
            }
            Self::WildTime => {
                "Times far from all others, which move neither the start nor the end of the history"
            }
            Self::RepeatedHour => {
                "Times in the hour that occurs twice. They are read as the first, unless the order of \
                 the rows shows the second"
            }
            Self::InvalidOutcome => "Invalid outcomes, whose decisions have no label",
            Self::UnknownId => "Outcomes with an unknown id, which count nowhere",
            Self::AmbiguousId => "Outcomes whose id names several decisions, which have no label",
            Self::OutcomeBeforeDecision => "Outcomes before their decision, which has no label",
            Self::OutcomeWithDecision => {
                "Outcomes at the very time of their decision. If they arrived later, windows know \
                 them too early"
            }
            Self::UnreadOutcome => "Outcomes that the label does not read, which count nowhere",
            Self::LineItem => {
                "Line items, which count nowhere, because the first row of an id stands for the order"
            }
            Self::ModelFailed => "Rows for which a model failed, so the flow's policy decided",
        }
    }
}

/// The rows with one kind of problem.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Problem {
    /// Their number.
    pub count: u64,
    /// The first ones, with file and line.
    pub examples: Vec<Fault>,
}

/// The problems of a history by kind.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Problems(pub BTreeMap<ProblemKind, Problem>);

impl Problems {
    /// Counts a row.
    pub fn add(&mut self, kind: ProblemKind, fault: impl FnOnce() -> Fault) {
        let problem = self.0.entry(kind).or_default();
        problem.count += 1;
        if problem.examples.len() < EXAMPLES_MAX {
            problem.examples.push(fault());
            // The reading of a file runs ahead of its windows.
            problem.examples.sort_by_key(|fault| fault.line);
        }
    }
}
