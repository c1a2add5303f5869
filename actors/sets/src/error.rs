//! The error of all work on a set.

use verdict_actors::RuntimeError;
use verdict_actors::learning::PlanError;
use verdict_config::Code;
use verdict_journal::JournalError;

/// Reason why a set cannot be planned, built or stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct SetError {
    /// The stable code.
    pub code: Code,
    /// What happened, and what to do.
    pub detail: String,
    /// Whether a retry may succeed.
    pub retryable: bool,
    /// The member whose journal could not be read.
    pub node: Option<u16>,
}

impl SetError {
    pub(crate) fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into(), retryable: false, node: None }
    }

    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(Code::TrainingData, detail)
    }
}

impl From<RuntimeError> for SetError {
    fn from(error: RuntimeError) -> Self {
        Self { retryable: error.is_retryable(), ..Self::new(error.code(), error.to_string()) }
    }
}

impl From<JournalError> for SetError {
    fn from(error: JournalError) -> Self {
        RuntimeError::from(error).into()
    }
}

impl From<PlanError> for SetError {
    fn from(error: PlanError) -> Self {
        Self::invalid(error.0)
    }
}
