//! Errors of a job's work. A failed check or gate is a result, and no error.

use verdict_config::Code;
use verdict_engines::NeuralError;

/// The reason why a job has no result. The same inputs fail again, except after an interruption.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LearningError {
    /// The learning object is invalid, or does not fit the champion.
    #[error("learning object: {0}")]
    Definition(String),
    /// The set is malformed, or does not fit the champion.
    #[error("training set: {0}")]
    Set(String),
    /// The champion cannot score the rows of the set.
    #[error("champion: {0}")]
    Champion(NeuralError),
    /// The training failed or was interrupted.
    #[error(transparent)]
    Training(#[from] NeuralError),
}

impl LearningError {
    /// Returns the stable code.
    #[must_use]
    pub fn code(&self) -> Code {
        match self {
            Self::Definition(_) => Code::LearningInvalid,
            Self::Set(_) => Code::TrainingData,
            Self::Champion(error) | Self::Training(error) => error.code(),
        }
    }
}
