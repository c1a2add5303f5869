//! Errors of models and their data.

use verdict_config::{Code, Fault, Faults};

/// Error of this crate. No error is retryable, because the same bytes always fail in the same way.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NeuralError {
    /// The model folder is corrupted, incomplete or of a newer format. `file` is the file in the
    /// folder, or empty for the folder as a whole.
    #[error("model folder: {}{detail}", if file.is_empty() { String::new() } else { format!("{file}: ") })]
    Folder {
        /// The file within the folder.
        file: String,
        /// Description of the error, in a sentence.
        detail: String,
    },
    /// A row does not fit the model: wrong number of cells, wrong kinds, or values that are not
    /// finite.
    #[error("row {row}: {detail}")]
    Input {
        /// Index in the batch, from 0.
        row: usize,
        /// Description of the error, in a sentence.
        detail: String,
    },
    /// Training data or options cannot be used.
    #[error("training data: {detail}")]
    Training {
        /// Description of the error, in a sentence.
        detail: String,
    },
    /// Every fault in a data file.
    #[error("{}", list(.0))]
    Data(Faults),
    /// The host stopped the training.
    #[error("the training was interrupted")]
    Interrupted,
}

fn list(faults: &[Fault]) -> String {
    let texts: Vec<String> = faults.iter().map(ToString::to_string).collect();
    texts.join("; ")
}

impl NeuralError {
    /// The start of the detail of [`Self::Input`] if the output is NaN or infinite.
    pub const NOT_FINITE: &str = "the output is not a number";

    /// Returns the stable code.
    #[must_use]
    pub fn code(&self) -> Code {
        match self {
            Self::Folder { .. } => Code::ModelInvalid,
            Self::Input { .. } => Code::ModelInput,
            Self::Training { .. } | Self::Data(_) | Self::Interrupted => Code::TrainingData,
        }
    }

    /// Returns whether a retry can succeed: never, because the crate is pure.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        false
    }

    pub fn folder(file: &str, detail: impl Into<String>) -> Self {
        Self::Folder { file: file.to_owned(), detail: detail.into() }
    }

    /// Creates the error of a single row.
    pub fn input(detail: impl Into<String>) -> Self {
        Self::Input { row: 0, detail: detail.into() }
    }

    /// Moves the position of the row, for a row that is part of a larger batch.
    #[must_use]
    pub fn moved_by(self, rows: usize) -> Self {
        match self {
            Self::Input { row, detail } => Self::Input { row: row + rows, detail },
            error => error,
        }
    }

    /// Replaces the position of the row, for a batch that was selected from the given rows.
    pub fn renumbered(mut self, rows: &[usize]) -> Self {
        if let Self::Input { row, .. } = &mut self {
            *row = rows.get(*row).copied().unwrap_or(0);
        }
        self
    }

    pub fn training(detail: impl Into<String>) -> Self {
        Self::Training { detail: detail.into() }
    }
}
