//! Errors of trees and their files.

/// Error of this crate. Each text is a sentence without a full stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TreeError {
    /// A file, a model, a row or an option is corrupted or beyond a limit.
    #[error("{0}")]
    Invalid(String),
    /// A sound file uses something that this crate cannot compute. The text says what to do.
    #[error("{0}")]
    Unsupported(String),
}

impl TreeError {
    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::Invalid(detail.into())
    }

    /// Puts a place, such as `tree 3`, before the text.
    pub(crate) fn at(self, place: impl std::fmt::Display) -> Self {
        match self {
            Self::Invalid(detail) => Self::Invalid(format!("{place}: {detail}")),
            Self::Unsupported(detail) => Self::Unsupported(format!("{place}: {detail}")),
        }
    }
}

/// Returns [`TreeError::Invalid`] with a formatted text unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            return Err($crate::error::TreeError::invalid(format!($($text)+)));
        }
    }};
}
pub(crate) use ensure;
