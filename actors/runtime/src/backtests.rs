//! The order for a backtest, and the rights of a person who reads records.
//!
//! `verdict-backtests` runs the jobs. Requests and signed orders need these types without it.

use serde::{Deserialize, Serialize};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::Change;
use verdict_history::backtest::BacktestOptions;

use crate::error::RuntimeError;

/// What a person may read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The name of the person's key.
    pub key: String,
    /// The flows of the key; `None` for all.
    pub flows: Option<Vec<String>>,
    /// Whether the key may see sensitive values.
    pub sees_sensitive: bool,
}

impl Grant {
    /// Checks the right to read a flow.
    ///
    /// # Errors
    /// `Forbidden`.
    pub fn require_flow(&self, flow: &str) -> Result<(), RuntimeError> {
        if self.flows.as_ref().is_none_or(|flows| flows.iter().any(|own| own == flow)) {
            return Ok(());
        }
        Err(refusal(Code::Forbidden, format!("the key {} is not for the flow {flow}", self.key)))
    }

    /// Checks the right to see sensitive values. `cause` says why it is needed.
    ///
    /// # Errors
    /// `Forbidden`.
    pub fn require_sensitive(&self, cause: &str) -> Result<(), RuntimeError> {
        let detail = || {
            format!("{cause}, so it needs the scope `sensitive`, which the key {} lacks", self.key)
        };
        self.sees_sensitive.then_some(()).ok_or_else(|| refusal(Code::Forbidden, detail()))
    }
}

/// The question of a backtest.
#[derive(Debug, Clone)]
pub enum Question {
    /// What a draft would have changed.
    Compare {
        /// The flow.
        flow: String,
        /// The draft, as changes of the current catalogue.
        draft: Vec<Change>,
        /// The base, in the same form.
        base: Vec<Change>,
        /// Whether the job keeps a row for each decision.
        keeps_rows: bool,
    },
    /// The revision from which a decision came out as it did.
    Blame(String),
    /// The decisions of a flow that a revision altered.
    Recall {
        /// The flow.
        flow: String,
        /// The revision.
        revision: u64,
    },
}

/// A range of `as_of`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// The start.
    pub since: Option<TimestampMs>,
    /// The end, exclusive.
    pub until: Option<TimestampMs>,
}

impl Period {
    /// Returns whether a time is in the period.
    #[must_use]
    pub fn contains(self, at: TimestampMs) -> bool {
        self.since.is_none_or(|since| since <= at) && self.until.is_none_or(|until| at < until)
    }
}

/// The order for a backtest.
#[derive(Debug, Clone)]
pub struct BacktestOrder {
    /// The question.
    pub question: Question,
    /// The period.
    pub period: Period,
    /// What the report measures.
    pub options: BacktestOptions,
    /// The rights of the person who asks.
    pub grant: Grant,
    /// The `content` of the saved draft that the question is about.
    pub draft: Option<String>,
}

/// Creates the error of a backtest.
pub fn refusal(code: Code, detail: impl Into<String>) -> RuntimeError {
    RuntimeError::Backtest { code, detail: detail.into() }
}
